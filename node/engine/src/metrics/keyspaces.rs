//! Adds the metrics of other keyspaces to the node's `/metrics`, under the same names with a `keyspace` label.
//!
//! Each keyspace has its own endpoint with all its metrics (`/keyspaces/NAME/metrics`). Prometheus scrapes the node's
//! endpoint, which must stay small. So that endpoint has only the metrics that alerts and dashboards use, for at most
//! [`MAX_KEYSPACES`] keyspaces.

use prometheus::proto::{Metric, MetricFamily, MetricType};

use super::sums::{family, gauge_of, sum_by_labels};

/// The maximum number of keyspaces in the node's `/metrics`.
pub const MAX_KEYSPACES: usize = 100;

/// The metric families that are exported for each keyspace. Each comes with the labels that are removed by summing its
/// series.
const FAMILIES: [(&str, &[&str]); 39] = [
    ("synod_applied_index", &[]),
    ("synod_backup_failing", &[]),
    ("synod_backup_gaps_total", &[]),
    ("synod_backup_lag_seconds", &[]),
    ("synod_backup_window_start_timestamp_seconds", &[]),
    ("synod_client_requests_total", &["op"]),
    ("synod_consensus_duration_seconds", &["op", "path"]),
    ("synod_goal_changes_total", &[]),
    ("synod_goal_in_force", &[]),
    ("synod_goal_lost_nodes", &[]),
    ("synod_home_info", &[]),
    ("synod_journal_log_bytes", &[]),
    ("synod_leader", &[]),
    ("synod_leader_changes_total", &[]),
    ("synod_leader_info", &[]),
    ("synod_leader_known", &[]),
    ("synod_leader_reluctance", &[]),
    ("synod_linearizable_reads_total", &[]),
    ("synod_log_last_index", &[]),
    ("synod_probe_requests_total", &[]),
    ("synod_proposals_total", &[]),
    ("synod_queue_length", &[]),
    ("synod_quorum_available", &[]),
    ("synod_quorum_reachable", &[]),
    ("synod_quorum_slack", &[]),
    ("synod_quorum_slack_of_all", &[]),
    ("synod_read_lease_seconds", &[]),
    ("synod_reconfiguration_in_progress", &[]),
    ("synod_requests_held_seconds_total", &[]),
    ("synod_revision", &[]),
    ("synod_scrub_faults_total", &[]),
    ("synod_snapshot_fetched_ratio", &[]),
    ("synod_store_alarm", &[]),
    ("synod_store_quota_bytes", &[]),
    ("synod_store_size_bytes", &[]),
    ("synod_take_over_behind_revisions", &[]),
    ("synod_take_over_equal_timestamp_seconds", &[]),
    ("synod_take_over_seen_timestamp_seconds", &[]),
    ("synod_writes_over_limit_total", &[]),
];

/// Adds the metrics of `keyspaces` to `page`, which contains the metrics of `default`. A keyspace's metrics are `None`
/// if this node should serve the keyspace but does not. `left_out` is the number of keyspaces beyond the limit.
pub fn add(
    page: &mut Vec<MetricFamily>,
    keyspaces: impl Iterator<Item = (String, Option<Vec<MetricFamily>>)>,
    left_out: usize,
) {
    let mut served = Vec::new();
    for (keyspace, own) in keyspaces {
        let label = ("keyspace", keyspace.clone());
        served.push(gauge_of(vec![label], f64::from(own.is_some())));
        for (name, summed) in FAMILIES {
            let Some(own) = own.iter().flatten().find(|family| family.name() == name) else {
                continue;
            };
            let series = of_keyspace(own, &keyspace, summed);
            merge_family(page, family(name, own.help(), own.get_field_type(), series));
        }
    }
    let help = "Whether this node serves a keyspace of which it is a member.";
    merge_family(page, family("synod_keyspace_served", help, MetricType::GAUGE, served));
    let help = "Keyspaces omitted from this endpoint, which covers only the first 100; see /keyspaces/NAME/metrics.";
    let left_out = vec![gauge_of(Vec::new(), left_out as f64)];
    merge_family(
        page,
        family("synod_keyspaces_left_out", help, MetricType::GAUGE, left_out),
    );
}

fn of_keyspace(own: &MetricFamily, keyspace: &str, summed: &[&str]) -> Vec<Metric> {
    sum_by_labels(own, own.get_field_type(), |labels| {
        let kept = labels.iter().filter(|label| !summed.contains(&label.name()));
        let mut labels: Vec<_> = kept.map(|label| (label.name(), label.value().to_owned())).collect();
        labels.push(("keyspace", keyspace.to_owned()));
        labels.sort_unstable();
        Some(labels)
    })
}

/// Merges a family into `page`, which is sorted by name and may contain each family only once.
fn merge_family(page: &mut Vec<MetricFamily>, mut family: MetricFamily) {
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
    use prometheus::{Registry, TextEncoder};
    use status::NodeStatus;

    use super::*;
    use crate::metrics::{ApiMetrics, ConsensusMetrics, NodeGauges, openmetrics};

    /// Returns the metrics of a log whose store has this revision.
    fn sample_metrics(revision: i64, leader: Option<u64>) -> Vec<MetricFamily> {
        let registry = Registry::new();
        let (gauges, _counters) = (NodeGauges::new(&registry), ApiMetrics::new(&registry));
        let _events = ConsensusMetrics::new(&registry);
        gauges.update(&NodeStatus {
            revision,
            leader,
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
        add(&mut page, others, 3);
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
            "synod_keyspaces_left_out 3",
        ] {
            assert!(others.iter().any(|found| found == line), "{line} is not in\n{after}");
        }
        assert!(
            !after.contains("synod_disk_free_bytes{"),
            "a node has one disk\n{after}"
        );
    }

    #[test]
    fn families_are_unique_and_sorted() {
        let mut page = sample_metrics(7, None);
        let others = ["a", "b"].map(|name| (name.to_owned(), Some(sample_metrics(9, Some(1)))));
        add(&mut page, others.into_iter(), 0);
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
