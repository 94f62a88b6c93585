//! Reports the certificates and CAs that are in use, which may be older than the files.

use std::collections::BTreeMap;

use admin_api::certificates::{LoadedCertificate, LoadedCertificates};
use api::listen::PortTls;
use control::verdict::CertificateKind;
use layout::inspect::CertificateSummary;
use tokio::sync::watch;

/// The certificates of all ports of this node.
#[derive(Clone)]
pub(crate) struct CertificateSources {
    /// The contents of the peer port's CA, certificate and key files.
    pub(crate) peer: watch::Receiver<[Vec<u8>; 3]>,
    /// The client port and the admin port.
    pub(crate) ports: [Option<PortTls>; 2],
}

impl CertificateSources {
    /// Describes the loaded certificates. This blocks, because it may verify many signatures.
    pub(crate) fn describe(&self) -> LoadedCertificates {
        let [bundle, chain, _] = self.peer.borrow().clone();
        let cluster_cas = CertificateSummary::from_pem(&bundle);
        let find_issuer = |certificate: &CertificateSummary| {
            let issuer = cluster_cas.iter().find(|ca| certificate.is_issued_by(ca));
            issuer.map(CertificateSummary::key_id)
        };
        let (mut certificates, mut clients, mut revoked) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        let mut errors = Vec::new();
        let mut add = |kind, keyspace: Option<&str>, listed: &[CertificateSummary]| {
            certificates.extend(listed.iter().map(|one| LoadedCertificate {
                kind,
                keyspace: keyspace.map(str::to_owned),
                name: one.name.clone(),
                fingerprint: one.fingerprint(),
                key_id: one.key_id(),
                issuer_key_id: find_issuer(one),
                not_after: one.not_after,
            }));
        };
        let leaf = |chain: &[u8]| Vec::from_iter(CertificateSummary::from_pem(chain).into_iter().take(1));
        add(CertificateKind::Node, None, &leaf(&chain));
        add(CertificateKind::Ca, None, &cluster_cas);
        let kinds = [
            (CertificateKind::ClientTls, CertificateKind::ClientTlsCa),
            (CertificateKind::HttpTls, CertificateKind::HttpTlsCa),
        ];
        for (port, (kind, ca_kind)) in self.ports.iter().zip(kinds) {
            let Some(used) = port.as_ref().map(PortTls::certificates) else {
                continue;
            };
            add(kind, None, &leaf(&used.chain));
            add(ca_kind, None, &CertificateSummary::from_pem(&used.trusted));
            for (keyspace, bundle) in &used.keyspaces {
                let cas = CertificateSummary::from_pem(bundle);
                add(CertificateKind::KeyspaceCa, Some(keyspace), &cas);
            }
            errors.extend(used.errors.iter().map(|error| format!("{}: {error}", kind.name())));
            revoked.extend(used.revoked.iter().map(|(keyspace, count)| match keyspace {
                Some(name) => (format!("client_tls.keyspace_ca_dir/{name}.crl"), *count),
                None => (format!("{}.client_crl_file", kind.name()), *count),
            }));
            let recent = used.clients.iter().filter_map(|der| CertificateSummary::from_der(der));
            // Nodes report their own certificates.
            let recent = recent.filter(|client| client.identity.is_none());
            for issuer in recent.filter_map(|client| find_issuer(&client)) {
                *clients.entry(issuer).or_default() += 1;
            }
        }
        LoadedCertificates {
            certificates,
            clients,
            revoked,
            errors,
        }
    }
}
