//! The findings that name what has been slowing writes for some time.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use control::write_path::{Cause, PersistentCause};
use status::NodeStatus;

use super::{Finding, Survey};

/// The number of causes that are named. `synod top --slow` shows all.
const MAX_CAUSES: usize = 4;

pub(super) fn find(survey: &Survey<'_>) -> Vec<Finding> {
    let lines = describe(survey.live.nodes.iter().map(|(_, status)| status)).into_iter();
    Vec::from_iter(lines.map(|text| Finding::warning("Writes are slow.", text)))
}

/// Returns a line for each cause, with the figures of the node whose writes it delays most.
fn describe<'a>(nodes: impl Iterator<Item = &'a NodeStatus>) -> Vec<String> {
    let reports = nodes.flat_map(|node| node.slow_write_causes.iter().map(move |report| (node, report)));
    let delay = |report: &PersistentCause| report.took_us.saturating_sub(report.expected_us);
    let mut reports = Vec::from_iter(reports);
    reports.sort_by_key(|(_, report)| Reverse(delay(report)));

    let mut worst = BTreeMap::new();
    for (node, report) in reports {
        if worst.len() < MAX_CAUSES {
            worst.entry(&report.cause).or_insert((node, report));
        }
    }
    let line = |(node, report): (&NodeStatus, &PersistentCause)| {
        format!(
            "SLOW WRITES: {} for {} s: a write to {} at {} took {} ms, expected {}; see `synod top --slow`",
            report.cause,
            report.seconds,
            report.keyspace,
            node.name,
            report.took_us / 1000,
            report.expected_us / 1000
        )
    };
    worst.into_values().map(line).collect()
}

/// Returns what an administrator can do about a cause.
#[must_use]
pub fn remedy(cause: &Cause) -> &'static str {
    match cause {
        Cause::Disk { .. } => "Check the disk's other users, its IOPS limit and its burst credits.",
        Cause::LinkDelay { .. } => "The round trip is longer than it used to be. Check the route and its load.",
        Cause::PacketLoss { .. } => "Check the network between the nodes, and any limit on UDP.",
        Cause::Paused { .. } => "Check the node's CPU limit, its swapping, and the load of its host.",
        Cause::DistantLeader { .. } => "Move the leader to the clients: `synod keyspace move NAME --home REGION`.",
        Cause::Queueing { .. } => "Find the busiest clients with `synod top`, and check the keyspace's rate limit.",
        Cause::Apply { .. } => "Look for large transactions and range deletes with `synod top`.",
        Cause::LargeValue => "Find the clients that write large values with `synod top`.",
        Cause::Unknown => "The timings are incomplete, or single out no cause. Check `synod status`.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_that_several_nodes_report_is_named_once_with_its_worst_delay() {
        let node = |name: &str, took_us, expected_us| NodeStatus {
            name: name.to_owned(),
            slow_write_causes: vec![PersistentCause {
                cause: Cause::Disk { node: "n2".to_owned() },
                keyspace: "orders".to_owned(),
                seconds: 40,
                took_us,
                expected_us,
            }],
            ..NodeStatus::default()
        };
        let nodes = [node("n1", 200_000, 150_000), node("n3", 171_000, 72_000)];
        assert_eq!(
            describe(nodes.iter()),
            [
                "SLOW WRITES: slow disk at n2 for 40 s: a write to orders at n3 took 171 ms, expected 72; see \
              `synod top --slow`"
            ]
        );
        assert_eq!(describe([NodeStatus::default()].iter()), [""; 0]);
    }
}
