//! The conditions cover keyspaces of which this region has no replica.

use plan::health::Condition;
use plan::keyspace::KeyspaceListing;
use plan::verdict::{Verdict, cluster_health, keyspace_health};
use serde_json::{Value, json};

use crate::synod;

fn orders() -> KeyspaceListing {
    serde_json::from_value(json!({ "name": "orders", "remote": true, "placement": {} })).expect("a keyspace")
}

fn verdict(state: &str, tolerance: &Value, can_elect: Option<bool>) -> Verdict {
    let keyspaces = json!([
        { "name": "default", "state": "working", "tolerance": { "nodes": 4, "regions": 1 }, "can_elect": true },
        { "name": "orders", "state": state, "tolerance": tolerance, "can_elect": can_elect, "goal": "unmet", "erased": "met" },
    ]);
    let verdict = json!({ "state": state, "summary": "", "tolerance": tolerance, "keyspaces": keyspaces });
    serde_json::from_value(verdict).expect("a verdict")
}

fn statuses(conditions: &[Condition]) -> String {
    conditions.iter().map(Condition::status).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_weakest_keyspace_decides_and_an_unknown_one_is_not_healthy() {
    let synod = synod([3, 3, 3], "majority");
    let working = verdict("working", &json!({ "nodes": 1, "regions": 0 }), Some(true));
    let stopped = verdict("stopped", &Value::Null, Some(false));
    let unknown = verdict("unknown", &Value::Null, None);
    for (verdict, expected) in [
        (Some(&working), (Some(1), "True True False")),
        (Some(&stopped), (None, "False False False")),
        (Some(&unknown), (None, "Unknown Unknown Unknown")),
        (None, (None, "Unknown Unknown Unknown")),
    ] {
        let (spare, conditions) = cluster_health(verdict, &synod, &[orders()]);
        assert_eq!((spare, statuses(&conditions).as_str()), expected);
    }
    let (spare, conditions) = cluster_health(None, &synod, &[]);
    assert_eq!((spare, statuses(&conditions).as_str()), (Some(4), "Unknown True True"));
}

#[test]
fn a_keyspace_has_the_conditions_of_its_verdict() {
    let ready = || Condition::new("Ready", true, "WritesWork", "");
    let stopped = verdict("stopped", &Value::Null, Some(true));
    assert_eq!(
        statuses(&keyspace_health(Some(&stopped), &orders(), ready())),
        "False False True"
    );
    assert_eq!(statuses(&keyspace_health(None, &orders(), ready())), "True Unknown");
}
