//! Reports of silent hosts (rule E17).
//!
//! As in the transport, each process probes its leader's host with the waits of [`ProbeTiming`], and its [`Suspension`]
//! decides whether silence is reported. A host answers unless its machine is down or the path is blocked in either
//! direction, so a paused or crashed process causes no report. With keyspaces, each log probes separately.
//!
//! False reports bypass the suspension. They come with other faults, and also occur after the faults have stopped.

use std::time::Duration;

use control::host_silence::{PROBES, ProbeTiming, Suspension};
use control::leadership::Successors;
use paxos::effect::Input;

use crate::node_index::NodeIndex;
use crate::verification::coverage::CoveragePoint;
use crate::world::clock::TrueTime;

use super::event::NodeEvent;
use super::{Cluster, RunPhase};

/// The number of times that a silent host is probed again, to find out whether its outage is short.
const OUTAGE_PROBES: u32 = 10;
/// The chance in a thousand that a fault comes with false reports about its target.
const FALSE_HINT_CHANCE: u32 = 200;
/// In election timeouts: the mean time between two false reports about the leader at one node, apart from faults.
const FALSE_HINT_TIMEOUTS: u32 = 8;

/// The state of one process's probes.
#[derive(Default)]
pub(crate) struct HostMonitor {
    suspension: Suspension,
    /// The silence that is being probed, or that the probes have confirmed.
    probed: Option<Silence>,
}

/// A peer that has sent nothing since `heard`.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) struct Silence {
    peer: NodeIndex,
    heard: TrueTime,
}

/// A step of a process's probes.
#[derive(Copy, Clone, Debug)]
pub(crate) enum ProbeEvent {
    /// Checks whether the leader's heartbeat is overdue.
    Watch,
    /// The wait for an answer ends, after `sent` probes.
    Probe { silence: Silence, sent: u32 },
    /// Checks whether a silent host is back, after `sent` further probes.
    Outage { silence: Silence, sent: u32 },
    /// Checks whether the process `boot` of a reported leader is heard again, after `checks` earlier checks.
    Report { peer: NodeIndex, boot: u64, checks: u32 },
    /// The peer's host is reported as silent, whatever its state.
    FalseHint { peer: NodeIndex },
    /// The same for the current leader. This event repeats.
    FalseLeaderHint,
}

impl Cluster {
    fn probes_hosts(&self) -> bool {
        self.plan.probes_hosts && !self.plan.targets_transitions()
    }

    fn probe_timing(&self) -> ProbeTiming {
        ProbeTiming::new(self.plan.tuning.election_timeout, self.plan.leader_leases.hand_back)
    }

    fn schedule_probe_event(&mut self, span: Duration, host: NodeIndex, event: ProbeEvent) {
        self.schedule_at_node(span, host, NodeEvent::HostProbe(event));
    }

    /// Starts the probes of a new process, if the plan has them.
    pub(super) fn start_host_probes(&mut self, host: NodeIndex) {
        if self.probes_hosts() {
            self.schedule_probe_event(Duration::ZERO, host, ProbeEvent::Watch);
            self.schedule_false_leader_hint(host);
        }
    }

    fn schedule_false_leader_hint(&mut self, host: NodeIndex) {
        let mean = self.plan.tuning.election_timeout * FALSE_HINT_TIMEOUTS;
        let delay = self.random.host_probes.exponential(mean);
        self.schedule_probe_event(delay, host, ProbeEvent::FalseLeaderHint);
    }

    /// Sometimes notifies the other nodes that the host of `peer` is silent, whatever its state.
    pub(super) fn send_false_host_hints(&mut self, peer: NodeIndex) {
        if self.probes_hosts() && self.random.host_probes.chance(FALSE_HINT_CHANCE) {
            for host in NodeIndex::all(self.nodes.len()).filter(|host| *host != peer) {
                let delay = self.random.host_probes.exponential(self.plan.tuning.heartbeat_interval);
                self.schedule_probe_event(delay, host, ProbeEvent::FalseHint { peer });
            }
        }
    }

