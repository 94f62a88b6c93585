//! Formats the nodes' steps as the lines of a script.

use paxos::effect::Write;
use paxos::wire::Envelope;
use paxos::{
    DiskWatermark, Event, JournalEntry, Outcome, ReadSource, Record, RejectionReason, ReplicaRole, Status, Value,
};

use crate::cluster::{Cluster, Node};
use crate::notation::{Notation, snapshot};
use crate::step::Step;

impl Cluster {
    /// Takes the steps so far, and returns the lines of those that a script shows.
    pub fn transcript(&mut self) -> Vec<String> {
        let steps = std::mem::take(&mut self.steps);
        let mut lines = Vec::new();
        for run in steps.chunk_by(|a, b| matches!((a, b), ((a, Step::Sent(_)), (b, Step::Sent(_))) if a == b)) {
            let (name, first) = &run[0];
            let sent = run.iter().filter_map(|(_, step)| match step {
                Step::Sent(envelope) => Some(envelope),
                _ => None,
            });
            lines.extend(envelopes(sent).iter().map(|line| format!("{name} sends {line}")));
            lines.extend(line(*name, first));
        }
        lines
    }

    /// Adds a line about a node to the transcript.
    pub(crate) fn add_line(&mut self, name: u64, words: String) {
        self.record(name, Step::Said(format!("{name} {words}")));
    }

    /// Adds a line for each node: its role, and the content of its disk.
    pub(crate) fn show(&mut self) {
        for name in self.names() {
            let words = state(self.node(name));
            self.add_line(name, words);
        }
    }
}

fn line(name: u64, step: &Step) -> Option<String> {
    let extent = |extent: &DiskWatermark| format!("promised {}, chosen {}", extent.promised, extent.chosen);
    let words = match step {
        Step::Said(line) => return Some(line.clone()),
        Step::Wrote(it, false) => write(it),
        Step::Wrote(it, true) => format!("{}, when its disk wakes", write(it)),
        Step::Applied(slot, it) => format!("applies s{slot} {}", value(it)),
        Step::Trimmed(slot) => format!("trims up to {slot}"),
        Step::Reported(Event::PhaseOne { .. } | Event::Rejected { .. } | Event::Called(_)) => return None,
        Step::Reported(it) => event(it),
        Step::Done(text) => format!("tells its client: {text} is done"),
        Step::Answered(text, it) => format!(
            "tells its client: {}: {}",
            text.as_deref().unwrap_or("read"),
            outcome(it)
        ),
        Step::Condemned(held, by, remembered) => {
            format!(
                "exits: its disk has {}, and {by} remembers {}",
                extent(held),
                extent(remembered)
            )
        }
        _ => return None,
    };
    Some(format!("{name} {words}"))
}

/// Formats messages with their receivers. Consecutive equal messages to several receivers share a line.
pub(crate) fn envelopes<'a>(envelopes: impl IntoIterator<Item = &'a Envelope>) -> Vec<String> {
    let described = |each: &Envelope| (Notation::NUMBERS.message(&each.message), each.to.node.to_string());
    let described: Vec<(String, String)> = envelopes.into_iter().map(described).collect();
    let line = |equal: &[(String, String)]| {
        let receivers: Vec<&str> = equal.iter().map(|(_, to)| to.as_str()).collect();
        format!("{} -> {}", equal[0].0, receivers.join(" "))
    };
    described.chunk_by(|a, b| a.0 == b.0).map(line).collect()
}

fn write(write: &Write) -> String {
    let records: Vec<String> = write.records.iter().filter_map(record).collect();
    let (records, then) = (records.join(", "), envelopes(&write.then).join(", "));
    match (records.is_empty(), then.is_empty()) {
        (true, _) => format!("answers {then}"),
        (false, true) => format!("writes {records}"),
        (false, false) => format!("writes {records}, then {then}"),
    }
}

fn record(record: &Record) -> Option<String> {
    Some(match record {
        Record::Promised(ballot) => format!("promised {ballot}"),
        Record::Voted { slot, ballot, value: v } => format!("vote s{slot} {} in {ballot}", value(v)),
        Record::Learned { slot, value: v } => format!("learned s{slot} {}", value(v)),
        Record::Chosen(slot) => format!("chosen {slot}"),
        Record::Configurations(configurations) => format!("configuration {}", configurations.newest().epoch()),
        // The peers' watermarks are written along with other records, and would clutter every script.
        Record::Heard(_) => return None,
    })
}

/// Formats a value. Commands are put in brackets, which shows where each slot ends in a line with several slots.
fn value(value: &Value) -> String {
    match value {
        Value::Commands(_) => format!("[{}]", Notation::NUMBERS.value(value)),
        _ => Notation::NUMBERS.value(value),
    }
}

fn state(node: &Node) -> String {
    let Some(replica) = &node.replica else {
        let found = &node.disk.metadata;
        return format!(
            "is down; its disk: promised {}, chosen {}",
            found.promised, found.chosen
        );
    };
    let log = journal(node);
    let status = replica.status();
    let (role, promised) = (standing(&status), status.promised);
    format!(
        "{role:12} promised {promised}, chosen {}, applied {} | {log}",
        status.chosen, status.applied
    )
}

/// Formats a node's journal. Consecutive no-ops of one ballot share an entry, because each election leaves a window of
/// them (L13).
fn journal(node: &Node) -> String {
    let slots: Vec<_> = node.disk.log.iter().collect();
    let runs = slots.chunk_by(|a, b| a.0.next() == *b.0 && a.1 == b.1 && *a.1.value() == Value::Noop);
    let entries: Vec<String> = runs
        .map(|run| {
            let ((first, entry), (last, _)) = (run[0], run[run.len() - 1]);
            let end = if first == last {
                String::new()
            } else {
                format!("..{last}")
            };
            match entry {
                JournalEntry::Voted(ballot, voted) => format!("s{first}{end} {} in {ballot}", value(voted)),
                JournalEntry::Learned(learned) => format!("s{first}{end} {} learned", value(learned)),
            }
        })
        .collect();

    match entries.len() {
        0 => "empty".to_owned(),
        1..=10 => entries.join(", "),
        _ => format!("{} slots", slots.len()),
    }
}

