//! Makes calls to several nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use quorum::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use transport::PeerAddress;

use super::{Call, CallClient, CallError};

/// Concurrent calls, each with its peer and result. Dropping them cancels those that have not finished.
type RunningCalls<R> = JoinSet<(PeerAddress, Result<R, CallError>)>;

/// The responses to [`CallClient::gather`].
pub(crate) struct Responses<R>(RunningCalls<R>);

impl CallClient {
    /// Calls all `peers` concurrently. The nearest usually responds first.
    pub(crate) fn call_all<C: Call>(&self, peers: &[PeerAddress], call: C) -> RunningCalls<C::Response> {
        let mut calls = JoinSet::new();
        for peer in peers.iter().cloned() {
            let caller = self.clone();
            let call = call.clone();
            calls.spawn(async move {
                let result = caller.call(&peer, call).await;
                (peer, result)
            });
        }
        calls
    }

    /// Like [`CallClient::call_all`], for a caller that ignores the calls that fail.
    pub(crate) fn gather<C: Call>(&self, peers: &[PeerAddress], call: C) -> Responses<C::Response> {
        Responses(self.call_all(peers, call))
    }
}

impl<R: 'static> Responses<R> {
    /// Waits for the next response. Returns `None` once all other calls have failed or timed out.
    pub(crate) async fn next(&mut self) -> Option<(NodeId, R)> {
        loop {
            if let Ok((peer, Ok(response))) = self.0.join_next().await? {
                return Some((peer.node, response));
            }
        }
    }
}

/// Asks the replicas of each keyspace in the given order, until `on_response` returns the keyspace as finished.
///
/// Each round asks the next replica of every unfinished keyspace, with one `ask` for up to `batch_size` keyspaces. A
/// round ends when all calls have ended, or after `round_timeout`. Calls that are slower continue in the next rounds.
pub(crate) async fn ask_replicas<K, R, F>(
    mut replicas: BTreeMap<K, Vec<PeerAddress>>,
    batch_size: usize,
    round_timeout: Duration,
    ask: impl Fn(PeerAddress, Vec<K>) -> F,
    mut on_response: impl FnMut(R) -> Vec<K>,
) where
    K: Clone + Ord,
    R: Send + 'static,
    F: Future<Output = Result<R, CallError>> + Send + 'static,
{
    let mut calls = JoinSet::new();
    for rank in 0.. {
        let mut batches = BTreeMap::new();
        for (keyspace, peers) in &replicas {
            if let Some(peer) = peers.get(rank) {
                let (_, keyspaces) = batches.entry(peer.node).or_insert((peer, Vec::new()));
                keyspaces.push(keyspace.clone());
            }
        }

        for (peer, keyspaces) in batches.into_values() {
            calls.extend(
                keyspaces
                    .chunks(batch_size)
                    .map(|batch| ask(peer.clone(), batch.to_vec())),
            );
        }
        if calls.is_empty() {
            return;
        }

        let next_round = Instant::now() + round_timeout;
        while let Ok(Some(joined)) = timeout_at(next_round, calls.join_next()).await {
            let Ok(Ok(response)) = joined else { continue };
            for keyspace in on_response(response) {
                replicas.remove(&keyspace);
            }
            if replicas.is_empty() {
                return;
            }
        }
    }
}
