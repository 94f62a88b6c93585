//! The executor of each [`Participant`], which follows the contract in that type's module.

use std::collections::{BTreeMap, BTreeSet};

use control::recovery::{Installation, NodeReport, Participant, ProbeResponse, ReplicaSummary, Request};
use paxos::effect::Write;
use paxos::{Record, WriteId};
use quorum::NodeId;

use super::{LOG, OutageEvent, hosts};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::Cluster;
use crate::world::cluster::event::Event;
use crate::world::disk::DiskJob;
use crate::world::machine::SimulatedStateMachine;

/// The number of election timeouts after which a seal expires.
const SEAL_TIMEOUTS: u32 = 10;

impl Cluster {
    pub(super) fn responds(&self, host: NodeIndex) -> bool {
        let node = &self.nodes[host.index()];
        self.outage.sealed.contains(host.0) || (node.process.is_some() && !node.paused)
    }

    /// Called when a node starts. Returns whether its core must not run.
    pub(in crate::world::cluster) fn starts_without_core(&mut self, host: NodeIndex) -> bool {
        if self.outage.halted.contains(host.0) {
            return true;
        }
        let is_sealed = self.outage.participants[host.index()].is_sealed(LOG);
        if is_sealed {
            self.outage.sealed.insert(host.0);
        }
        is_sealed
    }

    /// Stops or starts a node's core after a change of its participant.
    pub(super) fn follow_participant(&mut self, host: NodeIndex) -> CheckResult {
        self.check_release(host)?;
        if self.outage.participants[host.index()].is_sealed(LOG) {
            self.outage.sealed.insert(host.0);
            self.nodes[host.index()].incoming = None;
            self.crash(host)
        } else {
            if self.outage.sealed.contains(host.0) && self.outage.participants[host.index()].record().is_some() {
                // R14: a survivor's earlier message may relay one of a lost leader.
                hosts(self.outage.survivors()).for_each(|peer| self.network.reset(peer, host));
            }
            self.outage.sealed = self.outage.sealed.minus(host.set());
            self.restart(host)
        }
    }

    /// Ends a node's process, with its seal and its commands.
    pub(super) fn kill(&mut self, host: NodeIndex) -> CheckResult {
        let participant = &mut self.outage.participants[host.index()];
        *participant = Participant::new(participant.record().cloned());
        self.outage.sealed = self.outage.sealed.minus(host.set());
        self.outage.attempts.retain(|_, attempt| attempt.host != host);
        self.crash(host)
    }

    /// Sometimes crashes a node at this step. Returns whether it has.
    pub(super) fn crashes_in_recovery(&mut self, host: NodeIndex, point: CoveragePoint) -> Result<bool, Violation> {
        if !self.outage.random.chance(self.outage.faults.crash) {
            return Ok(false);
        }
        self.trace.line(|| format!("               {host}: {}", point.name()));
        self.tally.coverage.hit(point);
        self.kill(host)?;
        if self.outage.random.chance(self.outage.faults.early_healing) {
            self.heal_partition();
        }
        let delay = self.call_delay();
        self.schedule_in(delay, Event::Restart { host });
        Ok(true)
    }

    pub(super) fn on_recovery_request(&mut self, id: u64, host: NodeIndex, request: Request) -> CheckResult {
        if !self.responds(host) {
            self.fail_attempt(id);
            return Ok(());
        }
        let participant = &mut self.outage.participants[host.index()];
        let (result, probed, point) = match request {
            Request::Survey(lost) => (Ok(()), Some(lost), None),
            Request::Seal(attempt, logs) => {
                participant.seal(attempt, logs);
                let expiry = OutageEvent::Request(0, host, Request::Unseal(attempt));
                self.schedule_outage(self.plan.tuning.election_timeout * SEAL_TIMEOUTS, expiry);
                (Ok(()), Some(BTreeSet::new()), Some(CoveragePoint::CrashedAfterSeal))
            }
            Request::Unseal(attempt) => {
                participant.unseal(attempt);
                (Ok(()), None, None)
            }
            Request::Fence(record) => (participant.fence(*record), None, Some(CoveragePoint::CrashedAfterFence)),
            Request::Install(attempt, logs) => match participant.check_installing(attempt, LOG) {
                Ok(()) => return self.install_page(attempt, host, logs[&LOG].clone()),
                refusal => (refusal, None, None),
            },
            Request::Advance(attempt, phase) => (
                participant.advance(attempt, phase),
                None,
                Some(CoveragePoint::CrashedAfterRelease),
            ),
        };
        if result.is_err() {
            if self.outage.attempts.len() > 1 {
                self.tally.coverage.hit(CoveragePoint::AttemptSuperseded);
            }
            self.fail_attempt(id);
            return Ok(());
        }
        self.follow_participant(host)?;
        let report = probed.map(|lost| self.report(id, host, &lost));
        self.respond(id, host, report, point)
    }

