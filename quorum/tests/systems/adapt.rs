//! When leaders change the weights, on five nodes: `a` and `b` at home, `c` and `d` in a second region, `e` in a third.

use std::time::Duration;

use quorum::goal::{AdaptTimings, ChangeReason, GoalController, Presence, SurvivalGoal, Survive};
use quorum::{Configuration, NodeId, NodeSet, QuorumSystem};

use crate::common::goal::{cluster, goal, nodes, round_trips, with_system};
use crate::common::set;

/// A log whose changes take effect at once. The first running node leads, and a node that stops loses its memory.
struct Log {
    goal: SurvivalGoal,
    configuration: Configuration,
    controllers: Vec<GoalController>,
    maintenance: NodeSet,
    second: u64,
    /// The second and the reason of each change.
    changes: Vec<(u64, ChangeReason)>,
}

impl Log {
    fn new(goal: SurvivalGoal) -> Log {
        let members = cluster(&[2, 2, 1]);
        let system = goal.derive(&members, &[], None, &round_trips(&members, 0));
        Log {
            goal,
            configuration: with_system(&members, system.expect("possible")),
            controllers: vec![GoalController::new(AdaptTimings::default()); 5],
            maintenance: NodeSet::EMPTY,
            second: 0,
            changes: Vec::new(),
        }
    }

    fn run(&mut self, seconds: u64, stopped: &str) {
        let stopped = set(stopped);
        let leader = NodeSet::first(5).minus(stopped).iter().next().expect("a node runs");
        for (index, controller) in (0..).zip(&mut self.controllers) {
            if stopped.contains(index) {
                *controller = GoalController::new(AdaptTimings::default());
            } else if index != leader {
                controller.step_down();
            }
        }
        let (maintenance, stopped) = (nodes(self.maintenance), nodes(stopped));
        let presence = |node: NodeId| match node {
            _ if maintenance.contains(&node) => Presence::Maintenance,
            _ if stopped.contains(&node) => Presence::Silent,
            _ => Presence::Voting,
        };
        for _ in 0..seconds {
            let trips = round_trips(self.configuration.members(), self.second);
            let (now, controller) = (
                Duration::from_secs(self.second),
                &mut self.controllers[usize::from(leader)],
            );
            let change = controller.step(now, &self.goal, &self.configuration, presence, &trips);
            if let Some(change) = change.expect("the members can meet the goal") {
                assert_eq!(change.configuration.obstacles(&self.configuration), []);
                assert!(self.goal.is_met_by(&change.configuration));
                self.configuration = change.configuration;
                self.changes.push((self.second, change.reason));
            }
            self.second += 1;
        }
    }

    fn works_with(&self, up: &str) -> bool {
        self.configuration.is_phase1_quorum(set(up)) && self.configuration.is_phase2_quorum(set(up))
    }
}

#[test]
fn the_loss_of_a_region_and_ten_seconds_later_of_the_leader_is_survived() {
    for survive in [Survive::Zone, Survive::Region] {
        let mut log = Log::new(goal(survive));
        let usual = log.configuration.clone();
        assert!(!log.works_with("be"));
        log.run(10, "cd");
        assert!(log.works_with("be"), "{}", log.configuration.spec());
        log.run(60, "acd");
        assert!(log.works_with("be"), "{}", log.configuration.spec());
        log.run(60, "");
        assert_eq!(
            log.changes,
            [(5, ChangeReason::NodesLost), (100, ChangeReason::NodesBack)]
        );
        assert!(log.configuration.is_same(&usual));
    }
}

#[test]
fn a_node_that_stops_every_twenty_seconds_causes_at_most_two_changes() {
    for survive in [Survive::Zone, Survive::Region] {
        // `a` leads whenever it runs, each time without any memory.
        for (node, down) in ["a", "b", "c", "e"]
            .into_iter()
            .flat_map(|node| [(node, 3), (node, 10)])
        {
            let mut log = Log::new(goal(survive));
            for _ in 0..30 {
                log.run(down, node);
                log.run(20 - down, "");
            }
            log.run(60, "");
            let most = if down < 5 { 0 } else { 2 };
            assert!(log.changes.len() <= most, "{survive}, {node}: {:?}", log.changes);
            assert_eq!(log.goal.adapted_for(&log.configuration, &Default::default()), []);
        }
    }
}

