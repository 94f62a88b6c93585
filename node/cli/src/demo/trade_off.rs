//! The fault tolerance and durability that a quorum system gives up, compared with another.

use quorum::resilience::FailureDomain;
use quorum::{Configuration, NodeSet, Phase, QuorumSystem};

/// Returns a sentence for each way in which `after` is weaker than `before`. Both have the same voters, which may all
/// lead.
pub(super) fn given_up(before: &Configuration, after: &Configuration, leader_region: &str) -> Vec<String> {
    let mut sentences = Vec::new();
    for region in after.units(FailureDomain::Region) {
        let (name, left) = (&region.name, after.universe().minus(region.members));
        if !survives(before, left) || survives(after, left) {
            continue;
        }
        sentences.push(if name == leader_region {
            format!("Losing {name}, the leader's region, stops the cluster.")
        } else if after.is_phase2_quorum(left) {
            format!("While {name} is down, no new leader can be elected.")
        } else {
            format!("Losing {name} stops the cluster.")
        });
    }

    let known = before.hazards_of(FailureDomain::Region);
    for hazard in after.hazards_of(FailureDomain::Region) {
        if known.iter().all(|known| known.unit != hazard.unit) {
            let name = hazard.unit.name;
            sentences.push(format!("Losing the disks in {name} can lose acknowledged writes."));
        }
    }
    if before.hazards_of(FailureDomain::Node).is_empty() && !after.hazards_of(FailureDomain::Node).is_empty() {
        sentences.push("Losing a single disk can lose acknowledged writes.".to_owned());
    }

    if let Some((before, after)) = tolerated_nodes(before).zip(tolerated_nodes(after))
        && after < before
    {
        sentences.push(match after {
            0 => "Losing a single node can stop the cluster.".to_owned(),
            1 => format!("The cluster survives the loss of any 1 node instead of any {before}."),
            _ => format!("The cluster survives the loss of any {after} nodes instead of any {before}."),
        });
    }
    sentences
}

fn survives(configuration: &Configuration, left: NodeSet) -> bool {
    configuration.is_phase1_quorum(left) && configuration.is_phase2_quorum(left)
}

/// Returns the number of arbitrary nodes whose loss both phases survive, if there are few enough quorums to compute it.
fn tolerated_nodes(configuration: &Configuration) -> Option<u32> {
    let tolerated = |phase| Some(configuration.tolerance(phase, FailureDomain::Node).ok()?.survives);
    Some(tolerated(Phase::One)?.min(tolerated(Phase::Two)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::testing::cluster;

    fn compared_with_majority(system: &str) -> Vec<String> {
        let places = "us us eu eu ap";
        given_up(&cluster("majority", places), &cluster(system, places), "us")
    }

    #[test]
    fn weights_give_up_the_leaders_region() {
        assert_eq!(
            compared_with_majority("weighted 4/4 of (1=2, 2=2, 3, 4, 5)"),
            [
                "Losing us, the leader's region, stops the cluster.",
                "Losing the disks in us can lose acknowledged writes.",
                "The cluster survives the loss of any 1 node instead of any 2.",
            ]
        );
    }

    #[test]
    fn each_system_gives_up_something_else() {
        for (system, expected) in [
            ("counts 4/2", "While eu is down, no new leader can be elected."),
            ("counts 5/1", "Losing a single disk can lose acknowledged writes."),
            ("grid regions rows/each-row", "Losing eu stops the cluster."),
            (
                "grid regions rows/each-row",
                "Losing a single node can stop the cluster.",
            ),
        ] {
            let sentences = compared_with_majority(system);
            assert!(sentences.iter().any(|it| it == expected), "{system}: {sentences:?}");
        }
        assert!(compared_with_majority("counts 3/3").is_empty());
    }
}
