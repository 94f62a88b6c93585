//! The members' reports for the verdict: expiring certificates, and zones that are advertised but not recorded (M7).
//!
//! Only a member with a finding repeats its report to the others, so a healthy cluster sends nothing. Reports expire,
//! because a node that restarts with renewed certificates, or in its recorded zone, does not withdraw its report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_time;
use control::verdict::{TlsObservation, TlsReport, ZoneReport};
use parking_lot::Mutex;
use quorum::{Member, NodeId};
use tokio::time::Instant;

/// How often a node checks its certificates, and repeats its report.
pub(crate) const TLS_REPORT_INTERVAL: Duration = Duration::from_secs(5);
const TLS_REPORT_MAX_AGE: Duration = Duration::from_secs(20);

/// How often a member repeats the report of its zone. A peer that has restarted lacks it for this long.
pub(crate) const ZONE_REPORT_INTERVAL: Duration = Duration::from_secs(3);
const ZONE_REPORT_MAX_AGE: Duration = Duration::from_secs(15);

pub(crate) type TlsReports = ExpiringReports<TlsReport>;
pub(crate) type ZoneReports = ExpiringReports<ZoneReport>;

/// The last report of each member, including this node. Clones share the same data.
#[derive(Clone)]
pub(crate) struct ExpiringReports<R>(Arc<Mutex<BTreeMap<NodeId, (Instant, R)>>>);

impl<R> Default for ExpiringReports<R> {
    fn default() -> Self {
        ExpiringReports(Arc::default())
    }
}

impl<R: Clone> ExpiringReports<R> {
    pub(crate) fn insert(&self, node: NodeId, report: R) {
        self.0.lock().insert(node, (Instant::now(), report));
    }

    fn remove_older(&self, max_age: Duration, is_exempt: impl Fn(NodeId) -> bool) {
        let mut reports = self.0.lock();
        reports.retain(|node, (at, _)| at.elapsed() < max_age || is_exempt(*node));
    }

    fn to_map(&self) -> BTreeMap<NodeId, R> {
        let reports = self.0.lock();
        BTreeMap::from_iter(reports.iter().map(|(node, (_, report))| (*node, report.clone())))
    }
}

impl TlsReports {
    /// Drops old reports. That of a disconnected member stays, because an expired certificate may be the cause.
    pub(crate) fn expire(&self, members: &[Member], connected: &BTreeSet<NodeId>) {
        let is_down = |node| !connected.contains(&node) && members.iter().any(|member| member.node == node);
        self.remove_older(TLS_REPORT_MAX_AGE, is_down);
    }

    pub(crate) fn observe(&self) -> TlsObservation {
        TlsObservation {
            now: unix_time().as_secs().cast_signed(),
            reports: self.to_map(),
        }
    }
}

impl ZoneReports {
    /// Returns the reports that have not expired.
    pub(crate) fn list(&self) -> BTreeMap<NodeId, ZoneReport> {
        self.remove_older(ZONE_REPORT_MAX_AGE, |_| false);
        self.to_map()
    }
}
