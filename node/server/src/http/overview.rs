//! What a node reports about itself, at `/v1/status` and to the consoles of other nodes.

use std::sync::Arc;

use status::{NodeStatus, Role};

use super::drain_access;
use crate::admin::keyspaces::KeyspaceAdmin;
use crate::calls::overviews::{KeyspacesOverview, NodeOverview, ReplicaOverview};
use crate::directory::AdminState;

impl AdminState {
    /// Returns the log's status, with the fields that the core does not know. This may read files.
    pub(super) fn reported_status(&self) -> Arc<NodeStatus> {
        let mut node = self.requests.status();
        if let Some(others) = self.others.as_ref().filter(|_| node.may_stop.is_some()) {
            Arc::make_mut(&mut node).needed_by = Some(crate::admin::removal::needed_by(&node, &others.directory));
        }
        if node.client_port_unprotected && self.state.auth().enabled {
            Arc::make_mut(&mut node).client_port_unprotected = false;
        }
        if self.others.is_some()
            && let Err(error) = drain_access::check(self)
        {
            Arc::make_mut(&mut node).drain_access_error = Some(error.to_string());
        }
        if self.others.is_some() {
            Arc::make_mut(&mut node).credentials = crate::admin::held_credentials::report(self);
        }
        if let Some(warning) = (self.others.as_ref()).and_then(|others| others.address_warning.current(&node)) {
            Arc::make_mut(&mut node).address_error = Some(warning);
        }
        if node.role == Role::Leader
            && node.home.is_empty()
            && let Some(error) = (self.others.as_ref()).and_then(|it| it.initial_goal_error.lock().clone())
        {
            Arc::make_mut(&mut node).initial_goal_error = Some(error);
        }
        if let Some(survey) = &self.slow_writes {
            Arc::make_mut(&mut node).slow_write_causes = survey.persistent_causes();
        }
        node
    }

    /// Returns the state of this node's replica of the log. This may read files.
    pub(super) fn replica_overview(&self) -> ReplicaOverview {
        ReplicaOverview {
            status: Arc::unwrap_or_clone(self.reported_status()),
            recent: self.recent.summary(),
        }
    }

    /// Returns the state of this node, if this is the admin state of `default`. This may read files.
    pub(crate) fn node_overview(&self) -> NodeOverview {
        let default = self.replica_overview();
        NodeOverview {
            last_commit: self.commits.last(&default.status),
            default,
            admin_address: self.listen.http,
            has_admin_tls: self.settings_report().is_some_and(|report| report.http_tls.is_some()),
        }
    }

    /// Returns the state of the keyspaces with these names on this node, if this is the admin state of `default`.
    pub(crate) fn keyspaces_overview(&self, admin: &KeyspaceAdmin, names: &[String]) -> KeyspacesOverview {
        let replicas = names.iter().filter_map(|name| {
            let log = self.others.as_ref()?.directory.open(name).ok()?.admin_state;
            let status = log.requests.status();
            let follows = status.leader.is_some_and(|leader| leader != status.node);
            (!follows).then(|| (name.clone(), log.replica_overview()))
        });
        KeyspacesOverview {
            listed: admin.local_statuses(names),
            replicas: replicas.collect(),
        }
    }
}
