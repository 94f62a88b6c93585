//! The members' reports of expiring certificates, for the verdict.
//!
//! Only a member with a finding repeats its report to the others, so a healthy cluster sends nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_time;
use control::verdict::{TlsObservation, TlsReport};
use parking_lot::Mutex;
use quorum::{Member, NodeId};
use tokio::time::Instant;

/// How often a node checks its certificates, and repeats its report.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// A report expires, because a node that restarts with renewed certificates does not withdraw it.
const REPORT_MAX_AGE: Duration = Duration::from_secs(20);

/// The last report of each member, including this node. Clones share the same data.
#[derive(Clone, Default)]
pub(crate) struct TlsReports(Arc<Mutex<Received>>);

type Received = BTreeMap<NodeId, (Instant, TlsReport)>;

impl TlsReports {
    pub(crate) fn insert(&self, node: NodeId, report: TlsReport) {
        self.0.lock().insert(node, (Instant::now(), report));
    }

    /// Drops old reports. That of a disconnected member stays, because an expired certificate may be the cause.
    pub(crate) fn expire(&self, members: &[Member], connected: &BTreeSet<NodeId>) {
        let is_down = |node: &NodeId| !connected.contains(node) && members.iter().any(|member| member.node == *node);
        self.0
            .lock()
            .retain(|node, (at, _)| at.elapsed() < REPORT_MAX_AGE || is_down(node));
    }

    pub(crate) fn observe(&self) -> TlsObservation {
        TlsObservation {
            now: unix_time().as_secs().cast_signed(),
            reports: self
                .0
                .lock()
                .iter()
                .map(|(node, (_, report))| (*node, report.clone()))
                .collect(),
        }
    }
}
