//! R23, R24: the survivors confirm their recovery, and a member that the lost nodes do not know passes it on.

use std::collections::BTreeMap;

use control::recovery::{ProofVerdict, RecordSource, RecoveryRecord, RefutedRecoveries, SurvivorResponse};
use quorum::{NodeId, NodeSet};

use super::hosts;
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::Cluster;

/// A node that has joined a recovered side. No configuration has it.
pub(super) const NEW_MEMBER: NodeId = NodeId(1000);

impl Cluster {
    /// Lets a node call the survivors of its recovery. No node moves, so each responds at its recorded address.
    pub(super) fn confirm_survivors(&mut self, host: NodeIndex) {
        let record = self.outage.participants[host.index()].record().cloned();
        let Some(record) = record.filter(|_| self.responds(host)) else {
            return;
        };

        let cluster = self.configuration_at(host).clone();
        for survivor in record.list_unconfirmed(&cluster) {
            let callee = NodeIndex::of(survivor.node);
            if self.responds(callee) && self.are_connected(host, callee) {
                let response = self.outage.participants[callee.index()].record().cloned();
                self.outage.participants[host.index()].confirm(record.id(), survivor, response.as_ref());
            }
        }
    }

    /// Returns whether a node acts on the proof in the record of `sender`, while only the `reachable` nodes respond.
    pub(super) fn trusts_proof(
        &self,
        host: NodeIndex,
        record: &RecoveryRecord,
        sender: NodeId,
        reachable: NodeSet,
    ) -> bool {
        let refuted = RefutedRecoveries::default();
        let Some(proof) = self.recipient(host).find_proof(record, sender, &refuted) else {
            return false;
        };

        let mut responses = BTreeMap::new();
        for survivor in &proof.survivors {
            let callee = NodeIndex::of(survivor.node);
            let own = self.outage.participants[callee.index()].record();
            let response = if reachable.contains(callee.0) {
                SurvivorResponse::Generation(own.map(|own| own.generation.clone()).unwrap_or_default())
            } else {
                SurvivorResponse::Absent
            };
            responses.insert(survivor.node, response);
        }
        proof.judge(&responses) == ProofVerdict::Holds
    }

    /// Checks that a new member can replace `survivor` in fencing the lost nodes, once all survivors are retired.
    pub(super) fn check_proof(&mut self, survivor: NodeIndex) -> CheckResult {
        // Nobody calls a survivor that has left the cluster.
        if !self.responds(survivor) || self.configuration_at(survivor).member(survivor.node()).is_none() {
            return Ok(());
        }

        self.confirm_survivors(survivor);
        let Some(record) = self.outage.participants[survivor.index()].record().cloned() else {
            return Ok(());
        };

        let lost = self.outage.lost;
        for host in hosts(lost).filter(|host| !record.survivors.contains(&host.node())) {
            let recipient = self.recipient(host);
            let Some(member) = recipient.cluster.member(survivor.node()) else {
                continue;
            };
            let source = RecordSource {
                node: member.node,
                address: Some(&member.address),
            };
            if !recipient.accepts(&record, source) {
                continue;
            }

            ensure!(
                self.trusts_proof(host, &record, NEW_MEMBER, lost),
                RecoveryFence,
                "{survivor} would fence {host}, but a new member with its record does not: {record:?}"
            );
            self.tally.coverage.hit(CoveragePoint::ProofHeld);
        }
        Ok(())
    }
}
