//! Calls the archivers of other replicas.

use archive::{HistoryId, Segment, SegmentName, Timestamp};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use paxos::Slot;
use quorum::NodeId;
use tokio::task::JoinSet;

use crate::clock_check::ClockSample;
use crate::mutant::{ArchiverMutant, mutated};
use crate::relay::messages::{PageRequest, PeerState, RelayRequest, RelayResponse};
use crate::source::LogSource;

/// How often a call is sent if it gets no response.
const ATTEMPTS: usize = 3;
/// Far more than the size of any entry.
const MAX_PAGE_BYTES: usize = 1 << 30;

/// Entries from another replica's journal.
pub(crate) struct RelayedPage {
    pub(crate) segment: Segment,
    /// H5: whether the clock that has dated them agrees with this node's.
    pub(crate) has_reliable_times: bool,
}

impl LogSource {
    /// Returns the states of the other replicas, including removed ones. Later reads ask them for missing entries.
    pub(crate) async fn discover_peers(&self) -> Vec<PeerState> {
        let Some(id) = self.history_id().filter(|_| !mutated(ArchiverMutant::NothingRelayed)) else {
            return Vec::new();
        };
        let mut calls = JoinSet::new();
        for node in self.default.replica().relay_peers() {
            let (source, id) = (self.clone(), id.clone());
            calls.spawn(async move {
                match source.call(node, &id, None).await {
                    RelayResponse::State(state) => Some((node, state)),
                    _ => None,
                }
            });
        }
        let mut peers = Vec::new();
        while let Some(call) = calls.join_next().await {
            peers.extend(call.ok().flatten());
        }
        // A replica that leaves knows the times of the entries, unlike one that has just caught up.
        peers.sort_by_key(|(node, state)| (!state.is_outside, state.trimmed, *node));
        self.relay.0.lock().peers.clone_from(&peers);
        peers.into_iter().map(|(_, state)| state).collect()
    }

    /// Reads some entries after `after`, but none after `to`, from the first discovered replica that has them.
    pub(crate) async fn fetch_page(&self, after: Slot, to: Slot) -> Option<RelayedPage> {
        let peers = self.relay.0.lock().peers.clone();
        for (node, state) in peers {
            if state.trimmed <= after.0
                && let Some(page) = self.fetch_page_from(node, after, to).await
            {
                return Some(page);
            }
        }
        None
    }

    async fn fetch_page_from(&self, node: NodeId, after: Slot, mut to: Slot) -> Option<RelayedPage> {
        let (id, mut bytes) = (self.history_id()?, Vec::new());
        while bytes.len() < MAX_PAGE_BYTES {
            let page = PageRequest {
                after: after.0,
                to: to.0,
                offset: bytes.len(),
            };
            let earliest = self.replica.clocks().monotonic;
            let RelayResponse::Chunk(chunk) = self.call(node, &id, Some(page)).await else {
                return None;
            };
            let latest = self.replica.clocks().monotonic;
            let name = SegmentName::parse(&chunk.name).filter(|name| name.first == after.next() && name.last <= to)?;
            to = name.last;
            STANDARD.decode_vec(&chunk.base64, &mut bytes).ok()?;
            if chunk.is_last {
                let clock = chunk
                    .time
                    .map(Timestamp)
                    .map(|time| ClockSample { time, earliest, latest });
                let decode = move |_: &LogSource| Ok(Segment::decode(&id, name, &bytes.into()));
                return Some(RelayedPage {
                    has_reliable_times: clock.is_some_and(|clock| clock.agrees_with_own(self)),
                    segment: self.run_blocking(decode).await.ok()?.ok()?,
                });
            }
        }
        None
    }

    /// A replica that does not respond is not asked again until the next discovery.
    async fn call(&self, node: NodeId, id: &HistoryId, page: Option<PageRequest>) -> RelayResponse {
        let request = RelayRequest {
            log: id.id,
            history: id.cluster_id,
            page,
        };
        for _ in 0..ATTEMPTS {
            if let Some(response) = self.default.replica().call_relay(node, request).await {
                return response;
            }
        }
        self.relay.0.lock().peers.retain(|(peer, _)| *peer != node);
        RelayResponse::Unavailable
    }
}
