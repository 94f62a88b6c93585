//! Warnings about valid settings with unexpected effects, logged at every start.

use std::net::{IpAddr, SocketAddr};

use quorum::Configuration;

use super::Settings;
use super::founding::decides_alike;
use super::spelling::host_and_port;

impl Settings {
    /// Warnings about settings that are valid but cannot have their intended effect.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if !self.ignored.is_empty() {
            remarks.push(format!("no settings, and ignored: {}", self.ignored.join(", ")));
        }
        if let Some(member) = self.member() {
            remarks.extend(unreachable(
                "clients",
                "client_url",
                &member.client_url,
                self.listen.clients,
            ));
            remarks.extend(unreachable("peers", "address", &member.address, self.listen.peers));
        }
        let (wished, largest) = (self.limits.max_request_bytes, self.limits.largest_request());
        if wished > largest {
            remarks.push(format!(
                "limits.max_request_bytes is {wished} bytes, and nodes can send each other requests of up to {largest}: larger ones are refused"
            ));
        }
        remarks
    }

    /// A warning if members and quorum system in the settings are neither the present nor the first ones of the cluster.
    #[must_use]
    pub fn without_effect(&self, in_force: Option<&Configuration>) -> Option<String> {
        let written = self.ineffective.as_ref()?;
        let in_force = in_force.unwrap_or(&self.genesis);
        if decides_alike(written, in_force) {
            return None;
        }
        let what = if written.spec() == in_force.spec() {
            "the members in the settings are not those of the cluster".to_owned()
        } else {
            format!(
                "the settings say system = \"{}\", and the cluster decides with \"{}\"",
                written.spec(),
                in_force.spec()
            )
        };
        Some(format!(
            "{what}: `system` and [[member]] count at the first start only and have no effect now. To change a running cluster, use \
             synod quorum apply or synod member"
        ))
    }
}

/// A warning if the address for others cannot reach this node.
fn unreachable(who: &str, key: &str, told: &str, listen: SocketAddr) -> Option<String> {
    let (host, port) = host_and_port(told).rsplit_once(':')?;
    let address: Option<IpAddr> = host.trim_matches(['[', ']']).parse().ok();
    let is_local = host == "localhost" || address.is_some_and(|address| address.is_loopback());
    if address.is_some_and(|address| address.is_unspecified()) {
        return Some(format!(
            "the member's {key} is {told}: that is no address to reach a node at. Name the one at which {who} reach this machine"
        ));
    }
    if listen.ip().is_loopback() && !is_local {
        return Some(format!(
            "{who} are told to reach this node at {told} (the member's {key}), but listen.{who} is {listen}, where only this machine \
             reaches it. Set listen.{who} to \"0.0.0.0:{port}\", unless something here passes connections on"
        ));
    }
    None
}
