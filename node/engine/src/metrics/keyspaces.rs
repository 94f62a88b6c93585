//! Adds the metrics of other keyspaces to the node's `/metrics`, under the same names with a `keyspace` label.
//!
//! Each keyspace has its own endpoint with all its metrics (`/keyspaces/NAME/metrics`). Prometheus scrapes the node's
//! endpoint, which must stay small. So that endpoint has the metrics that alerts use for every keyspace, and those that
//! only dashboards use for the first [`MAX_DETAILED_KEYSPACES`]. That limit also applies to requests, proposals and
//! their latency, which have the most series, so their alerts cover only those keyspaces.
//!
//! Commits and fsyncs are timed for every keyspace, with few series: only a keyspace's leader exports its commits, and
//! the fsyncs of all keyspaces are added to those of `default`.

use prometheus::proto::{Metric, MetricFamily, MetricType};

use super::JournalSyncSum;
use super::sums::{family, gauge_of, sum_by_labels};

/// The number of keyspaces for which the node's `/metrics` has more than the metrics that alerts use.
pub const MAX_DETAILED_KEYSPACES: usize = 100;

/// The metric families that are exported for every keyspace: those that alerts use, and the home region, without which
/// a dashboard would show that the keyspace has none.
const ALERT_FAMILIES: [&str; 32] = [
    "synod_applied_index",
    "synod_backup_drill_success_timestamp_seconds",
    "synod_backup_excluded",
    "synod_backup_failing",
    "synod_backup_gaps_total",
    "synod_backup_lag_seconds",
    "synod_goal_in_force",
    "synod_goal_lost_nodes",
    "synod_home_info",
    "synod_journal_log_bytes",
    "synod_leader",
    "synod_leader_changes_total",
    "synod_leader_info",
    "synod_leader_known",
    "synod_leader_reluctance",
    "synod_linearizable_reads_total",
    "synod_log_last_index",
    "synod_probe_requests_total",
    "synod_queue_length",
    "synod_quorum_available",
    "synod_quorum_reachable",
    "synod_quorum_slack",
    "synod_quorum_slack_of_all",
    "synod_reconfiguration_in_progress",
    "synod_replica_agreement_timestamp_seconds",
    "synod_replica_mismatch",
    "synod_replica_mismatch_timestamp_seconds",
    "synod_scrub_faults_total",
    "synod_snapshot_fetched_ratio",
    "synod_store_alarm",
    "synod_store_quota_bytes",
    "synod_store_size_bytes",
];

/// The metric families about commits. They are exported for every keyspace, but only by its leader and for phase 2.
const COMMIT_FAMILIES: [&str; 4] = [
    "synod_phase_duration_seconds",
    "synod_quorum_late_total",
    "synod_quorum_round_trip_seconds",
    "synod_quorum_wait_seconds_total",
];

/// The metric families that are exported only for the first [`MAX_DETAILED_KEYSPACES`]. Each comes with the labels that
/// are removed by summing its series.
const DETAIL_FAMILIES: [(&str, &[&str]); 13] = [
    ("synod_backup_placed_in_cluster_bucket", &[]),
    ("synod_backup_window_start_timestamp_seconds", &[]),
    ("synod_client_requests_total", &["op"]),
    ("synod_consensus_duration_seconds", &["op", "path"]),
    ("synod_goal_changes_total", &[]),
    ("synod_proposals_total", &[]),
    ("synod_read_lease_seconds", &[]),
    ("synod_requests_held_seconds_total", &[]),
    ("synod_revision", &[]),
    ("synod_take_over_behind_revisions", &[]),
    ("synod_take_over_equal_timestamp_seconds", &[]),
    ("synod_take_over_seen_timestamp_seconds", &[]),
    ("synod_writes_over_limit_total", &[]),
];

/// Adds the metrics of `keyspaces` to `page`, which contains the metrics of `default`. A keyspace's metrics are `None`
/// if this node should serve the keyspace but does not.
pub fn add(
    page: &mut Vec<MetricFamily>,
    keyspaces: impl Iterator<Item = (String, Option<Vec<MetricFamily>>)>,
    syncs: &mut JournalSyncSum,
) {
    page.sort_by(|one, other| one.name().cmp(other.name()));
    let mut served = Vec::new();
    for (index, (keyspace, own)) in keyspaces.enumerate() {
        let label = ("keyspace", keyspace.clone());
        served.push(gauge_of(vec![label], f64::from(own.is_some())));
        let own = own.unwrap_or_default();
        syncs.record(&keyspace, &own);

        let leads = is_leader(&own);
        let commits = COMMIT_FAMILIES.into_iter().filter(|_| leads);
        let alerts = ALERT_FAMILIES.into_iter().chain(commits).map(|name| (name, &[][..]));
        let details = DETAIL_FAMILIES.into_iter().filter(|_| index < MAX_DETAILED_KEYSPACES);
        for (name, summed) in alerts.chain(details) {
            let Some(own) = own.iter().find(|family| family.name() == name) else {
                continue;
            };
            let series = of_keyspace(own, &keyspace, summed);
            merge_family(page, family(name, own.help(), own.get_field_type(), series));
        }
    }
    syncs.add_to(page);

    let left_out = served.len().saturating_sub(MAX_DETAILED_KEYSPACES);
    let help = "Whether this node serves a keyspace of which it is a member.";
    merge_family(page, family("synod_keyspace_served", help, MetricType::GAUGE, served));
    let help = "Keyspaces beyond the first 100, for which this endpoint has only the metrics that alerts use; see /keyspaces/NAME/metrics.";
    let left_out = vec![gauge_of(Vec::new(), left_out as f64)];
    merge_family(
        page,
        family("synod_keyspaces_left_out", help, MetricType::GAUGE, left_out),
    );
}

