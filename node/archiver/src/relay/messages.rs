//! The messages with which an archiver reads unarchived entries from other replicas (H14).

use serde::{Deserialize, Serialize};
use transport::frames::FrameScope;

/// A call from one archiver to another of the same log. Nodes of different builds exchange it as JSON.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub struct RelayRequest {
    pub(crate) log: u64,
    pub(crate) history: u64,
    /// Without a page, the request asks for a [`PeerState`].
    pub(crate) page: Option<PageRequest>,
}

impl RelayRequest {
    /// Returns the detours that the call may take. Log entries pass only members of their log.
    pub fn scope(&self) -> FrameScope {
        self.page.map_or(FrameScope::Cluster, |_| FrameScope::Log(self.log))
    }
}

/// Asks for some of the entries after `after`, and none after `to`. They are encoded as a segment, whose bytes are sent
/// from `offset` on, because one entry can exceed the size of a response.
#[derive(Copy, Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PageRequest {
    pub(crate) after: u64,
    pub(crate) to: u64,
    pub(crate) offset: usize,
}

/// The response to a [`RelayRequest`].
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RelayResponse {
    /// The response to a request without a page.
    State(PeerState),
    /// The response to a request with a page.
    Chunk(PageChunk),
    /// The responder lacks the log or the entries, or the caller may not have them.
    Unavailable,
}

/// A part of an encoded segment.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct PageChunk {
    /// The file name of the segment.
    pub(crate) name: String,
    pub(crate) base64: String,
    pub(crate) is_last: bool,
    /// The responder's Unix time in milliseconds; `None` if its clock was corrected after it dated these entries.
    pub(crate) time: Option<i64>,
}

/// What a replica has, and what it needs.
#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PeerState {
    pub(crate) trimmed: u64,
    pub(crate) is_leader: bool,
    pub(crate) is_outside: bool,
    pub(crate) previous_end: Option<PreviousEnd>,
    pub(crate) demand: Demand,
}

/// Where the archive at the previous URL ends.
#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PreviousEnd {
    AtOrAfter(u64),
    /// The replica has restarted. If there is such an archive, its journal continues it.
    Unknown,
}

/// Whether an archiver needs the journals of other replicas.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Demand {
    None,
    /// It needs them, or does not know yet.
    Pending,
    /// The same, but it cannot archive.
    Failing,
}
