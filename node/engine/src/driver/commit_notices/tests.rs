use paxos::{ClusterId, Slot, message};
use quorum::{Epoch, Incarnation};

use super::*;

const ME: NodeId = NodeId(1);
const BALLOT: Ballot = Ballot { round: 1, leader: ME };

fn member(node: u64) -> MemberId {
    MemberId {
        node: NodeId(node),
        incarnation: Incarnation(1),
    }
}

fn envelope(from: u64, to: u64, message: Message) -> Envelope {
    Envelope {
        cluster: ClusterId(1),
        from: member(from),
        to: member(to),
        epoch: Epoch(1),
        message,
    }
}

/// Returns an announcement for node 2, which relays it to the nodes `others`.
fn announcement(ballot: Ballot, has_proposal: bool, others: &[u64]) -> Envelope {
    let relay = message::Relay {
        from: member(ballot.leader.0),
        epoch: Epoch(1),
        to: others.iter().copied().map(member).collect(),
        ballot,
        chosen: Slot(1),
        proposal: has_proposal.then_some((Slot(2), Value::Noop)),
        witnesses: Vec::new(),
        named: None,
    };
    let message = match others {
        [] => relay.into_inner(),
        _ => Message::Relay(relay),
    };
    envelope(1, 2, message)
}

fn commit(others: &[u64]) -> Envelope {
    announcement(BALLOT, false, others)
}

fn accept(others: &[u64]) -> Envelope {
    announcement(BALLOT, true, others)
}

fn send(notices: &mut CommitNotices, now: Time, envelope: Envelope) -> Vec<Envelope> {
    let mut sent = Vec::new();
    notices.send(now, ME, envelope, |envelope| sent.push(envelope.clone()));
    sent
}

fn after_back_to_back_writes() -> CommitNotices {
    let mut notices = CommitNotices::default();
    for _ in 0..MIN_SEQUENCE {
        assert_eq!(send(&mut notices, Time::ZERO, commit(&[])), [commit(&[])]);
        assert_eq!(send(&mut notices, Time::ZERO, accept(&[])), [accept(&[])]);
    }
    notices
}

#[test]
fn a_commit_is_dropped_only_for_a_proposal_of_the_same_ballot_to_the_same_members() {
    let later = Ballot { round: 2, ..BALLOT };
    let other = envelope(1, 3, Message::Retired(message::Retired { epoch: Epoch(1) }));
    for (next, is_dropped) in [
        (accept(&[3]), true),
        (accept(&[]), false),
        (announcement(later, true, &[3]), false),
        (other, false),
    ] {
        let mut notices = after_back_to_back_writes();
        assert_eq!(send(&mut notices, Time::ZERO, commit(&[3])), []);
        let sent = send(&mut notices, Time::ZERO, next.clone());
        assert_eq!(sent, [commit(&[3]), next][usize::from(is_dropped)..]);
        assert_eq!(notices.deadline(), None);
    }
}

#[test]
fn a_pause_sends_the_commit_and_ends_the_delays() {
    let (mut notices, due) = (after_back_to_back_writes(), Time::ZERO + MAX_DELAY);
    for now in [Time::ZERO, Time(1000)] {
        assert_eq!(send(&mut notices, now, commit(&[])), []);
        assert_eq!(notices.deadline(), Some(due));
    }
    let mut sent = Vec::new();
    notices.flush(|envelope| sent.push(envelope.clone()));
    assert_eq!(sent, [commit(&[])]);
    send(&mut notices, due, accept(&[]));
    assert_eq!(send(&mut notices, due, commit(&[])), [commit(&[])]);
}

#[test]
fn a_commit_is_not_delayed_for_a_member_with_requests_or_by_a_relay() {
    let mut notices = after_back_to_back_writes();
    let read = Message::ReadIndex(message::ReadIndex { boot: 1, batch: 1 });
    notices.record_received(Time::ZERO, &envelope(3, 1, read));
    assert_eq!(send(&mut notices, Time::ZERO, commit(&[3])), [commit(&[3])]);
    let leader = NodeId(4);
    let relayed = announcement(Ballot { leader, ..BALLOT }, false, &[]);
    assert_eq!(send(&mut notices, Time::ZERO, relayed.clone()), [relayed]);
    assert_eq!(send(&mut notices, Time::ZERO + ACTIVE_DURATION, commit(&[3])), []);
}
