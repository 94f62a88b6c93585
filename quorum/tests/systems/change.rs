//! Configuration changes, and their description for administrators.

use quorum::latency::{LatencyPrediction, RoundTrips, predict};
use quorum::resilience::FailureDomain;
use quorum::{ChangeObstacle, Configuration, Epoch, Incarnation, MemberChange, NodeId, Proposal, Role};

use crate::common::{configuration, proposal};

const REGIONS: [&str; 5] = ["us", "us", "eu", "eu", "ap"];

fn next(change: impl FnOnce(&mut Proposal)) -> Configuration {
    let mut proposal = proposal(&REGIONS, "majority");
    proposal.epoch = Epoch(2);
    change(&mut proposal);
    Configuration::new(proposal).unwrap_or_else(|faults| panic!("{faults}"))
}

fn describe_changes(before: &Configuration, after: &Configuration) -> Vec<String> {
    let describe_changes = after.member_changes(before).into_iter();
    describe_changes
        .flat_map(|(member, describe_changes)| {
            describe_changes
                .into_iter()
                .map(move |fate| format!("{} {fate}", member.name))
        })
        .collect()
}

#[test]
fn every_changed_member_is_reported_once() {
    let before = configuration(&REGIONS, "majority");
    let after = next(|proposal| {
        proposal.members[1].role = Role::Learner;
        proposal.members[2].incarnation = Incarnation(2);
        proposal.members[2].role = Role::Learner;
        proposal.members[3].address = "elsewhere:7400".to_owned();
        proposal.members[3].zone = "eu-b".to_owned();
        let mut sixth = proposal.members[4].clone();
        (sixth.node, sixth.name) = (NodeId(6), "f".to_owned());
        (sixth.address, sixth.role) = ("10.0.0.6:7400".to_owned(), Role::Learner);
        proposal.members[4] = sixth;
    });
    assert_eq!(
        describe_changes(&before, &after),
        [
            "b becomes a learner",
            "c comes back with a new disk (incarnation 1 becomes 2)",
            "c becomes a learner",
            "d changes its zone, address",
            "e leaves",
            "f joins as learner",
        ]
    );
    assert!(describe_changes(&before, &before).is_empty());
    let back = before.member_changes(&after);
    assert!(
        back.iter()
            .any(|(_, describe_changes)| describe_changes.contains(&MemberChange::Promoted)),
        "{back:?}"
    );
}

#[test]
fn a_new_voter_must_catch_up_and_a_new_quorum_system_needs_no_catching_up() {
    let before = configuration(&REGIONS, "majority");
    assert_eq!(next(|_| {}).obstacles(&before), []);
    let wiped = next(|proposal| proposal.members[0].incarnation = Incarnation(2));
    let names: Vec<&str> = wiped
        .new_voters(&before)
        .iter()
        .map(|member| member.name.as_str())
        .collect();
    assert_eq!(names, ["a"]);
    assert_eq!(wiped.obstacles(&before), [], "the four others can commit without it");
    let three_wiped = next(|proposal| {
        for member in &mut proposal.members[..3] {
            member.incarnation = Incarnation(2);
        }
    });
    let newcomers = ["a", "b", "c"].map(str::to_owned).to_vec();
    assert_eq!(three_wiped.obstacles(&before), [ChangeObstacle::Unready { newcomers }]);
    let with_learner = Configuration::new({
        let mut proposal = proposal(&REGIONS, "majority");
        proposal.members[0].role = Role::Learner;
        proposal
    })
    .expect("four voters are fine");
    let promoted = next(|_| {});
    assert_eq!(promoted.new_voters(&with_learner).len(), 1);
    assert_eq!(
        promoted.obstacles(&with_learner),
        [],
        "only the running cluster knows whether it has caught up"
    );
}

#[test]
fn the_risk_of_one_disk_or_one_zone_is_a_named_obstacle() {
    let before = configuration(&REGIONS, "majority");
    for (system, domain, words) in [
        (
            "counts 5/1",
            FailureDomain::Node,
            "phase 2 quorum {a} lies within one node",
        ),
        (
            "counts 4/2",
            FailureDomain::Zone,
            "phase 2 quorum {a, b} lies within one zone",
        ),
    ] {
        let after = next(|proposal| proposal.system = system.parse().expect("good"));
        let obstacles = after.obstacles(&before);
        assert_eq!(after.risk(), Some(domain));
        let [ChangeObstacle::Risk { domain: found, .. }] = obstacles.as_slice() else {
            panic!("{obstacles:?}")
        };
        assert_eq!(*found, domain);
        assert!(obstacles[0].to_string().contains(words), "{}", obstacles[0]);
    }
    assert_eq!(before.risk(), None);
    let risky = configuration(&REGIONS, "counts 4/2");
    assert_eq!(
        next(|_| {}).obstacles(&risky),
        [],
        "reverting to a safe system is no risk"
    );
    let as_risky = next(|proposal| proposal.system = "grid regions each-row/rows".parse().expect("good"));
    let riskier = as_risky.obstacles(&risky);
    assert_eq!(riskier.len(), 1, "a row of one node is one disk: {riskier:?}");
    assert_eq!(
        next(|proposal| proposal.system = "counts 4/2".parse().expect("good")).obstacles(&risky),
        []
    );
}

