//! Compares this node's replicas with those of its peers, and performs what [`control::comparison`] decides.
//!
//! One task serves all logs, with one call to each peer in a round. A log that has applied nothing since its replicas
//! last agreed is left out, so an idle node makes no calls.

mod exchange;
mod replica;

use std::sync::Arc;
use std::time::Duration;

use control::comparison::ComparisonAction;
use engine::comparison::HashResources;
use paxos::Slot;
use settings::keyspace::DEFAULT;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use crate::calls::CallClient;
use crate::directory::AdminState;
pub(crate) use exchange::collect_reports;
use replica::LocalReplica;
pub(crate) use replica::request_hash;

/// How often the digests are compared.
const ROUND_INTERVAL: Duration = Duration::from_secs(15);
/// The delay of the next round after a hash or a new result. It doubles while nothing changes.
const FOLLOW_UP_DELAY: Duration = Duration::from_millis(250);
/// The maximum number of automatic hashes that this node has requested and is still computing.
const MAX_CONCURRENT_HASHES: usize = 8;

/// Runs for as long as the node does. `default` is the admin state of that keyspace.
pub(crate) async fn run(default: Arc<AdminState>, caller: CallClient, resources: HashResources) {
    let interval = base::polling::scale(ROUND_INTERVAL);
    let (mut next_full_round, mut delay) = (Instant::now() + interval, interval);
    let mut requests = JoinSet::new();
    loop {
        let deadline = next_full_round.min(Instant::now() + delay);
        let has_hashed = timeout_at(deadline, resources.finished.notified()).await.is_ok();
        if has_hashed {
            // The peers finish at about the same time, and so do other logs.
            sleep(FOLLOW_UP_DELAY).await;
        }
        let is_full_round = Instant::now() >= next_full_round;
        if is_full_round {
            next_full_round = Instant::now() + interval;
        }
        let replicas = list_replicas(&default);
        exchange::fetch_reports(&caller, &replicas, is_full_round).await;
        let (due, has_changed) = step_all(replicas, &resources).await;
        while requests.try_join_next().is_some() {}
        if requests.is_empty() && !due.is_empty() {
            requests.spawn(request_hashes(due, resources.clone()));
        }
        delay = if has_hashed || has_changed {
            FOLLOW_UP_DELAY
        } else {
            (delay * 2).min(interval)
        };
    }
}

/// Returns the replicas that are members of their logs.
fn list_replicas(default: &Arc<AdminState>) -> Vec<LocalReplica> {
    let others = default.others.iter().flat_map(|others| others.directory.all());
    let others = others.filter_map(|(name, entry)| Some((name, entry.ok()?.admin_state)));
    let all = std::iter::once((DEFAULT.to_owned(), default.clone())).chain(others);
    all.filter_map(|(name, log)| LocalReplica::new(name, &log)).collect()
}

/// Returns the replicas whose rows are due to be hashed, and whether any replica's standing has changed.
async fn step_all(replicas: Vec<LocalReplica>, resources: &HashResources) -> (Vec<LocalReplica>, bool) {
    let (mut due, mut has_changed) = (Vec::new(), false);
    for replica in replicas {
        let (action, is_new) = replica.step(resources.now()).await;
        has_changed |= is_new;
        match action {
            Some(ComparisonAction::Hash) => due.push(replica),
            Some(ComparisonAction::Repair { state, trim_slot }) => {
                replica.comparison.request_repair(state, Slot(trim_slot))
            }
            None => {}
        }
        tokio::task::coop::consume_budget().await;
    }
    (due, has_changed)
}

async fn request_hashes(mut due: Vec<LocalReplica>, resources: HashResources) {
    // Each node begins with the logs that it leads, and small logs do not wait for large ones.
    due.sort_by_key(|replica| (replica.status.role != status::Role::Leader, replica.status.store_bytes));
    let mut running = JoinSet::new();
    for replica in due {
        if running.len() >= MAX_CONCURRENT_HASHES {
            running.join_next().await;
        }
        running.spawn(replica.hash_if_due(resources.now()));
    }
    // The last hashes may take long, and must not delay the logs that become due meanwhile.
    running.detach_all();
}
