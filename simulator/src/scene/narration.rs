//! The steps of a scene in words. A diagram shows less than a script does: messages when they arrive, and records when they are durable.

use paxos::{Ballot, Event, Logged, Outcome, Record, Slot};
use quorum::NodeId;
use stage::{Cluster, Step, Words, list};

use super::story::{Line, Story};
use crate::judge::checker::Violation;
use crate::seat::Seat;

const WORDS: Words = Words::LETTERS;

/// The steps of a cluster, and the violation that they end with.
pub(super) fn story(cluster: &Cluster, violation: Option<&Violation>) -> Story {
    let mut story = Story {
        nodes: cluster.nodes.len() as u8,
        lines: Vec::new(),
    };
    for (name, step) in &cluster.steps {
        let at = Seat::of(NodeId(*name));
        match step {
            Step::Received(envelope) => story.lines.push(Line::Arrow {
                from: Seat::of(envelope.from.node),
                to: at,
                text: WORDS.message(&envelope.message),
            }),
            Step::Chose(fact) => story.lines.push(Line::Fact(fact.clone())),
            Step::Kept(record, promised) => kept(&mut story, at, record, *promised),
            Step::Wrote(write, true) => {
                for record in &write.records {
                    if let Record::Voted { slot, ballot, value } = record
                        && ballot.leader == at.node()
                    {
                        story.note(at, format!("proposes {}", WORDS.vote(*slot, *ballot, value)));
                    }
                }
            }
            step => story.lines.extend(note(step).map(|text| Line::Note { at, text })),
        }
    }
    story
        .lines
        .extend(violation.map(|violation| Line::Violation(violation.detail.clone())));
    story
}

/// A record has reached a disk that had promised `promised`.
fn kept(story: &mut Story, at: Seat, record: &Record, promised: Ballot) {
    match record {
        Record::Promised(ballot) if ballot.leader != at.node() => {
            let text = format!("promises {}", WORDS.ballot(*ballot));
            if *ballot > promised {
                story.answer(at, &format!("{},", WORDS.ballot(*ballot)), text);
            } else {
                story.note(at, text);
            }
        }
        Record::Voted { slot, ballot, value } => {
            let text = format!("votes {}", WORDS.vote(*slot, *ballot, value));
            if ballot.leader == at.node() {
                story.note(at, format!("proposes and {text}"));
            } else if *ballot >= promised {
                story.answer(at, &format!("{}, slot {slot}:", WORDS.ballot(*ballot)), text);
            } else {
                story.note(at, text);
            }
        }
        Record::Learned { slot, value } => {
            story.note(
                at,
                format!("learns that {} is chosen in slot {slot}", WORDS.value(value)),
            );
        }
        _ => {}
    }
}

fn note(step: &Step) -> Option<String> {
    Some(match step {
        Step::Abstained(true) => "has no vote for that on its disk".to_owned(),
        Step::Abstained(false) => "does not vote for that".to_owned(),
        Step::Applied(slot, value) => format!("applies {} from slot {slot}", WORDS.value(value)),
        Step::Flushed(slot) => format!("says that its state is durable up to slot {slot}"),
        Step::Trimmed(slot) => format!("forgets slots up to {slot} in its journal"),
        Step::Reported(Event::Preparing(ballot)) => format!("stands under {}", WORDS.ballot(*ballot)),
        Step::Reported(Event::Leading(ballot)) => format!("leads under {}", WORDS.ballot(*ballot)),
        Step::Reported(Event::SteppedDown { to, .. }) => format!("gives way to {}", WORDS.ballot(*to)),
        Step::Reported(Event::Overtaken { slot, .. }) => format!("gives way: another value is chosen in slot {slot}"),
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
        Step::Crashed(lost) => crashed(lost),
        Step::Restarted(promised, log) => restarted(*promised, log),
        Step::Wiped(true) => "loses its disk, and starts on an empty one in a second life".to_owned(),
        Step::Wiped(false) => "loses its disk, and starts on an empty one as if it were the same".to_owned(),
        Step::Condemned(..) => "is told that its disk held more once, and ends".to_owned(),
        _ => return None,
    })
}

fn crashed(records: &[Record]) -> String {
    let lost = records.iter().filter_map(|record| match record {
        Record::Promised(ballot) => Some(format!("its promise of {}", WORDS.ballot(*ballot))),
        Record::Voted { slot, ballot, value } => Some(format!("its vote for {}", WORDS.vote(*slot, *ballot, value))),
        _ => None,
    });
    match &lost.collect::<Vec<_>>()[..] {
        [] => "crashes".to_owned(),
        lost => format!("crashes, and {} is lost", list(lost)),
    }
}

fn restarted(promised: Ballot, log: &[(Slot, Logged)]) -> String {
    let promise = (promised > Ballot::ZERO).then(|| format!("promised {}", WORDS.ballot(promised)));
    let entries = log.iter().map(|(slot, logged)| match logged {
        Logged::Voted(ballot, value) => format!("voted {}", WORDS.vote(*slot, *ballot, value)),
        Logged::Learned(value) => format!("learned {} in slot {slot}", WORDS.value(value)),
    });
    let found: Vec<String> = promise.into_iter().chain(entries).collect();
    format!("starts again and finds on its disk: {}", list(&found))
}