#[test]
fn a_new_disk_gets_the_next_epoch_or_more_than_an_incarnation_that_is_ahead_of_it() {
    let now = next(|proposal| proposal.members[1].incarnation = Incarnation(7));
    let lives = [1, 2, 9].map(|node| now.next_incarnation(NodeId(node)).0);
    assert_eq!(lives, [3, 8, 3]);
}

#[test]
fn stale_repeated_and_backward_changes_are_rejected() {
    let before = next(|proposal| proposal.members[1].incarnation = Incarnation(3));
    let stale = next(|proposal| {
        proposal.alpha += 1;
        proposal.members[1].incarnation = Incarnation(2);
    });
    let texts: Vec<String> = stale.obstacles(&before).iter().map(ToString::to_string).collect();
    for part in [
        "epoch 2 does not follow the newest epoch, 2",
        "alpha is fixed at 16",
        "b is in incarnation 3; it cannot return to incarnation 2",
    ] {
        assert!(texts.iter().any(|text| text.contains(part)), "{part}: {texts:?}");
    }
    assert_eq!(texts.len(), 3, "{texts:?}");
}

/// Returns round trips of 80 ms between us and eu, 200 ms between us and ap, 120 ms between eu and ap, and 1 ms within
/// a region.
fn round_trips(configuration: &Configuration) -> RoundTrips {
    let mut round_trips = RoundTrips::default();
    let members = configuration.members();
    // Record each round trip in one direction only, as happens when some nodes do not report their measurements.
    for (position, from) in members.iter().enumerate() {
        for to in &members[position + 1..] {
            let millis = match (from.region.as_str(), to.region.as_str()) {
                ("us", "eu") => 80,
                ("us", "ap") => 200,
                ("eu", "ap") => 120,
                _ => 1,
            };
            round_trips.record(from, to, millis * 1000);
        }
    }
    round_trips
}

#[test]
fn commits_and_elections_are_predicted_for_each_region_from_what_was_measured() {
    let counts = configuration(&REGIONS, "counts 4/2");
    let round_trips = round_trips(&counts);
    let told = |configuration: &Configuration| -> Vec<(String, u64, Option<u64>, Option<u64>)> {
        let predictions = predict(configuration, &round_trips).into_iter();
        predictions
            .map(
                |LatencyPrediction {
                     region,
                     leader,
                     commit,
                     election,
                 }| (region, leader.0, commit, election),
            )
            .collect()
    };
    // A phase 1 quorum of four is us and eu for a leader in either of them, and spans all regions for a leader in ap.
    assert_eq!(
        told(&counts),
        [
            ("us".to_owned(), 1, Some(1_000), Some(160_000)),
            ("eu".to_owned(), 3, Some(1_000), Some(160_000)),
            ("ap".to_owned(), 5, Some(120_000), Some(400_000)),
        ]
    );
    let majority = configuration(&REGIONS, "majority");
    assert_eq!(told(&majority)[0], ("us".to_owned(), 1, Some(80_000), Some(160_000)));
    // A node without a measurement gets the round trip of its region.
    let wider = configuration(&["us", "us", "eu", "eu", "ap", "ap"], "counts 2/5");
    assert_eq!(told(&wider)[0].2, Some(200_000));
    assert_eq!(told(&wider)[2].2, Some(200_000));
    // A region without a measurement is unknown.
    let strange = configuration(&["mars", "us", "eu"], "majority");
    assert_eq!(predict(&strange, &RoundTrips::default())[0].commit, None);
}

#[test]
fn a_learner_with_a_new_disk_catches_up_before_it_votes() {
    let before = next(|proposal| proposal.members[4].role = Role::Learner);
    let mut wanted = before.proposal().clone();
    wanted.epoch = Epoch(3);
    (wanted.members[4].incarnation, wanted.members[4].role) = (Incarnation(3), Role::Voter);
    let goal = Configuration::new(wanted).expect("safe");
    let first = before.next_step_towards(&goal).expect("safe");
    let fifth = &first.members()[4];
    assert_eq!((fifth.incarnation, fifth.role), (Incarnation(3), Role::Learner));
    assert!(first.next_step_towards(&goal).expect("safe").is_same(&goal));
}
