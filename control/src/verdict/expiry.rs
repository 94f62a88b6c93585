//! Decides when the expiry of a certificate needs attention. All times are Unix timestamps.
//!
//! A fixed notice would warn of a short-lived certificate all the time. So the notice is at most a fraction of the
//! lifetime, and begins after the usual renewal at two thirds of it.

use serde::{Deserialize, Serialize};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;

const WARNING_NOTICE: i64 = 21 * DAY;
const CRITICAL_NOTICE: i64 = 3 * DAY;
const WARNING_LIFETIME_DIVISOR: i64 = 5;
const CRITICAL_LIFETIME_DIVISOR: i64 = 10;

/// What a node uses a certificate for.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CertificateKind {
    /// The node's peer certificate.
    Node,
    /// The CA that issued the peer certificate.
    Ca,
    /// The server certificate of the client port.
    ClientTls,
    /// The server certificate of the admin port.
    HttpTls,
    /// A CA that the client port trusts.
    ClientTlsCa,
    /// A CA that the admin port trusts.
    HttpTlsCa,
    /// A keyspace's own CA.
    KeyspaceCa,
    /// The certificate of a recent client.
    Client,
    /// A kind that only a newer release knows.
    #[serde(other)]
    Other,
}

/// How urgent a renewal is. The numbers are the values of a metric.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExpiryLevel {
    /// No renewal is overdue.
    Valid = 0,
    /// The certificate should have been renewed.
    Warning = 1,
    /// The certificate is about to expire.
    Critical = 2,
    /// The certificate has expired.
    Expired = 3,
}

/// A certificate that a node or its clients depend on. Nodes of different releases exchange it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateInfo {
    /// What it is used for.
    pub kind: CertificateKind,
    /// The name of the trusted CA, the keyspace or the client; empty for the other kinds.
    pub name: String,
    /// The first second of its validity.
    pub not_before: i64,
    /// The last second of its validity.
    pub not_after: i64,
    /// Whether `synod certs` or `synod init` has issued it, and nothing is known to renew it.
    pub is_manual: bool,
}

impl CertificateInfo {
    /// Returns how urgent its renewal is.
    #[must_use]
    pub fn level(&self, now: i64) -> ExpiryLevel {
        let remaining = self.not_after.saturating_sub(now);
        let is_within =
            |notice: i64, divisor: i64| remaining < notice && (self.is_manual || remaining < self.lifetime() / divisor);
        // A connection keeps its first certificate, so a node does not see whether a client has a renewed one.
        let is_client = self.kind == CertificateKind::Client;

        if is_client && self.is_short_lived() {
            ExpiryLevel::Valid
        } else if remaining < 0 {
            ExpiryLevel::Expired
        } else if is_within(CRITICAL_NOTICE, CRITICAL_LIFETIME_DIVISOR) {
            ExpiryLevel::Critical
        } else if is_within(WARNING_NOTICE, WARNING_LIFETIME_DIVISOR) {
            ExpiryLevel::Warning
        } else {
            ExpiryLevel::Valid
        }
    }

    /// Returns whether the full notice would overlap with a renewal on schedule.
    #[must_use]
    pub fn is_short_lived(&self) -> bool {
        self.lifetime() / WARNING_LIFETIME_DIVISOR < WARNING_NOTICE
    }

    /// Compares the certificate with those that the node used before. If it has replaced a short-lived one in time,
    /// something renews it on a schedule.
    pub fn detect_schedule(&mut self, previous: &[CertificateInfo], now: i64) {
        let shows_schedule = |old: &CertificateInfo| {
            if old.not_after == self.not_after {
                !old.is_manual
            } else {
                old.is_short_lived() && (now..self.not_after).contains(&old.not_after)
            }
        };

        let mut same_use = previous
            .iter()
            .filter(|old| old.kind == self.kind && old.name == self.name);
        if same_use.any(shows_schedule) {
            self.is_manual = false;
        }
    }

