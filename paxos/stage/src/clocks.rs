//! The clocks of the nodes, and the elections that they bring about.

use std::time::Duration;

use paxos::{Envelope, Event, Input, Message, Replica, Standing, Time, Wake};
use quorum::NodeId;

use crate::cluster::Cluster;
use crate::network::ends;
use crate::step::Step;

/// Longer than any election timeout: after it no node remembers having heard a leader.
const LONG: Duration = Duration::from_secs(10);
/// Timers after which a node that should lose patience does not.
const TIMERS: usize = 1000;
/// How far clocks move at once while they all run.
const TICK: Duration = Duration::from_millis(10);

impl Cluster {
    /// The next timer of a node, if it runs and has one.
    pub(crate) fn deadline(&mut self, name: u64) -> Option<(Time, Wake)> {
        let deadline = self.node(name).replica.as_ref().map(Replica::deadline);
        deadline.filter(|(_, wake)| *wake != Wake::Never)
    }

    pub(crate) fn is_due(&mut self, name: u64) -> bool {
        self.deadline(name).is_some_and(|(at, _)| at <= self.node(name).now)
    }

    /// Moves the clock of a node without waking it.
    pub(crate) fn silence(&mut self, name: u64, span: Duration) {
        let node = self.node(name);
        node.now = node.now + span;
    }

    /// Lets time pass at a node, and wakes it if it asked for that.
    pub fn pass(&mut self, name: u64, span: Duration) {
        self.silence(name, span);
        if self.is_due(name) {
            self.step(name, Input::Tick);
        }
    }

    /// Lets `span` pass everywhere, at node `odd` with `rate` thousandths of it. Of the steps, only findings about clocks are kept.
    pub(crate) fn run_with_rate(&mut self, span: Duration, odd: u64, rate: u32) {
        let shown = self.steps.len();
        for _ in 0..span.as_millis() / TICK.as_millis() {
            for name in self.names() {
                self.silence(name, if name == odd { TICK * rate / 1000 } else { TICK });
            }
            for name in self.names() {
                self.pass(name, Duration::ZERO);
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

    /// Lets time pass at a node from timer to timer; false if none was the `last`.
    fn pass_until(&mut self, name: u64, last: impl Fn(Wake, Option<Standing>) -> bool) -> bool {
        for _ in 0..TIMERS {
            let Some((at, wake)) = self.deadline(name) else { break };
            let node = self.node(name);
            node.now = node.now.max(at);
            self.step(name, Input::Tick);
            if last(wake, self.node(name).standing()) {
                return true;
            }
        }
        false
    }

    /// Lets time pass at a node until it does something about leadership.
    pub(crate) fn campaign(&mut self, name: u64) {
        let done = self.pass_until(name, |wake, _| wake == Wake::Election);
        let down = self.node(name).replica.is_none();
        assert!(done || down, "node {name} never does anything about leadership");
    }

    /// A second passes without a leader, then the node campaigns and everything is delivered.
    pub(crate) fn elect(&mut self, name: u64) {
        for other in self.names() {
            if self.node(other).standing() != Some(Standing::Leading) {
                self.silence(other, Duration::from_secs(1));
            }
        }
        self.campaign(name);
        self.deliver_all();
    }

    /// Time passes everywhere. The node canvasses, and only the peers in `asked` hear it and answer, at once and without a step.
    pub(crate) fn stand(&mut self, name: u64, asked: &[u64]) {
        self.names().into_iter().for_each(|other| self.silence(other, LONG));
        let older = self.network.len();
        self.pass_until(name, |wake, standing| {
            wake == Wake::Election && standing != Some(Standing::Follower)
        });
        let of_canvass = |each: &Envelope| matches!(each.message, Message::Canvass(_) | Message::CanvassReply(_));
        while let Some(at) = self.network[older..].iter().position(of_canvass) {
            let envelope = self.network.remove(older + at);
            let (from, to) = ends(&envelope);
            if asked.contains(if to == name { &from } else { &to }) {
                self.step(to, Input::Receive(envelope));
            }
        }
    }

    /// Lets time pass at a node until it has more to do than to look for expired requests. A leader's connections end meanwhile, so
    /// it repeats the messages without an answer (N1).
    pub(crate) fn wait(&mut self, name: u64) {
        self.pass_until(name, |wake, _| wake != Wake::Expiry);
        if self.node(name).standing() == Some(Standing::Leading) {
            for peer in self.names().into_iter().filter(|peer| *peer != name) {
                self.step(name, Input::Broken { node: NodeId(peer) });
            }
        }
    }
}
