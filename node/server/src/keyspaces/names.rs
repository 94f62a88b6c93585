//! Resolves host names and ports to keyspaces, and builds the errors for keyspaces that this node does not serve.

use std::sync::Arc;

use api::listen::RequestRejection;
use api::{KeyspaceResolver, KeyspaceServices};
use engine::current_state::StateHandle;
use engine::requests::RequestHandle;
use settings::Settings;

use crate::directory::{KeyspaceDirectory, UnservedReason, has_host_name};

/// Resolves names using the keyspaces and nodes that this node knows.
pub struct HostResolver {
    domain: Option<String>,
    ports: Vec<(String, u16)>,
    directory: KeyspaceDirectory,
    /// The state of `default`, which contains the keyspace catalogue.
    present: Arc<StateHandle>,
    /// The request handle of `default`, whose status lists the cluster's members.
    requests: RequestHandle,
}

impl HostResolver {
    /// Creates the resolver. `present` and `requests` belong to `default`.
    #[must_use]
    pub fn new(
        settings: &Settings,
        directory: KeyspaceDirectory,
        present: Arc<StateHandle>,
        requests: RequestHandle,
    ) -> HostResolver {
        let ports = settings.keyspace_ports.iter();
        HostResolver {
            domain: settings.domain.clone(),
            ports: ports.map(|(name, at)| (name.clone(), at.port())).collect(),
            directory,
            present,
            requests,
        }
    }

    /// Returns whether this node was removed from the cluster. A removed node serves no clients: it gets no more
    /// catalogue updates, so it would serve a deleted keyspace forever. It still votes, because a keyspace may need its
    /// vote to complete the keyspace's own membership change.
    fn is_removed(&self) -> bool {
        self.requests.status().may_stop.is_some()
    }
}

impl KeyspaceResolver for HostResolver {
    fn domain(&self) -> Option<&str> {
        self.domain.as_deref()
    }

    fn keyspace_at_port(&self, port: u16) -> Option<&str> {
        let found = self.ports.iter().find(|(_, own)| *own == port);
        found.map(|(name, _)| name.as_str())
    }

    fn has_address(&self, name: &str) -> bool {
        self.domain.is_some() || self.ports.iter().any(|(own, _)| own == name)
    }

    fn contains(&self, name: &str) -> bool {
        let known = || self.present.keyspaces();
        self.directory.find(name).is_some() || known().is_some_and(|known| known.catalogue.contains_key(name))
    }

    fn is_known_absent(&self, name: &str) -> bool {
        // Only an up-to-date node can tell, because the catalogue is stale on a node that is behind or was removed.
        self.requests.status().is_current() && self.present.keyspaces().is_some() && !self.contains(name)
    }

    /// Returns whether `word` is the host name of a node. This includes initial members that have since been removed,
    /// because Go clients send the host name of their first endpoint to every node.
    fn is_node(&self, word: &str) -> bool {
        let status = self.requests.status();
        let configurations = status.configurations.iter().map(|one| &one.configuration);
        let mut members = configurations.chain(&status.genesis).flat_map(|one| &one.members);
        members.any(|member| has_host_name(member, word, self.domain()))
    }

    fn services(&self, name: &str) -> Option<Arc<KeyspaceServices>> {
        let open = self.directory.find(name)?.ok()?;
        (!self.requests.status().is_excluded()).then_some(open.clients)
    }

    fn is_starting(&self, name: &str) -> bool {
        self.directory.awaited().has(name) && matches!(self.directory.find(name), Some(Err(UnservedReason::Opening)))
    }

    fn rejection(&self, name: &str) -> RequestRejection {
        match self.directory.find(name) {
            Some(Err(UnservedReason::Deleted)) => RequestRejection::not_found(&format!(
                "the keyspace {name} is deleted; until it is erased, `synod keyspace undelete {name}` restores it"
            )),
            Some(Err(reason @ UnservedReason::PlacedElsewhere { .. })) => RequestRejection::placed_elsewhere(&format!(
                "this node does not serve the keyspace {name}, try another node: {reason}"
            )),
            Some(Err(reason)) => RequestRejection::unavailable(&format!(
                "this node does not serve the keyspace {name}, try another node: {reason}"
            )),
            None if self.is_known_absent(name) => RequestRejection::not_found(&format!(
                "there is no keyspace \"{name}\" in this cluster; `synod keyspace list` shows all"
            )),
            _ if self.is_removed() => RequestRejection::unavailable(&format!(
                "this node does not serve the keyspace {name}, try another node: it was removed from the cluster"
            )),
            _ if self.requests.status().revoked => RequestRejection::unavailable(&format!(
                "this node does not serve the keyspace {name}, try another node: its certificate is revoked"
            )),
            None | Some(Ok(_)) => {
                RequestRejection::unavailable(&format!("this node does not serve the keyspace {name} yet"))
            }
        }
    }
}
