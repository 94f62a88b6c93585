//! The key-value clients. Each runs one operation at a time through a random node.

use std::sync::Arc;
use std::time::Duration;

use quorum::NodeId;
use test_common::random::Random;
use tokio::task::{JoinSet, spawn_blocking};

use crate::cluster::Cluster;
use crate::key_history::{KeyHistory, KvClientAction};
use crate::node_process::NodeState;
use crate::sabotage::DeliberateBug;
use crate::wire::{Connection, KvOutcome};

/// The delay before a client tries another node, or asks the history again for an operation.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The maximum delay between a response and the next request.
const MAX_THINK_TIME: Duration = Duration::from_millis(10);
/// The share of calls that are cancelled unless they end within a random delay, and the maximum of that delay.
const CANCELLED_PER_MILLE: u32 = 20;
const MAX_CANCEL_DELAY: Duration = Duration::from_millis(50);

/// Starts the clients. Each exits when the history has no more operations for it.
pub(crate) fn start(
    history: &Arc<KeyHistory>,
    cluster: &Arc<Cluster>,
    random: &mut Random,
    sabotage: Option<DeliberateBug>,
) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for client in 1..=cluster.plan.clients {
        let (history, cluster, random) = (history.clone(), cluster.clone(), random.fork());
        clients.spawn(async move { run_client(client, &history, &cluster, random, sabotage).await });
    }
    clients
}

async fn run_client(
    client: u64,
    history: &KeyHistory,
    cluster: &Cluster,
    mut random: Random,
    sabotage: Option<DeliberateBug>,
) {
    loop {
        let mut nodes = cluster.nodes_in(&NodeState::MEMBERS);
        nodes.retain(|node| cluster.plan.may_connect(client, *node));
        let node: NodeId = *random.pick(&nodes);
        let port = cluster.port(node);
        let Some(mut link) = Connection::open(node.0, port).await else {
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };
        loop {
            let job = match history.begin(client, link.node, &mut random) {
                KvClientAction::Do(job) => job,
                KvClientAction::Wait => {
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                KvClientAction::Finished => return,
            };
            let outcome = match sabotage {
                None if random.chance(CANCELLED_PER_MILLE) => {
                    let delay = random.duration_between(Duration::ZERO, MAX_CANCEL_DELAY);
                    let outcome = tokio::time::timeout(delay, link.request(&job.request)).await;
                    outcome.unwrap_or_else(|_| KvOutcome::Unknown("cancelled".to_owned()))
                }
                None => link.request(&job.request).await,
                Some(sabotage) => {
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
            tokio::time::sleep(random.duration_between(Duration::ZERO, MAX_THINK_TIME)).await;
        }
    }
}
