//! Reports the certificates and CAs that are in use, which may be older than the files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use admin_api::certificates::{CLIENT_HISTORY_SECONDS, LoadedCertificate, LoadedCertificates, RecentClient};
use api::listen::{PortCertificates, PortTls};
use control::verdict::CertificateKind;
use layout::inspect::{CertificateSummary, to_hex};
use tokio::sync::watch;

/// The certificates of all ports of this node.
#[derive(Clone)]
pub(crate) struct CertificateSources {
    /// The contents of the peer port's CA, certificate and key files.
    pub(crate) peer: watch::Receiver<[Vec<u8>; 3]>,
    /// The client port and the admin port.
    pub(crate) ports: [Option<PortTls>; 2],
    /// When this process started. `None` at the first start of an initial member, which no client can have preceded.
    pub(crate) restarted_at: Option<Instant>,
}

impl CertificateSources {
    /// Describes the loaded certificates. This blocks, because it may verify many signatures.
    pub(crate) fn describe(&self) -> LoadedCertificates {
        let [bundle, chain, _] = self.peer.borrow().clone();
        let cluster_cas = CertificateSummary::from_pem(&bundle);
        let mut revoked_serials = BTreeMap::new();
        let mut history = Duration::from_secs(CLIENT_HISTORY_SECONDS);
        history = self.restarted_at.map_or(history, |at| at.elapsed().min(history));
        let (mut certificates, mut clients, mut revoked) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        let mut errors = Vec::new();
        let mut add = |kind, keyspace: Option<&str>, listed: &[CertificateSummary], intermediates: &[_]| {
            certificates.extend(listed.iter().map(|one| LoadedCertificate {
                kind,
                keyspace: keyspace.map(str::to_owned),
                name: one.name.clone(),
                fingerprint: one.fingerprint(),
                key_id: one.key_id(),
                issuer_key_id: find_issuer(one, intermediates, &cluster_cas),
                not_before: one.not_before,
                not_after: one.not_after,
            }));
        };
        let (leaf, intermediates) = split_chain(&chain);
        add(CertificateKind::Node, None, leaf.as_slice(), &intermediates);
        add(CertificateKind::Ca, None, &cluster_cas, &[]);
        let kinds = [
            (CertificateKind::ClientTls, CertificateKind::ClientTlsCa),
            (CertificateKind::HttpTls, CertificateKind::HttpTlsCa),
        ];
        for (port, (kind, ca_kind)) in self.ports.iter().zip(kinds) {
            let Some(used) = port.as_ref().map(PortTls::certificates) else {
                continue;
            };
            let (leaf, intermediates) = split_chain(&used.chain);
            add(kind, None, leaf.as_slice(), &intermediates);
            add(ca_kind, None, &CertificateSummary::from_pem(&used.trusted), &[]);
            for (keyspace, bundle) in &used.keyspaces {
                let cas = CertificateSummary::from_pem(bundle);
                add(CertificateKind::KeyspaceCa, Some(keyspace), &cas, &[]);
            }
            errors.extend(used.errors.iter().map(|error| format!("{}: {error}", kind.name())));
            revoked.extend(used.revoked.iter().map(|(keyspace, count)| match keyspace {
                Some(name) => (format!("client_tls.keyspace_ca_dir/{name}.crl"), *count),
                None => (format!("{}.client_crl_file", kind.name()), *count),
            }));
            add_revoked_serials(&used, &mut revoked_serials);
            history = used.evicted_client_age.map_or(history, |age| age.min(history));
            let recent = describe_clients(&used, kind, &cluster_cas);
            for issuer in recent.into_iter().filter_map(|client| client.issuer_key_id) {
                *clients.entry(issuer).or_default() += 1;
            }
        }
        LoadedCertificates {
            certificates,
            clients,
            revoked,
            errors,
            revoked_serials,
            client_history_seconds: history.as_secs(),
        }
    }

    /// Lists the recent clients of both ports. This blocks too.
    pub(crate) fn list_clients(&self) -> Vec<RecentClient> {
        let cluster_cas = CertificateSummary::from_pem(&self.peer.borrow()[0]);
        let kinds = [CertificateKind::ClientTls, CertificateKind::HttpTls];
        let ports = self.ports.iter().zip(kinds);
        let ports = ports.filter_map(|(port, kind)| Some((port.as_ref()?.certificates(), kind)));
        ports
            .flat_map(|(used, kind)| describe_clients(&used, kind, &cluster_cas))
            .collect()
    }
}

/// Returns the first certificate of a file, and the others.
fn split_chain(pem: &[u8]) -> (Option<CertificateSummary>, Vec<CertificateSummary>) {
    let mut chain = CertificateSummary::from_pem(pem).into_iter();
    (chain.next(), chain.collect())
}

/// Returns the key ID of the one of `cas` that has issued a certificate, directly or through some of `intermediates`,
/// which may be in any order.
fn find_issuer(
    certificate: &CertificateSummary,
    intermediates: &[CertificateSummary],
    cas: &[CertificateSummary],
) -> Option<String> {
    let (mut pending, mut unused) = (vec![certificate], Vec::from_iter(intermediates));
    while let Some(one) = pending.pop() {
        if let Some(ca) = cas.iter().find(|ca| one.is_issued_by(ca)) {
            return Some(ca.key_id());
        }
        pending.extend(unused.extract_if(.., |ca| one.is_issued_by(ca)));
    }
    None
}

fn describe_clients(used: &PortCertificates, port: CertificateKind, cas: &[CertificateSummary]) -> Vec<RecentClient> {
    let described = used.clients.iter().filter_map(|client| {
        // Nodes report their own certificates.
        let summary = CertificateSummary::from_der(&client.certificate).filter(|one| one.identity.is_none())?;
        let intermediates = client.intermediates.iter();
        let intermediates = Vec::from_iter(intermediates.filter_map(|der| CertificateSummary::from_der(der)));
        Some(RecentClient {
            issuer_key_id: find_issuer(&summary, &intermediates, cas),
            name: summary.name,
            port: port.name().to_owned(),
            keyspace: client.tenant.clone(),
            address: client.address,
            idle_ms: client
                .idle
                .map(|idle| u64::try_from(idle.as_millis()).unwrap_or(u64::MAX)),
        })
    });
    described.collect()
}

/// Adds the serial numbers that a port's lists revoke to the key ID of their CA.
fn add_revoked_serials(used: &PortCertificates, serials: &mut BTreeMap<String, BTreeSet<String>>) {
    for (signer, revoked) in &used.revoked_serials {
        if let Some(ca) = CertificateSummary::from_der(signer) {
            let known = serials.entry(ca.key_id()).or_default();
            known.extend(revoked.iter().map(|serial| to_hex(serial)));
        }
    }
}
