//! Checks that `synod status` does not say "writes work" while nothing is committed.
//!
//! The clients write constantly, so the highest chosen slot shows whether writes work. No node can detect a failure
//! instantly, so the status may be wrong for up to [`TOLERANCE`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::key_history::{KeyHistory, Violation};
use crate::plan::KEYSPACE;

const STATUS_IS_ACCURATE: &str = "synod status does not say that writes work while they do not";

/// How long the status may claim that writes work although nothing is committed. This is longer than a client's timeout
/// at a paused node.
const TOLERANCE: Duration = Duration::from_secs(12);

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Tracks how long the status has claimed that writes work without a commit.
#[derive(Default)]
struct StatusAccuracyTracker {
    chosen: u64,
    since: Option<Instant>,
}

impl StatusAccuracyTracker {
    /// Records the highest chosen slot that any node knows. Returns whether it has grown.
    fn has_advanced(&mut self, chosen: u64) -> bool {
        let has_advanced = chosen > self.chosen;
        if has_advanced {
            (self.chosen, self.since) = (chosen, None);
        }
        has_advanced
    }

    /// Checks the output of `synod status`.
    fn check(&mut self, status: &str, now: Instant) -> Result<(), Violation> {
        let summary = status.lines().next().unwrap_or_default();
        self.since = summary.starts_with("writes work").then(|| self.since.unwrap_or(now));
        if self.since.is_some_and(|since| now - since > TOLERANCE) {
            let text = format!(
                "no slot after {} was chosen for {TOLERANCE:?}, and it says: {summary}",
                self.chosen
            );
            return Err(Violation::new(STATUS_IS_ACCURATE, text));
        }
        Ok(())
    }
}

/// Polls the status until a violation occurs. The task must be aborted before the clients stop writing.
pub(crate) async fn run(cluster: Arc<Cluster>, history: Arc<KeyHistory>) {
    let mut command = ["status", "--timeout", "700ms"].map(str::to_owned).to_vec();
    command.extend(cluster.plan.in_keyspace.then(|| format!("--keyspace={KEYSPACE}")));
    let mut claim = StatusAccuracyTracker::default();
    loop {
        sleep(POLL_INTERVAL).await;
        let chosen = cluster.client_statuses().await.iter().map(|status| status.chosen).max();
        if claim.has_advanced(chosen.unwrap_or_default()) {
            continue;
        }
        let status = cluster.synod(&command, COMMAND_TIMEOUT).await.unwrap_or_default();
        if let Err(violation) = claim.check(&status, Instant::now()) {
            return history.report_violation(violation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_claim_without_a_commit_is_a_violation() {
        let (mut claim, begun) = (StatusAccuracyTracker::default(), Instant::now());
        let at = |tolerances: u32| begun + (TOLERANCE + POLL_INTERVAL) * tolerances;
        let (works, stopped) = ("writes work; no node is down\n", "WRITES DO NOT WORK (no leader)\n");
        assert!(claim.check(works, at(0)).is_ok());
        assert!(claim.has_advanced(7) && !claim.has_advanced(7));
        assert!(claim.check(works, at(1)).is_ok());
        assert!(claim.check(stopped, at(2)).is_ok());
        assert!(claim.check(works, at(3)).is_ok());
        let violation = claim.check(works, at(4)).expect_err("no commit");
        assert!(violation.text.contains("no slot after 7"), "{violation}");
    }
}
