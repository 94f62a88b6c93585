//! The verdict as metrics. Every node exports them for every keyspace, so they outlast a keyspace's replicas.

use control::verdict::{Compliance, Reason, State, Tolerance, Verdict};
use control::view::DEFAULT_KEYSPACE;
use prometheus::proto::{Metric, MetricFamily, MetricType};
use quorum::resilience::FailureDomain;

use super::keyspaces::merge_family;
use super::sums::{family, gauge_of};

/// Adds the metrics of `verdict` to `page`, which is sorted by name.
pub fn add(page: &mut Vec<MetricFamily>, verdict: &Verdict) {
    let (mut states, mut tolerances, mut goals) = (Vec::new(), Vec::new(), Vec::new());
    for keyspace in &verdict.keyspaces {
        // As in all metrics, the series of `default` have no such label.
        let mut labels =
            Vec::from_iter((keyspace.name != DEFAULT_KEYSPACE).then(|| ("keyspace", keyspace.name.clone())));
        tolerances.extend(tolerance_series(&labels, keyspace.state, keyspace.tolerance));
        if let Some(goal) = keyspace.goal.filter(|goal| *goal != Compliance::Unknown) {
            goals.push(gauge_of(labels.clone(), f64::from(goal == Compliance::Met)));
        }
        labels.push(("reason", keyspace.reason.map_or("none", Reason::name).to_owned()));
        labels.push(("state", keyspace.state.name().to_owned()));
        states.push(gauge_of(labels, 1.0));
    }
    let failed_links = [false, true].map(|has_detour| {
        let links = verdict.failed_links.iter();
        let count = links.filter(|link| link.via.is_empty() != has_detour).count();
        gauge_of(vec![("detour", has_detour.to_string())], count as f64)
    });
    for (name, help, series) in [
        (
            "synod_failed_links",
            "Links in the cluster that are down although both of their nodes run, by whether they have a detour.",
            failed_links.to_vec(),
        ),
        (
            "synod_keyspace_state",
            "Whether a keyspace is working, stopped or unknown, and why; exported with or without a replica.",
            states,
        ),
        (
            "synod_keyspace_tolerance",
            "How many more nodes, zones or regions may fail while a keyspace elects and commits; -1 if it has stopped, no series if unknown.",
            tolerances,
        ),
        (
            "synod_cluster_tolerance",
            "The lowest synod_keyspace_tolerance of all keyspaces; no series if unknown.",
            tolerance_series(&[], verdict.state, verdict.tolerance),
        ),
        (
            "synod_goal_met",
            "Whether a keyspace meets its survival goal with the current labels and disks; no series without a goal, or if unknown.",
            goals,
        ),
    ] {
        merge_family(page, family(name, help, MetricType::GAUGE, series));
    }
}

fn tolerance_series(labels: &[(&'static str, String)], state: State, tolerance: Option<Tolerance>) -> Vec<Metric> {
    let series = FailureDomain::ALL.into_iter().filter_map(|domain| {
        let value = match state {
            State::Stopped => -1.0,
            State::Working | State::Unknown => f64::from(tolerance?.of(domain)),
        };
        let mut labels = labels.to_vec();
        labels.push(("scope", domain.to_string()));
        Some(gauge_of(labels, value))
    });
    series.collect()
}