fn standing(status: &Status) -> String {
    let ballot = status
        .leader
        .map_or("no leader".to_string(), |ballot| ballot.to_string());
    match status.standing {
        ReplicaRole::Leading if status.healthy => format!("leads {ballot}"),
        ReplicaRole::Leading => format!("leads {ballot}, no quorum"),
        ReplicaRole::Follower => format!("follows {ballot}"),
        ReplicaRole::Canvassing => "canvasses".to_string(),
        ReplicaRole::Preparing => format!("prepares {}", status.promised),
    }
}

fn event(event: &Event) -> String {
    match event {
        Event::Canvassing => "starts a pre-vote".to_string(),
        Event::Preparing(ballot) => format!("campaigns under {ballot}"),
        Event::Called(ballot) => format!("hears that {ballot} comes from a leadership transfer"),
        Event::Leading(ballot) => format!("leads under {ballot}"),
        Event::Following(ballot) => format!("follows {ballot}"),
        Event::SteppedDown { from, to } => format!("steps down: {from} < {to}"),
        Event::Overtaken { from, slot } => {
            format!("steps down: another value than that of {from} was chosen in s{slot}")
        }
        Event::HandingOver { to } => format!("transfers leadership to {to}"),
        Event::HandedOver { to, .. } => format!("has transferred leadership to {to}"),
        Event::HandOverFailed { to, reason } => {
            let to = to.map_or("any member".to_string(), |to| to.to_string());
            format!("has not transferred leadership to {to}: {reason}")
        }
        Event::ReadsTaken { by, .. } => match by {
            ReadSource::Itself => "serves the read locally",
            ReadSource::ItselfLater => "waits for the slot of its read lease",
            ReadSource::Leader => "has no lease for the read",
        }
        .to_string(),
        Event::PrepareWithheld { ballot, wait } => format!("does not answer {ballot} for {}ms", wait.as_millis()),
        Event::ClockBeyond { node, parts } if *parts < 0 => format!("finds the clock of {node} too slow"),
        Event::ClockBeyond { node, .. } => format!("finds the clock of {node} too fast"),
        Event::ClockWithin { node } => format!("finds the clock of {node} right again"),
        Event::QuorumLost => "has lost its phase-2 quorum".to_string(),
        Event::QuorumRegained => "has regained its phase-2 quorum".to_string(),
        Event::Misaddressed(from) => format!("ignores what {from:?} says: not for this node as it is now"),
        Event::Rejected { ballot, promised } => format!("is refused: {ballot} < {promised}"),
        Event::ChosenAt { slot, last, .. } => format!("sees s{slot} chosen with the vote of {last}"),
        Event::PhaseOne { .. } => "has a phase-1 quorum".to_string(),
        Event::OutOfReach { trimmed } => format!("cannot catch up: peers have trimmed up to {trimmed}"),
        Event::SpaceExhausted => "has a full disk".to_string(),
        Event::RelayBypassed { member, relay } if member == relay => format!("bypasses relay {}", relay.node),
        Event::RelayBypassed { member, relay } => format!("sends directly to {} without {}", member.node, relay.node),
        Event::ReaderLetGo { peer, reason } => format!("keeps no log for {peer} any more: {reason:?}"),
        Event::SpaceRegained => "has free disk space again".to_string(),
        Event::Stalled { since } => format!("steps down: its storage has stalled for {since:?}"),
        Event::SnapshotBegun { peer, snapshot: id } => format!("begins a snapshot {} from {peer}", snapshot(*id)),
        Event::ChangeChosen { epoch, slot, from } => {
            format!("has epoch {epoch} chosen in s{slot}, in force from s{from}")
        }
        Event::ChangeVoid { slot, objection } => {
            format!("has a change chosen in s{slot} that takes no effect: {objection}")
        }
        Event::ConfigurationOpened { epoch } => format!("may propose in the slots of epoch {epoch}"),
        Event::InForce { epoch } => format!("finds epoch {epoch} in force"),
        Event::ConfigurationRetired { epoch, left } if left.is_empty() => {
            format!("finds all before epoch {epoch} retired")
        }
        Event::ConfigurationRetired { epoch, left } => {
            format!("finds all before epoch {epoch} retired; not needed any more: {left:?}")
        }
        Event::MayStop { epoch } => format!("may be switched off: epoch {epoch} does without it"),
        Event::LeftOut { epoch } => format!("leads no more: it is not to lead in epoch {epoch}"),
        Event::SnapshotAbandoned { peer, reason } => format!("aborts the snapshot from {peer}: {reason:?}"),
    }
}

fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Read(slot) => format!("read at {slot}"),
        Outcome::Told(answer) => format!("told {answer:?}"),
        Outcome::Reconfigured { epoch, slot, from } => {
            format!("epoch {epoch} chosen in s{slot}, in force from s{from}")
        }
        Outcome::HandedOver(to) => format!("{to} leads"),
        Outcome::Stays(reason) => format!("no, {reason}"),
        Outcome::Refused(RejectionReason::Change(objection)) => format!("refused, {objection}"),
        Outcome::Refused(refusal) => format!("refused, {refusal:?}"),
        Outcome::Unknown(doubt) => format!("unknown, {doubt:?}"),
    }
}
