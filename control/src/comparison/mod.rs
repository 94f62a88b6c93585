//! Compares a replica's state with those of the log's other replicas, and decides what follows from a mismatch.
//!
//! Each replica decides only about itself, from the [reports](StateReport) of its peers. The leader has no special
//! weight, and a missing report counts neither as a match nor as a mismatch.
//!
//! | module | content |
//! |---|---|
//! | `report` | what replicas tell each other |
//! | `evaluation` | which states differ, and which of them a majority supports (C13) |
//! | `provenance` | which replicas may share an error, because one has fetched entries from another (C16) |
//! | `elections` | whether a majority may share an error, because a new leader has proposed a vote again (C18) |
//! | `trust` | how an administrator decides a mismatch (C17) |
//! | `actions` | when rows are hashed, and when a state is replaced (C15) |
//! | `status` | the result, and what a suspect replica must not do (C14) |

mod actions;
mod elections;
mod evaluation;
mod provenance;
mod report;
mod status;
#[cfg(test)]
mod tests;
mod trust;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorum::NodeId;
use serde::{Deserialize, Serialize};

pub use actions::{ComparisonAction, RepairBlocker};
use elections::ElectionSlots;
use provenance::FetchedEntries;
use report::RecentDigests;
pub use report::{Checksum, StateId, StateReport};
pub use status::{ComparisonStatus, Standing};
pub use trust::TrustError;

/// What a node knows about one log.
#[derive(Clone, Debug, Default)]
pub struct ComparisonView {
    /// The monotonic time.
    pub now: Duration,
    /// The wall clock.
    pub unix_seconds: u64,
    /// The other members of the newest configuration, including learners.
    pub peers: BTreeSet<NodeId>,
    /// Those of them that do not vote.
    pub learners: BTreeSet<NodeId>,
    /// Whether this replica leads.
    pub is_leader: bool,
    /// Whether this replica is up to date, and the log commits.
    pub can_propose: bool,
    /// The slot up to which this replica's journal is trimmed.
    pub trimmed: u64,
    /// The reason why this node cannot set its state aside, if there is one.
    pub disk_blocker: Option<RepairBlocker>,
}

/// What a replica remembers across restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ComparisonRecord {
    state: StateRecord,
    /// The slot and the time of the last hash on which all replicas agreed.
    agreed_slot: u64,
    agreed_at: u64,
    /// The slot of the last mismatch between any replicas, and when this replica learned of it.
    mismatch_slot: u64,
    mismatch_at: u64,
    /// A backup of an earlier slot may come from a diverged replica.
    trusted_slot: u64,
    /// The slot that the replacement of a diverged state must reach; 0 once it has.
    repair_slot: u64,
    /// These entries are in the journal, which outlasts the state.
    fetched: Option<FetchedEntries>,
    elections: ElectionSlots,
}

/// The part of the record that ends with its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct StateRecord {
    id: StateId,
    release: String,
    rows: Option<Checksum>,
    hashed_at: u64,
    /// See [`StateReport::is_independent`].
    is_independent: bool,
    is_outvoted: bool,
    /// C19: whether a majority has another checksum, even if that does not justify a repair.
    #[serde(default)]
    is_in_minority: bool,
    mismatches: BTreeMap<NodeId, Mismatch>,
}

impl StateRecord {
    /// Returns whether a majority or an administrator has decided against this state.
    fn is_rejected(&self) -> bool {
        self.is_outvoted || self.mismatches.values().any(Mismatch::is_overruled)
    }
}

/// A peer's state that differs from this replica's. It lasts until either is replaced, or a later hash matches.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mismatch {
    state: StateId,
    slot: u64,
    /// Whether a majority has agreed with this replica where the peer did not.
    is_decided: bool,
    /// The generations of an administrator's last decisions for this replica and for the peer; 0 if there is none.
    #[serde(default)]
    own_generation: u32,
    #[serde(default)]
    peer_generation: u32,
}

impl Mismatch {
    fn new(state: StateId, slot: u64) -> Mismatch {
        Mismatch {
            state,
            slot,
            is_decided: false,
            own_generation: 0,
            peer_generation: 0,
        }
    }
}

/// A state that a replica has opened.
#[derive(Copy, Clone, Debug)]
pub struct OpenedState<'a> {
    /// The identity of the state.
    pub id: StateId,
    /// The release of this node.
    pub release: &'a str,
    /// The digest after the applied slot.
    pub digest: Checksum,
    /// Whether the state began as a snapshot.
    pub is_copy: bool,
}

