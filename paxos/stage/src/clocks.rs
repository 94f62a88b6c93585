//! The nodes' clocks, and the elections that their timeouts trigger.

use std::time::Duration;

use paxos::effect::Input;
use paxos::wire::{Envelope, Message};
use paxos::{Event, Replica, ReplicaRole, Time, WakeReason};
use quorum::NodeId;

use crate::cluster::Cluster;
use crate::network::endpoints;
use crate::step::Step;

/// A duration longer than any election timeout, after which every node has lost its leader.
const LEADER_EXPIRY: Duration = Duration::from_secs(10);
/// The maximum number of timers to fire while waiting for a node to time out.
const MAX_TIMERS: usize = 1000;
/// The step by which clocks advance when they all run together.
const TICK_INTERVAL: Duration = Duration::from_millis(10);

impl Cluster {
    /// Returns a node's next timer, or `None` if the node is down or has no timer.
    pub(crate) fn deadline(&mut self, name: u64) -> Option<(Time, WakeReason)> {
        let deadline = self.node(name).replica.as_ref().map(Replica::deadline);
        deadline.filter(|(_, wake)| *wake != WakeReason::Never)
    }

    pub(crate) fn is_due(&mut self, name: u64) -> bool {
        self.deadline(name).is_some_and(|(at, _)| at <= self.node(name).now)
    }

    /// Advances a node's clock without firing its timers.
    pub(crate) fn advance_clock(&mut self, name: u64, span: Duration) {
        let node = self.node(name);
        node.now = node.now + span;
    }

    /// Advances a node's clock, and ticks the node if a timer is due.
    pub fn tick(&mut self, name: u64, span: Duration) {
        self.advance_clock(name, span);
        if self.is_due(name) {
            self.step(name, Input::Tick);
        }
    }

    /// Advances all clocks by `span`, except that the clock of node `odd` runs at `rate` thousandths of the true rate.
    /// Only the steps that report clock drift are kept.
    pub(crate) fn run_with_rate(&mut self, span: Duration, odd: u64, rate: u32) {
        let shown = self.steps.len();
        for _ in 0..span.as_millis() / TICK_INTERVAL.as_millis() {
            for name in self.names() {
                self.advance_clock(
                    name,
                    if name == odd {
                        TICK_INTERVAL * rate / 1000
                    } else {
                        TICK_INTERVAL
                    },
                );
            }
            for name in self.names() {
                self.tick(name, Duration::ZERO);
            }
            self.deliver_all();
        }
        let mut steps = self.steps.split_off(shown);
        steps.retain(|(_, step)| {
            matches!(
                step,
                Step::Reported(Event::ClockBeyond { .. } | Event::ClockWithin { .. })
            )
        });
        self.steps.extend(steps);
    }

    /// Fires a node's timers one by one until `last` returns true. Returns whether it did.
    fn tick_until(&mut self, name: u64, last: impl Fn(WakeReason, Option<ReplicaRole>) -> bool) -> bool {
        for _ in 0..MAX_TIMERS {
            let Some((at, wake)) = self.deadline(name) else { break };
            let node = self.node(name);
            node.now = node.now.max(at);
            self.step(name, Input::Tick);
            if last(wake, self.node(name).role()) {
                return true;
            }
        }
        false
    }

    /// Advances a node's clock until its election timer fires.
    pub(crate) fn campaign(&mut self, name: u64) {
        let done = self.tick_until(name, |wake, _| wake == WakeReason::Election);
        let down = self.node(name).replica.is_none();
        assert!(done || down, "node {name} never reaches its election timeout");
    }

    /// Lets a second pass without a leader, then makes the node campaign and delivers all messages.
    pub(crate) fn elect(&mut self, name: u64) {
        for other in self.names() {
            if self.node(other).role() != Some(ReplicaRole::Leading) {
                self.advance_clock(other, Duration::from_secs(1));
            }
        }
        self.campaign(name);
        self.deliver_all();
    }

    /// Advances all clocks and starts a pre-vote at the node. Only the peers in `asked` receive it. They respond
    /// immediately, and no delivery step is recorded.
    pub(crate) fn pre_vote(&mut self, name: u64, asked: &[u64]) {
        self.names()
            .into_iter()
            .for_each(|other| self.advance_clock(other, LEADER_EXPIRY));
        let older = self.network.len();
        self.tick_until(name, |wake, standing| {
            wake == WakeReason::Election && standing != Some(ReplicaRole::Follower)
        });
        let of_canvass = |each: &Envelope| matches!(each.message, Message::Canvass(_) | Message::CanvassReply(_));
        while let Some(at) = self.network[older..].iter().position(of_canvass) {
            let envelope = self.network.remove(older + at);
            let (from, to) = endpoints(&envelope);
            if asked.contains(if to == name { &from } else { &to }) {
                self.step(to, Input::Receive(envelope));
            }
        }
    }

    /// Advances a node's clock until a timer other than request expiry fires. A leader's connections also close, so it
    /// retransmits its unanswered messages (N1).
    pub(crate) fn wait(&mut self, name: u64) {
        self.tick_until(name, |wake, _| wake != WakeReason::Expiry);
        if self.node(name).role() == Some(ReplicaRole::Leading) {
            for peer in self.names().into_iter().filter(|peer| *peer != name) {
                self.step(name, Input::MessagesLost { node: NodeId(peer) });
            }
        }
    }
}
