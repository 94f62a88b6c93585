//! Decides whether a node's certificates may be revoked (U8), and whether its own one is (U10).

use quorum::{NodeId, Voters};

use crate::mutant::{ControlMutant, mutated};
use crate::view::{ClusterView, LogView};

/// The value of [`Revocation::issued_before`] that covers all certificates of a node, including future ones.
pub const ALL_CERTIFICATES: i64 = i64::MAX;

/// A request to revoke certificates. Times are the starts of validity periods, as Unix timestamps.
#[derive(Copy, Clone, Debug)]
pub struct Revocation {
    /// The node.
    pub node: NodeId,
    /// The node's certificates from before this time are revoked.
    pub issued_before: i64,
    /// The time of the certificate that the node uses now; `None` if it is not connected.
    pub in_use: Option<i64>,
    /// Whether the administrator accepts that logs lose the node.
    pub force: bool,
}

/// The reason why certificates are not revoked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RevocationError {
    /// The node would be a member that can never connect.
    #[error(
        "node {0} is a member. Remove it first (synod member remove {0}), or give it a new certificate and revoke only \
         the earlier ones (--issued-before FILE)"
    )]
    Member(NodeId),
    /// `default` has not retired the last configuration with the node.
    #[error("the removal of node {0} has not finished: repeat `synod member remove {0}`")]
    RemovalPending(NodeId),
    /// The member may still use a certificate that would be revoked.
    #[error(
        "node {0} is not connected with the new certificate. Install it on that node and try again, or pass --force \
         to disconnect the node until then"
    )]
    NotRenewed(NodeId),
    /// These logs need the removed node.
    #[error(
        "node {0} was removed, but these keyspaces still need it: {logs}. Wait until they have followed, and purge or \
         undelete deleted ones. --force revokes it anyway, which may stop them",
        logs = .1.join(", ")
    )]
    Needed(NodeId, Vec<String>),
}

/// Checks that a revocation disconnects no node that a log needs.
///
/// # Errors
/// Returns the reason for the refusal.
pub fn check_revocation(view: &ClusterView, revocation: &Revocation) -> Result<(), RevocationError> {
    let node = revocation.node;
    let is_member = |node| view.default.newest().is_none_or(|newest| newest.member(node).is_some());

    // Even `force` does not allow this: if it took the quorum of `default`, nothing could undo it.
    if revocation.issued_before == ALL_CERTIFICATES {
        if is_member(node) {
            return Err(RevocationError::Member(node));
        }
        if lists(&view.default, node) {
            return Err(RevocationError::RemovalPending(node));
        }
    }

    let is_renewed = revocation.in_use >= Some(revocation.issued_before);
    if is_renewed || revocation.force || mutated(ControlMutant::NeededNodeRevoked) {
        return Ok(());
    }

    if is_member(node) {
        return Err(RevocationError::NotRenewed(node));
    }

    // A deleted keyspace does not follow the members, so waiting for it would not help.
    let can_undelete = |log: &LogView| Voters::new(&log.configurations, is_member).missing_quorum().is_none();
    let needs = |log: &&LogView| lists(log, node) && !(log.is_deleted() && can_undelete(log));
    let logs: Vec<String> = view.logs().filter(needs).map(|log| log.name().to_owned()).collect();
    if logs.is_empty() {
        Ok(())
    } else {
        Err(RevocationError::Needed(node, logs))
    }
}

fn lists(log: &LogView, node: NodeId) -> bool {
    log.configurations.iter().any(|known| known.member(node).is_some())
}

/// How the other members of a log respond to this node. A revoked node receives no log entries, so it has no other
/// way to learn of its revocation.
#[derive(Copy, Clone, Debug)]
pub struct PeerResponses {
    /// The number of members that are connected.
    pub accepting: usize,
    /// The number of members whose last response was that this node's certificate is revoked.
    pub rejecting: usize,
    /// Whether this node knows a leader with a quorum.
    pub has_leader: bool,
}

impl PeerResponses {
    /// U10: returns whether this node must stop serving clients. A member may have missed that a revocation was
    /// lifted, so rejections do not count against a working leader, or against as many members that accept the node.
    #[must_use]
    pub fn indicate_revocation(self) -> bool {
        !self.has_leader && self.rejecting > self.accepting && !mutated(ControlMutant::RevokedNodeServes)
    }
}
