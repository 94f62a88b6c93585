use quorum::Incarnation;

use super::*;
use crate::controller::testing::{TestCluster, configuration};
use crate::mutant::{self, ControlMutant};

const HOUR: u64 = 3600;
const MEMBER: MemberId = MemberId {
    node: NodeId(4),
    incarnation: Incarnation(1),
};

/// Node 4, which has joined the keyspace.
struct TestNode {
    cluster: TestCluster,
    controller: ReplicaController,
    is_running: bool,
    is_disk_full: bool,
    recovery: Option<RecoveryRecord>,
    saved: Vec<DeletionAge>,
}

impl TestNode {
    fn new(is_running: bool) -> TestNode {
        TestNode {
            cluster: TestCluster::new("majority", 4),
            controller: ReplicaController::new(MEMBER.node, ReplicaTimings::default(), Vec::new()),
            is_running,
            is_disk_full: false,
            recovery: None,
            saved: Vec::new(),
        }
    }

    fn restart(&mut self) {
        self.controller = ReplicaController::new(MEMBER.node, ReplicaTimings::default(), self.saved.clone());
    }

    fn delete(&mut self, at: u64) {
        self.cluster.default.change(KeyspaceChange::Delete { number: 1, at });
    }

    fn step(&mut self, second: u64) -> Vec<ReplicaAction> {
        let replica = LocalReplica {
            joined_as: Some(MEMBER),
            running: self.is_running.then_some(RunningReplica {
                name: "orders",
                member: Some(MEMBER),
            }),
        };
        let view = ReplicaView {
            keyspaces: &self.cluster.default.machine.reader().keyspaces(),
            is_trusted: true,
            is_disk_full: self.is_disk_full,
            recovery: self.recovery.as_ref(),
            // The catalogue does not have number 9 yet, so no step may touch it.
            replicas: [(1, replica), (9, LocalReplica::default())].into(),
        };
        let mut actions = Vec::new();
        for action in self.controller.step(Duration::from_secs(second), &view) {
            match action {
                ReplicaAction::SaveDeletionAges(ages) => self.saved = ages,
                action => actions.push(action),
            }
        }
        actions
    }
}

#[test]
fn a_deleted_keyspace_stops_and_starts_again_when_it_is_undeleted() {
    let mut node = TestNode::new(true);
    assert_eq!(node.step(0), []);
    node.delete(1);
    assert_eq!(node.step(1), [ReplicaAction::Stop(1)]);
    node.is_running = false;
    assert_eq!(node.step(2), []);
    node.cluster.default.change(KeyspaceChange::Undelete { number: 1 });
    let start = [ReplicaAction::Start(node.cluster.row())];
    assert_eq!(node.step(3), start);
    assert_eq!(node.step(4), [], "a failed start is not repeated at once");
    assert_eq!(node.step(8), start);
}

#[test]
fn a_keyspace_is_purged_after_a_day_across_restarts_whatever_its_timestamp() {
    for timestamp in [0, u64::MAX] {
        let mut node = TestNode::new(false);
        node.delete(timestamp);
        for _ in 0..23 {
            assert_eq!([node.step(0), node.step(HOUR)], [[], []]);
            node.restart();
        }
        assert_eq!([node.step(0), node.step(HOUR - 1)], [[], []]);
        for has_succeeded in [false, true] {
            assert_eq!(node.step(HOUR), [ReplicaAction::ReadBarrier]);
            assert_eq!(node.step(HOUR), []);
            node.controller.on_outcome(has_succeeded);
        }
        let purge = Command::Keyspace(KeyspaceChange::Purge { number: 1 }).encode();
        assert_eq!(node.step(HOUR), [ReplicaAction::Propose(purge)]);
    }
}

#[test]
fn a_purge_names_its_deletion_once_all_members_support_that() {
    let mut node = TestNode::new(false);
    node.controller.set_named_purges(true);
    node.delete(5);
    node.step(0);
    assert_eq!(node.step(24 * HOUR), [ReplicaAction::ReadBarrier]);
    node.controller.on_outcome(true);
    let purge = DeletionCommand::Purge { number: 1, at: 5 }.encode();
    assert_eq!(node.step(24 * HOUR), [ReplicaAction::Propose(purge)]);
}

#[test]
fn a_second_deletion_gets_a_full_day_from_a_node_that_missed_the_undeletion() {
    for enabled in [Some(ControlMutant::DeletionAgeInherited), None] {
        mutant::set(enabled);
        let mut node = TestNode::new(false);
        node.delete(1);
        node.step(0);
        assert_eq!(node.step(24 * HOUR), [ReplicaAction::ReadBarrier]);
        node.cluster.default.change(KeyspaceChange::Undelete { number: 1 });
        node.delete(2);
        node.controller.on_outcome(true);
        assert_eq!(node.step(24 * HOUR).is_empty(), enabled.is_none());
    }
}

#[test]
fn a_purged_keyspace_stops_before_its_data_is_removed_and_its_name_is_reused() {
    let mut node = TestNode::new(true);
    node.delete(1);
    node.cluster.default.change(KeyspaceChange::Purge { number: 1 });
    let row = Keyspace::new("orders".to_owned(), 8, String::new(), configuration(1, "majority", 4));
    node.cluster.default.change(KeyspaceChange::Create(row));
    assert_eq!(node.step(0), [ReplicaAction::Stop(1)]);
    node.is_running = false;
    assert_eq!(
        node.step(0),
        [ReplicaAction::Remove(1), ReplicaAction::Start(node.cluster.row())]
    );
    let keyspaces = node.cluster.default.machine.reader().keyspaces();
    let opens = [1, 2, 3].map(|number| opens_at_start(&keyspaces, number, Some(MEMBER), Some(MEMBER), false));
    assert_eq!(opens, [false, true, true]);
}

