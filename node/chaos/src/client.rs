//! The key-value clients. Each runs one operation at a time through a random node.

use std::sync::Arc;
use std::time::Duration;

use quorum::NodeId;
use simulator::random::Random;
use tokio::task::{JoinSet, spawn_blocking};

use crate::cluster::Cluster;
use crate::key_history::{KeyHistory, Next};
use crate::node_process::State;
use crate::sabotage::Sabotage;
use crate::wire::{Link, Outcome};

/// The delay before a client tries another node, or asks the history again for an operation.
const PAUSE: Duration = Duration::from_millis(20);
/// The maximum delay between a response and the next request.
const THINKING: Duration = Duration::from_millis(10);

/// Starts the clients. Each exits when the history has no more operations for it.
pub(crate) fn start(
    history: &Arc<KeyHistory>,
    cluster: &Arc<Cluster>,
    random: &mut Random,
    sabotage: Option<Sabotage>,
) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for client in 1..=cluster.plan.clients {
        let (history, cluster, random) = (history.clone(), cluster.clone(), random.fork());
        clients.spawn(async move { work(client, &history, &cluster, random, sabotage).await });
    }
    clients
}

async fn work(client: u64, history: &KeyHistory, cluster: &Cluster, mut random: Random, sabotage: Option<Sabotage>) {
    loop {
        let nodes = cluster.nodes_in(&State::MEMBERS);
        let node: NodeId = *random.pick(&nodes);
        let port = cluster.port(node);
        let Some(mut link) = Link::open(node.0, port).await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        loop {
            let job = match history.begin(client, link.node, &mut random) {
                Next::Do(job) => job,
                Next::Wait => {
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                Next::Finished => return,
            };
            let outcome = match sabotage {
                None => link.ask(&job.ask).await,
                Some(sabotage) => {
                    let outcome = link.ask(&sabotage.instead(&job.ask)).await;
                    sabotage.after(&job, &outcome, &mut link, &mut random).await;
                    outcome
                }
            };
            if let Some(closed) = history.end(&job, &outcome)
                && let Ok(verdict) = spawn_blocking(move || closed.judge()).await
            {
                history.absorb(verdict);
            }
            // Reconnect after any failure, and occasionally switch to another node anyway.
            if !matches!(outcome, Outcome::Done(_)) || random.chance(20) {
                tokio::time::sleep(PAUSE).await;
                break;
            }
            tokio::time::sleep(random.duration_between(Duration::ZERO, THINKING)).await;
        }
    }
}
