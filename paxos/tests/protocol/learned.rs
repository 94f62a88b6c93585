//! Tests A9 at the leader: if it has learned that a value is chosen in a slot beyond its chosen prefix, it either
//! proposes that value again or steps down.
//!
//! These tests inject chosen values that the node did not request. Real peers send only requested values, so in
//! practice this situation arises only after a restart, but the rule does not rely on that.

use paxos::wire::{Envelope, Message};
use paxos::{ClusterId, JournalEntry, ReplicaRole, Slot, Value, message};
use quorum::Epoch;
use stage::Cluster;

/// The slot of the second command, after the two no-ops of the first leader (L13).
const SECOND_COMMAND: Slot = Slot(4);

fn play(cluster: &mut Cluster, commands: &[&str]) {
    for command in commands {
        cluster.play(command).expect("a command that can be played");
    }
}

/// Delivers a message from node `from` to node `to` that reports `value` as chosen in `slot`.
fn send_chosen(cluster: &mut Cluster, from: u64, to: u64, slot: Slot, value: Value) {
    let envelope = Envelope {
        cluster: ClusterId(1),
        from: cluster.node(from).id,
        to: cluster.node(to).id,
        epoch: Epoch(1),
        message: Message::Chosen(message::Chosen {
            from: slot,
            values: vec![value],
            chosen: Slot::ZERO,
        }),
    };
    cluster.deliver(envelope);
}

#[test]
fn a_leader_steps_down_if_it_has_learned_a_conflicting_value() {
    let mut cluster = Cluster::new("3 majority alpha 2".parse().expect("a cluster"));
    play(&mut cluster, &["elect 1", "propose 1 x", "drop *->*"]);
    send_chosen(&mut cluster, 2, 1, SECOND_COMMAND, Value::Noop);
    play(&mut cluster, &["propose 1 y"]);
    assert_eq!(cluster.node(1).role(), Some(ReplicaRole::Follower));
    assert_eq!(
        cluster.node(1).disk.log[&SECOND_COMMAND],
        JournalEntry::Learned(Value::Noop)
    );
    let over = |envelope: &Envelope| matches!(&envelope.message, Message::Accept(it) if it.slot == SECOND_COMMAND);
    assert!(!cluster.network.iter().any(over), "{:?}", cluster.network);
}

#[test]
fn a_leader_proposes_what_it_has_learned_if_phase_1_bound_the_slot_to_it() {
    let mut cluster = Cluster::new("3 majority alpha 2".parse().expect("a cluster"));
    play(&mut cluster, &["elect 2", "propose 2 x", "propose 2 y"]);
    // Node 3 votes for both, and its votes are lost.
    play(&mut cluster, &["deliver 2->3", "drop *->*", "crash 2"]);
    let voted = cluster.node(3).disk.log[&SECOND_COMMAND].value().clone();
    play(&mut cluster, &["silence 1 2 3 1s", "campaign 1"]);
    send_chosen(&mut cluster, 3, 1, SECOND_COMMAND, voted.clone());
    play(&mut cluster, &["deliver"]);
    assert_eq!(cluster.node(1).role(), Some(ReplicaRole::Leading));
    let chosen = cluster.node(3).disk.log[&SECOND_COMMAND].clone();
    assert!(
        matches!(&chosen, JournalEntry::Voted(ballot, value) if ballot.leader.0 == 1 && *value == voted),
        "{chosen:?} after\n{}",
        cluster.transcript().join("\n")
    );
    play(&mut cluster, &["propose 1 z", "deliver"]);
    assert_eq!(cluster.checker.chosen(), 7, "x, y, z and the no-ops of two leaders");
}