    /// Responds to the coordinator. A crash at `point` comes just before or just after that.
    fn respond(
        &mut self,
        id: u64,
        host: NodeIndex,
        report: Option<NodeReport>,
        point: Option<CoveragePoint>,
    ) -> CheckResult {
        let has_crashed = point.map_or(Ok(false), |point| self.crashes_in_recovery(host, point))?;
        let event = if has_crashed && self.outage.random.chance(300) {
            OutageEvent::Failure(id)
        } else {
            OutageEvent::Response(id, host, report.into())
        };
        // A late response lets the restarted node run before the next round.
        let lateness = if has_crashed {
            *self.outage.random.pick(&[0, 4])
        } else {
            0
        };
        let delay = self.call_delay() + self.plan.tuning.election_timeout * lateness;
        self.schedule_outage(delay, event);
        Ok(())
    }

    fn report(&mut self, id: u64, host: NodeIndex, lost: &BTreeSet<NodeId>) -> NodeReport {
        let lost = lost.iter().copied().map(NodeIndex::of);
        let responding = Vec::from_iter(lost.filter(|other| self.responds(*other) && self.are_connected(host, *other)));
        if let Some(attempt) = self.outage.attempts.get_mut(&id) {
            attempt.responding.extend(&responding);
        }
        let participant = |host: NodeIndex| &self.outage.participants[host.index()];
        let responses = responding
            .into_iter()
            .map(|other| (other.node(), ProbeResponse::Running(participant(other).generation())));
        NodeReport {
            replicas: BTreeMap::from([(LOG, self.summarize(host))]),
            ..NodeReport::new(participant(host).record().cloned(), responses.collect())
        }
    }

    pub(super) fn summarize(&self, host: NodeIndex) -> ReplicaSummary {
        let node = &self.nodes[host.index()];
        let machine = match &node.process {
            Some(process) => &process.machine,
            None => &SimulatedStateMachine::open(node.tables.clone(), self.plan.genesis()),
        };
        let disk = node.disk.recover(machine.applied(), self.installed(host));
        let mut disk = disk.expect("the journals of these runs are intact");
        let known = disk.configurations.take().into_iter().chain(machine.configurations());
        disk.configurations = known.reduce(paxos::Configurations::newer);
        let mut summary = ReplicaSummary::new(self.member(host), self.plan.genesis(), disk, Default::default());
        summary.revision = machine.revision().0;
        summary.is_leading = node.leads()
            && node.process.as_ref().is_some_and(|process| {
                let status = process.replica.status();
                status.healthy && !status.stalled && status.opened == Some(status.configurations.newest().epoch())
            });
        let grants_leases = node.had_local_reads || !self.plan.local_reads.is_some_and(|reads| reads.implicit_leases);
        let lease = self.plan.leader_leases.lease.filter(|_| grants_leases);
        summary.lease = lease.map(|lease| lease.duration).unwrap_or_default();
        summary
    }

    /// Makes the next atomic write of an installation, and schedules the rest.
    fn install_page(&mut self, id: u64, host: NodeIndex, mut rest: Installation) -> CheckResult {
        if self.outage.planned[&id].verdict.possible_loss_after().is_some() {
            self.outage.overwritten.insert(host.0);
        }
        if let Some(slot) = rest.trim.take() {
            self.tally.coverage.hit(CoveragePoint::SurvivorNeededSnapshot);
            let trim = DiskJob::Trim(paxos::Slot(slot));
            self.nodes[host.index()].disk.make_durable(&trim);
        } else if let Some(source) = rest.sources.first_mut() {
            let peer = NodeIndex::of(source.node);
            let permission = self.outage.participants[peer.index()].check_installing(id, LOG);
            if permission.is_err() || !self.responds(peer) || !self.are_connected(host, peer) {
                self.fail_attempt(id);
                return Ok(());
            }
            let max_bytes = self.outage.random.magnitude(1, 1 << 20) as usize;
            let values = self.nodes[peer.index()].disk.load(source.from, source.to, max_bytes);
            ensure!(values.is_ok(), RecoveryVerdict, "{host} cannot copy {source:?}");
            let (from, values) = (source.from, values.unwrap_or_default());
            source.from = from.plus(values.len() as u64);
            rest.sources.retain(|source| source.from <= source.to);
            self.write_journal(host, rest.page_records(id, from, values));
        } else {
            self.write_journal(host, rest.final_records());
            return self.respond(id, host, None, Some(CoveragePoint::CrashedAfterInstall));
        }
        if self.crashes_in_recovery(host, CoveragePoint::CrashedBetweenPages)? {
            self.fail_attempt(id);
        } else {
            let (delay, request) = (self.call_delay(), Request::Install(id, BTreeMap::from([(LOG, rest)])));
            self.schedule_outage(delay, OutageEvent::Request(id, host, request));
        }
        Ok(())
    }

    /// Writes without the oracle, which sees the result at the release.
    fn write_journal(&mut self, host: NodeIndex, records: Vec<Record>) {
        let (id, then) = (WriteId(0), Vec::new());
        let job = DiskJob::Write(Write { id, records, then });
        self.nodes[host.index()].disk.make_durable(&job);
    }
}
