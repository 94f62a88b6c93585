//! Flexible Multi-Paxos as a pure state machine: the messages that a node may send next.
//!
//! A [`Replica`] is one node's acceptor, learner and (at times) leader. It gets events ([`Input`]) and returns
//! tasks ([`Output`]): records to make durable, messages to send before or after that, chosen entries to
//! apply, clients to answer. Time and randomness are arguments. There is no clock, socket, disk, thread or `async` in
//! here, and with `no_std` none can creep in; so the simulator runs exactly this code, and one seed is one run.
//!
//! The rules that make it safe are numbered in `docs/protocol.md` (A1, L3, C1 …), and each number stands at the line
//! that implements the rule:
//!
//! | module | content |
//! |---|---|
//! | `replica` | begin here: holds the parts, routes inputs |
//! | `context` | what all parts share: options, time, log, configurations, paths, disk, outputs |
//! | `reign` | a leader together with the parts that it works on |
//! | `log`, `ballot`, `value` | the slots that a node holds, their ballots and content |
//! | `message`, `member` | the messages between nodes, and their addresses |
//! | `acceptor` | promises and votes (A1–A3, A8, A9, L10) |
//! | `leader` | proposals, counting votes, announcing (L3–L5, L8) |
//! | `heartbeat`, `follower` | heartbeats, health, and a leader's knowledge of each member (D1, E3) |
//! | `extent` | the extent of a disk's record, and the detection of old copies (A10) |
//! | `election` | suspecting, canvassing, following, giving way (E1, E2, L6) |
//! | `candidacy`, `phase_one` | standing and collecting promises (L1, L2, L3, L7, L9) |
//! | `learner` | chosen values, applied in order (C1, C2) |
//! | `catch_up` | fetching missed values (C1) |
//! | `snapshot` | a copy of a peer's state, for a node behind every log (C3) |
//! | `trimming` | removal of slots from the journal (C4) |
//! | `space` | a disk that is full, or stalls (E5) |
//! | `backlog` | the bound on data that waits for the disk (E6) |
//! | `repetition` | what is sent again, and when (N1–N3) |
//! | `witness` | votes that clients' nodes hear themselves (C5) |
//! | `names` | commands that come back to their node by name (N9) |
//! | `relay` | one copy of each value for each region (N6 to N8) |
//! | `paths` | round trips |
//! | `hand_over` | hand-over of leadership on request (E4) |
//! | `reads` | linearizable reads (D1, D2, D6) |
//! | `lease` | a leader's lease: reads without a round, and the age of a state (D3–D5, D7) |
//! | `lending`, `read_lease` | reads at every node, without asking the leader (D10–D15) |
//! | `clock_rate` | the rates of the peers' clocks (D8) |
//! | `questions` | questions that only a leader can answer (K2) |
//! | `lessor` | the time of the leases that clients hold; beside the replica, not in it (K1–K5) |
//! | `configurations` | the configuration of each slot, and the validity of changes (R1, R2) |
//! | `operator` | changes from operator to log, and their outcomes (R2, X2) |
//! | `reconfiguration` | changing members and quorum system: refusals, phase 1 of the new configuration, the window (R3–R5, R7) |
//! | `admission` | which identities a change may take in (R9) |
//! | `retirement` | the end of an old configuration, and of a leader or member that the new one leaves out (R6, R8) |
//! | `proposals` | commands from client to log, tried again when in doubt, and their outcomes (L6, X1–X3) |
//! | `queue`, `outstanding` | a request before and after it leaves for the log (X2, E7) |
//! | `forwards` | commands between the node that took them and the leader (X2, N4) |
//!
//! A part keeps its fields private to its file, and gets the `Context` as an argument. A method belongs to the narrowest type that has all it
//! needs: a part, `Leading` (the parts of a leader), `Reign` (a leader and other parts), or `Replica`, which alone writes and changes the role.
//!
//! `effect` has the inputs and outputs, `event` a replica's reports about itself, `options` its initial data.
//!
//! `mutant` lists the ways in which tests make it wrong on purpose, which no build but a test's contains; `harm` does what takes more than
//! a line.
//!
//! Not here: the meaning of commands, and the detection of repeated ones (X1). Both belong to the state machine.
#![no_std]

extern crate alloc;
#[cfg(any(test, feature = "mutants"))]
extern crate std;

mod acceptor;
mod admission;
mod backlog;
mod ballot;
mod candidacy;
mod catch_up;
mod change;
mod clock_rate;
mod codec;
mod configurations;
mod context;
mod effect;
mod election;
mod event;
mod extent;
mod fingerprint;
mod follower;
mod forwards;
mod hand_over;
mod harm;
mod heartbeat;
mod leader;
mod learner;
mod lease;
mod lending;
mod lessor;
mod log;
mod member;
pub mod message;
pub mod mutant;
mod names;
mod operator;
mod options;
mod outstanding;
mod paths;
mod phase_one;
mod proposals;
mod questions;
mod queue;
mod read_lease;
mod reads;
mod reconfiguration;
mod reign;
mod relay;
mod repetition;
mod replica;
mod retirement;
mod rng;
mod snapshot;
mod space;
mod status;
mod time;
mod trimming;
mod value;
mod witness;

pub use ballot::{Ballot, Slot};
pub use change::{Change, Objection, Waivers};
pub use codec::{CodecError, Pieces};
pub use configurations::Configurations;
pub use effect::{DiskSpace, Doubt, Entry, Input, Logged, Outcome, Output, Record, Refusal, RequestId, Write, WriteId};
pub use event::{Abandoned, Event, LetGo, ServedBy};
pub use extent::Extent;
pub use hand_over::Stays;
pub use lease::{Echo, LeaseOptions, Moment, Pulse, Release};
pub use lending::{LendingOptions, LendingStatus, Unlent};
pub use lessor::{Left, Lessor, Renewal, heeds_expiry};
pub use message::{ClusterId, Envelope, MemberId, Message, SnapshotId, Urgency, Vote};
pub use options::{Options, Recovered};
pub use paths::Path;
pub use questions::{Inquirer, Question};
pub use replica::{Replica, Wake};
pub use status::{MemberProgress, Standing, Status};
pub use time::Time;
pub use value::{Batch, Command, CommandId, MalformedBatch, Value};

/// Whether this build can be made wrong: the feature `mutants` is on, which nothing that keeps data may have.
pub const MUTABLE: bool = cfg!(feature = "mutants");