fn is_leader(own: &[MetricFamily]) -> bool {
    let leader = own.iter().filter(|family| family.name() == "synod_leader");
    let mut series = leader.flat_map(MetricFamily::get_metric);
    series.any(|series| series.get_gauge().get_value() > 0.0)
}

fn of_keyspace(own: &MetricFamily, keyspace: &str, summed: &[&str]) -> Vec<Metric> {
    let is_about_commits = COMMIT_FAMILIES.contains(&own.name());
    sum_by_labels(own, own.get_field_type(), |labels| {
        if is_about_commits
            && labels
                .iter()
                .any(|label| (label.name(), label.value()) == ("phase", "1"))
        {
            return None;
        }
        let kept = labels.iter().filter(|label| !summed.contains(&label.name()));
        let mut labels: Vec<_> = kept.map(|label| (label.name(), label.value().to_owned())).collect();
        labels.push(("keyspace", keyspace.to_owned()));
        labels.sort_unstable();
        Some(labels)
    })
}

/// Merges a family into `page`, which is sorted by name and may contain each family only once.
pub(super) fn merge_family(page: &mut Vec<MetricFamily>, mut family: MetricFamily) {
    if family.get_metric().is_empty() {
        // A family without series is invalid in the exposition format.
        return;
    }
    match page.binary_search_by(|known| known.name().cmp(family.name())) {
        Ok(place) => page[place].mut_metric().append(family.mut_metric()),
        Err(place) => page.insert(place, family),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prometheus::{Registry, TextEncoder};
    use quorum::NodeId;
    use status::{NodeStatus, Role};

    use super::*;
    use crate::metrics::{ApiMetrics, ConsensusMetrics, NodeGauges, openmetrics};

    /// Returns the metrics of a log whose store has this revision.
    fn sample_metrics(revision: i64, leader: Option<u64>) -> Vec<MetricFamily> {
        let registry = Registry::new();
        let (gauges, _counters) = (NodeGauges::new(&registry), ApiMetrics::new(&registry));
        let _events = ConsensusMetrics::new(&registry);
        gauges.update(&NodeStatus {
            revision,
            leader: leader.map(NodeId),
            role: if leader == Some(1) {
                Role::Leader
            } else {
                Role::Follower
            },
            home: "eu".to_owned(),
            ..NodeStatus::default()
        });
        registry.gather()
    }

    fn text(page: &[MetricFamily]) -> String {
        TextEncoder::new().encode_to_string(page).expect("it encodes")
    }

    #[test]
    fn the_series_of_default_stay_and_those_of_others_have_their_keyspaces_name() {
        let before = sample_metrics(7, Some(1));
        let mut page = before.clone();
        let others = [("orders", Some(sample_metrics(9, None))), ("lost", None)];
        let others = others.into_iter().map(|(name, own)| (name.to_owned(), own));
        add(&mut page, others, &mut JournalSyncSum::default());
        let (before, after) = (text(&before), text(&page));
        let series = |text: &str, others: bool| {
            let lines = text.lines().filter(|line| !line.starts_with('#'));
            let lines = lines.filter(|line| line.contains("keyspace") == others);
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(series(&after, false), series(&before, false));
        let others = series(&after, true);
        for line in [
            r#"synod_revision{keyspace="orders"} 9"#,
            r#"synod_leader_known{keyspace="orders"} 0"#,
            r#"synod_home_info{home="eu",keyspace="orders"} 1"#,
            r#"synod_client_requests_total{code="ok",keyspace="orders"} 0"#,
            r#"synod_consensus_duration_seconds_count{keyspace="orders"} 0"#,
            r#"synod_keyspace_served{keyspace="lost"} 0"#,
            r#"synod_keyspace_served{keyspace="orders"} 1"#,
            "synod_keyspaces_left_out 0",
        ] {
            assert!(others.iter().any(|found| found == line), "{line} is not in\n{after}");
        }
        assert!(
            !after.contains("synod_disk_free_bytes{"),
            "a node has one disk\n{after}"
        );
    }

    #[test]
    fn keyspaces_beyond_the_first_hundred_have_only_the_metrics_of_alerts() {
        let (mut page, own) = (Vec::new(), sample_metrics(9, None));
        let others = (1..=102).map(|number| (format!("k{number}"), (number != 102).then(|| own.clone())));
        add(&mut page, others, &mut JournalSyncSum::default());
        let text = text(&page);
        for (line, is_expected) in [
            (r#"synod_revision{keyspace="k100"} 9"#, true),
            (r#"synod_revision{keyspace="k101"} 9"#, false),
            (r#"synod_leader_known{keyspace="k101"} 0"#, true),
            (r#"synod_keyspace_served{keyspace="k102"} 0"#, true),
            ("synod_keyspaces_left_out 2", true),
        ] {
            assert_eq!(text.lines().any(|found| found == line), is_expected, "{line}");
        }
    }

    #[test]
    fn only_the_leader_exports_the_commits_of_a_keyspace_even_beyond_the_first_hundred() {
        let mut page = Vec::new();
        let leader = |number| if number == 101 { 1 } else { 2 };
        let others = (1..=101).map(|number| (format!("k{number}"), Some(sample_metrics(9, Some(leader(number))))));
        add(&mut page, others, &mut JournalSyncSum::default());
        let text = text(&page);
        let counts = text
            .lines()
            .filter(|line| line.starts_with("synod_phase_duration_seconds_count"));
        assert_eq!(
            Vec::from_iter(counts),
            [r#"synod_phase_duration_seconds_count{keyspace="k101",phase="2"} 0"#]
        );
    }

    /// Returns the metrics that Prometheus `rules` select without restricting them to `default`.
    fn metrics_of_any_keyspace(rules: &str) -> BTreeSet<&str> {
        let expressions = rules.lines().filter_map(|line| line.trim().strip_prefix("expr: "));
        let mut names = BTreeSet::new();
        for expression in expressions {
            for (start, _) in expression.match_indices("synod_") {
                let rest = &expression[start..];
                let end = rest.find(|next: char| !next.is_ascii_alphanumeric() && next != '_');
                let (name, rest) = rest.split_at(end.unwrap_or(rest.len()));
                let selector = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
                let only_default = selector.is_some_and(|(labels, _)| labels.contains(r#"keyspace=\"\""#));
                // A colon follows in the name of a recorded series, whose own rule is checked.
                if !only_default && !rest.starts_with(':') {
                    let parts = ["_bucket", "_sum", "_count"];
                    names.insert(parts.iter().find_map(|part| name.strip_suffix(part)).unwrap_or(name));
                }
            }
        }
        names
    }

    #[test]
    fn the_metrics_that_alerts_use_are_exported_for_every_keyspace() {
        let sample = r#"expr: "synod_a{keyspace=\"\"} + synod_b_sum{keyspace!=\"\"} + node:synod_c:max + synod_d""#;
        assert_eq!(metrics_of_any_keyspace(sample), ["synod_b", "synod_d"].into());
        let used = metrics_of_any_keyspace(concat!(
            include_str!("../../../../dashboards/rules/alerts.yaml"),
            include_str!("../../../../dashboards/rules/recording.yaml"),
        ));
        let details = DETAIL_FAMILIES.into_iter().map(|(name, _)| name);
        assert_eq!(
            Vec::from_iter(details.filter(|name| used.contains(name))),
            [
                "synod_client_requests_total",
                "synod_consensus_duration_seconds",
                "synod_proposals_total"
            ],
            "move any other metric that a rule uses to ALERT_FAMILIES"
        );
        for name in ALERT_FAMILIES.into_iter().filter(|name| *name != "synod_home_info") {
            assert!(used.contains(name), "no rule uses {name}: move it to DETAIL_FAMILIES");
        }
    }

    #[test]
    fn families_are_unique_and_sorted() {
        let mut page = sample_metrics(7, None);
        // Callers append the families that are in no registry.
        page.reverse();
        let others = ["a", "b"].map(|name| (name.to_owned(), Some(sample_metrics(9, Some(1)))));
        add(&mut page, others.into_iter(), &mut JournalSyncSum::default());
        let names: Vec<&str> = page.iter().map(MetricFamily::name).collect();
        let mut sorted = names.clone();
        sorted.sort_unstable();
        sorted.dedup();
        assert_eq!(names, sorted);
        let types = |text: String| text.lines().filter(|line| line.starts_with("# TYPE ")).count();
        assert_eq!(types(text(&page)), names.len());
        assert_eq!(types(openmetrics::encode(&page)), names.len());
    }
}
