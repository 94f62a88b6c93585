//! Turns the steps of a scenario into a transcript. The transcript is less detailed than a script's output: it shows a
//! message only when it arrives, and a record only when it becomes durable.

use paxos::{Ballot, Event, JournalEntry, Outcome, Record, Slot};
use quorum::NodeId;
use stage::{Cluster, Notation, Step, format_list};

use super::transcript::{Transcript, TranscriptLine};
use crate::node_index::NodeIndex;
use crate::verification::checker::Violation;

const NARRATION_NOTATION: Notation = Notation::LETTERS;

/// Returns the transcript of a cluster's steps, ending with the violation, if any.
pub(super) fn transcript(cluster: &Cluster, violation: Option<&Violation>) -> Transcript {
    let mut story = Transcript {
        nodes: cluster.nodes.len() as u8,
        lines: Vec::new(),
    };
    for (name, step) in &cluster.steps {
        let at = NodeIndex::of(NodeId(*name));
        match step {
            Step::Received(envelope) => story.lines.push(TranscriptLine::Arrow {
                from: NodeIndex::of(envelope.from.node),
                to: at,
                text: NARRATION_NOTATION.message(&envelope.message),
            }),
            Step::Chose(fact) => story.lines.push(TranscriptLine::Fact(fact.clone())),
            Step::Kept(record, promised) => describe_durable_record(&mut story, at, record, *promised),
            Step::Wrote(write, true) => {
                for record in &write.records {
                    if let Record::Voted { slot, ballot, value } = record
                        && ballot.leader == at.node()
                    {
                        story.note(
                            at,
                            format!("proposes {}", NARRATION_NOTATION.vote(*slot, *ballot, value)),
                        );
                    }
                }
            }
            step => story
                .lines
                .extend(note(step).map(|text| TranscriptLine::Note { at, text })),
        }
    }
    story
        .lines
        .extend(violation.map(|violation| TranscriptLine::Violation(violation.detail.clone())));
    story
}

/// Describes a record that has become durable on a disk whose promise was `promised`.
fn describe_durable_record(story: &mut Transcript, at: NodeIndex, record: &Record, promised: Ballot) {
    match record {
        Record::Promised(ballot) if ballot.leader != at.node() => {
            let text = format!("promises {}", NARRATION_NOTATION.ballot(*ballot));
            if *ballot > promised {
                story.answer(at, &format!("{},", NARRATION_NOTATION.ballot(*ballot)), text);
            } else {
                story.note(at, text);
            }
        }
        Record::Voted { slot, ballot, value } => {
            let text = format!("votes {}", NARRATION_NOTATION.vote(*slot, *ballot, value));
            if ballot.leader == at.node() {
                story.note(at, format!("proposes and {text}"));
            } else if *ballot >= promised {
                story.answer(
                    at,
                    &format!("{}, slot {slot}:", NARRATION_NOTATION.ballot(*ballot)),
                    text,
                );
            } else {
                story.note(at, text);
            }
        }
        Record::Learned { slot, value } => {
            story.note(
                at,
                format!(
                    "learns that {} is chosen in slot {slot}",
                    NARRATION_NOTATION.value(value)
                ),
            );
        }
        _ => {}
    }
}

fn note(step: &Step) -> Option<String> {
    Some(match step {
        Step::Abstained(true) => "has no vote for that on its disk".to_owned(),
        Step::Abstained(false) => "does not vote for that".to_owned(),
        Step::Applied(slot, value) => format!("applies {} from slot {slot}", NARRATION_NOTATION.value(value)),
        Step::Flushed(slot) => format!("reports that its state is durable up to slot {slot}"),
        Step::Trimmed(slot) => format!("trims its journal up to slot {slot}"),
        Step::Reported(Event::Preparing(ballot)) => format!("campaigns with {}", NARRATION_NOTATION.ballot(*ballot)),
        Step::Reported(Event::Leading(ballot)) => format!("leads with {}", NARRATION_NOTATION.ballot(*ballot)),
        Step::Reported(Event::SteppedDown { to, .. }) => format!("steps down for {}", NARRATION_NOTATION.ballot(*to)),
        Step::Reported(Event::Overtaken { slot, .. }) => format!("steps down: another value is chosen in slot {slot}"),
        Step::Asked(Some(text)) => format!("is asked by a client to write {text}"),
        Step::Asked(None) => "is asked by a client to read".to_owned(),
        Step::Done(text) => format!("tells its client that {text} is done"),
        Step::Answered(Some(text), Outcome::Unknown(_)) => {
            format!("tells its client that {text} may or may not be done")
        }
        Step::Answered(Some(text), Outcome::Refused(_)) => format!("tells its client that {text} was refused"),
        Step::Answered(None, Outcome::Read(slot)) => format!("lets its client read the state after slot {slot}"),
        Step::Answered(None, _) => "refuses the read".to_owned(),
        Step::Held(true) => "has a slow disk: its new writes are not durable yet".to_owned(),
        Step::Held(false) => "has a disk that has caught up".to_owned(),
        Step::Asleep(true) => "applies nothing for a while".to_owned(),
        Step::Asleep(false) => "applies the waiting entries".to_owned(),
        Step::Crashed(lost) => describe_crash(lost),
        Step::Restarted(promised, log) => describe_restart(*promised, log),
        Step::Wiped(true) => "loses its disk, and starts on an empty one as a new incarnation".to_owned(),
        Step::Wiped(false) => "loses its disk, and starts on an empty one with its old identity".to_owned(),
        Step::Condemned(..) => "learns that its disk was rolled back, and exits".to_owned(),
        _ => return None,
    })
}

fn describe_crash(records: &[Record]) -> String {
    let lost = records.iter().filter_map(|record| match record {
        Record::Promised(ballot) => Some(format!("its promise of {}", NARRATION_NOTATION.ballot(*ballot))),
        Record::Voted { slot, ballot, value } => Some(format!(
            "its vote for {}",
            NARRATION_NOTATION.vote(*slot, *ballot, value)
        )),
        _ => None,
    });
    match &lost.collect::<Vec<_>>()[..] {
        [] => "crashes".to_owned(),
        lost => format!("crashes, and {} is lost", format_list(lost)),
    }
}

fn describe_restart(promised: Ballot, log: &[(Slot, JournalEntry)]) -> String {
    let promise = (promised > Ballot::ZERO).then(|| format!("promised {}", NARRATION_NOTATION.ballot(promised)));
    let entries = log.iter().map(|(slot, logged)| match logged {
        JournalEntry::Voted(ballot, value) => format!("voted {}", NARRATION_NOTATION.vote(*slot, *ballot, value)),
        JournalEntry::Learned(value) => format!("learned {} in slot {slot}", NARRATION_NOTATION.value(value)),
    });
    let found: Vec<String> = promise.into_iter().chain(entries).collect();
    format!("restarts and finds on its disk: {}", format_list(&found))
}
