//! Systems that are derived from survival goals, checked by enumeration and against systems worked out by hand.

use quorum::goal::{GoalError, SurvivalGoal, Survive};
use quorum::latency::{RoundTrips, commit_cost};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeSet, Phase, QuorumSystem, Role};

use crate::common;
use crate::common::goal::{cluster, goal, nodes, round_trips, with_system};

const GOALS: [Survive; 2] = [Survive::Zone, Survive::Region];

fn derive(sizes: &[usize], survive: Survive, lost: NodeSet) -> Result<Configuration, GoalError> {
    let members = cluster(sizes);
    let system = goal(survive).derive(&members, &nodes(lost), None, &round_trips(&members, 0))?;
    Ok(with_system(&members, system))
}

fn works(configuration: &Configuration, up: NodeSet) -> bool {
    configuration.is_phase1_quorum(up) && configuration.is_phase2_quorum(up)
}

fn assert_meets_goal(configuration: &Configuration, survive: Survive) {
    let (all, system) = (configuration.universe(), configuration.spec());
    assert_eq!(configuration.rule(Phase::Two).leaves(), all, "{system}");
    for domain in configuration.units(survive.domain()) {
        assert!(works(configuration, all.minus(domain.members)), "{system}: {domain:?}");
        assert!(!configuration.is_phase2_quorum(domain.members), "{system}: {domain:?}");
    }
}

#[test]
fn five_nodes_get_the_expected_weights() {
    for (survive, lost, expected) in [
        (Survive::Zone, "", "weighted 4/4 of (1=2, 2=2, 3, 4, 5)"),
        (Survive::Zone, "e", "weighted 4/4 of (1=2, 2=2, 3, 4, 5)"),
        (Survive::Zone, "cd", "weighted 6/6 of (1=3, 2=3, 3, 4, 5=3)"),
        (Survive::Zone, "b", "weighted 6/6 of (1=4, 2, 3=2, 4=2, 5=2)"),
        (Survive::Region, "", "majority"),
        (Survive::Region, "cd", "weighted 5/5 of (1=2, 2=2, 3, 4, 5=3)"),
    ] {
        let derived = derive(&[2, 2, 1], survive, common::set(lost)).expect("possible");
        assert_eq!(derived.spec().to_string(), expected, "{survive} without {lost:?}");
    }
}

#[test]
fn the_goal_holds_for_the_full_membership_whichever_nodes_are_lost() {
    for sizes in [[2, 2, 1], [2, 2, 2], [3, 3, 3]] {
        let everyone = with_system(&cluster(&sizes), quorum::SystemSpec::Majority);
        let all = everyone.universe();
        for (survive, lost) in GOALS
            .iter()
            .flat_map(|goal| (0..=all.bits()).map(move |lost| (*goal, lost)))
        {
            let (lost, domains) = (NodeSet::from_bits(lost), everyone.units(survive.domain()));
            let up = all.minus(lost);
            let remaining = domains.iter().filter(|domain| !domain.members.is_disjoint(up));
            // A quorum within one domain would violate the goal. Two domains are always enough.
            match (derive(&sizes, survive, lost), remaining.count()) {
                (Ok(derived), 2..) => {
                    assert_meets_goal(&derived, survive);
                    assert!(works(&derived, up), "{} without {lost:?}", derived.spec());
                }
                (Err(GoalError::TooManyLost { .. }), 0 | 1) => {}
                other => panic!("{sizes:?}, {survive}, without {lost:?}: {other:?}"),
            }
        }
    }
}

#[test]
fn a_new_leader_finds_lost_nodes_for_which_the_system_stays() {
    for (sizes, survive) in [[2, 2, 1], [2, 2, 2]]
        .into_iter()
        .flat_map(|sizes| GOALS.map(|goal| (sizes, goal)))
    {
        let members = cluster(&sizes);
        let usual = derive(&sizes, survive, NodeSet::EMPTY).expect("possible");
        for lost in (0..1 << members.len()).map(NodeSet::from_bits) {
            let Ok(derived) = derive(&sizes, survive, lost) else {
                continue;
            };
            let trips = round_trips(&members, lost.bits());
            let inferred = goal(survive).adapted_for(&derived, &trips);
            assert!(inferred.is_empty() || inferred == nodes(lost), "{}", derived.spec());
            assert!(inferred.is_empty() || derived != usual, "{}", derived.spec());
            let again = goal(survive).derive(&members, &inferred, Some(derived.spec()), &trips);
            assert_eq!(again.as_ref(), Ok(derived.spec()), "{survive} without {lost:?}");
        }
    }
}

#[test]
fn commits_wait_for_the_nearest_region_that_the_goal_allows() {
    for (sizes, survive, expected) in [
        (&[3, 3, 3][..], Survive::Zone, 0),
        (&[3, 3, 3], Survive::Region, 1),
        (&[1, 2, 2], Survive::Zone, 1),
        (&[1, 1, 1, 1, 1], Survive::Region, 1),
        (&[7, 1, 1], Survive::Region, 1),
        (&[3], Survive::Zone, 0),
        (&[22, 21, 21], Survive::Zone, 0),
        (&[4; 16], Survive::Region, 1),
        (&[1; 64], Survive::Region, 1),
    ] {
        let derived = derive(sizes, survive, NodeSet::EMPTY).expect("possible");
        assert_meets_goal(&derived, survive);
        let regions = (0..).zip(sizes).flat_map(|(region, size)| vec![region; *size]);
        let farthest = commit_cost(&derived, Phase::Two, 0, &regions.collect::<Vec<u64>>());
        assert_eq!(farthest, Some(expected), "{sizes:?}, {survive}: {}", derived.spec());
    }
}

