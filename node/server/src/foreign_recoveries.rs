//! R22: the finished recoveries that run at peers, and do not apply to this node. Each is an exercise, a leftover of an
//! abandoned recovery, or the other side of a split brain. Only an administrator can tell which.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorum::NodeId;
use tokio::time::Instant;
use tracing::warn;

/// How long a member has to confirm a recovery before it is reported.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a recovery is reported after its last response. Its nodes connect again every few seconds.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// The recoveries that have recently responded, by ID. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ForeignRecoveries(Arc<Mutex<BTreeMap<u64, Responses>>>);

struct Responses {
    first: Instant,
    last: Instant,
    warning: Option<String>,
}

impl Responses {
    fn is_recent(&self, now: Instant) -> bool {
        now < self.last + SILENCE_TIMEOUT
    }
}

impl ForeignRecoveries {
    /// Records that `peer` has responded at `address` with this recovery.
    pub(crate) fn record(&self, recovery: u64, peer: NodeId, address: &str, now: Instant) {
        let mut all = self.0.lock();
        all.retain(|_, responses| responses.is_recent(now));
        let responses = all.entry(recovery).or_insert(Responses {
            first: now,
            last: now,
            warning: None,
        });
        responses.last = now;
        if now < responses.first + CONFIRMATION_TIMEOUT {
            return;
        }

        let recovery = format!("{recovery:016x}");
        if responses.warning.is_none() {
            warn!(%peer, %address, recovery, "ignoring a peer's recovery, which this side has not continued");
        }
        responses.warning = Some(status::describe_foreign_recovery(&recovery, peer, address));
    }

    /// Forgets a recovery that has turned out to apply.
    pub(crate) fn forget(&self, recovery: u64) {
        self.0.lock().remove(&recovery);
    }

    /// Returns the warning for the status, if there is one.
    pub(crate) fn warning(&self, now: Instant) -> Option<String> {
        let all = self.0.lock();
        let mut recent = all.values().filter(|responses| responses.is_recent(now));
        recent.find_map(|responses| responses.warning.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_is_reported_while_it_keeps_responding() {
        let (foreign, begun) = (ForeignRecoveries::default(), Instant::now());
        let at = |seconds| begun + Duration::from_secs(seconds);
        let warns_after_response = |seconds| {
            foreign.record(7, NodeId(3), "copy:7400", at(seconds));
            foreign.warning(at(seconds)).is_some()
        };

        assert_eq!([0, 4, 5, 10].map(warns_after_response), [false, false, true, true]);
        assert!(
            foreign
                .warning(at(24))
                .is_some_and(|text| status::warns_of_split_brain(&text))
        );
        assert_eq!(foreign.warning(at(25)), None);
        assert_eq!([25, 30].map(warns_after_response), [false, true]);
        foreign.forget(7);
        assert_eq!(foreign.warning(at(30)), None);
    }
}
