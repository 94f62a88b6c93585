use quorum::NodeId;
use quorum::goal::{ChangeReason, Survive};
use storage::machine::{GoalCommand, GoalReport};

use super::testing::TestCluster;
use super::*;
use crate::mutant;

fn set_goal(cluster: &mut TestCluster, survive: Survive) {
    cluster.own.propose(GoalCommand::Set { survive, adapt: true }.encode());
}

fn report(cluster: &TestCluster) -> GoalReport {
    cluster.own.machine.reader().goal().expect("a goal").report.clone()
}

fn voters(cluster: &TestCluster) -> usize {
    cluster
        .own
        .newest
        .members()
        .iter()
        .filter(|member| member.role.votes())
        .count()
}

fn is_idle(cluster: &mut TestCluster) -> bool {
    (0..50).all(|_| cluster.step() == Actions::default() && !cluster.controller.is_busy())
}

fn has_adapted(cluster: &TestCluster) -> bool {
    matches!(cluster.changes.last(), Some(Purpose::Goal { reason, .. }) if *reason == ChangeReason::NodesLost)
}

/// Asserts that `property` holds, but not with the mutant.
fn assert_kills(killed: ControlMutant, property: impl Fn() -> bool) {
    assert!(property());
    mutant::set(Some(killed));
    assert!(!property(), "{killed:?} survives");
    mutant::set(None);
}

#[test]
fn a_log_with_a_goal_and_a_placement_reaches_its_target_and_stays_there() {
    assert_kills(ControlMutant::ReconfiguredAtTarget, || {
        let mut cluster = TestCluster::new("majority", 7);
        set_goal(&mut cluster, Survive::Zone);
        cluster.place(&["r0", "r1"]);
        cluster.run(5);
        assert_eq!(voters(&cluster), 6);
        assert!(
            matches!(cluster.changes[0], Purpose::Members { .. }),
            "members come before the goal"
        );
        assert!(cluster.row().placement.expect("placed").met);
        assert_eq!(report(&cluster).derived_for, Some((Survive::Zone, "r0".to_owned())));
        is_idle(&mut cluster) && cluster.controller.blocker().is_none()
    });
}

#[test]
fn a_placement_that_keeps_the_members_is_fenced_once() {
    let mut cluster = TestCluster::new("majority", 3);
    cluster.place(&["r0"]);
    cluster.run(5);
    assert!(cluster.row().placement.expect("placed").met);
    assert_eq!(cluster.changes.len(), 1);
}

#[test]
fn a_learner_that_is_down_is_the_blocker_until_it_returns() {
    assert_kills(ControlMutant::BlockerUnpublished, || {
        let mut cluster = TestCluster::new("majority", 3);
        cluster.resize(4);
        cluster.down = vec![4];
        cluster.run(5);
        let blocker = cluster.controller.blocker().cloned();
        assert_eq!((cluster.own.newest.members().len(), voters(&cluster)), (4, 3));
        cluster.down.clear();
        cluster.run(5);
        assert_eq!((voters(&cluster), cluster.controller.blocker()), (4, None));
        blocker == Some(Blocker::MembersNotReady { nodes: vec![NodeId(4)] })
    });
}

#[test]
fn a_learner_is_added_while_a_promotion_waits_for_a_node_that_is_down() {
    let mut cluster = TestCluster::new("majority", 3);
    cluster.resize(4);
    cluster.down = vec![4];
    cluster.run(5);

    let mut proposal = cluster.default.newest.proposal().clone();
    proposal.members.push(quorum::Member {
        role: quorum::Role::Learner,
        incarnation: cluster.default.newest.next_incarnation(NodeId(5)),
        ..testing::configuration(1, "majority", 5).members()[4].clone()
    });
    let next = cluster.default.newest.followed_by(proposal).expect("safe");
    cluster.default.reconfigure(next);
    cluster.run(5);
    assert_eq!(cluster.row().newest().expect("listed").members().len(), 5);
    assert_eq!((cluster.changes.len(), voters(&cluster)), (2, 3));
    let blocker = Blocker::MembersNotReady { nodes: vec![NodeId(4)] };
    assert_eq!(cluster.controller.blocker(), Some(&blocker));

    cluster.down.clear();
    cluster.run(5);
    assert_eq!((voters(&cluster), cluster.controller.blocker()), (4, None));
}

#[test]
fn a_change_counts_neither_on_a_node_that_has_just_crashed_nor_on_one_in_maintenance() {
    let mut cluster = TestCluster::new("majority", 5);
    cluster.crashed = vec![2, 3];
    cluster.resize(3);
    cluster.run(5);
    let unavailable = vec![NodeId(2), NodeId(3)];
    assert_eq!(cluster.controller.blocker(), Some(&Blocker::NoQuorum { unavailable }));
    (cluster.crashed, cluster.in_maintenance) = (vec![2], vec![3]);
    cluster.run(5);
    assert_eq!(voters(&cluster), 5);
    cluster.in_maintenance.clear();
    cluster.run(5);
    assert_eq!(voters(&cluster), 3);
}