#[test]
fn large_and_uneven_clusters_adapt_to_the_loss_of_a_region() {
    for sizes in [&[22, 21, 21][..], &[7, 1, 1], &[3, 4, 1, 2]] {
        let lost: NodeSet = (sizes[0]..sizes[0] + sizes[1]).map(|index| index as u8).collect();
        for survive in GOALS {
            let derived = derive(sizes, survive, lost).expect("two regions remain");
            assert_meets_goal(&derived, survive);
            assert!(works(&derived, derived.universe().minus(lost)), "{}", derived.spec());
        }
    }
}

#[test]
fn three_nodes_at_home_commit_there_without_one_of_them() {
    let derived = derive(&[3, 3, 3], Survive::Zone, NodeSet::EMPTY).expect("possible");
    assert!(derived.is_phase2_quorum(common::set("bc")), "{}", derived.spec());
}

#[test]
fn a_zone_with_most_of_the_voters_is_survived() {
    let mut members = cluster(&[7]);
    members[..5].iter_mut().for_each(|member| member.zone = "large".into());
    let system = goal(Survive::Zone).derive(&members, &[], None, &RoundTrips::default());
    assert_meets_goal(&with_system(&members, system.expect("possible")), Survive::Zone);
}

#[test]
fn jitter_does_not_replace_the_present_system_but_a_much_nearer_region_does() {
    let members = cluster(&[1; 5]);
    let measure = |second: u64, third: u64| {
        let mut trips = RoundTrips::default();
        for (to, millis) in members[1..].iter().zip([second, third, 200, 200]) {
            trips.record(&members[0], to, millis * 1000);
        }
        trips
    };
    let derive = |present, trips| goal(Survive::Region).derive(&members, &[], present, &trips);
    let first = derive(None, measure(70, 72)).expect("possible");
    assert_ne!(derive(None, measure(78, 70)).as_ref(), Ok(&first));
    assert_eq!(derive(Some(&first), measure(78, 70)).as_ref(), Ok(&first));
    assert_eq!(derive(Some(&first), RoundTrips::default()).as_ref(), Ok(&first));
    assert_ne!(derive(Some(&first), measure(70, 30)).as_ref(), Ok(&first));
}

#[test]
fn a_present_system_that_misses_the_goal_or_a_member_is_replaced() {
    let members = cluster(&[2, 2, 1]);
    for present in [
        "counts 4/2",
        "counts 2/2",
        "counts 9/9",
        "weighted 4/4 of (1=2, 2=2, 3, 4, 5)",
        "weighted 2/2 of (1, 3, 5)",
        "weighted 3/3 of (1, 2, 3, 4, 6)",
    ] {
        let present = present.parse().expect("valid");
        let derived = goal(Survive::Region).derive(&members, &[], Some(&present), &round_trips(&members, 0));
        assert_eq!(derived.expect("possible").to_string(), "majority", "{present}");
    }
}

#[test]
fn without_a_home_only_survival_counts_and_learners_have_no_weight() {
    let mut members = cluster(&[2, 2, 2]);
    members[5].role = Role::Learner;
    let anywhere = SurvivalGoal {
        home: None,
        ..goal(Survive::Zone)
    };
    let system = anywhere.derive(&members, &[], None, &RoundTrips::default());
    let derived = with_system(&members, system.expect("possible"));
    assert_eq!(
        derived
            .tolerance(Phase::One, FailureDomain::Node)
            .expect("few")
            .survives,
        2
    );
    assert!(goal(Survive::Region).is_met_by(&derived));
}

#[test]
fn a_goal_that_cannot_be_met_is_refused_with_the_next_step() {
    let changed = |change: fn(&mut Member)| {
        let mut members = cluster(&[2, 2, 1]);
        members[2..].iter_mut().for_each(change);
        members
    };
    let elsewhere = SurvivalGoal {
        home: Some("mars".into()),
        ..goal(Survive::Zone)
    };
    for (goal, members, expected) in [
        (
            goal(Survive::Region),
            cluster(&[3, 3]),
            "only in r0 and r1: add a voter",
        ),
        (goal(Survive::Zone), cluster(&[2]), "needs voters in 3 zones"),
        (
            goal(Survive::Zone),
            changed(|member| member.zone = member.region.clone()),
            "none for c, d: give each a zone",
        ),
        (
            goal(Survive::Region),
            changed(|member| member.role = Role::Acceptor),
            "may lead is in region r0",
        ),
        (elsewhere, cluster(&[2, 2, 1]), "choose one of r0, r1, r2 as the home"),
    ] {
        let refused = goal.check(&members).expect_err(expected).to_string();
        assert!(refused.contains(expected), "{refused}");
    }
    assert_eq!("zone".parse(), Ok(Survive::Zone));
    assert!(matches!(
        "node".parse::<Survive>(),
        Err(GoalError::UnknownDomain { .. })
    ));
}
