//! The reports of the disk and the state machine come from different threads, so the core must accept them in any
//! order.

use std::time::Duration;

use paxos::effect::{Input, Output, Write};
use paxos::{ClusterId, MemberId, Options, RecoveredState, Replica, ReplicaRole, RequestId, Slot, Time};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role};

const ME: MemberId = MemberId {
    node: NodeId(1),
    incarnation: Incarnation(1),
};

pub(crate) fn options() -> Options {
    let member = Member {
        node: ME.node,
        incarnation: ME.incarnation,
        name: "n1".to_owned(),
        region: "r1".to_owned(),
        zone: "z1".to_owned(),
        address: "127.0.0.1:7001".to_owned(),
        client_url: String::new(),
        role: Role::Voter,
    };
    let genesis = Configuration::new(Proposal {
        epoch: Epoch(1),
        alpha: 64,
        system: "majority".parse().expect("a quorum system"),
        members: vec![member],
    });
    Options {
        heartbeat_interval: Duration::from_millis(20),
        election_timeout: Duration::from_millis(100),
        keep_slots: 100,
        trim_step: 1,
        ..Options::new(ClusterId(7), ME, 1, genesis.expect("a valid configuration"))
    }
}

/// A single-node cluster whose disk syncs immediately and whose state machine never reports progress by itself.
struct SingleNode {
    replica: Replica,
    now: Time,
    handed: Slot,
}

impl SingleNode {
    fn step(&mut self, input: Input) {
        self.replica.handle_input(self.now, input);
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Write(Write { id, then, .. }) => {
                    for envelope in then {
                        self.replica.handle_input(self.now, Input::Receive(envelope));
                    }
                    self.replica.handle_input(self.now, Input::Persisted(id));
                }
                Output::Apply(entry) => self.handed = entry.slot,
                _ => {}
            }
        }
    }
}

fn node_with_three_commands() -> SingleNode {
    let mut node = SingleNode {
        replica: Replica::new(options(), RecoveredState::default(), 1, Time(0)),
        now: Time(0),
        handed: Slot::ZERO,
    };
    while node.replica.status().standing != ReplicaRole::Leading {
        node.now = node.replica.deadline().0;
        node.step(Input::Tick);
    }
    for request in 1..=3 {
        let deadline = Time(node.now.0 + 1_000_000_000);
        let (id, payload) = (RequestId(request), vec![1].into());
        node.step(Input::Propose { id, payload, deadline });
    }
    node
}

#[test]
fn a_nearly_full_disk_keeps_unflushed_and_retained_slots() {
    let mut node = node_with_three_commands();
    assert!(node.handed >= Slot(3));
    node.step(Input::Flushed(Slot(2)));
    let mut trimmed = |retained_after, max_bytes| {
        node.replica
            .handle_input(node.now, Input::RetainLogAfter(retained_after));
        node.replica
            .handle_input(node.now, Input::LimitPeerRetention(max_bytes));
        node.replica.status().trimmed
    };
    assert_eq!(trimmed(None, Some(1000)), Slot::ZERO);
    assert_eq!(trimmed(Some(Slot(1)), Some(0)), Slot(1));
    assert_eq!(trimmed(None, Some(0)), Slot(2));
}

#[test]
fn a_nearly_full_disk_keeps_no_slot_that_all_members_have_flushed() {
    let mut node = node_with_three_commands();
    node.step(Input::Flushed(Slot(2)));
    node.now = node.now + options().heartbeat_interval * 2;
    node.step(Input::Tick);
    assert_eq!(node.replica.status().trimmed, Slot::ZERO, "the reserve is kept");
    node.replica
        .handle_input(node.now, Input::LimitPeerRetention(Some(u64::MAX)));
    assert_eq!(node.replica.status().trimmed, Slot(2));
}

#[test]
fn a_flush_report_implies_applied() {
    let mut node = node_with_three_commands();
    let handed = node.handed;
    assert!(handed > Slot::ZERO && node.replica.status().applied < handed);
    // The flush report overtakes the applier's report.
    node.step(Input::Flushed(handed));
    assert_eq!(node.replica.status().applied, handed);
    node.step(Input::Applied(handed));
    assert_eq!(node.replica.status().applied, handed);
}
