//! The zones that members advertise but have not recorded, for the verdict (M7).
//!
//! Such a member repeats its report to all others, so a cluster whose zones are recorded sends nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use control::verdict::ZoneReport;
use parking_lot::Mutex;
use quorum::NodeId;
use tokio::time::Instant;

/// How often a member repeats its report. A peer that has restarted lacks it for this long.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(3);

/// A report expires, because a node that restarts in its recorded zone does not withdraw it.
const REPORT_MAX_AGE: Duration = Duration::from_secs(15);

/// The last report of each member, including this node. Clones share the same data.
#[derive(Clone, Default)]
pub(crate) struct ZoneReports(Arc<Mutex<Received>>);

type Received = BTreeMap<NodeId, (Instant, ZoneReport)>;

impl ZoneReports {
    pub(crate) fn insert(&self, node: NodeId, report: ZoneReport) {
        self.0.lock().insert(node, (Instant::now(), report));
    }

    /// Returns the reports that have not expired.
    pub(crate) fn list(&self) -> BTreeMap<NodeId, ZoneReport> {
        let mut received = self.0.lock();
        received.retain(|_, (at, _)| at.elapsed() < REPORT_MAX_AGE);
        received
            .iter()
            .map(|(node, (_, report))| (*node, report.clone()))
            .collect()
    }
}