/// One replica's part in the comparisons of one log.
#[derive(Clone, Debug)]
pub struct Comparator {
    node: NodeId,
    record: ComparisonRecord,
    digests: RecentDigests,
    digests_agreed_slot: u64,
    digests_agreed_at: u64,
    peers: BTreeSet<NodeId>,
    /// The number of learners that have no state yet. They may be waiting for the result to get a snapshot.
    empty_learners: usize,
    reports: BTreeMap<NodeId, StateReport>,
    /// The slot of the hash that is being computed.
    hashing: Option<u64>,
    /// When the state was opened, or a hash last began.
    idle_since: Duration,
    /// The number of hashes that this replica has requested since none was due.
    attempts: u32,
    outvoted_since: Option<Duration>,
    blocker: Option<RepairBlocker>,
}

impl Default for Comparator {
    fn default() -> Comparator {
        Comparator::new(NodeId(0), ComparisonRecord::default())
    }
}

impl Comparator {
    /// Creates the comparator of `node`. [`Comparator::on_open`] must follow.
    #[must_use]
    pub fn new(node: NodeId, record: ComparisonRecord) -> Comparator {
        Comparator {
            node,
            record,
            digests: RecentDigests::default(),
            digests_agreed_slot: 0,
            digests_agreed_at: 0,
            peers: BTreeSet::new(),
            empty_learners: 0,
            reports: BTreeMap::new(),
            hashing: None,
            idle_since: Duration::ZERO,
            attempts: 0,
            outvoted_since: None,
            blocker: None,
        }
    }

    /// Returns what must be stored before an action is performed.
    #[must_use]
    pub fn record(&self) -> &ComparisonRecord {
        &self.record
    }

    /// Continues with a state that was opened at the monotonic time `now`.
    pub fn on_open(&mut self, now: Duration, opened: OpenedState<'_>) {
        if self.record.state.id != opened.id {
            let last_slot = self.applied().max(self.record.mismatch_slot);
            // C14: a backup may have been taken from the replaced state, which may have been wrong.
            if !self.record.state.mismatches.is_empty() {
                self.record.trusted_slot = self.record.trusted_slot.max(last_slot + 1);
            }
            if self.record.state.is_rejected() {
                self.record.repair_slot = last_slot;
            }
            self.record.state = StateRecord {
                id: opened.id,
                is_independent: !opened.is_copy,
                ..StateRecord::default()
            };
        }

        let state = &mut self.record.state;
        // Hashes of rows are comparable only within one release.
        if state.release != opened.release {
            state.release = opened.release.to_owned();
            state.rows = None;
        }

        *self = Comparator {
            idle_since: now,
            ..Comparator::new(self.node, self.record.clone())
        };
        self.on_digest(opened.digest);
    }

    /// Records the digest after an applied slot.
    pub fn on_digest(&mut self, digest: Checksum) {
        self.digests.push(digest);
        if digest.slot >= self.record.repair_slot {
            self.record.repair_slot = 0;
        }
    }

    /// Returns whether to hash the rows at `slot`, in place of any running hash. A replay need not repeat a hash.
    pub fn begin_hash(&mut self, now: Duration, slot: u64) -> bool {
        let is_new = slot > self.hashed_slot();
        if is_new {
            self.hashing = Some(slot);
            self.idle_since = now;
        }
        is_new
    }

    /// Records the hash of `state` at `slot`, or `None` if it could not be computed.
    pub fn finish_hash(&mut self, state: StateId, slot: u64, hash: Option<u64>, unix_seconds: u64) {
        let own = &mut self.record.state;
        if own.id == state
            && self.hashing.take_if(|running| *running == slot).is_some()
            && let Some(value) = hash
        {
            own.rows = Some(Checksum { slot, value });
            own.hashed_at = unix_seconds;
        }
    }

    /// Records a peer's report, or `None` if the peer has not responded.
    pub fn on_report(&mut self, peer: NodeId, report: Option<StateReport>) {
        match report {
            Some(report) => self.reports.insert(peer, report),
            None => self.reports.remove(&peer),
        };
    }

    fn applied(&self) -> u64 {
        self.digests.newest().slot
    }

    fn hashed_slot(&self) -> u64 {
        self.record.state.rows.map_or(0, |rows| rows.slot)
    }

    fn do_releases_differ(&self) -> bool {
        let own = &self.record.state.release;
        self.reports.values().any(|report| report.release != *own)
    }
}
