//! R22 to R24: an administrator recovers a copy of one disk, and the copy or a new member then reaches the cluster.

use std::collections::BTreeMap;

use control::recovery::{
    Coordinator, NodeReport, Participant, RecordSource, RecoveryOrder, RecoveryPhase, RecoveryRecord, Step,
};
use quorum::{Member, NodeSet};

use super::commands::node_ids;
use super::proof::NEW_MEMBER;
use super::{LOG, hosts};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::Cluster;

/// The address from which the copy's side connects.
const COPY_ADDRESS: &str = "copy:7400";

impl Cluster {
    /// Checks that no running node acts on the recovery of a copy.
    pub(super) fn rehearse_recovery(&mut self) -> CheckResult {
        let running = self.nodes_where(|node| node.process.is_some() && !node.paused);
        let recovered = hosts(running).find_map(|host| Some((host, self.recover_copy(host)?)));
        let Some((copied, record)) = recovered else {
            return Ok(());
        };

        let Some(original) = self.configuration_at(copied).member(copied.node()).cloned() else {
            return Ok(());
        };
        let moved = Member {
            address: COPY_ADDRESS.to_owned(),
            ..original.clone()
        };

        // In the cluster's network, the original responds at the recorded address, until the copy records its own.
        let own = self.outage.participants[copied.index()].record();
        let beside = confirmed(&confirmed(&record, &original, own), &moved, Some(&record));
        // In another network, that address leads to the copy.
        let apart = confirmed(&record, &original, Some(&record));

        let others = running.minus(copied.set());
        for (record, sender, reachable) in [
            (&beside, copied.node(), others),
            (&beside, NEW_MEMBER, others),
            (&apart, copied.node(), others),
            (&apart, NEW_MEMBER, running),
        ] {
            let source = RecordSource {
                node: sender,
                address: Some(COPY_ADDRESS),
            };
            for host in hosts(reachable) {
                ensure!(
                    !self.recipient(host).accepts(record, source)
                        && !self.trusts_proof(host, record, sender, reachable),
                    RecoveryFence,
                    "{host} acts on a recovery on a copy of {copied}, which node {sender} has sent"
                );
                self.tally.coverage.hit(CoveragePoint::RehearsalIgnored);
            }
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

/// Returns the record after its survivor has sent `response` from this member's address.
fn confirmed(record: &RecoveryRecord, survivor: &Member, response: Option<&RecoveryRecord>) -> RecoveryRecord {
    let mut participant = Participant::new(Some(record.clone()));
    participant.confirm(record.id(), survivor, response);
    participant.record().expect("a participant keeps its record").clone()
}
