//! The key-value clients. Each runs one operation at a time through a random node.

use std::sync::Arc;
use std::time::Duration;

use quorum::NodeId;
use test_common::random::Random;
use tokio::task::{JoinSet, spawn_blocking};

use crate::cluster::Cluster;
use crate::key_history::{KeyHistory, KvClientAction};
use crate::sabotage::DeliberateBug;
use crate::wire::{KvOutcome, Target};

/// The delay before a client tries another node, or asks the history again for an operation.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The share of calls that are cancelled unless they end within a random delay, and the maximum of that delay.
const CANCELLED_PER_MILLE: u32 = 20;
const MAX_CANCEL_DELAY: Duration = Duration::from_millis(50);

/// Starts the clients. Each exits when the history has no more operations for it.
pub(crate) fn start(
    history: &Arc<KeyHistory>,
    target: &Arc<impl Target>,
    random: &mut Random,
    sabotage: Option<(DeliberateBug, &Arc<Cluster>)>,
) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for client in 1..=target.clients() {
        let (history, target, random) = (history.clone(), target.clone(), random.fork());
        let sabotage = sabotage.map(|(bug, cluster)| (bug, cluster.clone()));
        clients.spawn(async move { run_client(client, &history, &*target, random, sabotage).await });
    }
    clients
}

async fn run_client(
    client: u64,
    history: &KeyHistory,
    target: &impl Target,
    mut random: Random,
    sabotage: Option<(DeliberateBug, Arc<Cluster>)>,
) {
    loop {
        let Some(mut link) = target.connect(Some(client), &mut random).await else {
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };
        let node = NodeId(link.node);
        loop {
            let job = match history.begin(client, link.node, &mut random) {
                KvClientAction::Do(job) => job,
                KvClientAction::Wait => {
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                KvClientAction::Finished => return,
            };
            let outcome = match &sabotage {
                None if random.chance(CANCELLED_PER_MILLE) => {
                    let delay = random.duration_between(Duration::ZERO, MAX_CANCEL_DELAY);
                    let outcome = tokio::time::timeout(delay, link.request(&job.request)).await;
                    outcome.unwrap_or_else(|_| KvOutcome::Unknown("cancelled".to_owned()))
                }
                None => link.request(&job.request).await,
                Some((sabotage, cluster)) => {
                    let outcome = link
                        .request(&sabotage.replace_request(&job.request, cluster, node))
                        .await;
                    if let KvOutcome::Refused(reason) = &outcome {
                        sabotage.after_rejection(&job.request, reason, cluster).await;
                    }
                    sabotage.after_operation(&job, &outcome, &mut link, &mut random).await;
                    outcome
                }
            };
            if let Some(closed) = history.end(&job, &outcome)
                && let Ok(verdict) = spawn_blocking(move || closed.check()).await
            {
                history.record_result(verdict);
            }
            // Reconnect after any failure, and occasionally switch to another node anyway.
            if !matches!(outcome, KvOutcome::Done(_)) || random.chance(20) {
                tokio::time::sleep(RETRY_DELAY).await;
                break;
            }
            tokio::time::sleep(random.duration_between(Duration::ZERO, target.max_think_time())).await;
        }
    }
}
