//! Metrics for the comparison of replicas.

use control::comparison::Standing;
use prometheus::{IntGauge, IntGaugeVec, Registry};
use status::NodeStatus;

use super::{gauge, gauges};

pub(super) struct ComparisonGauges {
    mismatch: IntGauge,
    last_mismatch: IntGauge,
    last_agreement: IntGaugeVec,
}

impl ComparisonGauges {
    pub(super) fn new(registry: &Registry) -> ComparisonGauges {
        ComparisonGauges {
            mismatch: gauge(
                registry,
                "synod_replica_mismatch",
                "Whether this replica's state differs from a peer's, or is being replaced for that reason.",
            ),
            last_mismatch: gauge(
                registry,
                "synod_replica_mismatch_timestamp_seconds",
                "When this replica last learned that replicas differed, even if they are repaired; 0 if never.",
            ),
            last_agreement: gauges(
                registry,
                "synod_replica_agreement_timestamp_seconds",
                "When all replicas last had the same digests or rows; 0 if unknown. Absent with a single replica.",
                &["kind"],
            ),
        }
    }

    pub(super) fn update(&self, status: &NodeStatus) {
        let comparison = &status.comparison;
        self.mismatch
            .set(i64::from(comparison.standing != Standing::Consistent));
        self.last_mismatch.set(comparison.mismatch_unix_seconds.cast_signed());
        if status.members.len() < 2 || status.is_excluded() {
            return self.last_agreement.reset();
        }
        for (kind, time) in [
            ("digests", comparison.digests_agreed_unix_seconds),
            ("rows", comparison.rows_agreed_unix_seconds),
        ] {
            self.last_agreement.with_label_values(&[kind]).set(time.cast_signed());
        }
    }
}
