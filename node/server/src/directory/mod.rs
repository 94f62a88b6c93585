//! The keyspaces of this node by name. Each is either open or has a reason why it is not served.

mod admin_state;
mod drill_record;
mod host_names;
mod observer;
mod other_keyspaces;
mod settings_survey;
mod slow_write_survey;

use std::collections::BTreeMap;
use std::sync::Arc;

use api::KeyspaceServices;
use api::probes::{NodeKeyspaces, StartingKeyspaces};
use axum::Router;
use base::failure::FatalError;
use engine::requests::RequestHandle;
use parking_lot::RwLock;
use status::NodeStatus;
use tracing::error;

pub use admin_state::AdminState;
pub use drill_record::DrillRecord;
pub use host_names::has_host_name;
pub(crate) use observer::Observer;
pub use other_keyspaces::OtherKeyspaces;
pub(crate) use settings_survey::SettingsSurvey;
pub(crate) use slow_write_survey::SlowWriteSurvey;

/// A keyspace that this node serves. Cheap to clone.
#[derive(Clone)]
pub struct OpenKeyspace {
    /// Submits requests to the keyspace's core.
    pub requests: RequestHandle,
    /// The services for clients.
    pub clients: Arc<KeyspaceServices>,
    /// The routes for the admin port.
    pub admin_routes: Router,
    /// The state behind those routes.
    pub admin_state: Arc<AdminState>,
}

/// The reason why this node does not serve a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnservedReason {
    /// The keyspace will be served in a moment.
    #[error("it is being opened")]
    Opening,
    /// This node is stopping, or is rejoining the keyspace under a new incarnation.
    #[error("it is being closed")]
    Closing,
    /// The keyspace is deleted, so no node serves it.
    #[error("it is deleted")]
    Deleted,
    /// S10: a peer has reported the purge. This node's catalogue is outdated, so the name may be in use again.
    #[error("it was purged while this node's disk was full, and this node has not caught up yet")]
    PurgedByPeers,
    /// This node is not a member; other nodes serve the keyspace.
    #[error("this node is not among its members")]
    NotMember,
    /// This node is no longer a member, but its replica votes until the previous configuration is retired (S7).
    #[error("this node is not among its members")]
    Leaving,
    /// The keyspace is placed in other regions than this node's.
    #[error("it is placed in {}, on the nodes {}", .regions.join(", "), .nodes.join(", "))]
    PlacedElsewhere {
        /// The regions of the placement.
        regions: Vec<String>,
        /// The names of the keyspace's members.
        nodes: Vec<String>,
    },
    /// The keyspace has failed on this node. The message tells the administrator what to do.
    #[error("{0}")]
    Failed(String),
}

impl From<FatalError> for UnservedReason {
    fn from(failure: FatalError) -> UnservedReason {
        UnservedReason::Failed(failure.to_string())
    }
}

/// The reason why a keyspace cannot be looked up on this node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The keyspace exists, but this node does not serve it.
    #[error("this node does not serve the keyspace {name}: {reason}")]
    Unserved {
        /// The name of the keyspace.
        name: String,
        /// The reason why it is not served.
        reason: UnservedReason,
    },
    /// This node knows no keyspace with this name.
    #[error("there is no keyspace \"{0}\" in this cluster")]
    NotFound(String),
}

/// The state of a keyspace on this node: open, or the reason why it is not served.
pub type KeyspaceEntry = Result<OpenKeyspace, UnservedReason>;

/// All keyspaces of the cluster except `default`, by name. Clones share the same map.
#[derive(Clone, Default)]
pub struct KeyspaceDirectory {
    entries: Arc<RwLock<BTreeMap<String, KeyspaceEntry>>>,
    awaited: StartingKeyspaces,
}

impl KeyspaceDirectory {
    /// Returns the keyspace with this name, or `None` if this node does not know it.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<KeyspaceEntry> {
        let entries = self.entries.read();
        entries.get(name).cloned()
    }

    /// Returns all keyspaces that this node knows.
    #[must_use]
    pub fn all(&self) -> BTreeMap<String, KeyspaceEntry> {
        self.entries.read().clone()
    }

    /// Returns the open keyspace with this name.
    ///
    /// # Errors
    /// Returns [`LookupError::Unserved`] or [`LookupError::NotFound`] if it is not open on this node.
    pub fn open(&self, name: &str) -> Result<OpenKeyspace, LookupError> {
        match self.find(name) {
            Some(Ok(open)) => Ok(open),
            Some(Err(reason)) => Err(LookupError::Unserved {
                name: name.to_owned(),
                reason,
            }),
            None => Err(LookupError::NotFound(name.to_owned())),
        }
    }

    /// Returns the keyspaces that a starting node must open before it is ready.
    pub(crate) fn awaited(&self) -> &StartingKeyspaces {
        &self.awaited
    }

    /// Records why this node does not serve a keyspace. A failure is logged unless it is the same as before.
    pub(crate) fn set_unserved(&self, name: &str, reason: UnservedReason) {
        let entries = self.entries.read();
        let is_known = matches!(entries.get(name), Some(Err(known)) if *known == reason);
        drop(entries);
        if !is_known {
            if let UnservedReason::Failed(reason) = &reason {
                error!(keyspace = name, %reason, "keyspace failed on this node, will retry");
            }
            self.put(name, Err(reason));
        }
    }

    pub(crate) fn put(&self, name: &str, entry: KeyspaceEntry) {
        let mut entries = self.entries.write();
        entries.insert(name.to_owned(), entry);
    }

    /// Removes all keyspaces except those for which `stays` returns true.
    pub(crate) fn retain(&self, stays: impl Fn(&str) -> bool) {
        let mut entries = self.entries.write();
        entries.retain(|name, _| stays(name));
    }
}

impl NodeKeyspaces for KeyspaceDirectory {
    fn starting(&self) -> &StartingKeyspaces {
        &self.awaited
    }

    fn statuses(&self) -> Vec<Arc<NodeStatus>> {
        let entries = self.entries.read();
        entries.values().flatten().map(|open| open.requests.status()).collect()
    }
}
