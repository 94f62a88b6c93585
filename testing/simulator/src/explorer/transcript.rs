//! Formats an execution as readable text, one line per step.

use paxos::wire::{Envelope, Message};
use paxos::{Event, Record};
use stage::Notation;

use crate::explorer::node::Observation;
use crate::explorer::state::{Action, GlobalState};
use crate::explorer::transitions::{StepResult, TransitionTable};
use crate::node_index::NodeIndex;

/// All commands have the same payload, so they are printed by ID.
const TRANSCRIPT_NOTATION: Notation = Notation {
    command: |command| format!("[{}:{}]", command.id.origin, command.id.sequence),
    ..Notation::NUMBERS
};

/// Returns one line for each action of a path that begins at `start`.
pub(super) fn format_path(rules: &mut TransitionTable, start: &GlobalState, actions: &[Action]) -> Vec<String> {
    let mut world = start.clone();
    let mut lines = Vec::new();
    for (at, action) in actions.iter().enumerate() {
        let what = describe_action(rules, *action);
        let facts = rules.observations(&world, *action);
        let words: Vec<String> = facts.iter().filter_map(describe_observation).collect();
        let then = if words.is_empty() {
            String::new()
        } else {
            format!(": {}", words.join("; "))
        };
        lines.push(format!("{:>3}. {what}{then}", at + 1));
        if let StepResult::World(after) = rules.next(&world, *action) {
            world = after;
        }
    }
    lines
}

fn describe_action(rules: &TransitionTable, action: Action) -> String {
    let arrives = |message: u32| {
        let Envelope { from, to, message, .. } = &rules.messages[message];
        let (from, to) = (NodeIndex::of(from.node), NodeIndex::of(to.node));
        format!("{to} receives from {from} {}", TRANSCRIPT_NOTATION.message(message))
    };
    match action {
        Action::Deliver(message) => arrives(message),
        Action::Duplicate(message) => format!("{} (a duplicate stays in the network)", arrives(message)),
        Action::Sync(host) => format!("{host}'s oldest write becomes durable"),
        Action::Campaign(host, peers) => {
            let peers: Vec<_> = NodeIndex::all(rules.bounds.nodes)
                .filter(|peer| peers >> peer.0 & 1 == 1)
                .map(|peer| peer.to_string())
                .collect();
            format!("{host} times out, and gets pre-votes from {}", peers.join(", "))
        }
        Action::Retransmit(host) => format!("{host} retransmits unanswered messages"),
        Action::Fetch(host) => format!("{host} fetches missed slots"),
        Action::Crash(host) => format!("{host} crashes and restarts"),
    }
}

fn describe_observation(fact: &Observation) -> Option<String> {
    match fact {
        Observation::Sent(envelope) => {
            let told = !matches!(
                envelope.message,
                Message::Heartbeat(_) | Message::HeartbeatAck(_) | Message::Canvass(_) | Message::CanvassReply(_)
            );
            told.then(|| {
                format!(
                    "to {} {}",
                    NodeIndex::of(envelope.to.node),
                    TRANSCRIPT_NOTATION.message(&envelope.message)
                )
            })
        }
        Observation::Durable(Record::Promised(ballot)) => Some(format!("its disk promises {ballot}")),
        Observation::Durable(Record::Voted { slot, ballot, value }) => Some(format!(
            "its disk votes {}",
            TRANSCRIPT_NOTATION.vote(*slot, *ballot, value)
        )),
        Observation::Durable(Record::Learned { slot, value }) => Some(format!(
            "its disk has {} chosen in slot {slot}",
            TRANSCRIPT_NOTATION.value(value)
        )),
        Observation::Durable(Record::Chosen(slot)) => Some(format!("its disk has all chosen up to slot {slot}")),
        Observation::Durable(Record::Configurations(configurations)) => Some(format!(
            "its disk has configuration {}",
            configurations.newest().epoch()
        )),
        Observation::Durable(Record::Heard(_)) => None,
        Observation::Applied(entry, _) => Some(format!(
            "applies {} in slot {}",
            TRANSCRIPT_NOTATION.value(&entry.value),
            entry.slot
        )),
        Observation::Submitted(id) => Some(format!(
            "a client submits {}:{} of process {}",
            id.origin, id.sequence, id.boot
        )),
        Observation::Reported(Event::Preparing(ballot)) => Some(format!("begins ballot {ballot}")),
        Observation::Reported(Event::Leading(ballot)) => Some(format!("leads under {ballot}")),
        Observation::Reported(Event::SteppedDown { to, .. }) => Some(format!("steps down for {to}")),
        Observation::Reported(Event::Overtaken { slot, .. }) => Some(format!("was overtaken in slot {slot}")),
        Observation::Reported(_) => None,
        Observation::Crashed(0) => None,
        Observation::Crashed(lost) => Some(format!("{lost} records are lost")),
    }
}
