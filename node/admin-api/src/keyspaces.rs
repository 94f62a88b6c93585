//! Changes of keyspaces.

use std::num::{NonZeroU32, NonZeroU64};

use clap::ValueEnum;
use control::assessment::Risk;
use quorum::Proposal;
use quorum::goal::Survive;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use storage::machine::PlacementBackup;

/// A `GET` lists the keyspaces, and a `POST` takes a [`KeyspaceRequest`].
pub const PATH: &str = "/v1/keyspaces";

/// An administrator's request to change a keyspace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum KeyspaceRequest {
    /// Creates a keyspace.
    Create {
        /// The name of the keyspace.
        name: String,
        /// The home region, in which the keyspace's leader should run.
        home: String,
        /// The initial members and quorum system. The members are some or all of the cluster's.
        configuration: Proposal,
        /// Whether the keyspace rejects clients until a backup is restored into it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        for_restore: bool,
        /// Whether the keyspace may accept clients without a login, although `default` requires one.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        no_auth: bool,
        /// The placement; `None` puts the keyspace on all nodes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        placement: Option<InitialPlacement>,
    },
    /// A dry run of [`KeyspaceRequest::Create`].
    CheckCreate {
        /// The name of the keyspace.
        name: String,
        /// The home region.
        home: String,
        /// The initial members and quorum system.
        configuration: Proposal,
        /// The placement.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        placement: Option<InitialPlacement>,
    },
    /// Sets the regions whose nodes hold a keyspace. The keyspace moves there after the response.
    Place {
        /// The name of the keyspace.
        name: String,
        /// The regions. An empty list means all nodes.
        regions: Vec<String>,
        /// The new home region; `None` keeps the current one.
        #[serde(default)]
        home: Option<String>,
        /// The quorum system of the new voters; `None` lets the node choose.
        #[serde(default)]
        system: Option<String>,
        /// The accepted risks.
        #[serde(default)]
        accept: Vec<Risk>,
        /// Where the keyspace is archived. It must be given if the keyspace is archived and gets other regions.
        #[serde(default)]
        backup: Option<PlacementBackup>,
        /// As [`ChangeRequest::strict`](crate::reconfigure::ChangeRequest::strict).
        #[serde(default, skip_serializing)]
        strict: IgnoredAny,
        /// Whether to only validate the request, except for its risks.
        #[serde(default)]
        dry_run: bool,
    },
    /// Moves a keyspace to another home region.
    Move {
        /// The name of the keyspace.
        name: String,
        /// The new home region.
        home: String,
    },
    /// A dry run of [`KeyspaceRequest::Move`].
    CheckMove {
        /// The name of the keyspace.
        name: String,
        /// The new home region.
        home: String,
    },
    /// Enables or disables local reads, with which every node serves linearizable reads itself.
    Reads {
        /// The name of the keyspace.
        name: String,
        /// Whether local reads are enabled.
        everywhere: bool,
        /// How long a write may be delayed with local reads, so that several writes become visible together.
        #[serde(default)]
        write_within_ms: u64,
        /// Whether to only validate the request.
        #[serde(default)]
        dry_run: bool,
    },
    /// Sets or ends the survival goal of a keyspace, from which its leader derives the quorum system.
    Goal {
        /// The name of the keyspace.
        name: String,
        /// The kind of failure domain whose loss the keyspace must survive; `null` ends the goal. The field is
        /// required, so that no goal ends by an omission.
        #[serde(deserialize_with = "Option::deserialize")]
        survive: Option<Survive>,
        /// The new home region; `None` keeps the current one.
        #[serde(default)]
        home: Option<String>,
        /// Whether the leader adapts the weights to the nodes that are lost.
        #[serde(default)]
        adapt: bool,
        /// The accepted risks. A goal has some only while voters are down.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        accept: Vec<Risk>,
        /// Whether to only validate the request.
        #[serde(default)]
        dry_run: bool,
    },
    /// Sets the write rate limit of a keyspace.
    Limit {
        /// The name of the keyspace.
        name: String,
        /// The limit in writes per second; `None` removes the limit.
        #[serde(default)]
        writes: Option<NonZeroU32>,
    },
    /// Sets the size limit of a keyspace.
    SizeLimit {
        /// The name of the keyspace.
        name: String,
        /// The limit in bytes; `null` removes it. The field is required, so that no limit ends by an omission.
        #[serde(deserialize_with = "Option::deserialize")]
        bytes: Option<NonZeroU64>,
    },
    /// Sets whether a keyspace requires its own client CA.
    ClientCa {
        /// The name of the keyspace.
        name: String,
        /// Whether the CA is required.
        own: bool,
    },
    /// Deletes a keyspace. Each node closes it when it applies the deletion, and the data is erased a day later.
    Delete {
        /// The name of the keyspace.
        name: String,
        /// The ID that the keyspace must have, so that a delayed request cannot affect a later keyspace of that name.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<u64>,
        /// The accepted risks.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        accept: Vec<DeletionRisk>,
    },
    /// A dry run of [`KeyspaceRequest::Delete`].
    CheckDelete {
        /// The name of the keyspace.
        name: String,
        /// The accepted risks.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        accept: Vec<DeletionRisk>,
    },
    /// Restores a deleted keyspace.
    Undelete {
        /// The name of the keyspace.
        name: String,
    },
    /// Erases a deleted keyspace now, and frees its name.
    Purge {
        /// The name of the keyspace.
        name: String,
        /// The ID that the keyspace must have, so that a delayed request cannot affect a later keyspace of that name.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<u64>,
    },
}

