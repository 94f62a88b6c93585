//! Warnings about valid settings with unexpected effects, logged at every start.

use std::net::{IpAddr, SocketAddr};

use quorum::Configuration;

use super::Settings;
use super::founding::decides_alike;
use super::spelling::host_and_port;

impl Settings {
    /// Returns warnings about settings that are valid but cannot have their intended effect.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if !self.ignored.is_empty() {
            remarks.push(format!(
                "ignoring unknown environment variables: {}",
                self.ignored.join(", ")
            ));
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
                "limits.max_request_bytes is {wished} bytes, but nodes can exchange requests of only up to {largest}: larger requests are rejected"
            ));
        }
        remarks
    }

    /// Returns a warning if the members or the quorum system in the settings match neither the current nor the initial
    /// configuration.
    #[must_use]
    pub fn without_effect(&self, in_force: Option<&Configuration>) -> Option<String> {
        let written = self.ineffective.as_ref()?;
        let in_force = in_force.unwrap_or(&self.genesis);
        if decides_alike(written, in_force) {
            return None;
        }
        let what = if written.spec() == in_force.spec() {
            "the members in the settings differ from those of the cluster".to_owned()
        } else {
            format!(
                "the settings have system = \"{}\", but the cluster uses \"{}\"",
                written.spec(),
                in_force.spec()
            )
        };
        Some(format!(
            "{what}: `system` and [[member]] are read only at the first start and have no effect now. To change a running cluster, use \
             synod quorum apply or synod member"
        ))
    }
}

/// Returns a warning if the advertised address cannot reach the listening socket.
fn unreachable(who: &str, key: &str, advertised: &str, listen: SocketAddr) -> Option<String> {
    let (host, port) = host_and_port(advertised).rsplit_once(':')?;
    let address: Option<IpAddr> = host.trim_matches(['[', ']']).parse().ok();
    let is_local = host == "localhost" || address.is_some_and(|address| address.is_loopback());
    if address.is_some_and(|address| address.is_unspecified()) {
        return Some(format!(
            "the member's {key} is {advertised}, which is a wildcard address. Set it to the address at which {who} reach this machine"
        ));
    }
    if listen.ip().is_loopback() && !is_local {
        return Some(format!(
            "this node advertises {advertised} to {who} (the member's {key}), but listen.{who} is {listen}, which is reachable only from this \
             machine. Set listen.{who} to \"0.0.0.0:{port}\", unless a local proxy forwards the connections"
        ));
    }
    None
}
