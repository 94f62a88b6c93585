//! The operator's decisions: in random worlds, and in single cases.

mod cases;
mod keyspaces;
mod world;
mod worlds;

use std::collections::BTreeSet;

use plan::{Log, Region, Spec, Synod};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role, SystemSpec};

const REGIONS: [&str; 3] = ["ap", "eu", "us"];

/// The node in a pod; its digits say which.
fn node(region: usize, index: u32) -> NodeId {
    NodeId(10 * region as u64 + u64::from(index) + 1)
}

fn member(region: usize, index: u32, role: Role) -> Member {
    let name = format!("{}-{index}", REGIONS[region]);
    Member {
        node: node(region, index),
        incarnation: Incarnation(1),
        address: format!("{name}.test:7400"),
        name,
        region: REGIONS[region].to_owned(),
        zone: REGIONS[region].to_owned(),
        client_url: String::new(),
        role,
    }
}

fn configuration(nodes: [u32; 3], system: &str) -> Configuration {
    let pods = (0..3).flat_map(|region| (0..nodes[region]).map(move |index| member(region, index, Role::Voter)));
    let members: Vec<Member> = pods.collect();
    let proposal = Proposal {
        epoch: Epoch(1),
        alpha: 256,
        system: SystemSpec::read(system, &members).expect("a system"),
        members,
    };
    Configuration::new(proposal).expect("it fits")
}

fn spec(nodes: [u32; 3]) -> Spec {
    let region = |(name, nodes): (&str, u32)| Region {
        name: name.to_owned(),
        nodes,
    };
    Spec {
        regions: REGIONS
            .into_iter()
            .zip(nodes)
            .filter(|(_, nodes)| *nodes > 0)
            .map(region)
            .collect(),
        ..Spec::default()
    }
}

/// A log whose first member leads, and hears all.
fn log(name: &str, newest: Configuration) -> Log {
    let present: BTreeSet<NodeId> = newest.members().iter().map(|member| member.node).collect();
    Log {
        name: name.to_owned(),
        earlier: Vec::new(),
        leader: present.first().copied(),
        commits: true,
        disk_full: false,
        present,
        newest,
    }
}

fn synod(nodes: [u32; 3], system: &str) -> Synod {
    Synod {
        default: log("default", configuration(nodes, system)),
        others: Vec::new(),
        leaves: Vec::new(),
        takes_changes: true,
    }
}
