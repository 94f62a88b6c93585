//! Metrics for certificate reloads and expiry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Registry};

use super::{counters, gauge, gauges};

/// Counts changes of the certificate files. Cheap to clone.
#[derive(Clone)]
pub struct RenewalMetrics {
    ok: IntCounter,
    failed: IntCounter,
    stale: IntGauge,
    levels: IntGaugeVec,
    /// The labels that `levels` has had.
    kinds: Arc<Mutex<BTreeSet<&'static str>>>,
    /// The certificates whose files are currently unusable.
    broken: Arc<Mutex<BTreeSet<String>>>,
}

impl RenewalMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> RenewalMetrics {
        let renewals = counters(
            registry,
            "synod_tls_renewals_total",
            "Certificate reloads by result. After a failure the old certificate stays in use.",
            &["result"],
        );
        RenewalMetrics {
            ok: renewals.with_label_values(&["ok"]),
            failed: renewals.with_label_values(&["fail"]),
            stale: gauge(
                registry,
                "synod_tls_certificate_stale",
                "Whether certificate files have changed and are unusable, so that a restart would fail.",
            ),
            levels: gauges(
                registry,
                "synod_tls_certificate_expiry_level",
                "How urgent a renewal is: 0 not due, 1 warning, 2 critical, 3 expired.",
                &["cert"],
            ),
            kinds: Arc::default(),
            broken: Arc::default(),
        }
    }

    /// Exports the expiry level of each kind of certificate. A kind that is no longer in use returns to 0.
    pub fn set_expiry_levels(&self, levels: &BTreeMap<&'static str, i64>) {
        let mut kinds = self.kinds.lock();
        kinds.extend(levels.keys().copied());
        for kind in kinds.iter() {
            self.levels
                .with_label_values(&[*kind])
                .set(levels.get(kind).copied().unwrap_or(0));
        }
    }

    /// Counts a change to the files of the peer certificate. `usable` tells whether the new files could be loaded.
    pub fn changed(&self, usable: bool) {
        if usable { &self.ok } else { &self.failed }.inc();
        self.usable("node", usable);
    }

    /// Records whether the files of one of the node's certificates are usable.
    pub fn usable(&self, certificate: &str, usable: bool) {
        let mut broken = self.broken.lock();
        if usable {
            broken.remove(certificate);
        } else {
            broken.insert(certificate.to_owned());
        }
        self.stale.set(i64::from(!broken.is_empty()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_stale_until_those_of_every_certificate_can_be_used() {
        let metrics = RenewalMetrics::new(&Registry::new());
        metrics.changed(false);
        metrics.usable("client_tls", false);
        metrics.changed(true);
        assert_eq!(metrics.stale.get(), 1);
        metrics.usable("client_tls", true);
        assert_eq!((metrics.stale.get(), metrics.ok.get(), metrics.failed.get()), (0, 1, 1));
    }
}
