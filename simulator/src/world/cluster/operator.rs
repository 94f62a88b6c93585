//! An operator that changes members and quorum system during all other events (R1 to R9), and relies on the answers:
//! it switches a retired member off at once, and gives a node that it adds again an empty disk.
//!
//! It requests no change that damaged disks would make impossible, because an operator can see those.

use std::time::Duration;

use paxos::{Event as Note, Input, Outcome, RequestId, Slot, Waivers};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeSet, Proposal, Role};

use crate::judge::checker::{Verdict, configurations};
use crate::judge::coverage::{Fault, Sometimes, Step};
use crate::plan::electorate;
use crate::random::Random;
use crate::seat::Seat;

use super::event::Event;
use super::{Cluster, Phase};

impl Cluster {
    /// The operator of a node asks for another configuration than the newest that the node knows.
    pub(super) fn ask_for_change(&mut self, seat: Seat, random: &mut Random) -> Verdict {
        let (now, timeout) = (self.now, self.plan.load.timeout);
        let Some(process) = self.process(seat) else {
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
            .line(|| format!("{now:?} {seat} is asked for {:?}", configuration.proposal()));
        if let Some(process) = self.process(seat) {
            process.changes.insert(id.0);
        }
        let accepts = random.chance(700);
        let waivers = Waivers {
            behind: random.chance(300),
            one_disk: accepts,
            one_zone: accepts,
        };
        self.doom_over_change(random);
        self.step(
            seat,
            Input::Reconfigure {
                id,
                configuration,
                waivers,
                deadline,
            },
        );
        self.drain(seat)
    }

    /// Now and then a leader dies while it makes a change: its successor has to bring that to an end, and knows less until then (D2).
    fn doom_over_change(&mut self, random: &mut Random) {
        let doom = (
            *random.pick(&[Step::Queued, Step::Sent, Step::Synced]),
            random.magnitude(1, 32) as u32,
        );
        let leader = Seat::all(self.nodes.len()).find(|seat| self.nodes[seat.index()].leads());
        if random.chance(300)
            && let Some(process) = leader.and_then(|seat| self.process(seat))
        {
            process.doom = Some(doom);
        }
    }

    /// A configuration drawn at random that may follow `newest`.
    fn another(&self, newest: &Configuration, random: &mut Random) -> Option<Configuration> {
        let mut members: Vec<Member> = newest.members().to_vec();
        let at = random.index(members.len());
        match random.below(7) {
            0 | 1 => {
                let all = self.plan.configuration.members();
                let absent = all.iter().find(|member| newest.member(member.node).is_none())?;
                let role = *random.pick(&[Role::Learner, Role::Voter, Role::Acceptor]);
                let mut member = Member { role, ..absent.clone() };
                // In one run of four the operator asks for the old identity, which must be refused (R9).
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

    /// Whether an answer is for an operator; passes it on then.
    pub(super) fn is_for_operator(&mut self, seat: Seat, id: RequestId, outcome: &Outcome) -> bool {
        let asked = self.process(seat).is_some_and(|process| process.changes.remove(&id.0));
        if asked {
            self.tally.sometimes.hit(match outcome {
                Outcome::Reconfigured { .. } => Sometimes::ChangeDone,
                Outcome::Unknown(_) => Sometimes::ChangeUnknown,
                _ => Sometimes::ChangeRefused,
            });
        }
        asked
    }

    /// R6: a leader that finds the old configuration retired is held to what is, or was, on the disks.
    pub(super) fn may_retire(&self, seat: Seat, note: &Note) -> Verdict {
        match note {
            Note::ConfigurationRetired { epoch, .. } if self.nodes[seat.index()].leads() => {
                let keepers = |from: Slot| self.those(|node| node.ever_kept().next() >= from);
                configurations::on_retired(self.oracle.ledger(), seat, *epoch, keepers)
            }
            _ => Ok(()),
        }
    }

    /// R6: these are said to be needed no more.
    pub(super) fn switch_off(&mut self, left: &[paxos::MemberId]) {
        if self.plan.keyspaces > 0 {
            // Other logs may need it still.
            return;
        }
        for member in left {
            let seat = Seat::of(member.node);
            // A node that is asked for again meanwhile is left running, and so is one that a requested change may need.
            let wanted = self.oracle.ledger().is_wanted(seat) || !self.can_spare(seat);
            if !self.nodes[seat.index()].off && !wanted {
                self.nodes[seat.index()].off = true;
                self.tally.sometimes.hit(Sometimes::SwitchedOff);
                // At once, or some time later.
                let at_once = self.random.faults.chance(500);
                let span = self.random.faults.exponential(self.plan.faults.lasting);
                let span = if at_once { Duration::ZERO } else { span };
                self.later(span, Event::SwitchOff { seat });
            }
        }
    }

    /// Nodes that are members again start after a while.
    pub(super) fn switch_on(&mut self) {
        if self.plan.keyspaces > 0 {
            // The new disk is one for all logs.
            return;
        }
        for seat in Seat::all(self.nodes.len()) {
            if self.awaited_life(seat).is_some() {
                let span = self.random.process.exponential(self.plan.faults.lasting);
                self.later(span, Event::Rejoin { seat });
            }
        }
    }

    /// The incarnation with which the newest configuration has a node, if the node has not started as that one.
    fn awaited_life(&self, seat: Seat) -> Option<Incarnation> {
        let ledger = self.oracle.ledger();
        let life = ledger.newest().member(seat.node())?.incarnation;
        (life != ledger.life(seat)).then_some(life)
    }

    /// A node that is a member again starts with an empty disk, unless it is left out after the storm.
    pub(super) fn rejoin(&mut self, seat: Seat) -> Verdict {
        let left_out = self.phase != Phase::Storm && !self.core.contains(seat.0);
        let Some(life) = self.awaited_life(seat).filter(|_| !left_out) else {
            return Ok(());
        };
        if self.phase == Phase::Storm && !self.may_forget(seat) {
            self.later(self.plan.tuning.election_timeout, Event::Rejoin { seat });
            return Ok(());
        }
        self.nodes[seat.index()].off = false;
        self.tally.sometimes.hit(Sometimes::Rejoined);
        self.begin_as(seat, life, self.oracle.ledger().newest().clone())
    }

    /// Whether these can do all that is or may come into force.
    pub(super) fn serve(&self, seats: NodeSet) -> bool {
        self.oracle.ledger().serve(seats)
    }

    /// Whether no change is under way any more, as far as the members of the core can tell.
    pub(super) fn is_unchanging(&self) -> bool {
        let newest = self.oracle.ledger().newest();
        self.core_members().all(|seat| {
            let process = self.nodes[seat.index()].process.as_ref();
            process.is_some_and(|process| {
                let status = process.replica.status();
                status.configurations.entries().len() == 1 && status.configurations.newest() == newest
            })
        })
    }

    /// Those of the core that are members of the newest configuration.
    pub(super) fn core_members(&self) -> impl Iterator<Item = Seat> {
        Seat::all(self.nodes.len()).filter(|seat| self.core.contains(seat.0) && self.oracle.ledger().is_wanted(*seat))
    }
}
