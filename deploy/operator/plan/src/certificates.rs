//! Computes the condition `CertificatesValid` from the nodes' metrics.
//!
//! Each node judges its own certificates, because it knows their lifetimes and how they are renewed.

use crate::health::Condition;

const EXPIRY_METRIC: &str = "synod_tls_certificate_expiry_timestamp_seconds";
/// Above 0 if a certificate is due for renewal.
const LEVEL_METRIC: &str = "synod_tls_certificate_expiry_level";

/// The state of the certificates of a region's nodes.
#[derive(Copy, Clone, Debug)]
pub struct CertificateState {
    /// The earliest expiry, as a Unix timestamp.
    pub first_expiry: i64,
    is_renewal_due: bool,
}

impl CertificateState {
    /// Reads the `/metrics` of each node. Returns `None` if no node reports a certificate.
    #[must_use]
    pub fn from_metrics(pages: &[String]) -> Option<CertificateState> {
        let expiries = pages.iter().flat_map(|page| read_values(page, EXPIRY_METRIC));
        let mut levels = pages.iter().flat_map(|page| read_values(page, LEVEL_METRIC));
        Some(CertificateState {
            first_expiry: expiries.min()?,
            is_renewal_due: levels.any(|level| level > 0),
        })
    }

    /// Returns the condition. `until` is the formatted `first_expiry`.
    #[must_use]
    pub fn condition(self, until: &str) -> Condition {
        let (reason, message) = if self.is_renewal_due {
            (
                "Expiring",
                format!("a certificate is due for renewal, see `synod status`; valid until {until}"),
            )
        } else {
            ("Valid", format!("valid until {until}"))
        };
        Condition::new("CertificatesValid", !self.is_renewal_due, reason, message)
    }
}

/// Returns the values of a metric, without those for the certificates of clients, which are not the region's.
fn read_values(page: &str, metric: &str) -> impl Iterator<Item = i64> {
    page.lines()
        .filter_map(move |line| line.strip_prefix(metric)?.strip_prefix('{'))
        .filter(|sample| !sample.contains(r#"cert="client""#))
        .filter_map(|sample| sample.rsplit(' ').next()?.parse().ok())
}