#[test]
fn a_log_adapts_while_its_proposal_to_default_hangs() {
    assert_kills(ControlMutant::AdaptationAwaitsCatalogue, || {
        let mut cluster = TestCluster::new("majority", 6);
        cluster.default_hangs = true;
        set_goal(&mut cluster, Survive::Zone);
        cluster.run(2);
        cluster.down = vec![2];
        cluster.run(6);
        cluster.controller.on_catalogue_outcome(Err("no quorum".to_owned()));
        cluster.step();
        assert!(matches!(
            cluster.controller.blocker(),
            Some(Blocker::CatalogueUnavailable { .. })
        ));
        has_adapted(&cluster)
    });
}

#[test]
fn a_blocked_change_of_members_holds_up_neither_the_goal_nor_adaptation() {
    let mut cluster = TestCluster::new("majority", 6);
    cluster.resize(7);
    cluster.down = vec![7];
    set_goal(&mut cluster, Survive::Zone);
    cluster.run(5);
    assert!(report(&cluster).derived_for.is_some());
    cluster.down.push(2);
    cluster.run(7);
    assert!(has_adapted(&cluster), "{:?}", cluster.changes);
    assert_eq!(
        report(&cluster).last_change.expect("reported").epoch,
        cluster.own.newest.epoch()
    );
}

#[test]
fn a_new_leader_keeps_the_losses_that_its_predecessor_reported() {
    let mut cluster = TestCluster::new("majority", 6);
    set_goal(&mut cluster, Survive::Zone);
    cluster.down = vec![2];
    cluster.run(8);
    assert_eq!(report(&cluster).lost, [NodeId(2)]);
    cluster.controller = LogController::new(ControllerTimings::default());
    assert!(is_idle(&mut cluster));
}

#[test]
fn a_goal_that_has_ended_before_the_barrier_causes_no_change() {
    let mut cluster = TestCluster::new("majority", 6);
    set_goal(&mut cluster, Survive::Zone);
    let barrier = cluster.run_until(|action| *action == Action::ReadBarrier);
    assert!(cluster.controller.is_changing_for_goal());
    cluster.own.propose(GoalCommand::End.encode());
    cluster.perform(barrier);
    assert!(is_idle(&mut cluster) && !cluster.controller.is_changing_for_goal());
}

#[test]
fn a_reconfiguration_stays_the_only_one_until_the_view_shows_its_outcome() {
    let mut cluster = TestCluster::new("majority", 6);
    cluster.resize(7);
    cluster.run_until(|action| matches!(action, Action::Reconfigure(_)));
    set_goal(&mut cluster, Survive::Zone);
    cluster.controller.step_down();
    assert!((0..30).all(|_| cluster.step().log.is_none()));
    cluster.controller.on_outcome(Outcome::Done);
    assert!((0..30).all(|_| cluster.step().log.is_none()));
}

#[test]
fn a_change_starts_over_after_a_rejected_command_or_a_lost_leadership() {
    for steps_down in [false, true] {
        let mut cluster = TestCluster::new("majority", 3);
        cluster.resize(4);
        cluster.run_until(|action| matches!(action, Action::Propose(_)));
        if steps_down {
            cluster.controller.step_down();
            cluster.controller.on_outcome(Outcome::Done);
        } else {
            cluster.controller.on_outcome(Outcome::Failed("outdated".to_owned()));
        }
        assert!(matches!(cluster.run_until(|_| true).log, Some(Action::PollVoters(_))));
    }
}

#[test]
fn a_sealed_keyspace_is_not_reconfigured_until_it_is_undeleted() {
    use storage::machine::{Command, KeyspaceChange};
    let seal = |sealed| Command::Keyspace(KeyspaceChange::Seal { sealed }).encode();
    assert_kills(ControlMutant::SealedReconfigured, || {
        let mut cluster = TestCluster::new("majority", 3);
        cluster.resize(4);
        let barrier = cluster.run_until(|action| *action == Action::CatalogueBarrier);
        cluster.own.propose(seal(true));
        cluster.perform(barrier);
        cluster.run(3);
        let has_waited = cluster.changes.is_empty() && cluster.controller.blocker() == Some(&Blocker::Deleting);
        cluster.own.propose(seal(false));
        cluster.run(3);
        has_waited && !cluster.changes.is_empty()
    });
}

#[test]
fn a_sealed_keyspace_has_a_blocker_without_a_pending_change() {
    use storage::machine::{Command, KeyspaceChange};
    let mut cluster = TestCluster::new("majority", 3);
    for sealed in [true, false] {
        cluster
            .own
            .propose(Command::Keyspace(KeyspaceChange::Seal { sealed }).encode());
        cluster.run(1);
        assert_eq!(cluster.controller.blocker(), sealed.then_some(&Blocker::Deleting));
    }
}

