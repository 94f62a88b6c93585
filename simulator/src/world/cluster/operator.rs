//! A simulated administrator who changes members and quorum systems during all other faults (R1 to R9), and trusts the
//! replies: a retired member may be shut down immediately, and a node that is added again gets an empty disk.
//!
//! The administrator can see damaged disks, and so requests no change that they would make impossible.

use std::time::Duration;

use paxos::{Event as ReplicaEvent, Input, Outcome, RequestId, Slot, RiskWaivers};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeSet, Proposal, Role};

use crate::judge::checker::{Verdict, configurations};
use crate::judge::coverage::{CoveragePoint, CrashPoint, Fault};
use crate::node_index::NodeIndex;
use crate::plan::electorate;
use crate::random::Random;

use super::event::Event;
use super::{Cluster, Phase};

impl Cluster {
    /// Asks a node to change from the newest configuration that it knows to a random one.
    pub(super) fn ask_for_change(&mut self, host: NodeIndex, random: &mut Random) -> Verdict {
        let (now, timeout) = (self.now, self.plan.load.timeout);
        let Some(process) = self.process(host) else {
            return Ok(());
        };
        let (boot, newest) = (process.boot, process.replica.configuration().clone());
        let deadline = process.clock.read(now) + timeout;
        let Some(configuration) = self.another(&newest, random) else {
            return Ok(());
        };
        let whole = self.those(|node| !node.is_spoilt() && !node.off);
        if !self.oracle.ledger().would_serve(&configuration, whole) {
            return Ok(());
        }
        self.tally.faults.hit(Fault::Change);
        let id = self.oracle.on_request(boot, None);
        self.oracle.on_asked(&configuration);
        self.trace
            .line(|| format!("{now:?} {host} is asked for {:?}", configuration.proposal()));
        if let Some(process) = self.process(host) {
            process.changes.insert(id.0);
        }
        let accepts = random.chance(700);
        let waivers = RiskWaivers {
            behind: random.chance(300),
            one_disk: accepts,
            one_zone: accepts,
        };
        self.doom_over_change(random);
        self.step(
            host,
            Input::Reconfigure {
                id,
                configuration,
                waivers,
                deadline,
            },
        );
        self.drain(host)
    }

    /// Sometimes makes the leader crash during a change. Its successor must then complete the change, and has
    /// incomplete knowledge until it does (D2).
    fn doom_over_change(&mut self, random: &mut Random) {
        let doom = (
            *random.pick(&[CrashPoint::Queued, CrashPoint::Sent, CrashPoint::Synced]),
            random.magnitude(1, 32) as u32,
        );
        let leader = NodeIndex::all(self.nodes.len()).find(|host| self.nodes[host.index()].leads());
        if random.chance(300)
            && let Some(process) = leader.and_then(|host| self.process(host))
        {
            process.doom = Some(doom);
        }
    }

    /// Returns a random configuration that may follow `newest`.
    fn another(&self, newest: &Configuration, random: &mut Random) -> Option<Configuration> {
        let mut members: Vec<Member> = newest.members().to_vec();
        let at = random.index(members.len());
        match random.below(7) {
            0 | 1 => {
                let all = self.plan.configuration.members();
                let absent = all.iter().find(|member| newest.member(member.node).is_none())?;
                let role = *random.pick(&[Role::Learner, Role::Voter, Role::Acceptor]);
                let mut member = Member { role, ..absent.clone() };
                // One run in four requests the old identity, which must be rejected (R9).
                if !self.plan.seed.is_multiple_of(4) {
                    member.incarnation = newest.least_incarnation(member.node);
                }
                members.push(member);
            }
            2 => members[at].role = Role::Voter,
            3 => members[at].role = Role::Learner,
            4 => members[at].role = Role::Acceptor,
            5 if members.len() > 2 => drop(members.remove(at)),
            _ => {}
        }
        let voters = members.iter().filter(|member| member.role.votes()).count();
        if !members.iter().any(|member| member.role.leads()) {
            return None;
        }
        let system = if random.chance(300) {
            newest.spec().clone()
        } else {
            electorate::system(random, voters as u32)
        };
        let proposal = Proposal {
            epoch: Epoch(newest.epoch().0 + 1),
            alpha: newest.alpha() as u32,
            system,
            members,
        };
        Configuration::new(proposal).ok()
    }