#[test]
fn a_departed_replica_that_a_recovery_has_continued_is_reopened_and_not_erased() {
    let mut node = TestNode::new(false);
    node.cluster.place(&["r0"]);
    node.cluster.run(3);
    let row = node.cluster.row();
    let record = |phase: &str, later_epochs: u64| {
        let log = serde_json::json!({
            "keyspace": {"name": "orders", "number": 1}, "verdict": {"verdict": "no_loss"}, "is_sealed": true,
            "system": "majority", "roles": [], "epoch": row.newest().unwrap().epoch().0 + later_epochs,
        });
        let record = serde_json::json!({
            "cluster_id": 0, "generation": [1], "lossy": [], "phase": phase, "survivors": [4], "lost": [],
            "logs": {row.id.to_string(): log},
        });
        serde_json::from_value(record).unwrap()
    };
    node.recovery = record("installing", 1);
    assert_eq!(node.step(0), [ReplicaAction::Start(row.clone())]);
    node.recovery = record("finished", 1);
    assert_eq!(node.step(5), [ReplicaAction::Reopen(1)]);
    node.is_running = true;
    assert_eq!(node.step(5), []);
    node.recovery = record("finished", 0);
    assert_eq!(node.step(5), [ReplicaAction::Stop(1)]);
}

#[test]
fn a_departed_replica_is_stopped_then_erased_then_reported() {
    let mut node = TestNode::new(true);
    node.cluster.place(&["r0"]);
    assert_eq!(node.step(0), []);
    node.cluster.run(3);
    assert_eq!(node.step(0), [ReplicaAction::Stop(1)]);
    assert!(node.controller.is_left_out(1));
    node.is_running = false;
    for second in [0, 5] {
        assert!(matches!(
            node.step(second)[..],
            [ReplicaAction::Erase { member: MEMBER, .. }]
        ));
    }
    node.controller.on_erased(1);
    assert_eq!(node.cluster.row().unerased(), [MEMBER.node]);
    let Some(ReplicaAction::Propose(report)) = node.step(5).pop() else {
        panic!("the erasure is not reported");
    };
    node.cluster.default.propose(report);
    assert_eq!(node.cluster.row().unerased(), []);
    node.restart();
    assert!(
        matches!(node.step(0)[..], [ReplicaAction::Erase { .. }]),
        "a crash may have undone the erasure"
    );
}

#[test]
fn an_undelete_reopens_a_replica_that_was_about_to_leave() {
    let mut node = TestNode::new(false);
    let present = node.cluster.row().newest().expect("a configuration");
    let mut proposal = present.proposal().clone();
    proposal.members.pop();
    let next = present.followed_by(proposal).expect("valid");
    node.cluster.default.change(KeyspaceChange::introduce(1, next));
    node.delete(1);
    assert_eq!(node.step(0), []);
    node.cluster.default.change(KeyspaceChange::Undelete { number: 1 });
    assert_eq!(node.step(1), [ReplicaAction::Reopen(1)]);
    assert!(!node.step(2).contains(&ReplicaAction::Reopen(1)));
}

#[test]
fn a_node_with_a_full_disk_erases_a_keyspace_that_a_peer_reports_as_purged() {
    let mut node = TestNode::new(true);
    assert_eq!(node.step(0), []);
    node.is_disk_full = true;
    let query = || vec![ReplicaAction::QueryPurges([1].into())];
    assert_eq!([node.step(1), node.step(2), node.step(6)], [query(), vec![], query()]);
    node.controller.on_purged(&[1, 9].into());
    assert_eq!(node.step(7), [ReplicaAction::Stop(1)]);
    node.is_running = false;
    let (row, member) = (node.cluster.row(), MEMBER);
    assert!(node.controller.is_purged(1));
    let erase = [ReplicaAction::ErasePurged { row, member }];
    assert_eq!(node.step(8), erase);
    assert_eq!(node.step(9), [], "a failed erasure is not repeated at once");
    assert_eq!(node.step(13), erase);
    node.controller.on_erased(1);
    node.is_disk_full = false;
    assert_eq!(node.step(60), [], "the outdated catalogue does not start the replica");

    node.delete(1);
    node.cluster.default.change(KeyspaceChange::Purge { number: 1 });
    assert_eq!(node.step(61), [ReplicaAction::Remove(1)]);
}

/// Returns which of the numbers 1 and 2 the node reports as purged to a node of `cluster_id`. It is in cluster 7.
fn reported_purges(node: &TestNode, cluster_id: u64) -> Vec<u64> {
    let numbers = [1, 2].into();
    let keyspaces = node.cluster.default.machine.reader().keyspaces();
    let purged = PurgeQuery { cluster_id, numbers }.answer(paxos::ClusterId(7), &keyspaces);
    purged.into_iter().collect()
}

#[test]
fn only_a_keyspace_that_has_left_the_catalogue_is_reported_as_purged() {
    let mut node = TestNode::new(false);
    node.delete(1);
    assert_eq!(reported_purges(&node, 7), [0_u64; 0], "it can still be undeleted");
    node.cluster.default.change(KeyspaceChange::Purge { number: 1 });
    for (enabled, cluster_id, expected) in [
        (None, 7, vec![1]),
        (Some(ControlMutant::UnknownKeyspacePurged), 7, vec![1, 2]),
        (Some(ControlMutant::ForeignPurgeReported), 8, vec![1]),
        (None, 8, vec![]),
    ] {
        mutant::set(enabled);
        assert_eq!(reported_purges(&node, cluster_id), expected, "{enabled:?}");
    }
}