    pub(super) fn on_probe_event(&mut self, host: NodeIndex, event: ProbeEvent) {
        match event {
            ProbeEvent::Watch => self.watch_leader(host),
            ProbeEvent::Probe { silence, sent } => self.continue_probes(host, silence, sent),
            ProbeEvent::Outage { silence, sent } => self.check_outage(host, silence, sent),
            ProbeEvent::Report { peer, boot, checks } => self.check_report(host, peer, boot, checks),
            ProbeEvent::FalseHint { peer } => {
                if self.nodes[peer.index()].leads() {
                    self.tally.coverage.hit(CoveragePoint::FalseSilenceWithFault);
                }
                self.report_silent_host(host, peer);
            }
            ProbeEvent::FalseLeaderHint => {
                self.schedule_false_leader_hint(host);
                if let Some(leader) = self.followed_peer(host) {
                    if self.phase == RunPhase::Recovery && self.nodes[leader.index()].leads() {
                        self.tally.coverage.hit(CoveragePoint::FalseSilenceWithoutFault);
                    }
                    self.report_silent_host(host, leader);
                }
            }
        }
    }

    fn followed_peer(&self, host: NodeIndex) -> Option<NodeIndex> {
        let ballot = self.nodes[host.index()].process.as_ref()?.replica.status().leader?;
        Some(NodeIndex::of(ballot.leader)).filter(|leader| *leader != host)
    }

    fn silence_of(&self, host: NodeIndex, peer: NodeIndex) -> Option<Silence> {
        let heard = *self.change_facts.last_heard.get(&(host, peer))?;
        Some(Silence { peer, heard })
    }

    /// Returns whether a message has ended the silence, or the peer's host would answer a probe.
    fn has_responded(&self, host: NodeIndex, silence: Silence) -> bool {
        let (peer, node) = (silence.peer, &self.nodes[silence.peer.index()]);
        let is_up = node.process.is_some() || !node.machine_crashed;
        let is_reachable = self.network.delivers(self.now, host, peer) && self.network.delivers(self.now, peer, host);
        (is_up && is_reachable) || self.silence_of(host, peer) != Some(silence)
    }

    fn watch_leader(&mut self, host: NodeIndex) {
        let reported = (self.process(host)).and_then(|process| process.replica.take_reported_leader());
        if let Some(peer) = reported.map(NodeIndex::of)
            && let Some(boot) = self.nodes[peer.index()].boot()
        {
            self.check_report(host, peer, boot, 0);
        }
        let overdue = self
            .probe_timing()
            .first_probe_after(self.plan.tuning.heartbeat_interval);
        let mut wait = overdue;
        if let Some(silence) = self.followed_peer(host).and_then(|peer| self.silence_of(host, peer)) {
            let elapsed = self.now.since(silence.heard);
            if elapsed < overdue {
                wait -= elapsed;
            } else if let Some(process) = self.process(host)
                && process.host_monitor.probed.replace(silence) != Some(silence)
            {
                self.continue_probes(host, silence, 0);
            }
        }
        self.schedule_probe_event(wait, host, ProbeEvent::Watch);
    }

    fn continue_probes(&mut self, host: NodeIndex, silence: Silence, sent: u32) {
        if self.has_responded(host, silence) {
            if let Some(process) = self.process(host) {
                process.host_monitor.probed.take_if(|probed| *probed == silence);
            }
        } else if sent < PROBES {
            let sent = sent + 1;
            let in_flight = self.network.round_trip(host, silence.peer) * u32::from(sent == PROBES);
            let wait = self.probe_timing().probe_interval() + in_flight;
            self.schedule_probe_event(wait, host, ProbeEvent::Probe { silence, sent });
        } else {
            self.on_silence(host, silence);
        }
    }

    fn on_silence(&mut self, host: NodeIndex, silence: Silence) {
        let now = self.now;
        let Some(process) = self.process(host) else { return };
        if process.host_monitor.suspension.is_active(process.clock.read(now)) {
            self.tally.coverage.hit(CoveragePoint::SilenceSuspended);
        } else {
            self.tally.coverage.hit(match self.nodes[silence.peer.index()].process {
                Some(_) => CoveragePoint::UnreachableHostReported,
                None => CoveragePoint::CrashedHostReported,
            });
            self.report_silent_host(host, silence.peer);
        }
        self.check_outage(host, silence, 0);
    }

    fn check_outage(&mut self, host: NodeIndex, silence: Silence, sent: u32) {
        if self.has_responded(host, silence) {
            self.suspend_reports(host);
        } else if sent < OUTAGE_PROBES {
            let (wait, sent) = (self.probe_timing().short_outage() / OUTAGE_PROBES, sent + 1);
            self.schedule_probe_event(wait, host, ProbeEvent::Outage { silence, sent });
        }
    }

