//! The part of the simulated supervisor that stops and erases the replicas that have left a keyspace. It decides with
//! the code of a real node ([`replica_may_stop`], [`Keyspace::erasure`]).

use paxos::MemberId;
use storage::machine::{Erasure, Keyspace, PlacementCommand, replica_may_stop};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, placement};
use crate::verification::coverage::CoveragePoint;

use super::{DEFAULT_LOG, MultiLogCluster};

/// The mean number of rounds between two reports of an erasure, until the catalogue has one.
const REPORT_INTERVAL_ROUNDS: u64 = 4;

impl MultiLogCluster {
    /// S7, S8: stops or erases a node's replica if the keyspace no longer needs it.
    pub(super) fn leave_if_allowed(&mut self, log: usize, host: NodeIndex) -> CheckResult {
        let Some(default) = self.logs[DEFAULT_LOG].view(host) else {
            return Ok(());
        };
        let stopped_by = self.stopped.get(&(log, host));
        if stopped_by.is_some_and(|boot| *boot != default.boot) {
            // A new process opens every directory that it finds.
            self.stopped.remove(&(log, host));
            self.in_log(log, |cluster| cluster.reopen_replica(host))?;
        }
        let Some(catalogue_row) = self.catalogue_row(log, &default) else {
            return Ok(());
        };
        if let Some(erasure) = catalogue_row.erasure(host.node(), self.rosters[log][host.index()]) {
            return self.erase(log, host, &catalogue_row, erasure);
        }
        let newest = catalogue_row.newest();
        let is_left_out = newest.is_some_and(|newest| newest.member(host.node()).is_none());
        let cluster = &self.logs[log];
        let own = cluster.view(host);
        if own.is_some_and(|own| replica_may_stop(is_left_out, own.dismissed)) {
            cluster.filter(placement::on_stop(cluster.ledger(), cluster.id(host)))?;
            self.tally.coverage.hit(CoveragePoint::ReplicaStopped);
            self.stopped.insert((log, host), default.boot);
            self.in_log(log, |cluster| cluster.stop_replica(host))?;
        }
        Ok(())
    }

    fn erase(&mut self, log: usize, host: NodeIndex, catalogue_row: &Keyspace, erasure: Erasure) -> CheckResult {
        let (node, incarnation) = (host.node(), erasure.incarnation);
        self.rosters[log][host.index()] = Some(MemberId { node, incarnation });
        let cluster = &self.logs[log];
        if !cluster.is_lost(host) {
            cluster.filter(self.placement_checkers[log].on_erase(cluster.ledger(), cluster.id(host)))?;
            self.tally.coverage.hit(CoveragePoint::ReplicaErased);
            // The report follows in a later round, so that a crash can come between the two.
            return self.in_log(log, |cluster| cluster.erase_replica(host));
        }
        if !erasure.is_reported && self.random.below(REPORT_INTERVAL_ROUNDS) == 0 {
            let report = PlacementCommand::Erased {
                number: catalogue_row.number,
                node,
                incarnation,
            };
            self.propose(DEFAULT_LOG, host, report.encode())?;
        }
        Ok(())
    }
}
