//! The gauges of a keyspace that is being migrated from a live etcd. Other keyspaces have no such series.

use prometheus::{IntGaugeVec, Registry};
use status::MigrationStatus;

use super::gauges;

pub(super) struct MigrationGauges([IntGaugeVec; 3]);

impl MigrationGauges {
    pub(super) fn new(registry: &Registry) -> MigrationGauges {
        let families = [
            (
                "synod_take_over_behind_revisions",
                "Revisions by which the keyspace lagged behind the source etcd at the last step of `synod migrate`.",
            ),
            (
                "synod_take_over_seen_timestamp_seconds",
                "Unix time of the last migration step.",
            ),
            (
                "synod_take_over_equal_timestamp_seconds",
                "Unix time at which all keys were last verified equal to the source etcd; 0 if never, or if a change was missed since.",
            ),
        ];
        MigrationGauges(families.map(|(name, help)| gauges(registry, name, help, &["source"])))
    }

    pub(super) fn update(&self, take_over: Option<&MigrationStatus>) {
        let Some(take_over) = take_over.filter(|take_over| !take_over.abandoned) else {
            return self.0.iter().for_each(IntGaugeVec::reset);
        };
        let values = [take_over.behind, take_over.seen, take_over.equal.unwrap_or(0)];
        for (family, value) in self.0.iter().zip(values) {
            family.with_label_values(&[&take_over.source]).set(value.cast_signed());
        }
    }
}
