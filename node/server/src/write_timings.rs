//! Asks the members of a log for their timings of the writes that [`engine::slow_writes`] is to explain.

use std::time::Duration;

use engine::slow_writes::{Round, SlowWrites, TimingQuery, TimingReport};
use quorum::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use transport::PeerAddress;

use crate::calls::{CallClient, WriteTimings};

/// How long a round waits for a silent member. A paused process responds only when it runs again.
const ROUND_TIMEOUT: Duration = Duration::from_secs(6);
/// The time between two attempts to call a member.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The number of rounds that may wait for their members. Further ones have only this node's timings.
const MAX_ROUNDS: usize = 18;

/// Runs for as long as the node does.
pub(crate) async fn run(slow_writes: SlowWrites, caller: CallClient) {
    let mut running = JoinSet::new();
    loop {
        for round in slow_writes.next_rounds().await {
            while running.try_join_next().is_some() {}
            if running.len() < MAX_ROUNDS {
                running.spawn(complete(round, caller.clone()));
            } else {
                round.finish();
            }
        }
    }
}

async fn complete(mut round: Round, caller: CallClient) {
    let peers = caller.peers(round.members()).into_iter();
    let mut calls = JoinSet::from_iter(peers.map(|peer| ask(caller.clone(), peer, round.query())));
    let deadline = Instant::now() + ROUND_TIMEOUT;
    while let Ok(Some(joined)) = timeout_at(deadline, calls.join_next()).await {
        if let Ok(Some((node, report))) = joined {
            round.add_report(node, report);
        }
    }
    round.finish();
}

/// Calls `peer` until it responds. Returns `None` if it declines.
async fn ask(caller: CallClient, peer: PeerAddress, query: TimingQuery) -> Option<(NodeId, TimingReport)> {
    loop {
        match caller.call(&peer, WriteTimings(query.clone())).await {
            Ok(report) => return Some((peer.node, report)),
            Err(error) if error.is_response() => return None,
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}
