//! Certificates that were renewed while the node ran.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use prometheus::{IntCounter, IntGauge, Registry};

use super::{counters, gauge};

/// Counts changes of the certificate's files. Cheap to clone.
#[derive(Clone)]
pub struct RenewalMetrics {
    ok: IntCounter,
    failed: IntCounter,
    stale: IntGauge,
    /// The certificates with unusable files.
    broken: Arc<Mutex<BTreeSet<&'static str>>>,
}

impl RenewalMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> RenewalMetrics {
        let renewals = counters(
            registry,
            "synod_tls_renewals_total",
            "Changes of the certificate's files while the node ran: loaded, or unusable, so that the old certificate stays.",
            &["result"],
        );
        RenewalMetrics {
            ok: renewals.with_label_values(&["ok"]),
            failed: renewals.with_label_values(&["fail"]),
            stale: gauge(
                registry,
                "synod_tls_certificate_stale",
                "Whether the files of a certificate have changed and cannot be used: a restart would fail.",
            ),
            broken: Arc::default(),
        }
    }

    /// Counts a change of the files of the certificate for peers, which are now in use or unusable.
    pub fn changed(&self, usable: bool) {
        if usable { &self.ok } else { &self.failed }.inc();
        self.usable("node", usable);
    }

    /// Whether the files of one of the node's certificates can be used.
    pub fn usable(&self, certificate: &'static str, usable: bool) {
        // The set stays valid after a panic.
        let mut broken = self.broken.lock().unwrap_or_else(PoisonError::into_inner);
        if usable {
            broken.remove(certificate);
        } else {
            broken.insert(certificate);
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
