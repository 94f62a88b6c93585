//! R19: merges the disks of both sides of a finished recovery, as `synod recover --unsafe` does.

use control::recovery::{DiskRecord, Lineage, RecoveryRecord};
use quorum::NodeSet;

use super::hosts;
use crate::node_index::NodeIndex;
use crate::verification::checker::CheckResult;
use crate::world::cluster::Cluster;

impl Cluster {
    /// Checks the verdicts for the disks of the survivors, for the fenced ones, and for all before they are fenced.
    pub(super) fn check_offline_recovery(&mut self, record: &RecoveryRecord) -> CheckResult {
        let included: NodeSet = record.survivors.iter().map(|node| NodeIndex::of(*node).0).collect();
        let present = self.nodes_where(|node| !node.disk.store().missing);
        let (survivors, fenced) = (present & self.outage.survivors(), present.minus(included));
        let participants = self.outage.participants.clone();
        for (disks, fenced_by) in [(survivors, None), (fenced, Some(record)), (survivors | fenced, None)] {
            let records = hosts(disks).map(|host| DiskRecord {
                node: host.node(),
                record: participants[host.index()].record(),
                fenced_by,
            });
            if let Ok(lineage) = Lineage::of(&Vec::from_iter(records)) {
                let verdict = self.recover_from(disks, NodeSet::EMPTY, lineage);
                self.oracle.filter(verdict)?;
            }
        }
        Ok(())
    }
}
