use quorum::{Incarnation, Role};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn remote_reluctance() -> u32 {
    base_reluctance(0, "eu", "us")
}

fn members() -> Vec<Member> {
    let member = |(node, region): (u64, &str)| Member {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
        region: region.to_owned(),
        zone: region.to_owned(),
        address: String::new(),
        client_url: String::new(),
        role: Role::Voter,
    };
    (1..).zip(["us", "us", "eu"]).map(member).collect()
}

/// Returns the view of node 1.
fn view<'a>(members: &'a [Member], home: &'a str, leader: u64) -> LeadershipView<'a> {
    LeadershipView {
        node: NodeId(1),
        region: "us",
        configured_reluctance: 0,
        condition: NodeCondition::default(),
        leader: Some(NodeId(leader)),
        home,
        members: members.iter().collect(),
        cluster: &[],
        is_default: false,
    }
}

#[test]
fn each_reason_outranks_the_earlier_ones_even_in_the_home_region() {
    let (members, mut controller) = (members(), LeadershipController::new(SECOND, "us"));
    let (mut view, mut highest) = (view(&members, "us", 1), base_reluctance(1000, "eu", "us"));
    view.condition.speed = Speed::Slow {
        replacement_reluctance: highest,
    };
    let mut step = |view: &LeadershipView| {
        let actions = controller.step(SECOND, view);
        assert!(actions.reluctance > Some(highest), "{actions:?}");
        highest = actions.reluctance.unwrap_or_default();
        actions.transfer
    };
    assert_eq!(step(&view), Some(TransferReason::Slow));
    (view.condition.speed, view.condition.has_permit) = (Speed::Normal, true);
    assert_eq!(step(&view), None);
    view.condition.is_draining = true;
    assert_eq!(step(&view), Some(TransferReason::Drained));
    view.condition.is_removed = true;
    assert_eq!(step(&view), Some(TransferReason::Removed));
}

#[test]
fn a_slow_follower_stays_reluctant_until_it_has_recovered() {
    let (members, mut controller) = (members(), LeadershipController::new(SECOND, "us"));
    let (mut view, slow) = (
        view(&members, "us", 3),
        Speed::Slow {
            replacement_reluctance: 4,
        },
    );
    for (speed, reluctance) in [(slow, Some(5)), (Speed::Recovering, None), (Speed::Normal, Some(0))] {
        view.condition.speed = speed;
        let actions = controller.step(SECOND, &view);
        assert_eq!((actions.reluctance, actions.transfer), (reluctance, None));
    }
}

#[test]
fn a_new_home_causes_transfers_until_a_leader_has_been_there() {
    let members = members();
    let transfers = |leaders: &[u64]| {
        let mut controller = LeadershipController::new(SECOND, "us");
        let seconds = (0..).zip(leaders).filter_map(|(second, leader)| {
            let actions = controller.step(SECOND * second, &view(&members, "eu", *leader));
            actions.transfer.map(|_| second)
        });
        seconds.collect::<Vec<u32>>()
    };
    assert_eq!(transfers(&[1, 1, 1, 3, 1]), [1, 2]);
    assert_eq!(transfers(&[2, 2, 1]), [2]);
    assert_eq!(transfers(&[1; 20]).last(), Some(&NEW_HOME_INTERVALS));
}

#[test]
fn only_the_leader_replaces_a_home_without_members() {
    let members = members();
    assert_eq!(view(&members, "eu", 1).replacement_home(), None);
    assert_eq!(view(&members, "ap", 2).replacement_home(), None);
    let mut view = view(&members, "ap", 1);
    assert_eq!(view.replacement_home(), Some("us"));
    view.is_default = true;
    assert_eq!(view.replacement_home(), Some(""));
}

#[test]
fn a_move_keeps_a_home_whose_nodes_have_not_joined_yet() {
    let members = members();
    let mut view = view(&members[..2], "eu", 1);
    view.cluster = &members;
    assert_eq!(view.replacement_home(), None);
}

#[test]
fn a_replaced_disk_is_removed() {
    let mut members = members();
    let disk = MemberId::of(&members[0]);
    assert!(!is_removed(disk, &members, false) && is_removed(disk, &members, true));
    members[0].incarnation = Incarnation(2);
    assert!(is_removed(disk, &members, false));
}

#[test]
fn a_leader_with_a_full_disk_transfers_even_out_of_the_home_region() {
    let (members, mut controller) = (members(), LeadershipController::new(SECOND, "us"));
    let mut view = view(&members, "us", 1);
    view.condition.is_disk_full = true;
    let actions = controller.step(SECOND, &view);
    assert!(actions.reluctance > Some(base_reluctance(1000, "eu", "us")));
    assert_eq!(actions.transfer, Some(TransferReason::DiskFull));
}

#[test]
fn successors_wait_only_for_a_home_region_with_another_possible_leader() {
    let mut members = members();
    for (leader, home, expected) in [(1, "us", 0), (1, "eu", 0), (3, "", 0), (3, "eu", remote_reluctance())] {
        assert_eq!(
            Successors::of(NodeId(leader), &members, home, |_| 0).min_reluctance(),
            expected
        );
    }
    members[1].role = Role::Learner;
    assert_eq!(
        Successors::of(NodeId(1), &members, "us", |_| 0).min_reluctance(),
        remote_reluctance()
    );
}

#[test]
fn successors_do_not_wait_for_the_reluctance_that_all_of_them_have_configured() {
    let (mut members, configured) = (members(), |node: NodeId| if node.0 < 3 { 0 } else { 6 });
    assert_eq!(Successors::of(NodeId(1), &members, "", configured).min_reluctance(), 0);
    members[1].role = Role::Learner;
    for (home, expected) in [("", 6), ("us", remote_reluctance() + 6)] {
        let successors = Successors::of(NodeId(1), &members, home, configured);
        assert_eq!(successors.min_reluctance(), expected);
        assert_eq!(successors.min_reluctance_after_silence(NodeId(3)), expected);
    }
}

#[test]
fn other_regions_wait_at_most_two_steps_for_the_region_of_a_silent_leader() {
    for (remote, expected) in [(1, 0), (2, 0), (6, 4)] {
        let successors = Successors::of(NodeId(1), &members(), "", |node| if node.0 < 3 { 0 } else { remote });
        assert_eq!(successors.min_reluctance_after_silence(NodeId(3)), expected);
        assert_eq!(successors.min_reluctance_after_silence(NodeId(2)), 0);
    }
}
