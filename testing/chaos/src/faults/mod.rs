//! The tasks that inject faults concurrently: network faults, process faults, a simulated administrator who changes the
//! cluster, and simulated tenants whose keyspaces lose their quorum.
//!
//! Each task has its own random stream. A seed reproduces the order of each task's actions, but not their timing.

mod admin;
pub(crate) mod compactions;
mod directories;
mod drills;
mod goals;
mod migration;
mod network;
mod placements;
mod processes;
mod tenant;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::cluster::Cluster;
use crate::key_history::{KeyHistory, Violation};

pub(crate) use admin::Administrator;
pub(crate) use drills::Drills;
pub(crate) use migration::MigrationScenario;
pub(crate) use network::NetworkFaults;
pub(crate) use processes::ProcessFaults;
pub(crate) use tenant::Tenant;

/// The state that all fault injection tasks share.
#[derive(Clone)]
pub(crate) struct FaultContext {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) history: Arc<KeyHistory>,
    pub(crate) counters: Arc<FaultCounters>,
    /// Becomes true when the fault phase ends.
    pub(crate) over: watch::Receiver<bool>,
}

/// The reason why a drill ends early.
pub(crate) enum DrillError {
    Violated(Violation),
    /// The test itself cannot continue.
    Failed(anyhow::Error),
}

impl From<Violation> for DrillError {
    fn from(violation: Violation) -> DrillError {
        DrillError::Violated(violation)
    }
}

impl From<anyhow::Error> for DrillError {
    fn from(error: anyhow::Error) -> DrillError {
        DrillError::Failed(error)
    }
}

/// The numbers of faults, administrative changes and checked promises, by kind.
#[derive(Default)]
pub(crate) struct FaultCounters {
    faults: Mutex<BTreeMap<&'static str, u64>>,
    changes: Mutex<BTreeMap<&'static str, AttemptCounts>>,
    promises: Mutex<BTreeMap<&'static str, PromiseCounts>>,
}

/// The results of the verdict drill. A promise is that one keyspace survives one failure.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub(crate) struct PromiseCounts {
    pub(crate) failures: u64,
    pub(crate) kept: u64,
    pub(crate) broken: u64,
    /// How often a keyspace was not promised to survive, and so was not checked.
    pub(crate) not_given: u64,
}

impl PromiseCounts {
    pub(crate) fn merge(&mut self, other: PromiseCounts) {
        self.failures += other.failures;
        self.kept += other.kept;
        self.broken += other.broken;
        self.not_given += other.not_given;
    }
}

/// The numbers of attempts that succeeded, and that failed or had an unknown outcome.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub(crate) struct AttemptCounts {
    pub(crate) done: u64,
    pub(crate) failed: u64,
}

impl FaultCounters {
    pub(crate) fn count_fault(&self, kind: &'static str) {
        let mut faults = self.faults.lock();
        *faults.entry(kind).or_default() += 1;
    }

    pub(crate) fn count_change(&self, kind: &'static str, done: bool) {
        let mut changes = self.changes.lock();
        let tries = changes.entry(kind).or_default();
        tries.done += u64::from(done);
        tries.failed += u64::from(!done);
    }

    pub(crate) fn count_promises(&self, kind: &'static str, counts: PromiseCounts) {
        let mut promises = self.promises.lock();
        promises.entry(kind).or_default().merge(counts);
    }

    pub(crate) fn promises(&self) -> BTreeMap<&'static str, PromiseCounts> {
        self.promises.lock().clone()
    }

    pub(crate) fn faults(&self) -> BTreeMap<&'static str, u64> {
        self.faults.lock().clone()
    }

    pub(crate) fn changes(&self) -> BTreeMap<&'static str, AttemptCounts> {
        self.changes.lock().clone()
    }
}

impl FaultContext {
    pub(crate) fn is_over(&self) -> bool {
        *self.over.borrow()
    }

    /// Sleeps for this duration, or until the fault phase ends.
    pub(crate) async fn sleep(&self, span: Duration) {
        let mut over = self.over.clone();
        // An error means that the sender was dropped, which also ends the fault phase.
        let _ = tokio::time::timeout(span, over.wait_for(|over| *over)).await;
    }

    /// Runs `synod` with the timeout `limit`, and records the result in the counters and the history. Returns whether
    /// it succeeded.
    async fn command(&self, kind: &'static str, arguments: &[String], limit: Duration) -> bool {
        let done = self.cluster.synod(arguments, limit).await;
        self.counters.count_change(kind, done.is_ok());
        let end = done
            .as_ref()
            .err()
            .map_or_else(|| "done".to_owned(), |error| format!("{error:#}"));
        self.history.note(&format!("synod {}: {end}", arguments.join(" ")));
        done.is_ok()
    }

    /// Records a fault in the counters and the history.
    pub(crate) fn record_fault(&self, kind: &'static str, whom: &str) {
        self.counters.count_fault(kind);
        self.history.note(&format!("{kind}: {whom}"));
    }
}