    fn check_report(&mut self, host: NodeIndex, peer: NodeIndex, boot: u64, checks: u32) {
        let is_running = self.nodes[peer.index()].boot() == Some(boot);
        if peer == host || (is_running && self.network.delivers(self.now, peer, host)) {
            self.suspend_reports(host);
        } else if checks < OUTAGE_PROBES {
            let (wait, checks) = (self.probe_timing().short_outage() / OUTAGE_PROBES, checks + 1);
            self.schedule_probe_event(wait, host, ProbeEvent::Report { peer, boot, checks });
        }
    }

    fn suspend_reports(&mut self, host: NodeIndex) {
        let (now, timing) = (self.now, self.probe_timing());
        if let Some(process) = self.process(host) {
            let suspension = &mut process.host_monitor.suspension;
            suspension.on_short_outage(process.clock.read(now), &timing);
        }
    }

    fn report_silent_host(&mut self, host: NodeIndex, peer: NodeIndex) {
        let now = self.now;
        self.trace
            .line(|| format!("{now:?} {host} is notified that the host of {peer} is silent"));
        if let Some(configuration) = self.known_configuration(host) {
            let node = peer.node();
            let configured = |node| self.configured_reluctance(NodeIndex::of(node));
            let successors = Successors::of(node, configuration.members(), &self.leadership.home, configured);
            let min_reluctance = successors.min_reluctance_after_silence(host.node());
            self.step(host, Input::HostSilent { node, min_reluctance });
        }
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Configuration, Proposal, SystemSpec};

    use super::super::event::LinkChange;
    use super::*;
    use crate::plan::driver::DriverPlan;
    use crate::plan::leader_leases::LeaderLeasePlan;
    use crate::plan::swarm::Plan;
    use crate::world::disk::DiskSpeed;
    use crate::world::network::NetworkProfile;

    const SECOND: Duration = Duration::from_secs(1);
    const PREFERRED: NodeIndex = NodeIndex(0);
    const OUTAGES: usize = 6;

    /// Starts three idle nodes with the default timeouts and no faults. The first one is the preferred leader.
    fn start_cluster(seed: u64, failback_delay: Option<Duration>) -> Cluster {
        let mut plan = Plan::new(seed);
        let proposal = Proposal {
            system: SystemSpec::Majority,
            members: crate::plan::membership::members(3, 1),
            ..plan.configuration.proposal().clone()
        };
        plan.configuration = Configuration::new(proposal).expect("a valid configuration");
        plan.delays = vec![vec![SECOND / 1000; 3]; 3];
        plan.network = NetworkProfile::default();
        plan.disk = DiskSpeed {
            least: SECOND / 1000,
            mean: SECOND / 1000,
        };
        plan.faults.every.clear();
        plan.load.clients = 0;
        plan.driver = DriverPlan::default();
        (plan.tuning.heartbeat_interval, plan.tuning.election_timeout) = (SECOND / 10, SECOND);
        plan.tuning.reluctant = true;
        plan.leader_leases = LeaderLeasePlan {
            hand_back: failback_delay,
            ..LeaderLeasePlan::default()
        };
        (plan.client_leases, plan.local_reads) = (None, None);
        // Only the true reports are started.
        (plan.controls_leadership, plan.probes_hosts) = (false, false);

        let mut cluster = Cluster::new(plan, u64::MAX);
        cluster.begin_run(true).expect("the nodes start");
        for host in NodeIndex::all(3) {
            cluster.schedule_probe_event(Duration::ZERO, host, ProbeEvent::Watch);
        }
        cluster
    }

    fn run_for(cluster: &mut Cluster, span: Duration) {
        let end = cluster.now + span;
        while cluster.next_at() <= end {
            cluster.next().expect("no property is violated");
        }
        cluster.advance_to(end);
    }

