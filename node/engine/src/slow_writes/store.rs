//! The handles to everything that a node knows about its slow writes.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use base::clock::Clock;
use control::write_path::{ExplainedWrite, PersistentCause, SlotRecord};
use parking_lot::Mutex;
use paxos::{ClusterId, Slot};
use quorum::NodeId;
use settings::Settings;
use tokio::sync::Notify;

use super::conditions::Conditions;
use super::log_state::LogState;
use super::marks::{MarkRing, micros};
use super::messages::{TimingQuery, TimingReport};
use super::outcomes::Outcomes;
use super::queue::{MAX_WRITES, WriteQueue};
use crate::requests::RequestHandle;
use crate::trace_parent::TraceParent;

/// Receives the explanation of a sampled write, with the trace context in which the write ran. It must not block.
pub type SampleObserver = Box<dyn Fn(TraceParent, &ExplainedWrite) + Send + Sync>;

/// The slow writes of a node, in all keyspaces. Clones share the same data.
#[derive(Clone)]
pub struct SlowWrites(pub(super) Arc<NodeState>);

pub(super) struct NodeState {
    pub(super) clock: Clock,
    pub(super) marks: Mutex<MarkRing>,
    pub(super) conditions: Mutex<Conditions>,
    pub(super) queue: Mutex<WriteQueue>,
    pub(super) has_queued: Notify,
    pub(super) outcomes: Mutex<Outcomes>,
    pub(super) observer: OnceLock<SampleObserver>,
    logs: Mutex<BTreeMap<ClusterId, Weak<LogState>>>,
}

/// The writes of one log. Clones share the same data.
#[derive(Clone)]
pub struct LogWrites {
    pub(super) node: Arc<NodeState>,
    pub(super) log: Arc<LogState>,
}

impl SlowWrites {
    /// Creates the state of a node whose drivers use `clock`.
    #[must_use]
    pub fn new(clock: Clock) -> SlowWrites {
        SlowWrites(Arc::new(NodeState {
            clock,
            marks: Mutex::default(),
            conditions: Mutex::default(),
            queue: Mutex::default(),
            has_queued: Notify::new(),
            outcomes: Mutex::default(),
            observer: OnceLock::new(),
            logs: Mutex::default(),
        }))
    }

    /// Adds the log with these settings, until the result and its clones are dropped.
    #[must_use]
    pub fn add_log(&self, settings: &Settings, requests: RequestHandle) -> LogWrites {
        let log = Arc::new(LogState::new(settings, requests));
        let mut logs = self.0.logs.lock();
        logs.retain(|_, log| log.strong_count() > 0);
        logs.insert(log.id, Arc::downgrade(&log));
        let node = self.0.clone();
        LogWrites { node, log }
    }

    /// Returns the last explanations of slow writes, oldest first.
    #[must_use]
    pub fn recent(&self) -> Vec<ExplainedWrite> {
        self.0.outcomes.lock().recent.iter().cloned().collect()
    }

    /// Returns the causes that persist now.
    #[must_use]
    pub fn persistent(&self) -> Vec<PersistentCause> {
        self.0.outcomes.lock().history.persistent(micros(self.0.clock.now()))
    }

    /// Has the writes with a sampled trace context explained, even if they are fast. Only the first call has an effect.
    pub fn observe_samples(&self, observer: SampleObserver) {
        let _ = self.0.observer.set(observer);
    }

    /// Records that the process has not run for the last `duration`.
    pub fn record_pause(&self, duration: Duration) {
        let now = self.0.clock.now();
        self.0.conditions.lock().record_pause(now, duration);
    }

    /// Returns this node's part in the writes of `caller`, or `None` unless both nodes are members of the log.
    #[must_use]
    pub fn report(&self, caller: NodeId, query: &TimingQuery) -> Option<TimingReport> {
        let log = self.find_log(ClusterId(query.log))?;
        let status = log.log.requests.status();
        let is_member = |node| status.newest_members().iter().any(|member| member.node == node);
        if !is_member(caller) {
            return None;
        }

        // The ring is locked for one write at a time, because the drivers need it.
        let record = |&(sequence, slot): &(u64, Option<u64>)| match slot {
            Some(slot) => self
                .0
                .marks
                .lock()
                .slot_record(log.log.id, caller, sequence, Slot(slot)),
            None => SlotRecord::default(),
        };
        let writes = query.writes.iter().take(MAX_WRITES).map(record).collect();
        let node = self.0.conditions.lock().to_record(self.0.clock.now(), is_member);
        Some(TimingReport { node, writes })
    }

    pub(super) fn find_log(&self, id: ClusterId) -> Option<LogWrites> {
        let log = self.0.logs.lock().get(&id)?.upgrade()?;
        let node = self.0.clone();
        Some(LogWrites { node, log })
    }
}
