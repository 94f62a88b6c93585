//! Decides whether a node can serve a keyspace as its present replicas do.
//!
//! A keyspace's client CA, its port and the access to its backup are configured on each node, and do not move with the
//! data. [`check_move`] refuses a move that would lose one of them. A node can also get a replica without a move, or be
//! down during that check, so each node applies [`check_join`] itself.

pub mod client_ca;
pub mod revocation_lists;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::mutant::{ControlMutant, mutated};

/// What a node has of a keyspace's own client CA.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TenantCa {
    /// The node has no file for the keyspace.
    #[default]
    Absent,
    /// An administrator has told the node to use none.
    Waived,
    /// The node accepts only the clients of that CA.
    Loaded,
    /// The node knows that there is one but cannot use it, so it accepts no client.
    Unusable,
}

impl TenantCa {
    /// U5: returns whether a member with this role creates its replica without the CA. V7 counts on a voter's new disk
    /// for elections, so it must start. A learner waits, and with it the move that would lock the tenant out.
    #[must_use]
    pub fn joins_without_clients(self, role: quorum::Role) -> bool {
        self == TenantCa::Unusable && role.votes()
    }

    /// Returns whether an administrator has configured which clients the node accepts for the keyspace.
    fn is_configured(self) -> bool {
        matches!(self, TenantCa::Loaded | TenantCa::Waived)
    }
}

/// How one node serves a keyspace, or would serve it. Nodes of different builds exchange it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServingReport {
    /// Whether the node has a replica.
    pub has_replica: bool,
    /// The state of the keyspace's own client CA.
    pub ca: TenantCa,
    /// Whether clients can select the keyspace, by a host name or by a port.
    pub has_address: bool,
    /// Why the node cannot reach the keyspace's continuous backup, if that was checked.
    pub backup_error: Option<String>,
}

impl ServingReport {
    fn requires_ca(&self) -> bool {
        self.has_replica && matches!(self.ca, TenantCa::Loaded | TenantCa::Unusable)
    }
}

/// Why a keyspace must not get a replica on a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServingError {
    /// The present replicas have a client CA that the new ones lack.
    #[error(
        "the keyspace {keyspace} has its own client CA, which is not loaded on {nodes}. Copy {keyspace}.pem into \
         client_tls.keyspace_ca_dir there, which takes effect within seconds, or drop the requirement: \
         synod keyspace client-ca {keyspace} --shared"
    )]
    MissingCa {
        /// The name of the keyspace.
        keyspace: String,
        /// The names of the nodes.
        nodes: String,
    },
    /// It is unknown whether the keyspace has a client CA.
    #[error(
        "no replica has responded, so this node does not know whether the keyspace has its own client CA. It joins as \
         soon as it reaches a replica"
    )]
    NoReplicaResponded,
    /// Clients could reach the keyspace with this name before the move, but not afterwards.
    #[error(
        "clients could not reach the keyspace {0} on any of its new members: set listen.domain on them, or give it a \
         port in listen.keyspaces"
    )]
    NoAddress(String),
    /// A new member could not continue the backup.
    #[error(
        "{node} cannot continue the keyspace's backup: {cause}. Give it the backup settings and credentials of the \
         present members, or choose another destination with --backup-url or --backup"
    )]
    NoBackupAccess {
        /// The name of the node.
        node: String,
        /// The node's error.
        cause: String,
    },
}

/// U5: decides whether a node that is not an initial member of `keyspace` may create a replica. `own` is its own state,
/// and `reports` are from the other nodes that have responded.
///
/// One replica's report suffices, because that replica has passed this check itself.
///
/// # Errors
/// Fails if the replica might accept clients that the present ones reject.
pub fn check_join(keyspace: &str, own: TenantCa, reports: &[ServingReport]) -> Result<(), ServingError> {
    if own.is_configured() {
        return Ok(());
    }

    if reports.iter().any(ServingReport::requires_ca) && !mutated(ControlMutant::TenantCaDropped) {
        return Err(ServingError::MissingCa {
            keyspace: keyspace.to_owned(),
            nodes: "this node".to_owned(),
        });
    }

    // Silence proves nothing: a replica without the CA would accept clients that the others reject.
    let is_known = reports.iter().any(|report| report.has_replica) || mutated(ControlMutant::SilenceMeansNoCa);
    if !is_known {
        return Err(ServingError::NoReplicaResponded);
    }
    Ok(())
}

/// A member of a keyspace before or after a move.
#[derive(Clone, Debug)]
pub struct MoveMember<'a> {
    /// The name of its node.
    pub name: &'a str,
    /// Its report, if it has responded.
    pub report: Option<&'a ServingReport>,
}

/// Checks the move of `keyspace` from the `present` to the `planned` members. A node without a report prevents nothing.
///
/// # Errors
/// Fails if the move would lose something that a present member provides.
pub fn check_move(keyspace: &str, present: &[MoveMember], planned: &[MoveMember]) -> Result<(), ServingError> {
    let provides = |holds: fn(&ServingReport) -> bool| present.iter().filter_map(|member| member.report).any(holds);
    let added = || {
        let is_new = |member: &&MoveMember| present.iter().all(|old| old.name != member.name);
        planned
            .iter()
            .filter(is_new)
            .filter_map(|member| Some((member.name, member.report?)))
    };

    // U11: a waiver takes effect only if every member has one.
    let is_waived = planned
        .iter()
        .filter_map(|member| member.report)
        .all(|report| report.ca == TenantCa::Waived);
    let without_ca = added().filter(|(_, report)| report.ca != TenantCa::Loaded && !is_waived);
    let without_ca: Vec<&str> = without_ca.map(|(name, _)| name).collect();
    if provides(ServingReport::requires_ca) && !without_ca.is_empty() {
        return Err(ServingError::MissingCa {
            keyspace: keyspace.to_owned(),
            nodes: without_ca.join(", "),
        });
    }

    let lacks_address = |member: &MoveMember| member.report.is_some_and(|report| !report.has_address);
    if provides(|report| report.has_address) && planned.iter().all(lacks_address) {
        return Err(ServingError::NoAddress(keyspace.to_owned()));
    }

    match added().find_map(|(name, report)| Some((name.to_owned(), report.backup_error.clone()?))) {
        Some((node, cause)) if provides(|report| report.backup_error.is_none()) => {
            Err(ServingError::NoBackupAccess { node, cause })
        }
        _ => Ok(()),
    }
}
