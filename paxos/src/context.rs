//! What all parts of a replica share.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use quorum::NodeId;

use crate::backlog::Backlog;
use crate::configurations::Configurations;
use crate::effect::{Output, Record, Write, WriteId};
use crate::event::Event;
use crate::log::Log;
use crate::message::{Envelope, MemberId, Message};
use crate::options::Options;
use crate::paths::Paths;
use crate::rng::Rng;
use crate::space::Space;
use crate::time::Time;

/// The surroundings of every part: what this node is told of itself, its links and its disk, its log, and the queue of outputs.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) options: Options,
    pub(crate) now: Time,
    pub(crate) rng: Rng,
    pub(crate) log: Log,
    pub(crate) configurations: Configurations,
    pub(crate) paths: Paths,
    pub(crate) space: Space,
    pub(crate) backlog: Backlog,
    /// V6: the nodes that may stop at any moment.
    pub(crate) on_leave: Vec<NodeId>,
    /// While the log is read everywhere: for how long a write may wait for others (D15).
    pub(crate) write_within: Option<Duration>,
    last_write: WriteId,
    persisted: WriteId,
    outputs: VecDeque<Output>,
    /// Inputs were taken since the parts last settled.
    unsettled: bool,
}

impl Context {
    pub(crate) fn new(options: Options, log: Log, configurations: Configurations, seed: u64, now: Time) -> Context {
        Context {
            options,
            now,
            rng: Rng::new(seed),
            log,
            configurations,
            paths: Paths::new(now),
            space: Space::default(),
            backlog: Backlog::default(),
            on_leave: Vec::new(),
            write_within: None,
            last_write: WriteId(0),
            persisted: WriteId(0),
            outputs: VecDeque::new(),
            unsettled: true,
        }
    }

    /// An input arrives. Time never goes back.
    pub(crate) fn begin_step(&mut self, now: Time) {
        self.now = self.now.max(now);
        self.unsettled = true;
    }

    /// Whether the parts are to settle now: once after each batch of inputs, when its outputs are taken.
    pub(crate) fn begin_settling(&mut self) -> bool {
        self.outputs.is_empty() && core::mem::take(&mut self.unsettled)
    }

    pub(crate) fn next_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(crate) fn me(&self) -> MemberId {
        self.options.me
    }

    /// The other members of all configurations that are not retired; for a newcomer, the members that it was told of.
    pub(crate) fn peers(&self) -> Vec<MemberId> {
        let mut peers = match self.newcomers_guide() {
            Some(guide) => guide.members().iter().map(MemberId::of).collect(),
            None => self.configurations.member_ids(),
        };
        let me = self.me();
        peers.retain(|member| *member != me);
        peers
    }

    pub(crate) fn envelope(&self, to: MemberId, message: Message) -> Envelope {
        Envelope {
            cluster: self.options.cluster,
            from: self.me(),
            to,
            epoch: self.configurations.newest().epoch(),
            message,
        }
    }

    pub(crate) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.output(Output::Event(event));
    }

    /// Sends a message that does not depend on unfinished writes.
    pub(crate) fn send(&mut self, to: MemberId, message: Message) {
        let envelope = self.envelope(to, message);
        self.output(Output::Send(envelope));
    }

    /// The number that the next write will have.
    pub(crate) fn next_write(&self) -> WriteId {
        WriteId(self.last_write.0 + 1)
    }

    /// Gives the disk its next write. Only `Replica::write` knows all that belongs in one.
    pub(crate) fn push_write(&mut self, records: Vec<Record>, then: Vec<Envelope>) {
        let id = self.next_write();
        self.last_write = id;
        let write = Write { id, records, then };
        self.space.note_write(id, self.now);
        self.backlog.push(id, write.size());
        self.output(Output::Write(write));
    }

    /// Every write up to this one is durable.
    pub(crate) fn persisted(&self) -> WriteId {
        self.persisted
    }

    /// The disk reports `write`, and so all before it, as durable.
    pub(crate) fn note_persisted(&mut self, write: WriteId) {
        assert!(
            write <= self.last_write,
            "write {} is reported durable but only {} were made",
            write.0,
            self.last_write.0
        );
        self.persisted = self.persisted.max(write);
        self.backlog.finish(write);
        self.space.note_persisted(write, self.last_write, self.now);
    }

    /// For [`Replica::fingerprint`](crate::Replica::fingerprint).
    pub(crate) fn fingerprint(&self, into: &mut impl Hasher) {
        let Context {
            options,
            now: _,
            rng: _,
            log,
            configurations,
            paths,
            // Nothing stalls while the clock stands still, and the disk has room.
            space: _,
            backlog: _,
            on_leave,
            write_within: _,
            last_write,
            persisted,
            outputs,
            unsettled,
        } = self;
        assert!(
            outputs.is_empty() && !unsettled,
            "a replica that has something to say is compared"
        );
        (options.me, options.boot, configurations, paths, on_leave).hash(into);
        log.fingerprint(*persisted, into);
        (last_write.0 - persisted.0).hash(into);
    }
}
