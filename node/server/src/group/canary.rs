//! The canary: a periodic no-op write that takes the same path as a client's write.
//!
//! Without the canary, an idle cluster would not notice that it cannot write. The canary is an empty transaction: it is
//! proposed, chosen, synced and applied, but changes neither the revision nor any key. It measures what this node's
//! clients would see, so a node that is not ready skips it.
//!
//! With local reads enabled, every write delays reads. In that case only the leader writes the canary, and only after a
//! long time without writes.

use std::time::{Duration, Instant};

use api::probes::ready_checks;
use engine::metrics::CanaryMetrics;
use engine::requests::RequestHandle;
use status::Role;
use storage::machine::{Command, Txn};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tracing::debug;

/// With local reads enabled, the canary is written only after this long without a write.
const MIN_IDLE_TIME: Duration = Duration::from_secs(30);

/// Writes the canary at the interval `every` until `stop` becomes true. An interval of zero disables it.
pub(super) async fn run(
    every: Duration,
    timeout: Duration,
    ready_lag: u64,
    requests: RequestHandle,
    metrics: CanaryMetrics,
    mut stop: watch::Receiver<bool>,
) {
    if every.is_zero() {
        return;
    }
    let command = Command::Txn(Txn::default()).encode();
    let (mut applied, mut since) = (0, Instant::now());
    let mut rounds = interval(every);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            _ = rounds.tick() => {}
        }
        let status = requests.status();
        if status.applied != applied {
            (applied, since) = (status.applied, Instant::now());
        }
        let disturbs = status.reads.everywhere && (status.role != Role::Leader || since.elapsed() < MIN_IDLE_TIME);
        let checks = ready_checks(&status, ready_lag, None);
        // A full node may be ready, but its reserve is for deletions.
        if disturbs || !status.disk.enough || checks.iter().any(|(_, result)| result.is_err()) {
            continue;
        }
        let asked = metrics.probe(requests.propose(command.clone(), timeout));
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            result = asked => if let Err(failure) = result {
                debug!(error = %failure, "canary write failed");
            },
        }
    }
}
