//! One node of an exploration: the real replica, a disk, and a journal whose writes complete when the explorer chooses.
//!
//! Every timeout in the replica's options is zero and its clock does not advance. So every timer is always due, the
//! explorer decides whether it fires, and random numbers have no effect.
//!
//! The explorer does not use the nodes of the `stage` crate, because a search clones and fingerprints millions of
//! nodes. To keep that cheap, this node type stores no history and no clients.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use bytes::Bytes;
use paxos::effect::{Input, Output, Write};
use paxos::wire::{Envelope, Message};
use paxos::{
    Ballot, ClusterId, CommandId, Entry, Event, Options, Record, Replica, ReplicaRole, RequestId, RiskWaivers, Slot,
    Time, message,
};
use quorum::Configuration;

use crate::explorer::bounds::Bounds;
use crate::explorer::fingerprint::{Fingerprint, fingerprint_of};
use crate::node_index::NodeIndex;
use crate::world::store::JournalContents;

/// The payload of every command. Commands differ only in their IDs.
pub(super) const PAYLOAD: &[u8] = b"x";

/// The fixed time at which every step happens. A process starts at time zero with nonzero initial timeouts, which apply
/// until it has measured a round trip of zero. This time is late enough for those timeouts to have expired.
const NOW: Time = Time(1_000_000_000);

/// An observable event of a node.
#[derive(Clone, Debug)]
pub(super) enum Observation {
    /// The node sent a message.
    Sent(Envelope),
    /// A record became durable.
    Durable(Record),
    /// The node passed an entry to its state machine. The second field is the slot of the previously applied entry.
    Applied(Entry, Slot),
    /// A client submitted a command.
    Submitted(CommandId),
    /// The replica reported an event.
    Reported(Event),
    /// The node crashed, and lost this many unsynced records.
    Crashed(usize),
}

/// The settings of a node that stay the same across restarts.
#[derive(Clone)]
struct FixedNodeSettings {
    slots: u64,
    /// The maximum size of one page of a promise, in bytes.
    page: usize,
    nodes: usize,
    configuration: Configuration,
    /// The configuration that the node is asked to change to when it is elected.
    next: Option<Configuration>,
}

/// A replica together with its disk and its unsynced writes.
#[derive(Clone)]
pub(super) struct Node {
    pub(super) host: NodeIndex,
    environment: FixedNodeSettings,
    replica: Replica,
    disk: JournalContents,
    /// Writes that are not durable yet, oldest first.
    journal: VecDeque<Write>,
    boot: u64,
    commands: u64,
    last_applied: Slot,
}

impl Node {
    /// Creates a node that starts on an empty disk.
    pub(super) fn new(
        host: NodeIndex,
        (configuration, next): (&Configuration, Option<&Configuration>),
        bounds: &Bounds,
    ) -> Node {
        let environment = FixedNodeSettings {
            slots: bounds.slots,
            page: if bounds.pages { 1 } else { 1 << 20 },
            nodes: bounds.nodes,
            configuration: configuration.clone(),
            next: next.cloned(),
        };
        Node::start(host, environment, (JournalContents::default(), 1), &mut Vec::new())
    }

    fn start(
        host: NodeIndex,
        environment: FixedNodeSettings,
        (disk, boot): (JournalContents, u64),
        facts: &mut Vec<Observation>,
    ) -> Node {
        let options = Options {
            heartbeat_interval: Duration::ZERO,
            election_timeout: Duration::ZERO,
            // One command per slot.
            max_batch_bytes: 28 + PAYLOAD.len(),
            keep_slots: 1 << 20,
            page_bytes: environment.page,
            ..Options::new(ClusterId(1), host.member(), boot, environment.configuration.clone())
        };
        // The state machine loses everything in a crash, so the whole journal is replayed.
        let recovered = disk.recovered(Slot::ZERO);
        let mut node = Node {
            host,
            environment,
            replica: Replica::new(options, recovered, 0, Time::ZERO),
            disk,
            journal: VecDeque::new(),
            boot,
            commands: 0,
            last_applied: Slot::ZERO,
        };
        // The no-ops of L13 alone would exceed the few slots that can be explored.
        node.replica.handle_input(NOW, Input::LeaveOldWindowOpen);
        // Time stands still here, so the wait of X8 would never time out.
        node.replica.handle_input(NOW, Input::RetireWithoutDrain);
        // The explorer checks votes that go directly between a leader and an acceptor.
        node.replica.handle_input(NOW, Input::DisableRelays);
        for peer in NodeIndex::all(node.environment.nodes).filter(|peer| *peer != host) {
            let input = Input::Path {
                node: peer.node(),
                round_trip: Duration::ZERO,
            };
            node.step(input, facts);
        }
        node.step(Input::Receive(stage::watermark_confirmation(host.node().0)), facts);
        node
    }

