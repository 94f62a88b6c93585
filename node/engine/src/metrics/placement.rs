//! The metrics of keyspaces that have a placement.
//!
//! They come from the catalogue, so every node exports them, with or without a replica. A Prometheus that scrapes only
//! one region then still sees a move that is stuck, or a copy on a node that is down.

use control::verdict::{FencedReports, Residency};
use prometheus::proto::{MetricFamily, MetricType};
use status::NodeStatus;
use storage::machine::Keyspace;

use super::sums::{family, gauge_of};

/// Adds the placement metrics of the keyspaces in `catalogue` to `page`, which is sorted by name. `cluster` is the status
/// of `default`.
pub fn add<'a>(
    page: &mut Vec<MetricFamily>,
    catalogue: impl Iterator<Item = &'a Keyspace>,
    cluster: &NodeStatus,
    fenced: &FencedReports,
) {
    let Some(cluster) = cluster.newest() else { return };
    let (mut regions, mut met, mut unerased) = (Vec::new(), Vec::new(), Vec::new());
    for keyspace in catalogue.filter(|keyspace| keyspace.deleted.is_none()) {
        let residency = Residency::of(keyspace, &cluster.configuration.members, fenced);
        let (Some(placement), Some(residency)) = (&keyspace.placement, residency) else {
            continue;
        };
        let label = || ("keyspace", keyspace.name.clone());
        let names: Vec<&str> = placement.rule.regions.iter().map(String::as_str).collect();
        regions.push(gauge_of(vec![label(), ("regions", names.join(","))], 1.0));
        met.push(gauge_of(vec![label()], f64::from(residency.is_met)));
        unerased.push(gauge_of(vec![label()], residency.unerased.len() as f64));
    }
    if met.is_empty() {
        // A family without series is invalid in the exposition format.
        return;
    }
    for (name, help, series) in [
        (
            "synod_placement_info",
            "The regions of a keyspace that has a placement, separated by commas; empty for all nodes.",
            regions,
        ),
        (
            "synod_placement_met",
            "Whether the move to the keyspace's placement has finished, and its members are still inside it; no series without a placement.",
            met,
        ),
        (
            "synod_placement_unerased_copies",
            "Nodes outside the keyspace's placement that have not erased their copy yet.",
            unerased,
        ),
    ] {
        page.push(family(name, help, MetricType::GAUGE, series));
    }
    page.sort_by(|one, other| one.name().cmp(other.name()));
}
