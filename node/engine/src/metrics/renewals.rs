//! Metrics for certificate reloads.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use prometheus::{IntCounter, IntGauge, Registry};

use super::{counters, gauge};

/// Counts changes of the certificate files. Cheap to clone.
#[derive(Clone)]
pub struct RenewalMetrics {
    ok: IntCounter,
    failed: IntCounter,
    stale: IntGauge,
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
            broken: Arc::default(),
        }
    }

    /// Counts a change to the files of the peer certificate. `usable` tells whether the new files could be loaded.
    pub fn changed(&self, usable: bool) {
        if usable { &self.ok } else { &self.failed }.inc();
        self.usable("node", usable);
    }

    /// Records whether the files of one of the node's certificates are usable.
    pub fn usable(&self, certificate: &str, usable: bool) {
        // The set stays valid after a panic.
        let mut broken = self.broken.lock().unwrap_or_else(PoisonError::into_inner);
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
