//! The steps of a node, as the cluster notes them.

use paxos::{Ballot, Envelope, Event, Extent, Logged, Outcome, Record, Slot, Value, Write};
use quorum::NodeId;

/// Something that a node did, or that happened to it.
#[derive(Debug)]
pub enum Step {
    /// It sent a message without waiting for its disk.
    Sent(Envelope),
    /// A message arrived.
    Received(Envelope),
    /// The `Accept` that arrived last has left no vote on its disk; true if the disk is held.
    Abstained(bool),
    /// It gave a write to its disk; true if the disk is held.
    Wrote(Write, bool),
    /// A record became durable, on a disk that had promised this ballot.
    Kept(Record, Ballot),
    /// Its vote completed a quorum, which no node can see: the judge's words.
    Chose(String),
    /// Its state machine applied an entry.
    Applied(Slot, Value),
    /// Its state machine reported that it is durable up to this slot.
    Flushed(Slot),
    /// Its journal forgot the slots up to this one.
    Trimmed(Slot),
    /// Its replica reported an event.
    Reported(Event),
    /// A client asked for this command, or for a read.
    Asked(Option<String>),
    /// It told a client that this command is done.
    Done(String),
    /// It gave another answer about this command, or about a read.
    Answered(Option<String>, Outcome),
    /// Its disk is held from now on, or no longer.
    Held(bool),
    /// Its state machine sleeps from now on, or no longer.
    Asleep(bool),
    /// It crashed, and lost these records.
    Crashed(Vec<Record>),
    /// It started again, and found this promise and these entries.
    Restarted(Ballot, Vec<(Slot, Logged)>),
    /// It got an empty disk; true if with a new incarnation.
    Wiped(bool),
    /// It ended: its disk has the first extent, and this peer remembers the second (A10).
    Condemned(Extent, NodeId, Extent),
    /// A whole line for the transcript.
    Said(String),
}
