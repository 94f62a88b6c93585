//! The values of `synod init --node` and `--add-node`.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Result, bail, ensure};
use base::text::trimmed;
use rustls_pki_types::DnsName;
use transport::identity::check_label;

/// Where a node runs.
#[derive(Clone, Debug)]
pub(super) struct NodeSpec {
    /// A DNS name or an IP address, in canonical form.
    pub(super) host: String,
    pub(super) region: String,
    pub(super) zone: String,
}

/// Where an added node runs.
#[derive(Clone, Debug)]
pub(super) enum Addition {
    Machine(NodeSpec),
    /// In this region's Kubernetes cluster.
    Pod(String),
}

impl Addition {
    pub(super) fn parse(text: &str) -> Result<Addition> {
        if text.contains(',') {
            return NodeSpec::parse(text).map(Addition::Machine);
        }
        ensure!(
            check_label("region", text).is_ok() && !text.contains('.'),
            "expected HOST,REGION or HOST,REGION,ZONE, such as 10.1.0.1,us-east-1; in Kubernetes, only the REGION"
        );
        Ok(Addition::Pod(text.to_owned()))
    }
}

impl NodeSpec {
    pub(super) fn parse(text: &str) -> Result<NodeSpec> {
        let parts: Vec<&str> = text.split(',').map(trimmed).collect();
        let (host, region, zone) = match parts[..] {
            [host, region] => (host, region, region),
            [host, region, zone] if !zone.is_empty() => (host, region, zone),
            _ => bail!("expected HOST,REGION or HOST,REGION,ZONE, such as 10.1.0.1,us-east-1"),
        };
        ensure!(
            region.parse::<IpAddr>().is_err(),
            "{region} is an address, not a region: give each node its own --node HOST,REGION"
        );
        check_label("region", region)?;
        Ok(NodeSpec {
            host: parse_host(host)?,
            region: region.to_owned(),
            zone: zone.to_owned(),
        })
    }

    pub(super) fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }

    pub(super) fn loopback(&self) -> Option<IpAddr> {
        self.ip().filter(IpAddr::is_loopback)
    }

    /// Returns a name that is the same for all nodes of one machine.
    pub(super) fn machine(&self) -> &str {
        if self.loopback().is_some() {
            "localhost"
        } else {
            &self.host
        }
    }
}

/// Returns how many of the nodes before `index` run on the same machine.
pub(super) fn position_on_machine(nodes: &[NodeSpec], index: usize) -> usize {
    let earlier = nodes[..index].iter();
    earlier
        .filter(|other| other.machine() == nodes[index].machine())
        .count()
}

fn parse_host(text: &str) -> Result<String> {
    let unbracketed = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    if let Ok(ip) = unbracketed.unwrap_or(text).parse::<IpAddr>() {
        let ip = ip.to_canonical();
        ensure!(
            !ip.is_unspecified() && !ip.is_multicast(),
            "{ip} is not the address of a machine: give the one at which the other nodes reach it"
        );
        return Ok(ip.to_string());
    }
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    ensure!(
        DnsName::try_from(name.as_str()).is_ok() && !name.ends_with('.'),
        "{text:?} is neither a host name nor an IP address. Omit any scheme and port; --base-port selects the ports"
    );
    // The name may resolve to either loopback address, but the node listens on only one.
    Ok(if name == "localhost" {
        Ipv4Addr::LOCALHOST.to_string()
    } else {
        name
    })
}
