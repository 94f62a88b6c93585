//! What the names of hosts and the ports of a node stand for, and what a client is told about a keyspace that is not served.

use std::sync::Arc;

use super::{Directory, Unserved};
use crate::api::listen::{Host, Refusal, before};
use crate::api::{Names, Served};
use crate::present::Present;
use crate::requests::Requests;
use crate::settings::Settings;
use crate::status::NodeStatus;

/// The keyspaces and nodes that this node has heard of.
pub struct Lookup {
    domain: Option<String>,
    ports: Vec<(String, u16)>,
    directory: Directory,
    /// The state of `default`, which has the catalogue.
    present: Arc<Present>,
    /// The log of `default`, which has the members.
    requests: Requests,
}

impl Lookup {
    /// `present` and `requests` are those of `default`.
    #[must_use]
    pub fn new(settings: &Settings, directory: Directory, present: Arc<Present>, requests: Requests) -> Lookup {
        let ports = settings.keyspace_ports.iter();
        Lookup {
            domain: settings.domain.clone(),
            ports: ports.map(|(name, at)| (name.clone(), at.port())).collect(),
            directory,
            present,
            requests,
        }
    }
}

impl Names for Lookup {
    fn domain(&self) -> Option<&str> {
        self.domain.as_deref()
    }

    fn at_port(&self, port: u16) -> Option<&str> {
        let found = self.ports.iter().find(|(_, own)| *own == port);
        found.map(|(name, _)| name.as_str())
    }

    fn has(&self, name: &str) -> bool {
        let known = || self.present.keyspaces();
        self.directory.find(name).is_some() || known().is_some_and(|known| known.catalogue.contains_key(name))
    }

    fn lacks(&self, name: &str) -> bool {
        // The catalogue of a node that is behind, or was removed, is an old one.
        self.requests.status().is_current() && !self.present.is_away() && !self.has(name)
    }

    fn is_node(&self, word: &str) -> bool {
        node_called(&self.requests.status(), word, self.domain()).is_some()
    }

    fn served(&self, name: &str) -> Option<Arc<Served>> {
        Some(self.directory.find(name)?.ok()?.clients)
    }

    fn refusal(&self, name: &str) -> Refusal {
        match self.directory.find(name) {
            Some(Err(Unserved::Deleted)) => Refusal::gone(&format!(
                "the keyspace {name} is deleted; until it is erased, synod keyspace undelete {name} brings it back"
            )),
            Some(Err(reason)) => Refusal::unserved(&format!(
                "this node does not serve the keyspace {name}, ask another: {reason}"
            )),
            None if self.lacks(name) => Refusal::gone(&format!(
                "there is no keyspace \"{name}\" in this cluster; synod keyspace list shows all"
            )),
            None | Some(Ok(_)) => Refusal::unserved(&format!("this node does not serve the keyspace {name} yet")),
        }
    }
}

/// The node that has this host name: in its address, in its URL for clients, or as its name, alone or before `domain`.
///
/// Founders that have left count, too, because Go's clients name their first endpoint at every node.
#[must_use]
pub fn node_called<'s>(status: &'s NodeStatus, word: &str, domain: Option<&str>) -> Option<&'s quorum::Member> {
    let label = domain.and_then(|domain| before(word, domain));
    let is_in = |text: &str| Host::read(text.as_bytes()).words().any(|own| own == word);
    let configurations = status.configurations.iter().map(|one| &one.configuration);
    let mut members = configurations.chain(&status.genesis).flat_map(|one| &one.members);
    members.find(|member| {
        let is_name = |name: &str| member.name.eq_ignore_ascii_case(name);
        is_name(word) || label.is_some_and(is_name) || is_in(&member.address) || is_in(&member.client_url)
    })
}
