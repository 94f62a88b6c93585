//! The members' expiring certificates and unusable revocation lists, and client URLs that do not match their ports.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorum::{Member, NodeId};
use serde::{Deserialize, Serialize};

use super::{CertificateInfo, CertificateKind, ExpiryLevel};

/// A report has at most this many certificates.
const MAX_REPORTED_CERTIFICATES: usize = 32;

/// What needs attention in a node's use of TLS. Nodes of different releases exchange it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsReport {
    /// The certificates whose renewal is due.
    pub expiring: Vec<CertificateInfo>,
    /// The node's client URL, if it has `http://` although the port requires TLS.
    pub plaintext_url: Option<String>,
    /// U11: the IDs of the logs whose clients the node rejects, because it has not loaded their CA.
    pub closed_logs: BTreeSet<u64>,
    /// The paths of the unusable revocation lists, whose CAs the node therefore does not trust.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unusable_lists: BTreeSet<String>,
}

impl TlsReport {
    /// Returns the report of a node that uses `certificates` and advertises `client_url`.
    #[must_use]
    pub fn new(certificates: &[CertificateInfo], client_url: &str, now: i64) -> TlsReport {
        let mut expiring = certificates.to_vec();
        expiring.retain(|certificate| certificate.level(now) > ExpiryLevel::Valid);
        // Clients must not displace the node's own certificates.
        expiring.sort_by_key(|certificate| (certificate.kind, certificate.not_after));
        expiring.truncate(MAX_REPORTED_CERTIFICATES);

        let has_tls = certificates.iter().any(|one| one.kind == CertificateKind::ClientTls);
        TlsReport {
            expiring,
            closed_logs: BTreeSet::new(),
            unusable_lists: BTreeSet::new(),
            plaintext_url: (has_tls && client_url.starts_with("http://")).then(|| client_url.to_owned()),
        }
    }
}

/// The reports that one node has.
#[derive(Clone, Debug, Default)]
pub struct TlsObservation {
    /// The observer's time, as a Unix timestamp.
    pub now: i64,
    /// The last report of each node.
    pub reports: BTreeMap<NodeId, TlsReport>,
}

/// Certificates with the same use and level, on one or more members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiringCertificate {
    /// What they are used for.
    pub kind: CertificateKind,
    /// See [`CertificateInfo::name`].
    pub name: String,
    /// How urgent their renewal is.
    pub level: ExpiryLevel,
    /// The first expiry.
    pub expires_unix_seconds: i64,
    /// The names of the members.
    pub nodes: Vec<String>,
    /// The use and the first expiry, as text.
    pub summary: String,
}

/// A revocation list that members cannot use. They reject the clients of its CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnusableList {
    /// Its path.
    pub file: String,
    /// The names of the members.
    pub nodes: Vec<String>,
}

/// A member that advertises `http://` for a port that requires TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UrlMismatch {
    /// The member's name.
    pub name: String,
    /// Its client URL.
    pub advertised: String,
    /// The same URL with `https://`.
    pub expected: String,
}

impl TlsObservation {
    /// Returns the members' certificates whose renewal is due, the most urgent first.
    pub(super) fn find_expiring(&self, members: &[Member]) -> Vec<ExpiringCertificate> {
        let mut groups = BTreeMap::new();
        for member in members {
            let Some(report) = self.reports.get(&member.node) else {
                continue;
            };
            for certificate in &report.expiring {
                // The member's clock may be ahead, and decides when it closes connections.
                let level = certificate.level(self.now).max(ExpiryLevel::Warning);
                let key = (Reverse(level), certificate.kind, &certificate.name);
                let (first, nodes) = groups.entry(key).or_insert((certificate, Vec::new()));
                if certificate.not_after < first.not_after {
                    *first = certificate;
                }
                nodes.push(member.name.clone());
                nodes.dedup();
            }
        }

        groups
            .into_iter()
            .map(|((Reverse(level), kind, name), (first, nodes))| ExpiringCertificate {
                kind,
                name: name.clone(),
                level,
                expires_unix_seconds: first.not_after,
                nodes,
                summary: first.describe(self.now),
            })
            .collect()
    }

    pub(super) fn find_unusable_lists(&self, members: &[Member]) -> Vec<UnusableList> {
        let mut by_file = BTreeMap::<String, Vec<String>>::new();
        for member in members {
            let report = self.reports.get(&member.node);
            for file in report.into_iter().flat_map(|report| &report.unusable_lists) {
                by_file.entry(file.clone()).or_default().push(member.name.clone());
            }
        }
        Vec::from_iter(by_file.into_iter().map(|(file, nodes)| UnusableList { file, nodes }))
    }

    pub(super) fn find_url_mismatches(&self, members: &[Member]) -> Vec<UrlMismatch> {
        let mismatch = |member: &Member| {
            let url = self.reports.get(&member.node)?.plaintext_url.as_ref()?;
            if *url != member.client_url {
                return None;
            }
            Some(UrlMismatch {
                name: member.name.clone(),
                advertised: url.clone(),
                expected: url.replacen("http", "https", 1),
            })
        };
        members.iter().filter_map(mismatch).collect()
    }
}