    /// Isolates the preferred leader for half a second, again and again. Returns how many of these outages depose it.
    fn elections_during_flapping(seed: u64, keeps_suspensions: bool) -> usize {
        let mut cluster = start_cluster(seed, Some(SECOND * 2));
        let followers = [NodeIndex(1), NodeIndex(2)];
        let links = followers.map(|peer| [(PREFERRED, peer), (peer, PREFERRED)]).concat();
        let mut elections = 0;
        for _ in 0..OUTAGES {
            run_for(&mut cluster, SECOND * 10);
            assert_eq!(Vec::from_iter(cluster.leaders()), [PREFERRED], "seed {seed}");
            for host in followers.into_iter().filter(|_| !keeps_suspensions) {
                cluster.process(host).expect("the node runs").host_monitor.suspension = Suspension::default();
            }

            let ballots = cluster.oracle.ledger().ballot_count();
            cluster.change_links(&LinkChange::Cut(links.clone()));
            run_for(&mut cluster, SECOND / 2);
            cluster.change_links(&LinkChange::Heal(links.clone()));
            run_for(&mut cluster, SECOND);
            elections += usize::from(cluster.oracle.ledger().ballot_count() > ballots);
        }
        elections
    }

    #[test]
    fn a_flapping_link_causes_one_election_and_more_without_the_suspension() {
        for seed in 0..4 {
            assert_eq!(elections_during_flapping(seed, true), 1, "seed {seed}");
            assert_eq!(elections_during_flapping(seed, false), OUTAGES, "seed {seed}");
        }
    }

    #[test]
    fn a_follower_that_misses_an_outage_is_suspended_by_its_election() {
        let (prober, other) = (NodeIndex(1), NodeIndex(2));
        let links = [prober, other]
            .map(|peer| [(PREFERRED, peer), (peer, PREFERRED)])
            .concat();
        for has_crashed in [false, true] {
            let mut cluster = start_cluster(0, Some(SECOND * 2));
            run_for(&mut cluster, SECOND * 10);
            assert_eq!(Vec::from_iter(cluster.leaders()), [PREFERRED]);

            // The other follower sends no probes, because it takes this silence for one that it is already probing.
            cluster.change_links(&LinkChange::Cut(links.clone()));
            run_for(&mut cluster, SECOND / 200);
            let silence = cluster.silence_of(other, PREFERRED);
            cluster.process(other).expect("the node runs").host_monitor.probed = silence;
            if has_crashed {
                let node = &mut cluster.nodes[PREFERRED.index()];
                (node.process, node.machine_crashed) = (None, true);
            }
            run_for(&mut cluster, SECOND / 2);
            assert_eq!(cluster.followed_peer(other), Some(prober));
            cluster.change_links(&LinkChange::Heal(links.clone()));
            run_for(&mut cluster, SECOND * 3);

            let now = cluster.now;
            let process = cluster.process(other).expect("the node runs");
            let is_suspended = process.host_monitor.suspension.is_active(process.clock.read(now));
            assert_eq!(is_suspended, !has_crashed);
        }
    }

    #[test]
    fn outages_of_the_whole_network_cause_at_most_one_election() {
        let links = NodeIndex::all(3).flat_map(|from| NodeIndex::all(3).map(move |to| (from, to)));
        let links = Vec::from_iter(links.filter(|(from, to)| from != to));
        let mut runs_with_an_election = 0;
        for seed in 0..16 {
            let mut cluster = start_cluster(seed, None);
            run_for(&mut cluster, SECOND * 10);
            let mut elections = 0;
            // The outages end at various times between two heartbeats.
            for outage in 0..20 {
                let ballots = cluster.oracle.ledger().ballot_count();
                cluster.change_links(&LinkChange::Cut(links.clone()));
                run_for(&mut cluster, Duration::from_millis(200 + 7 * (seed + outage)));
                cluster.change_links(&LinkChange::Heal(links.clone()));
                run_for(&mut cluster, SECOND * 3);
                elections += usize::from(cluster.oracle.ledger().ballot_count() > ballots);
            }
            assert!(elections <= 1, "seed {seed}: {elections} elections");
            runs_with_an_election += elections;
        }
        assert!(runs_with_an_election > 0, "no outage had an effect");
    }

    #[test]
    fn a_crashed_machine_is_replaced_early_but_a_paused_process_is_not() {
        for has_crashed in [true, false] {
            let mut cluster = start_cluster(0, Some(SECOND * 2));
            run_for(&mut cluster, SECOND * 10);
            assert_eq!(Vec::from_iter(cluster.leaders()), [PREFERRED]);
            let node = &mut cluster.nodes[PREFERRED.index()];
            if has_crashed {
                (node.process, node.machine_crashed) = (None, true);
            } else {
                node.paused = true;
            }
            run_for(&mut cluster, SECOND * 4 / 10);
            assert_eq!(cluster.leaders().any(|host| host != PREFERRED), has_crashed);
        }
    }
}
