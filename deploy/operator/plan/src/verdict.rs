//! Turns the nodes' verdict over all keyspaces (`GET /v1/verdict`) into conditions.

use serde::Deserialize;

use crate::ClusterState;
use crate::health::{self, Condition};
use crate::keyspace::KeyspaceListing;

const NO_VERDICT: &str = "the nodes give no verdict over all keyspaces: they may be starting";

/// The fields of the verdict that the operator uses.
#[derive(Clone, Debug, Deserialize)]
pub struct Verdict {
    state: Outcome,
    summary: String,
    tolerance: Option<Tolerance>,
    keyspaces: Vec<KeyspaceVerdict>,
}

#[derive(Clone, Debug, Deserialize)]
struct KeyspaceVerdict {
    name: String,
    state: Outcome,
    cause: Option<String>,
    tolerance: Option<Tolerance>,
    can_elect: Option<bool>,
    goal: Option<Outcome>,
    erased: Option<Outcome>,
}

#[derive(Copy, Clone, Debug, Deserialize)]
struct Tolerance {
    nodes: u32,
    regions: u32,
}

/// Whether a keyspace works, or meets a requirement.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Deserialize)]
enum Outcome {
    #[serde(rename = "working", alias = "met")]
    Holds,
    #[serde(rename = "stopped", alias = "unmet")]
    Fails,
    #[serde(other)]
    Unknown,
}

/// Returns how many more nodes every keyspace can lose, and the conditions `KeyspacesReady`, `CanElect` and
/// `SurvivesRegion`. Without a verdict, only the keyspaces with a replica in this region are known.
#[must_use]
pub fn cluster_health(
    verdict: Option<&Verdict>,
    synod: &ClusterState,
    listed: &[KeyspaceListing],
) -> (Option<u32>, [Condition; 3]) {
    if let Some(verdict) = verdict {
        return verdict.cluster_health();
    }
    let mut served = listed.iter().filter(|listed| listed.deleted.is_none());
    let knows_all = served.all(|listed| synod.keyspaces().any(|log| log.name == listed.name));
    let [elects, survives] = health::resilience(synod).map(|condition| {
        if condition.holds && !knows_all {
            Condition::unknown(condition.kind, "NoVerdict", NO_VERDICT)
        } else {
            condition
        }
    });
    let ready = Condition::unknown("KeyspacesReady", "NoVerdict", NO_VERDICT);
    (health::spare(synod).filter(|_| knows_all), [ready, elects, survives])
}

/// Returns a keyspace's conditions `Ready` and, where they apply, `GoalMet` and `Erased`. `ready` says whether its log
/// commits.
#[must_use]
pub fn keyspace_health(verdict: Option<&Verdict>, listed: &KeyspaceListing, ready: Condition) -> Vec<Condition> {
    let mut keyspaces = verdict.into_iter().flat_map(|verdict| &verdict.keyspaces);
    let Some(keyspace) = keyspaces.find(|keyspace| keyspace.name == listed.name) else {
        let kinds = [
            listed.goal.as_ref().map(|_| "GoalMet"),
            listed.placement.as_ref().map(|_| "Erased"),
        ];
        let unknown = kinds
            .into_iter()
            .flatten()
            .map(|kind| Condition::unknown(kind, "NoVerdict", NO_VERDICT));
        return [ready].into_iter().chain(unknown).collect();
    };
    let ready = if ready.holds && keyspace.state == Outcome::Fails {
        Condition::new("Ready", false, "Stopped", keyspace.cause.clone().unwrap_or_default())
    } else {
        ready
    };
    let condition = |kind, outcome, unmet: &str, unknown: &str| match outcome {
        Outcome::Holds => Condition::new(kind, true, "Met", ""),
        Outcome::Fails => Condition::new(kind, false, "Unmet", unmet),
        Outcome::Unknown => Condition::unknown(kind, "NoReport", unknown),
    };
    let goal = keyspace.goal.map(|goal| {
        let unmet = "the nodes' current labels and disks do not meet the goal";
        condition("GoalMet", goal, unmet, "no replica has reported its goal")
    });
    let erased = keyspace.erased.map(|erased| {
        let unknown = "a node that was removed from the cluster may still have a copy";
        condition("Erased", erased, "a node outside the regions has a copy", unknown)
    });
    [ready].into_iter().chain(goal).chain(erased).collect()
}

impl Verdict {
    fn cluster_health(&self) -> (Option<u32>, [Condition; 3]) {
        let ready = match self.state {
            Outcome::Holds => Condition::new("KeyspacesReady", true, "AllKeyspaces", &self.summary),
            Outcome::Fails => Condition::new("KeyspacesReady", false, "Stopped", &self.summary),
            Outcome::Unknown => Condition::unknown("KeyspacesReady", "NoReport", &self.summary),
        };
        let elects = self.for_all("CanElect", "NoQuorum", health::CANNOT_ELECT, |keyspace| {
            keyspace.can_elect
        });
        let survives = self.for_all("SurvivesRegion", "NoReserve", health::NEEDS_REGION, |keyspace| {
            let survives = keyspace.tolerance.map(|tolerance| tolerance.regions > 0);
            survives.or((keyspace.state == Outcome::Fails).then_some(false))
        });
        let spare = self.tolerance.filter(|_| elects.holds).map(|tolerance| tolerance.nodes);
        (spare, [ready, elects, survives])
    }

    /// Returns a condition that must hold for every keyspace.
    fn for_all(
        &self,
        kind: &'static str,
        reason: &str,
        fault: &str,
        holds: impl Fn(&KeyspaceVerdict) -> Option<bool>,
    ) -> Condition {
        let find = |value| self.keyspaces.iter().find(|keyspace| holds(keyspace) == value);
        match (find(Some(false)), find(None)) {
            (Some(keyspace), _) => Condition::new(kind, false, reason, format!("{} {fault}", keyspace.name)),
            (None, Some(keyspace)) => Condition::unknown(kind, "NoReport", format!("unknown for {}", keyspace.name)),
            (None, None) => Condition::new(kind, true, "AllKeyspaces", ""),
        }
    }
}