#[test]
fn a_member_change_needs_the_current_members_of_the_cluster() {
    assert_kills(ControlMutant::CatalogueBarrierSkipped, || {
        let mut cluster = TestCluster::new("majority", 3);
        cluster.resize(4);
        cluster.default_hangs = true;
        cluster.run(3);
        cluster.changes.is_empty()
    });
    let mut cluster = TestCluster::new("majority", 3);
    cluster.resize(4);
    cluster.run_until(|action| *action == Action::CatalogueBarrier);
    cluster.controller.on_outcome(Outcome::Failed("no leader".to_owned()));
    assert_eq!(cluster.step().log, None);
    assert!(matches!(
        cluster.controller.blocker(),
        Some(Blocker::CatalogueUnavailable { .. })
    ));
    let barrier = cluster.run_until(|action| *action == Action::CatalogueBarrier);
    cluster.resize(3);
    cluster.perform(barrier);
    cluster.run(3);
    assert_eq!(cluster.changes, []);
}

#[test]
fn a_target_that_needs_an_administrator_is_published_without_an_attempt() {
    for (system, nodes, survive, expected) in [
        ("counts 6/6", 5, None, "does not fit"),
        ("majority", 6, Some(Survive::Region), "cannot meet its goal"),
    ] {
        let mut cluster = TestCluster::new(system, 7);
        if let Some(survive) = survive {
            set_goal(&mut cluster, survive);
        }
        cluster.run(3);
        cluster.resize(nodes);
        assert!(is_idle(&mut cluster));
        let blocker = cluster.controller.blocker().expect("blocked");
        assert!(
            blocker.needs_administrator() && blocker.to_string().contains(expected),
            "{blocker}"
        );
    }
}

#[test]
fn a_follower_records_a_configuration_whose_leader_has_failed() {
    let mut cluster = TestCluster::new("majority", 3);
    cluster.resize(4);
    let change = cluster.run_until(|action| matches!(action, Action::Reconfigure(_)));
    cluster.perform(change);
    let (present, row, at) = (cluster.own.newest.clone(), cluster.row(), Duration::from_secs);
    let mut follower = LogController::new(ControllerTimings::default());
    assert!(follower.step_follower(at(0), &present, &row).is_some());
    assert_eq!(
        follower.step_follower(at(1), &present, &row),
        None,
        "one is outstanding"
    );
    follower.on_catalogue_outcome(Err("no quorum".to_owned()));
    assert_eq!(follower.step_follower(at(2), &present, &row), None, "it pauses");
    cluster
        .default
        .propose(follower.step_follower(at(3), &present, &row).expect("a retry"));
    follower.on_catalogue_outcome(Ok(()));
    assert_eq!(cluster.row().newest().as_ref(), Some(&present));
    assert!((4..9).all(|second| follower.step_follower(at(second), &present, &cluster.row()).is_none()));
}

#[test]
fn a_follower_records_configurations_for_a_leader_that_has_left_the_cluster() {
    let cluster = TestCluster::new("majority", 3).own.newest;
    let records = |node, leader: Option<u64>| {
        super::members::records_for_leader(NodeId(node), leader.map(NodeId), Some(&cluster))
    };
    assert!(records(1, None) && records(1, Some(4)));
    assert!(!records(1, Some(2)) && !records(4, Some(4)));
}

#[test]
fn a_move_waits_for_its_learners_and_for_the_acceptance_of_a_risk() {
    let mut cluster = TestCluster::new("majority", 3);
    cluster.resize(7);
    cluster.place(&["r2"]);
    cluster.run(3);
    let reason = cluster
        .controller
        .blocker()
        .expect("r2 has one node")
        .describe("orders");
    assert!(reason.contains("lose writes with one node. Add nodes"), "{reason}");
    cluster.down = vec![4, 5];
    cluster.place(&["r1"]);
    cluster.run(3);
    let nodes = vec![NodeId(4), NodeId(5)];
    assert_eq!(cluster.controller.blocker(), Some(&Blocker::MembersNotReady { nodes }));
}

#[test]
fn a_move_keeps_the_only_forwarder_until_the_links_work_again() {
    assert_kills(ControlMutant::FailedLinksIgnored, || {
        let mut cluster = TestCluster::new("majority", 7);
        let cuts: Vec<[u64; 2]> = (1..=3).flat_map(|one| (4..=6).map(move |other| [one, other])).collect();
        cluster.failed_links = crate::links::find_unusable(&crate::links::tests::reports(7, &cuts));
        cluster.place(&["r0", "r1"]);
        cluster.run(5);
        let has_waited =
            voters(&cluster) == 7 && matches!(cluster.controller.blocker(), Some(Blocker::LinkDown { .. }));
        cluster.failed_links.clear();
        cluster.run(5);
        assert_eq!((voters(&cluster), cluster.controller.blocker()), (6, None));
        has_waited
    });
}
