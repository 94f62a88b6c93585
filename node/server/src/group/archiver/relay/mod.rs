//! Lets an uploader read the entries that it lacks from the journals of other replicas (H14).
//!
//! Those replicas may be unable to upload: they are outside the keyspace's new regions, or have other keys. Entries
//! only go to a member inside the placement, which uploads them with its own credentials and keys.

mod client;
mod server;

use std::sync::{Mutex, MutexGuard, PoisonError};

use paxos::Slot;
use quorum::NodeId;
use serde::{Deserialize, Serialize};
use storage::machine::PlacementBackup;
use transport::frames::FrameScope;

/// A call from one archiver to another of the same log. Nodes of different builds exchange it as JSON.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RelayRequest {
    pub(super) log: u64,
    history: u64,
    /// Without a page, the request asks for a [`PeerState`].
    page: Option<PageRequest>,
}

impl RelayRequest {
    /// Returns the detours that the call may take. Log entries pass only members of their log.
    pub(crate) fn scope(&self) -> FrameScope {
        self.page.map_or(FrameScope::Cluster, |_| FrameScope::Log(self.log))
    }
}

/// Asks for some of the entries after `after`, and none after `to`. They are encoded as a segment, whose bytes are sent
/// from `offset` on, because one entry can exceed the size of a response.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
struct PageRequest {
    after: u64,
    to: u64,
    offset: usize,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RelayResponse {
    State(PeerState),
    Chunk(PageChunk),
    /// The responder lacks the log or the entries, or the caller may not have them.
    Unavailable,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PageChunk {
    /// The file name of the segment.
    name: String,
    base64: String,
    is_last: bool,
    /// The responder's Unix time in milliseconds; `None` if its clock was corrected after it dated these entries.
    time: Option<i64>,
}

/// What a replica has, and what it needs.
#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PeerState {
    pub(super) trimmed: u64,
    pub(super) is_leader: bool,
    pub(super) is_outside: bool,
    pub(super) previous_end: Option<PreviousEnd>,
    pub(super) demand: Demand,
}

/// Where the archive at the previous URL ends.
#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PreviousEnd {
    AtOrAfter(u64),
    /// The replica has restarted. If there is such an archive, its journal continues it.
    Unknown,
}

/// Whether an archiver needs the journals of other replicas.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Demand {
    None,
    /// It needs them, or does not know yet.
    Pending,
    /// The same, but it cannot archive.
    Failing,
}

/// What an archiver publishes for its responses.
#[derive(Clone)]
pub(super) struct PublishedState {
    pub(super) choice: PlacementBackup,
    /// The end of the archive at that destination.
    pub(super) end: Option<Slot>,
    pub(super) previous_end: Option<PreviousEnd>,
    pub(super) demand: Demand,
    pub(super) is_leader: bool,
    pub(super) is_next_mark_late: bool,
    pub(super) clock_corrected_at: Option<Slot>,
}

/// The state of one log's relay. It outlives a change of the destination.
#[derive(Default)]
pub(super) struct Relay(Mutex<RelayState>);

#[derive(Default)]
struct RelayState {
    published: Option<PublishedState>,
    /// The replicas that are asked for entries, in this order.
    peers: Vec<(NodeId, PeerState)>,
    /// The last slot that was sent to another replica.
    sent: u64,
}

impl Relay {
    /// Sets the archiver's state, or `None` if the log is not archived.
    pub(super) fn publish(&self, published: Option<PublishedState>) {
        let mut state = self.lock();
        if published.as_ref().is_none_or(|own| own.demand == Demand::None) {
            state.peers.clear();
        }
        state.published = published;
    }

    pub(super) fn last_sent_slot(&self) -> Slot {
        Slot(self.lock().sent)
    }

    fn lock(&self) -> MutexGuard<'_, RelayState> {
        // No code under this lock can leave the data inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
