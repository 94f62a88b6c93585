//! Decides whether a certificate is revoked.
//!
//! A revocation list belongs to the CA that has signed it. So it applies wherever that CA is trusted, whichever file it
//! is in, and not to another CA with the same name. Lists only add revocations, so their order and age do not matter.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use formats::trust_file::RevocationList;
use rustls_pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;

use super::client_verifier::parse_certificate;

/// A serial number of this length is random, so two CAs do not both issue it by accident.
const RANDOM_SERIAL_BYTES: usize = 8;

/// The clients for which an administrator has installed a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum InstalledFor {
    /// All clients of this port.
    Port,
    /// The clients of this keyspace.
    Keyspace(String),
    /// Other clients of this node.
    Others,
}

/// All lists of a node, as one port sees them.
#[derive(Debug, Default)]
pub(super) struct Revocations {
    lists: Vec<LoadedList>,
    /// The CAs of the port and of its keyspaces.
    cas: Vec<CertificateDer<'static>>,
    /// The CAs whose list is unusable.
    pub(super) unknown: Vec<CertificateDer<'static>>,
}

#[derive(Debug)]
struct LoadedList {
    list: Arc<RevocationList>,
    installed_for: InstalledFor,
    /// The one of the CAs that has signed it. It is looked up on first use, because there may be many of both.
    signer: OnceLock<Option<CertificateDer<'static>>>,
}

/// The revocations for the clients of one CA file.
#[derive(Debug, Default)]
pub(super) struct RevocationCheck {
    pub(super) revocations: Arc<Revocations>,
    /// The keyspace that owns the file; `None` for the port's.
    pub(super) keyspace: Option<String>,
    /// The certificates in the file.
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

impl Revocations {
    pub(super) fn add_cas(&mut self, cas: impl IntoIterator<Item = CertificateDer<'static>>) {
        self.cas.extend(cas);
    }

    pub(super) fn add_lists(
        &mut self,
        lists: impl IntoIterator<Item = impl Into<Arc<RevocationList>>>,
        installed_for: &InstalledFor,
    ) {
        self.lists.extend(lists.into_iter().map(|list| LoadedList {
            list: list.into(),
            installed_for: installed_for.clone(),
            signer: OnceLock::new(),
        }));
    }

    /// Returns the number of different certificates in the lists that are installed for these clients.
    pub(super) fn count(&self, installed_for: &InstalledFor) -> usize {
        let lists = self.lists.iter().filter(|one| one.installed_for == *installed_for);
        let entries = lists.flat_map(|one| one.list.revoked.keys().map(|serial| (&one.list.issuer, serial)));
        BTreeSet::from_iter(entries).len()
    }

    /// Returns the serial numbers in each list that one of the CAs has signed, with that CA.
    pub(super) fn list_serials(&self) -> Vec<(CertificateDer<'static>, Vec<Vec<u8>>)> {
        let serials = |one: &LoadedList| one.list.revoked.keys().cloned().collect();
        let lists = self.lists.iter();
        lists
            .filter_map(|one| Some((self.find_signer(one)?.clone(), serials(one))))
            .collect()
    }

    fn find_signer<'a>(&self, loaded: &'a LoadedList) -> Option<&'a CertificateDer<'static>> {
        let is_signer = |ca: &&CertificateDer<'_>| parse_certificate(ca).is_ok_and(|ca| loaded.list.is_signed_by(&ca));
        let find = || self.cas.iter().find(is_signer).cloned();
        loaded.signer.get_or_init(find).as_ref()
    }
}

impl RevocationCheck {
    pub(super) fn is_empty(&self) -> bool {
        self.revocations.lists.iter().all(|one| one.list.revoked.is_empty())
    }

    /// Returns whether a list revokes the certificate. `intermediates` are the CAs that its client has presented.
    pub(super) fn is_revoked(&self, certificate: &X509Certificate<'_>, intermediates: &[CertificateDer<'_>]) -> bool {
        self.revocations.lists.iter().any(|one| {
            one.list.revoked.contains_key(certificate.raw_serial())
                && one.list.has_issuer(certificate.issuer())
                && self.applies(one, certificate, intermediates)
        })
    }

    /// Returns whether a list that has the certificate's issuer name and serial number is that of its CA.
    fn applies(
        &self,
        loaded: &LoadedList,
        certificate: &X509Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> bool {
        let has_issued = |ca: &X509Certificate<'_>| {
            loaded.list.has_issuer(ca.subject()) && certificate.verify_signature(Some(ca.public_key())).is_ok()
        };

        if let Some(signer) = self.revocations.find_signer(loaded) {
            // During a rotation, the new key signs the revocations of the old one, and both are trusted.
            let is_random = certificate.raw_serial().len() >= RANDOM_SERIAL_BYTES;
            return parse_certificate(signer).is_ok_and(|signer| has_issued(&signer))
                || is_random && self.trusted.iter().any(|ca| have_same_key(ca, signer));
        }

        // The signer is an intermediate CA, or cannot be verified. Where the list was installed, its name must suffice.
        let is_installed = match &loaded.installed_for {
            InstalledFor::Port => true,
            InstalledFor::Keyspace(name) => self.keyspace.as_ref() == Some(name),
            InstalledFor::Others => false,
        };
        let mut cas = intermediates
            .iter()
            .chain(&self.trusted[..])
            .flat_map(parse_certificate);
        is_installed || cas.any(|ca| has_issued(&ca) && loaded.list.may_be_signed_by(&ca))
    }
}

pub(super) fn have_same_key(one: &CertificateDer<'_>, other: &CertificateDer<'_>) -> bool {
    match (parse_certificate(one), parse_certificate(other)) {
        (Ok(one), Ok(other)) => one.public_key().raw == other.public_key().raw,
        _ => false,
    }
}