    /// Says which certificate this is, and when it expires.
    #[must_use]
    pub fn describe(&self, now: i64) -> String {
        let name = self.name.escape_debug();
        let subject = match self.kind {
            CertificateKind::Node => "the peer certificate".to_owned(),
            CertificateKind::Ca => "the cluster's CA certificate".to_owned(),
            CertificateKind::ClientTls => "the certificate of the client port".to_owned(),
            CertificateKind::HttpTls => "the certificate of the admin port".to_owned(),
            CertificateKind::ClientTlsCa => format!("the certificate \"{name}\" in client_tls.trusted_ca_file"),
            CertificateKind::HttpTlsCa => format!("the certificate \"{name}\" in http_tls.trusted_ca_file"),
            CertificateKind::KeyspaceCa => format!("the CA certificate of keyspace {name}"),
            CertificateKind::Client => format!("the certificate of client \"{name}\""),
            CertificateKind::Other => "a certificate".to_owned(),
        };

        match self.not_after.saturating_sub(now) {
            ..0 => format!("{subject} has expired"),
            0..120 => format!("{subject} expires within 2 minutes"),
            seconds if seconds < 2 * HOUR => format!("{subject} expires in {} minutes", seconds / 60),
            seconds if seconds < 2 * DAY => format!("{subject} expires in {} hours", seconds / HOUR),
            seconds => format!("{subject} expires in {} days", seconds / DAY),
        }
    }

    fn lifetime(&self) -> i64 {
        self.not_after.saturating_sub(self.not_before)
    }
}

impl CertificateKind {
    /// Returns the name in JSON and in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            CertificateKind::Node => "node",
            CertificateKind::Ca => "ca",
            CertificateKind::ClientTls => "client_tls",
            CertificateKind::HttpTls => "http_tls",
            CertificateKind::ClientTlsCa => "client_tls_ca",
            CertificateKind::HttpTlsCa => "http_tls_ca",
            CertificateKind::KeyspaceCa => "keyspace_ca",
            CertificateKind::Client => "client",
            CertificateKind::Other => "other",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ExpiryLevel::{Critical, Expired, Valid, Warning};
    use super::*;

    fn certificate(not_before: i64, lifetime: i64, is_manual: bool) -> CertificateInfo {
        CertificateInfo {
            kind: CertificateKind::Node,
            name: String::new(),
            not_before,
            not_after: not_before + lifetime,
            is_manual,
        }
    }

    #[test]
    fn the_notice_depends_on_the_lifetime_unless_renewal_is_manual() {
        for (lifetime, is_manual, remaining, expected) in [
            (730 * DAY, true, 22 * DAY, Valid),
            (730 * DAY, false, 20 * DAY, Warning),
            (730 * DAY, false, 0, Critical),
            (730 * DAY, true, -1, Expired),
            (30 * DAY, false, 9 * DAY, Valid),
            (30 * DAY, true, 9 * DAY, Warning),
            (DAY, false, 7 * HOUR, Valid),
            (DAY, false, 4 * HOUR, Warning),
            (DAY, false, 2 * HOUR, Critical),
            (DAY, true, DAY, Critical),
        ] {
            let certificate = certificate(0, lifetime, is_manual);
            assert_eq!(
                certificate.level(lifetime - remaining),
                expected,
                "{certificate:?}, {remaining}"
            );
        }
    }

    #[test]
    fn only_a_timely_renewal_of_a_short_lived_certificate_shows_a_schedule() {
        for (previous, expected) in [
            (certificate(-HOUR, DAY, true), Valid),
            (certificate(0, DAY, false), Valid),
            (certificate(0, DAY, true), Critical),
            (certificate(-2 * DAY, DAY, false), Critical),
            (certificate(HOUR - 730 * DAY, 730 * DAY, true), Critical),
        ] {
            let mut current = certificate(0, DAY, true);
            current.detect_schedule(std::slice::from_ref(&previous), 0);
            assert_eq!(current.level(0), expected, "{previous:?}");
        }
    }

    #[test]
    fn a_client_may_keep_a_short_lived_certificate_on_its_connection() {
        for (lifetime, expected) in [(90 * DAY, Valid), (365 * DAY, Critical)] {
            let mut client = certificate(0, lifetime, false);
            client.kind = CertificateKind::Client;
            assert_eq!(client.level(lifetime - HOUR), expected);
        }
    }
}