    /// Returns the node's fingerprint. Two nodes have the same one only if they behave identically from now on.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        fingerprint_of(|into| {
            self.replica.fingerprint(into);
            (&self.disk, self.boot, self.commands, self.last_applied).hash(into);
            for write in &self.journal {
                write.records.hash(into);
                for envelope in &write.then {
                    into.write(&envelope.encode());
                }
                into.write_u8(0);
            }
        })
    }

    /// Returns the ballot in which the node is a candidate or the leader, and whether it is the leader.
    pub(super) fn active_ballot(&self) -> Option<(Ballot, bool)> {
        let status = self.replica.status();
        match status.standing {
            ReplicaRole::Preparing => Some((status.promised, false)),
            ReplicaRole::Leading => Some((status.promised, true)),
            ReplicaRole::Follower | ReplicaRole::Canvassing => None,
        }
    }

    /// Returns the chosen prefix that the replica reports.
    pub(super) fn chosen(&self) -> Slot {
        self.replica.status().chosen
    }

    /// Returns whether the replica knows that it is missing chosen slots.
    pub(super) fn is_behind(&self) -> bool {
        let status = self.replica.status();
        status.known > status.chosen
    }

    /// Returns the promise on the node's disk.
    pub(super) fn promised(&self) -> Ballot {
        self.disk.promised
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.journal.is_empty()
    }

    /// Delivers a message to the replica.
    pub(super) fn receive(&mut self, envelope: Envelope, facts: &mut Vec<Observation>) {
        self.step(Input::Receive(envelope), facts);
    }

    /// Completes the oldest write: its records become durable, and the messages that depend on them are sent (A3, A4).
    pub(super) fn sync(&mut self, facts: &mut Vec<Observation>) {
        let Some(write) = self.journal.pop_front() else { return };
        for record in write.records {
            self.disk.apply(&record);
            facts.push(Observation::Durable(record));
        }
        facts.extend(write.then.into_iter().map(Observation::Sent));
        self.step(Input::Persisted(write.id), facts);
    }

    /// Lets the election timeout expire. The node sends a pre-vote request to `peers`, and campaigns if enough of them
    /// grant it. A node that is already a candidate abandons its current campaign first. The requests and their replies
    /// form a single step, and the requests to all other peers are lost. Returns whether the node is now a candidate or
    /// the leader.
    pub(super) fn campaign(&mut self, peers: &[&Node], facts: &mut Vec<Observation>) -> bool {
        for _ in 0..2 {
            let mut tick_facts = Vec::new();
            self.step(Input::Tick, &mut tick_facts);
            let mut canvass = Vec::new();
            for fact in tick_facts {
                match fact {
                    Observation::Sent(envelope) if matches!(envelope.message, Message::Canvass(_)) => {
                        canvass.push(envelope)
                    }
                    Observation::Sent(envelope) if matches!(envelope.message, Message::Fetch(_)) => {}
                    other => facts.push(other),
                }
            }
            for peer in peers {
                let asked = canvass.iter().find(|envelope| envelope.to == peer.host.member());
                let mut answers = Vec::new();
                if let Some(envelope) = asked {
                    (*peer).clone().receive(envelope.clone(), &mut answers);
                }
                for answer in answers {
                    if let Observation::Sent(mut envelope) = answer {
                        if let Message::CanvassReply(message::CanvassReply { others, .. }) = &mut envelope.message {
                            // In an exploration, disks never lose synced data. The disk watermarks that peers remember
                            // (A10) therefore have no effect and can be dropped.
                            others.clear();
                        }
                        self.step(Input::Receive(envelope), facts);
                    }
                }
            }
            if self.active_ballot().is_some() {
                return true;
            }
        }
        false
    }

    /// Fires a timer: a leader retransmits, and a lagging node fetches missed slots.
    pub(super) fn tick(&mut self, facts: &mut Vec<Observation>) {
        self.step(Input::Tick, facts);
    }

    /// Crashes the node and restarts it from its durable state.
    pub(super) fn crash(&mut self, facts: &mut Vec<Observation>) {
        facts.push(Observation::Crashed(
            self.journal.iter().map(|write| write.records.len()).sum(),
        ));
        let life = (self.disk.clone(), self.boot + 1);
        *self = Node::start(self.host, self.environment.clone(), life, facts);
    }

    fn step(&mut self, input: Input, facts: &mut Vec<Observation>) {
        self.replica.handle_input(NOW, input);
        if self.drain(facts) {
            self.request_change(facts);
            // The node has just become the leader. Act as clients that were waiting for a leader, and submit one
            // command for every free slot.
            for _ in self.last_used_slot().0..self.environment.slots {
                let id = self.next_id();
                facts.push(Observation::Submitted(id));
                let input = Input::Propose {
                    id: RequestId(id.sequence),
                    payload: Bytes::from_static(PAYLOAD),
                    deadline: Time::NEVER,
                };
                self.replica.handle_input(NOW, input);
            }
            self.drain(facts);
        }
    }

    /// Requests the configuration change, as an administrator who was waiting for a leader would.
    fn request_change(&mut self, facts: &mut Vec<Observation>) {
        let known = self.replica.status().configurations.newest().epoch();
        let next = self.environment.next.clone();
        let Some(configuration) = next.filter(|next| next.epoch() > known) else {
            return;
        };
        let id = self.next_id();
        facts.push(Observation::Submitted(id));
        let input = Input::Reconfigure {
            id: RequestId(id.sequence),
            configuration,
            waivers: RiskWaivers {
                behind: true,
                one_disk: true,
                one_zone: true,
            },
            deadline: Time::NEVER,
        };
        self.replica.handle_input(NOW, input);
        self.drain(facts);
    }

    fn next_id(&mut self) -> CommandId {
        self.commands += 1;
        CommandId {
            origin: self.host.node(),
            boot: self.boot,
            sequence: self.commands,
        }
    }

    /// Returns the last slot that is chosen or holds a proposal of the current ballot.
    fn last_used_slot(&self) -> Slot {
        let ballot = self.replica.status().promised;
        let records = self.journal.iter().flat_map(|write| &write.records);
        let proposed = records.filter_map(|record| match record {
            Record::Voted { slot, ballot: of, .. } if *of == ballot => Some(*slot),
            _ => None,
        });
        proposed.fold(self.chosen(), Slot::max)
    }

    /// Performs all outputs of the replica. Returns whether the replica became the leader.
    fn drain(&mut self, facts: &mut Vec<Observation>) -> bool {
        let mut leads = false;
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Write(write) => self.journal.push_back(write),
                Output::Send(envelope) => facts.push(Observation::Sent(envelope)),
                Output::Apply(entry) => {
                    let before = std::mem::replace(&mut self.last_applied, entry.slot);
                    facts.push(Observation::Applied(entry, before));
                }
                Output::Event(event) => {
                    leads |= matches!(event, Event::Leading(_));
                    facts.push(Observation::Reported(event));
                }
                // These outputs can be ignored: client replies are not checked, and no node needs a snapshot because
                // log entries are never evicted or trimmed.
                Output::Answer(..)
                | Output::Question(_)
                | Output::Load { .. }
                | Output::Trim(_)
                | Output::Condemn { .. }
                | Output::ReadSnapshot { .. }
                | Output::StageSnapshot { .. }
                | Output::InstallSnapshot { .. } => {}
            }
        }
        leads
    }
}
