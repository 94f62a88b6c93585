//! Collects the members' recent slow writes, on demand and without a quorum.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use control::write_path::PersistentCause;
use engine::slow_writes::SlowWrites;
use quorum::NodeId;
use status::NodeStatus;
use status::slow_writes::{MAX_AGE_SECONDS, SlowWrite, SlowWritesQuery, SlowWritesReport};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::calls::{self, CallClient};

/// How long reports are reused. This limits the calls that clients of the admin port can cause.
const REPORT_MAX_AGE: Duration = Duration::from_secs(2);

/// The writes of each peer that has responded, and when it did.
type Reports = BTreeMap<NodeId, (Instant, Vec<SlowWrite>)>;

/// This node's slow writes, and the last reports of its peers.
pub(crate) struct SlowWriteSurvey {
    own: SlowWrites,
    caller: CallClient,
    fetched: Mutex<Option<(Instant, Reports)>>,
}

impl SlowWriteSurvey {
    pub(crate) fn new(own: SlowWrites, caller: CallClient) -> SlowWriteSurvey {
        SlowWriteSurvey {
            own,
            caller,
            fetched: Mutex::default(),
        }
    }

    /// Returns the causes that have been slowing the writes at this node for some time.
    pub(crate) fn persistent_causes(&self) -> Vec<PersistentCause> {
        self.own.persistent()
    }

    /// Returns this node's writes for a peer.
    pub(crate) fn own_recent_writes(&self) -> Vec<SlowWrite> {
        let mut writes = self.own_writes();
        writes.retain(|write| write.age_ms <= MAX_AGE_SECONDS * 1000);
        writes
    }

    /// Groups the writes of this node, and of the members that it reaches.
    pub(crate) async fn report(&self, query: &SlowWritesQuery, cluster: &NodeStatus) -> SlowWritesReport {
        if query.local {
            return SlowWritesReport::new(query, self.own_writes(), Vec::new());
        }

        let mut reports = self.fetch(cluster).await;
        let (mut writes, mut missing) = (self.own_writes(), Vec::new());
        for member in cluster.newest_members().iter().filter(|it| it.node != cluster.node) {
            let Some((received, report)) = reports.remove(&member.node) else {
                missing.push(member.name.clone());
                continue;
            };
            writes.extend(report.into_iter().map(|write| SlowWrite {
                age_ms: write.age_ms.saturating_add(received.elapsed().as_millis() as u64),
                ..write
            }));
        }
        SlowWritesReport::new(query, writes, missing)
    }

    fn own_writes(&self) -> Vec<SlowWrite> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let writes = self.own.recent().into_iter();
        Vec::from_iter(writes.map(|write| SlowWrite::new(write, now.as_micros() as u64)))
    }

    async fn fetch(&self, cluster: &NodeStatus) -> Reports {
        let mut fetched = self.fetched.lock().await;
        if let Some((at, reports)) = &*fetched
            && at.elapsed() < REPORT_MAX_AGE
        {
            return reports.clone();
        }

        let peers = self.caller.connected_peers(cluster);
        let mut responses = self.caller.gather(&peers, calls::SlowWrites);
        let mut reports = Reports::new();
        while let Some((node, writes)) = responses.next().await {
            reports.insert(node, (Instant::now(), writes));
        }
        *fetched = Some((Instant::now(), reports.clone()));
        reports
    }
}
