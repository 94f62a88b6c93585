//! R22: an administrator recovers a copy of one disk at another address, and the copy then reaches the cluster.

use std::collections::BTreeMap;

use control::recovery::{Coordinator, NodeReport, RecordSource, RecoveryOrder, RecoveryPhase, RecoveryRecord, Step};
use quorum::NodeSet;

use super::commands::node_ids;
use super::{LOG, hosts};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::Cluster;

/// The address at which the copy runs.
const COPY_ADDRESS: &str = "copy:7400";

impl Cluster {
    /// Checks that no running node acts on the recovery of a copy.
    pub(super) fn rehearse_recovery(&mut self) -> CheckResult {
        let running = self.nodes_where(|node| node.process.is_some() && !node.paused);
        let recovered = hosts(running).find_map(|host| Some((host, self.recover_copy(host)?)));
        let Some((copied, record)) = recovered else {
            return Ok(());
        };

        let source = RecordSource {
            node: copied.node(),
            address: Some(COPY_ADDRESS),
        };
        for host in hosts(running.minus(copied.set())) {
            let effect = self.deliver_record(&record, source, host);
            ensure!(
                effect.is_none(),
                RecoveryFence,
                "{host} concludes {effect:?} from a recovery on a copy of {copied}"
            );
            self.tally.coverage.hit(CoveragePoint::RehearsalIgnored);
        }
        Ok(())
    }

    /// Returns the record of a finished recovery whose only survivor is a copy of this disk, if it needs one.
    fn recover_copy(&self, host: NodeIndex) -> Option<RecoveryRecord> {
        let mut replica = self.summarize(host);
        replica.is_leading = false;
        let report = NodeReport {
            replicas: BTreeMap::from([(LOG, replica)]),
            ..NodeReport::new(
                self.outage.participants[host.index()].record().cloned(),
                BTreeMap::new(),
            )
        };

        // The cluster never sees the copy's journal, and a dry run has the same record.
        let mut coordinator = Coordinator::new(RecoveryOrder {
            cluster_id: LOG,
            attempt: u64::MAX,
            lost: node_ids(NodeSet::first(self.nodes.len() as u8).minus(host.set())),
            survivors: node_ids(host.set()),
            accept: Vec::new(),
            is_dry_run: true,
        });
        coordinator.advance(&BTreeMap::new()).ok()?;
        match coordinator.advance(&BTreeMap::from([(host.node(), report)])) {
            Ok(Step::Done(outcome)) if outcome.is_needed => Some(RecoveryRecord {
                phase: RecoveryPhase::Finished,
                ..outcome.record?
            }),
            _ => None,
        }
    }
}