#[test]
fn each_relapse_doubles_the_wait_until_the_node_has_been_stable_for_ten_minutes() {
    let mut log = Log::new(goal(Survive::Zone));
    for (wait, stable) in [(30, 1), (60, 1), (120, 1), (240, 1), (480, 1), (600, 601), (30, 1)] {
        log.run(10, "b");
        let returned = log.second;
        log.run(wait + stable, "");
        assert_eq!(log.changes.last(), Some(&(returned + wait, ChangeReason::NodesBack)));
    }
}

#[test]
fn nodes_that_fail_and_return_a_moment_apart_cause_one_change_each_way() {
    let mut log = Log::new(goal(Survive::Zone));
    log.run(2, "c");
    log.run(18, "cd");
    log.run(2, "d");
    log.run(60, "");
    assert_eq!(
        log.changes,
        [(7, ChangeReason::NodesLost), (52, ChangeReason::NodesBack)]
    );
}

#[test]
fn no_change_is_proposed_without_both_quorums_of_the_present_system() {
    let mut log = Log::new(goal(Survive::Zone));
    log.configuration = with_system(log.configuration.members(), "counts 4/2".parse().expect("valid"));
    // `a` and `b` can still commit, but a change would need an election quorum.
    log.run(60, "cd");
    assert_eq!(log.changes, []);
    assert_eq!(log.controllers[0].lost(), nodes(set("cd")));
}

#[test]
fn no_change_is_proposed_without_both_quorums_of_the_next_system() {
    let mut log = Log::new(goal(Survive::Zone));
    log.run(10, "cd");
    log.goal.adapt = false;
    // The usual weights would leave `b` and `e` without a quorum.
    log.run(60, "acd");
    assert_eq!(log.changes, [(5, ChangeReason::NodesLost)]);
    log.run(1, "cd");
    assert_eq!(log.changes[1..], [(70, ChangeReason::Goal)]);
}

#[test]
fn maintenance_starts_no_change() {
    let mut log = Log::new(goal(Survive::Zone));
    log.maintenance = set("a");
    log.run(120, "a");
    assert_eq!(log.changes, []);
}

#[test]
fn without_adapting_only_the_goal_changes_the_system() {
    let mut log = Log::new(SurvivalGoal {
        adapt: false,
        ..goal(Survive::Zone)
    });
    log.run(60, "cd");
    assert_eq!(log.controllers[0].lost(), []);
    log.goal.home = Some("r1".into());
    log.run(60, "");
    assert_eq!(log.changes, [(60, ChangeReason::Goal)]);
    assert!(log.configuration.is_phase2_quorum(set("cd")));
}

#[test]
fn returned_nodes_count_early_if_the_next_loss_would_stop_the_log() {
    // `b` fails after, during and before the outage of the second region.
    for outages in [["cd", "", "b"], ["cd", "bcd", "b"], ["b", "bcd", "b"]] {
        for survive in [Survive::Zone, Survive::Region] {
            let mut log = Log::new(goal(survive));
            for stopped in outages {
                log.run(9, stopped);
            }
            for up in ["acd", "ace", "ade", "cde"] {
                let system = log.configuration.spec();
                assert!(log.works_with(up), "{survive}, {outages:?}: {up} in {system}");
            }
        }
    }
}

#[test]
fn an_unstable_node_that_is_not_needed_keeps_its_delay_while_another_is_lost() {
    let mut log = Log::new(goal(Survive::Zone));
    for _ in 0..10 {
        log.run(10, "cd");
        log.run(10, "c");
    }
    assert_eq!(log.changes, [(5, ChangeReason::NodesLost)]);
}