/// The risks of a deletion that an administrator may accept.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum DeletionRisk {
    /// The keyspace has no quorum here, so partitioned members may keep acknowledging writes that will be lost
    LostWrites,
}

impl KeyspaceRequest {
    /// Returns the action in the audit log, the name of the keyspace, and whether the request is a dry run.
    pub fn describe(&self) -> (&'static str, &str, bool) {
        match self {
            KeyspaceRequest::Create { name, .. } => ("keyspace.create", name, false),
            KeyspaceRequest::CheckCreate { name, .. } => ("keyspace.create", name, true),
            KeyspaceRequest::Place { name, dry_run, .. } => ("keyspace.place", name, *dry_run),
            KeyspaceRequest::Move { name, .. } => ("keyspace.move", name, false),
            KeyspaceRequest::CheckMove { name, .. } => ("keyspace.move", name, true),
            KeyspaceRequest::Reads { name, dry_run, .. } => ("keyspace.reads", name, *dry_run),
            KeyspaceRequest::Goal { name, dry_run, .. } => ("keyspace.goal", name, *dry_run),
            KeyspaceRequest::Limit { name, .. } => ("keyspace.limit", name, false),
            KeyspaceRequest::SizeLimit { name, .. } => ("keyspace.limit_size", name, false),
            KeyspaceRequest::ClientCa { name, own } => (client_ca_action(*own), name, false),
            KeyspaceRequest::Delete { name, .. } => ("keyspace.delete", name, false),
            KeyspaceRequest::CheckDelete { name, .. } => ("keyspace.delete", name, true),
            KeyspaceRequest::Undelete { name } => ("keyspace.undelete", name, false),
            KeyspaceRequest::Purge { name, .. } => ("keyspace.purge", name, false),
        }
    }

    /// Returns the name of the keyspace if the request needs a replica of it.
    pub fn needed_replica(&self) -> Option<&str> {
        match self {
            KeyspaceRequest::Create { .. } | KeyspaceRequest::CheckCreate { .. } | KeyspaceRequest::Purge { .. } => {
                None
            }
            KeyspaceRequest::Place { name, .. }
            | KeyspaceRequest::Move { name, .. }
            | KeyspaceRequest::CheckMove { name, .. }
            | KeyspaceRequest::Reads { name, .. }
            | KeyspaceRequest::Goal { name, .. }
            | KeyspaceRequest::Limit { name, .. }
            | KeyspaceRequest::SizeLimit { name, .. }
            | KeyspaceRequest::ClientCa { name, .. }
            | KeyspaceRequest::Delete { name, .. }
            | KeyspaceRequest::CheckDelete { name, .. }
            | KeyspaceRequest::Undelete { name } => Some(name),
        }
    }

    /// Returns the requested destination of the continuous backup, if there is one.
    pub fn backup(&self) -> Option<&PlacementBackup> {
        match self {
            KeyspaceRequest::Create { placement, .. } | KeyspaceRequest::CheckCreate { placement, .. } => {
                placement.as_ref()?.backup.as_ref()
            }
            KeyspaceRequest::Place { backup, .. } => backup.as_ref(),
            _ => None,
        }
    }
}

/// Returns the action in the audit log that requires a keyspace's own client CA, or drops that requirement.
#[must_use]
pub fn client_ca_action(own: bool) -> &'static str {
    if own { "keyspace.require_ca" } else { "keyspace.drop_ca" }
}

/// The placement of a new keyspace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitialPlacement {
    /// The regions whose nodes hold the keyspace. An empty list means all nodes.
    pub regions: Vec<String>,
    /// Where the keyspace is archived. It must be given with regions if the nodes have a backup URL.
    #[serde(default)]
    pub backup: Option<PlacementBackup>,
}

/// Returns the suggested fix for a keyspace whose log has no quorum.
#[must_use]
pub fn no_quorum_advice(name: &str) -> String {
    format!(
        "`synod status --keyspace {name}` shows the members that are missing or have a full disk: bring them back, or free space. \
         If nodes are lost, see `synod recover --lost NODES --dry-run`. \
         As a last resort, `synod keyspace delete {name} --accept-risk lost-writes` gives it up, and `synod recover --keyspace {name}` then saves what is left"
    )
}
