//! Lists the certificates that a node and its clients depend on.

use std::path::Path;

use api::listen::PortTls;
use control::verdict::{CertificateInfo, CertificateKind};
use layout::inspect::CertificateSummary;
use transport::Credentials;

/// Longer names are cut, so that a report fits into a call.
const MAX_NAME_CHARS: usize = 128;

/// Returns the peer certificate and its CA, from the contents of the CA, certificate and key files.
pub(super) fn list_peer([ca, chain, key]: &[Vec<u8>; 3], now: i64) -> Vec<CertificateInfo> {
    let path = Path::new("");
    let expiry = Credentials::read((path, ca), (path, chain), (path, key)).and_then(|loaded| loaded.expiry());
    let issuer_expiry = expiry.ok().map(|expiry| expiry.ca);
    let issuer = CertificateSummary::from_pem(ca)
        .into_iter()
        .find(|ca| Some(ca.not_after) == issuer_expiry);
    let found = [
        (CertificateKind::Node, find_first_to_expire(chain, now)),
        (CertificateKind::Ca, issuer),
    ];
    found
        .into_iter()
        .filter_map(|(kind, summary)| Some(to_info(kind, "", &summary?)))
        .collect()
}

/// Returns the certificates of the client port and the admin port, with their CAs and recent clients.
pub(super) fn list_ports([clients, http]: &[Option<PortTls>; 2], now: i64) -> Vec<CertificateInfo> {
    let mut all = Vec::new();
    for (port, kind, ca_kind) in [
        (clients, CertificateKind::ClientTls, CertificateKind::ClientTlsCa),
        (http, CertificateKind::HttpTls, CertificateKind::HttpTlsCa),
    ] {
        let Some(used) = port.as_ref().map(PortTls::certificates) else {
            continue;
        };
        all.extend(find_first_to_expire(&used.chain, now).map(|summary| to_info(kind, "", &summary)));
        all.extend(
            list_current_cas(&used.trusted, now)
                .iter()
                .map(|ca| to_info(ca_kind, &ca.name, ca)),
        );
        for (keyspace, bundle) in &used.keyspaces {
            let cas = list_keyspace_cas(bundle).into_iter();
            all.extend(cas.map(|ca| to_info(CertificateKind::KeyspaceCa, keyspace, &ca)));
        }
        let recent = used
            .clients
            .iter()
            .filter_map(|one| CertificateSummary::from_der(&one.certificate));
        // Nodes report their own certificates.
        let recent = recent.filter(|client| client.identity.is_none());
        all.extend(recent.map(|client| to_info(CertificateKind::Client, &client.name, &client)));
    }
    all
}

/// Returns the certificate that limits a chain. An expired one above the direct issuer is usually an unused
/// cross-signature.
fn find_first_to_expire(chain: &[u8], now: i64) -> Option<CertificateSummary> {
    let chain = CertificateSummary::from_pem(chain).into_iter().enumerate();
    let needed = chain.filter(|(position, summary)| *position < 2 || summary.not_after >= now);
    needed
        .map(|(_, summary)| summary)
        .min_by_key(|summary| summary.not_after)
}

/// Returns the CAs of a bundle that have no successor. A rotation leaves the old CA beside a later one of the same
/// name, or expired beside any later one.
fn list_current_cas(bundle: &[u8], now: i64) -> Vec<CertificateSummary> {
    let all = CertificateSummary::from_pem(bundle);
    let has_successor = |old: &CertificateSummary| {
        all.iter()
            .any(|new| new.not_after > old.not_after && (new.name == old.name || old.not_after < now))
    };
    all.iter().filter(|ca| !has_successor(ca)).cloned().collect()
}

/// Returns the CAs of a keyspace that were not renewed. Each one's clients are rejected when it expires.
fn list_keyspace_cas(bundle: &[u8]) -> Vec<CertificateSummary> {
    let all = CertificateSummary::from_pem(bundle);
    let is_renewed = |old: &CertificateSummary| {
        all.iter()
            .any(|new| new.not_after > old.not_after && new.name == old.name && new.public_key == old.public_key)
    };
    all.iter().filter(|ca| !is_renewed(ca)).cloned().collect()
}

fn to_info(kind: CertificateKind, name: &str, summary: &CertificateSummary) -> CertificateInfo {
    CertificateInfo {
        kind,
        name: name.chars().take(MAX_NAME_CHARS).collect(),
        not_before: summary.not_before,
        not_after: summary.not_after,
        is_manual: summary.is_issued_by_synod,
    }
}
