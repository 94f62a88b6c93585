//! The backoff after failed leadership transfers (rule E12). It outlives the leader's term, because a failed transfer
//! may itself end that term.

use alloc::collections::BTreeMap;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use quorum::NodeId;

use crate::context::Context;
use crate::time::Time;

/// After this many failed transfers, the backoff stops doubling.
const MAX_DOUBLINGS: u32 = 6;

/// For each member: the number of consecutive failed transfers to it, and the time of the last one.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransferBackoff(BTreeMap<NodeId, (u32, Time)>);

/// This state affects only durations, which are all zero in the model checker.
impl Hash for TransferBackoff {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl TransferBackoff {
    pub(super) fn record_failure(&mut self, cx: &Context, to: NodeId) {
        let failures = self.0.get(&to).map_or(0, |(failures, _)| *failures);
        self.0.insert(to, ((failures + 1).min(MAX_DOUBLINGS), cx.now));

        let newest = cx.configurations.newest();
        self.0.retain(|node, _| newest.member(*node).is_some());
    }

    pub(super) fn record_success(&mut self, to: NodeId) {
        self.0.remove(&to);
    }

    /// Returns whether a transfer to `to` must still wait. The wait is `base`, doubled for each failure.
    pub(super) fn is_waiting(&self, cx: &Context, to: NodeId, base: Duration) -> bool {
        let last = self.0.get(&to);
        last.is_some_and(|(failures, at)| cx.now.since(*at) < base.saturating_mul(1 << failures))
    }
}
