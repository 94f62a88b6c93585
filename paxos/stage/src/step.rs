//! The steps of a node, as recorded by the cluster.

use paxos::effect::Write;
use paxos::wire::Envelope;
use paxos::{Ballot, DiskWatermark, Event, JournalEntry, Outcome, Record, Slot, Value};
use quorum::NodeId;

/// Something that a node did, or that happened to it.
#[derive(Debug)]
pub enum Step {
    /// The node sent a message without waiting for its disk.
    Sent(Envelope),
    /// A message arrived.
    Received(Envelope),
    /// The last `Accept` left no vote on the node's disk. The flag is whether the disk is paused.
    Abstained(bool),
    /// The node submitted a write. The flag is whether the disk is paused.
    Wrote(Write, bool),
    /// A record became durable. The ballot is the promise that the disk contained before that.
    Kept(Record, Ballot),
    /// The node's vote completed a quorum, which only the checker can see. Holds the checker's description.
    Chose(String),
    /// Its state machine applied an entry.
    Applied(Slot, Value),
    /// Its state machine reported that it is durable up to this slot.
    Flushed(Slot),
    /// The node's journal trimmed the slots up to this one.
    Trimmed(Slot),
    /// Its replica reported an event.
    Reported(Event),
    /// A client submitted this command, or a read if `None`.
    Asked(Option<String>),
    /// The node acknowledged this command to its client.
    Done(String),
    /// The node gave another response for this command, or for a read if `None`.
    Answered(Option<String>, Outcome),
    /// The node's disk was paused or resumed.
    Held(bool),
    /// The node's state machine was paused or resumed.
    Asleep(bool),
    /// The node crashed, and lost these records.
    Crashed(Vec<Record>),
    /// The node restarted, and recovered this promise and these entries.
    Restarted(Ballot, Vec<(Slot, JournalEntry)>),
    /// The node got an empty disk. The flag is whether it has a new incarnation.
    Wiped(bool),
    /// The node exited because its disk is stale (A10). The fields are the disk's watermark, the peer that reported the
    /// problem, and the watermark that the peer remembers.
    Condemned(DiskWatermark, NodeId, DiskWatermark),
    /// A whole line for the transcript.
    Said(String),
}
