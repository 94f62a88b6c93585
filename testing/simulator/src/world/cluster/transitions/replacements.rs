//! A member's new disk that starts on another machine while the old one still runs.
//!
//! The replacement is a real replica whose disk completes no write, so it never promises, votes or applies. It follows
//! a leader and forwards its clients' commands; its other messages are lost. When the node itself starts on the new disk,
//! that is the replacement's next process.

use paxos::effect::{Input, Output};
use paxos::wire::{Envelope, Message};
use paxos::{MemberId, Options, RecoveredState, Replica, Time};

use crate::node_index::NodeIndex;
use crate::verification::checker::CheckResult;
use crate::verification::coverage::CoveragePoint;
use crate::world::client::InFlightOperation;
use crate::world::clock::Clock;
use crate::world::cluster::requests::facts;
use crate::world::cluster::{Cluster, RunPhase};
use crate::world::workload::Request;

/// The probability that a replacement starts beside the old disk, per mille.
const START_RATE: u32 = 500;

/// The process on a new disk.
pub(crate) struct Replacement {
    member: MemberId,
    /// The position of the process in the order of all starts.
    boot: u64,
    replica: Replica,
    clock: Clock,
}

impl Cluster {
    /// Sometimes starts `member` beside the process of its node's old disk.
    pub(crate) fn maybe_start_replacement(&mut self, member: MemberId) {
        let host = NodeIndex::of(member.node);
        let is_due = self.plan.targets_transitions()
            && self.phase == RunPhase::Faults
            && self.nodes[host.index()].process.is_some()
            && self.replacements.get(&host).is_none_or(|other| other.member != member);
        if !is_due || !self.random.process.chance(START_RATE) {
            return;
        }
        let number = paxos::next_process_number(member.incarnation, 0, self.oracle.processes() * 1_000_000);
        let options = Options {
            me: member,
            introduced: Some(self.oracle.ledger().newest().clone()),
            founds: false,
            ..self.options(host, number)
        };
        let (started, seed) = (self.now, self.random.process.next_u64());
        let replacement = Replacement {
            member,
            boot: self.oracle.register_process(host, number),
            replica: Replica::new(options, RecoveredState::default(), seed, Time::ZERO),
            clock: Clock {
                started,
                origin: Time::ZERO,
                drift: 0,
            },
        };
        self.trace
            .line(|| format!("{started:?} {member:?} starts beside the old disk"));
        self.replacements.insert(host, replacement);
    }

    /// Returns whether a message is addressed to a running replacement.
    pub(crate) fn is_for_replacement(&self, host: NodeIndex, envelope: &Envelope) -> bool {
        let replacement = self.replacements.get(&host);
        replacement.is_some_and(|replacement| replacement.member == envelope.to)
    }

    /// Returns whether the node's replacement receives this operation. Half of the clients have switched to it.
    pub(crate) fn routes_to_replacement(&self, client: usize, op: &InFlightOperation) -> bool {
        client.is_multiple_of(2)
            && matches!(op.request, Request::Command(_))
            && self.replacements.contains_key(&op.host)
    }

    /// Submits a client's command to the replacement. The client will time out.
    pub(crate) fn propose_at_replacement(&mut self, op: &InFlightOperation) -> CheckResult {
        let (Some(replacement), Request::Command(payload)) = (self.replacements.get(&op.host), &op.request) else {
            return Ok(());
        };
        let input = Input::Propose {
            id: self.oracle.on_request(replacement.boot, facts(op.id, &op.request)),
            payload: payload.clone(),
            deadline: replacement.clock.read(self.now) + self.plan.load.timeout,
        };
        self.step_replacement(op.host, input)
    }

    /// Gives the node's replacement an input, and sends the commands that it forwards.
    pub(crate) fn step_replacement(&mut self, host: NodeIndex, input: Input) -> CheckResult {
        let Some(Replacement { replica, clock, .. }) = self.replacements.get_mut(&host) else {
            return Ok(());
        };
        replica.handle_input(clock.read(self.now), input);
        let outputs: Vec<_> = std::iter::from_fn(|| replica.poll_output()).collect();
        for output in outputs {
            if let Output::Send(envelope) = output
                && matches!(envelope.message, Message::Forward(_))
            {
                if envelope.to.node == host.node() {
                    self.tally.coverage.hit(CoveragePoint::ForwardedToOldDisk);
                }
                self.transmit(host, envelope)?;
            }
        }
        Ok(())
    }
}
