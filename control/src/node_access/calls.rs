//! Decides whether a node serves another node's call (U7).

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Incarnation, NodeId};

use crate::mutant::{ControlMutant, mutated};

/// What a call asks for.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// The caller asks about its own membership, or asks to join.
    OwnMembership,
    /// The caller reads the status of logs or of the responder, never a key or a value.
    Status,
    /// The caller forwards an administrator's change. It names its incarnation from wire version 12 on.
    Change(Option<Incarnation>),
}

/// The members that the responder knows.
#[derive(Clone, Debug, Default)]
pub struct KnownMembers {
    /// The members in the newest configuration of `default`.
    pub cluster: BTreeMap<NodeId, Incarnation>,
    /// The nodes that any log still lists, which includes removed nodes that a keyspace needs.
    pub listed: BTreeSet<NodeId>,
}

/// Whether the responder has caught up with the leader of `default` since the call arrived.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum MembershipCheck {
    /// It has not tried yet.
    NotTried,
    /// It has caught up.
    Confirmed,
    /// No leader has responded in time.
    Unavailable,
}

/// What to do with a call.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CallDecision {
    /// Serve it.
    Serve,
    /// Try to catch up, and decide again. This follows only [`MembershipCheck::NotTried`].
    CatchUp,
    /// Reject it, because the caller is not a member.
    Reject,
}

/// Decides a call of the node `caller`.
#[must_use]
pub fn authorize_call(caller: NodeId, kind: CallKind, known: &KnownMembers, check: MembershipCheck) -> CallDecision {
    let member = known.cluster.get(&caller);
    match (kind, check) {
        (CallKind::OwnMembership, _) => CallDecision::Serve,
        (CallKind::Status, _) if member.is_some() || known.listed.contains(&caller) => CallDecision::Serve,
        // U7: this node's members may be outdated, so it could otherwise serve a removed node, or reject a new one.
        (_, MembershipCheck::NotTried) => CallDecision::CatchUp,
        // The caller may be a new member, and M1 and U5 rely on the responses of lagging nodes too.
        (CallKind::Status, MembershipCheck::Unavailable) => CallDecision::Serve,
        (CallKind::Status, MembershipCheck::Confirmed) => CallDecision::Reject,
        // Without a leader the known members decide, so that a keyspace can be repaired while `default` is down.
        (CallKind::Change(named), _) => {
            let is_member = member.is_some_and(|current| named.is_none_or(|named| named >= *current));
            if is_member || mutated(ControlMutant::RemovedNodeForwards) {
                CallDecision::Serve
            } else {
                CallDecision::Reject
            }
        }
    }
}
