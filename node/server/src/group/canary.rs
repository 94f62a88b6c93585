//! A write that changes nothing, now and then, through everything that a client's write goes through.
//!
//! A cluster without clients that write would not notice that it cannot write. The canary is a transaction without operations: it is proposed,
//! chosen, synced and applied, and leaves revision and keys as they are. It answers for this node, so a node that is not
//! ready for clients is not asked.
//!
//! Where a log is read everywhere, each write makes reads wait. So only its leader asks there, and only when nothing was written for long.

use std::time::{Duration, Instant};

use engine::metrics::CanaryMetrics;
use engine::probes::ready_checks;
use engine::requests::Requests;
use status::Role;
use storage::machine::{Command, Txn};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tracing::debug;

/// For how long a log that is read everywhere must have been without a write.
const QUIET: Duration = Duration::from_secs(30);

/// Runs until `stop` turns true. `every` zero: never asks.
pub(super) async fn run(
    every: Duration,
    patience: Duration,
    ready_lag: u64,
    requests: Requests,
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
        let disturbs = status.reads.everywhere && (status.role != Role::Leader || since.elapsed() < QUIET);
        let checks = ready_checks(&status, ready_lag);
        if disturbs || checks.iter().any(|(_, result)| result.is_err()) {
            continue;
        }
        let asked = metrics.probe(requests.propose(command.clone(), patience));
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            result = asked => if let Err(failure) = result {
                debug!(%failure, "the canary was not written");
            },
        }
    }
}
