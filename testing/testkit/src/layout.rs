//! Writes the files of a cluster into one directory, and links its nodes through a relay.
//!
//! Node 1 has `n1.toml`, `n1.log`, `data-1/`, `certs/node-1.pem` and `certs/node-1.key`. The CA is in `certs/` too, where
//! `synod certs --dir certs` finds it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use layout::{ClusterLayout, NodeLayout, Ports};
use quorum::NodeId;
use relay::Relay;

use crate::{Member, try_free_port};

/// Describes a voter with free ports on loopback.
pub fn describe_node(node: NodeId, region: &str) -> io::Result<NodeLayout> {
    let (clients, http, peers) = (try_free_port()?, try_free_port()?, try_free_port()?);
    let listen = Ports { clients, http, peers }.on(Ipv4Addr::LOCALHOST.into());
    let mut layout = NodeLayout::new(node, region, "127.0.0.1", listen);
    layout.data_dir = format!("data-{node}").into();
    layout.certificates.ca = "certs/ca.pem".into();
    layout.certificates.certificate = format!("certs/node-{node}.pem").into();
    layout.certificates.key = format!("certs/node-{node}.key").into();
    Ok(layout)
}

/// Writes the certificates and settings of the initial members, and of the `spare` nodes, which may join later.
pub fn write_cluster(
    layout: &ClusterLayout,
    spare: &[NodeLayout],
    dir: &Path,
    binary: &Path,
) -> io::Result<Vec<Member>> {
    let ca = layout.create_ca().map_err(io::Error::other)?;
    ca.write(&dir.join("certs"), false).map_err(io::Error::other)?;
    let write = |node| {
        layout.write_certificates(node, &ca, dir).map_err(io::Error::other)?;
        Member::create(layout, node, dir, binary)
    };
    layout.nodes.iter().chain(spare).map(write).collect()
}

/// Routes the traffic between nodes that have not started yet through a relay, which delays, drops and cuts it.
pub fn start_relay(members: &[&Member], round_trip: impl Fn(NodeId, NodeId) -> Duration) -> io::Result<Relay> {
    let relay = Relay::start()?;
    for member in members {
        for peer in members.iter().filter(|peer| peer.node != member.node) {
            let (from, to) = (NodeId(member.node), NodeId(peer.node));
            let target = SocketAddr::from((Ipv4Addr::LOCALHOST, peer.peers));
            member.dial(peer.node, relay.link(from, to, target, round_trip(from, to))?.port());
        }
    }
    Ok(relay)
}