    /// Handles an outcome if it belongs to a configuration change. Returns whether it does.
    pub(super) fn is_for_operator(&mut self, host: NodeIndex, id: RequestId, outcome: &Outcome) -> bool {
        let asked = self.process(host).is_some_and(|process| process.changes.remove(&id.0));
        if asked {
            self.tally.coverage.hit(match outcome {
                Outcome::Reconfigured { .. } => CoveragePoint::ChangeDone,
                Outcome::Unknown(_) => CoveragePoint::ChangeUnknown,
                _ => CoveragePoint::ChangeRefused,
            });
        }
        asked
    }

    /// R6: checks a leader's retirement of the old configuration against what is, or was, on the disks.
    pub(super) fn may_retire(&self, host: NodeIndex, note: &ReplicaEvent) -> Verdict {
        match note {
            ReplicaEvent::ConfigurationRetired { epoch, .. } if self.nodes[host.index()].leads() => {
                let keepers = |from: Slot| self.those(|node| node.ever_kept().next() >= from);
                configurations::on_retired(self.oracle.ledger(), host, *epoch, keepers)
            }
            _ => Ok(()),
        }
    }

    /// R6: shuts down the members that the leader has reported as no longer needed.
    pub(super) fn switch_off(&mut self, left: &[paxos::MemberId]) {
        if self.plan.keyspaces > 0 {
            // Other logs may still need the node.
            return;
        }
        for member in left {
            let host = NodeIndex::of(member.node);
            // Keep a node running if it was added again, or if a requested change may need it.
            let wanted = self.oracle.ledger().is_wanted(host) || !self.can_spare(host);
            if !self.nodes[host.index()].off && !wanted {
                self.nodes[host.index()].off = true;
                self.tally.coverage.hit(CoveragePoint::ShutDown);
                // Shut it down immediately, or some time later.
                let at_once = self.random.faults.chance(500);
                let span = self.random.faults.exponential(self.plan.faults.lasting);
                let span = if at_once { Duration::ZERO } else { span };
                self.later(span, Event::SwitchOff { host });
            }
        }
    }

    /// Schedules the start of the nodes that were added again.
    pub(super) fn switch_on(&mut self) {
        if self.plan.keyspaces > 0 {
            // With keyspaces, a new disk is installed for all logs together.
            return;
        }
        for host in NodeIndex::all(self.nodes.len()) {
            if self.awaited_life(host).is_some() {
                let span = self.random.process.exponential(self.plan.faults.lasting);
                self.later(span, Event::Rejoin { host });
            }
        }
    }

    /// Returns the node's incarnation in the newest configuration, if the node has not yet started as that incarnation.
    fn awaited_life(&self, host: NodeIndex) -> Option<Incarnation> {
        let ledger = self.oracle.ledger();
        let life = ledger.newest().member(host.node())?.incarnation;
        (life != ledger.life(host)).then_some(life)
    }

    /// Starts a node that was added again on an empty disk, unless it is outside the live set after the fault phase.
    pub(super) fn rejoin(&mut self, host: NodeIndex) -> Verdict {
        let left_out = self.phase != Phase::Storm && !self.core.contains(host.0);
        let Some(life) = self.awaited_life(host).filter(|_| !left_out) else {
            return Ok(());
        };
        if self.phase == Phase::Storm && !self.may_forget(host) {
            self.later(self.plan.tuning.election_timeout, Event::Rejoin { host });
            return Ok(());
        }
        self.nodes[host.index()].off = false;
        self.tally.coverage.hit(CoveragePoint::Rejoined);
        self.begin_as(host, life, self.oracle.ledger().newest().clone())
    }

    /// Returns whether these nodes contain quorums of every configuration that is active or may still be chosen.
    pub(super) fn serve(&self, hosts: NodeSet) -> bool {
        self.oracle.ledger().serve(hosts)
    }

    /// Returns whether every live member knows the newest configuration and has no change in progress.
    pub(super) fn is_unchanging(&self) -> bool {
        let newest = self.oracle.ledger().newest();
        self.core_members().all(|host| {
            let process = self.nodes[host.index()].process.as_ref();
            process.is_some_and(|process| {
                let status = process.replica.status();
                status.configurations.entries().len() == 1 && status.configurations.newest() == newest
            })
        })
    }

    /// Returns the nodes of the live set that are members of the newest configuration.
    pub(super) fn core_members(&self) -> impl Iterator<Item = NodeIndex> {
        NodeIndex::all(self.nodes.len())
            .filter(|host| self.core.contains(host.0) && self.oracle.ledger().is_wanted(*host))
    }
}
