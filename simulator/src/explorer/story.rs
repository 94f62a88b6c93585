//! Formats an execution as readable text, one line per step.

use paxos::{Envelope, Event, Message, Record};
use stage::Notation;

use crate::explorer::node::Fact;
use crate::explorer::rules::{Next, Rules};
use crate::explorer::world::{Action, World};
use crate::node_index::NodeIndex;

/// All commands have the same payload, so they are printed by ID.
const WORDS: Notation = Notation {
    command: |command| format!("[{}:{}]", command.id.origin, command.id.sequence),
    ..Notation::NUMBERS
};

/// Returns one line for each action of a path that begins at `start`.
pub(super) fn tell(rules: &mut Rules, start: &World, actions: &[Action]) -> Vec<String> {
    let mut world = start.clone();
    let mut lines = Vec::new();
    for (at, action) in actions.iter().enumerate() {
        let what = deed(rules, *action);
        let facts = rules.facts(&world, *action);
        let words: Vec<String> = facts.iter().filter_map(word).collect();
        let then = if words.is_empty() {
            String::new()
        } else {
            format!(": {}", words.join("; "))
        };
        lines.push(format!("{:>3}. {what}{then}", at + 1));
        if let Next::World(after) = rules.next(&world, *action) {
            world = after;
        }
    }
    lines
}

fn deed(rules: &Rules, action: Action) -> String {
    let arrives = |message: u32| {
        let Envelope { from, to, message, .. } = &rules.messages[message];
        let (from, to) = (NodeIndex::of(from.node), NodeIndex::of(to.node));
        format!("{to} receives from {from} {}", WORDS.message(message))
    };
    match action {
        Action::Deliver(message) => arrives(message),
        Action::Repeat(message) => format!("{} (a duplicate stays in the network)", arrives(message)),
        Action::Sync(host) => format!("{host}'s oldest write becomes durable"),
        Action::Stand(host, peers) => {
            let peers: Vec<_> = NodeIndex::all(rules.bounds.nodes)
                .filter(|peer| peers >> peer.0 & 1 == 1)
                .map(|peer| peer.to_string())
                .collect();
            format!("{host} times out, and gets pre-votes from {}", peers.join(", "))
        }
        Action::Remind(host) => format!("{host} retransmits unanswered messages"),
        Action::Fetch(host) => format!("{host} fetches missed slots"),
        Action::Crash(host) => format!("{host} crashes and restarts"),
    }
}

fn word(fact: &Fact) -> Option<String> {
    match fact {
        Fact::Sent(envelope) => {
            let told = !matches!(
                envelope.message,
                Message::Heartbeat(_) | Message::HeartbeatAck(_) | Message::Canvass(_) | Message::CanvassReply(_)
            );
            told.then(|| {
                format!(
                    "to {} {}",
                    NodeIndex::of(envelope.to.node),
                    WORDS.message(&envelope.message)
                )
            })
        }
        Fact::Durable(Record::Promised(ballot)) => Some(format!("its disk promises {ballot}")),
        Fact::Durable(Record::Voted { slot, ballot, value }) => {
            Some(format!("its disk votes {}", WORDS.vote(*slot, *ballot, value)))
        }
        Fact::Durable(Record::Learned { slot, value }) => {
            Some(format!("its disk has {} chosen in slot {slot}", WORDS.value(value)))
        }
        Fact::Durable(Record::Chosen(slot)) => Some(format!("its disk has all chosen up to slot {slot}")),
        Fact::Durable(Record::Configurations(configurations)) => Some(format!(
            "its disk has configuration {}",
            configurations.newest().epoch()
        )),
        Fact::Durable(Record::Heard(_)) => None,
        Fact::Handed(entry, _) => Some(format!("applies {} in slot {}", WORDS.value(&entry.value), entry.slot)),
        Fact::Given(id) => Some(format!(
            "a client submits {}:{} of process {}",
            id.origin, id.sequence, id.boot
        )),
        Fact::Noted(Event::Preparing(ballot)) => Some(format!("begins ballot {ballot}")),
        Fact::Noted(Event::Leading(ballot)) => Some(format!("leads under {ballot}")),
        Fact::Noted(Event::SteppedDown { to, .. }) => Some(format!("steps down for {to}")),
        Fact::Noted(Event::Overtaken { slot, .. }) => Some(format!("was overtaken in slot {slot}")),
        Fact::Noted(_) => None,
        Fact::Crashed(0) => None,
        Fact::Crashed(lost) => Some(format!("{lost} records are lost")),
    }
}
