//! Decides whether a named admin token is valid, from the states of several nodes (U9).

use serde::{Deserialize, Serialize};

use crate::mutant::{ControlMutant, mutated};

/// What one node's state of `default` says about a token. Nodes of different builds exchange it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenReport {
    /// The state has applied at least this slot.
    pub applied: u64,
    /// Whether the state has the token.
    pub exists: bool,
}

/// The outcome of [`decide_token`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum TokenDecision {
    /// The token is accepted.
    Valid,
    /// The newest state lacks the token.
    Revoked,
    /// The caller must use a node with a newer state.
    Unconfirmed,
}

/// Lets the newest of `reports` decide. If a reachable node may have a newer state, that report must cover `chosen`, the
/// last slot that was known to be chosen when the request arrived. That is not required once all connected members have
/// reported, because a revocation is acknowledged only by a node that has applied it. Nor is it without a quorum,
/// because administrators need their tokens to repair the cluster.
#[must_use]
pub fn decide_token(reports: &[TokenReport], chosen: u64, may_be_outdated: bool) -> TokenDecision {
    if mutated(ControlMutant::OutdatedTokenAccepted) && reports.iter().any(|report| report.exists) {
        return TokenDecision::Valid;
    }

    match reports.iter().max_by_key(|report| (report.applied, report.exists)) {
        Some(newest) if newest.applied < chosen && may_be_outdated => TokenDecision::Unconfirmed,
        Some(newest) if newest.exists => TokenDecision::Valid,
        Some(_) => TokenDecision::Revoked,
        None => TokenDecision::Unconfirmed,
    }
}
