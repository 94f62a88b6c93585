//! Decides whether a node has completed a step of a CA rotation, so that the next one cuts nobody off.

use std::collections::BTreeSet;

use admin_api::certificates::{LoadedCertificate, LoadedCertificates};
use control::verdict::CertificateKind;
use layout::{Rotation, RotationStep};

/// The key IDs of the CAs in a rotation.
pub(super) struct RotationKeys {
    old: BTreeSet<String>,
    new: String,
}

impl RotationKeys {
    pub(super) fn of(rotation: &Rotation) -> RotationKeys {
        RotationKeys {
            old: rotation.old.iter().map(|ca| ca.key_id()).collect(),
            new: rotation.new.key_id(),
        }
    }

    /// Returns what a node lacks for `step`, or `None` if it has completed it.
    pub(super) fn find_missing(&self, step: RotationStep, loaded: &LoadedCertificates) -> Option<String> {
        let settings = |selects: &dyn Fn(&LoadedCertificate) -> bool| {
            let selected = loaded.certificates.iter().filter(|one| selects(one));
            BTreeSet::from_iter(selected.map(LoadedCertificate::setting))
        };
        let trust_old = settings(&|one| one.is_trusted_ca() && self.old.contains(&one.key_id));
        let trust_new = settings(&|one| one.is_trusted_ca() && one.key_id == self.new);
        let lack_new = &(&trust_old | &settings(&|one| one.kind == CertificateKind::Ca)) - &trust_new;
        let is_outdated = |one: &LoadedCertificate| match (one.kind, &one.issuer_key_id) {
            (CertificateKind::Node, issuer) => issuer.as_ref() != Some(&self.new),
            // Another CA may have issued the certificate of a port.
            (_, issuer) => !one.is_trusted_ca() && issuer.as_ref().is_some_and(|issuer| self.old.contains(issuer)),
        };
        // A node may have returned to the files of an earlier step.
        let checks = [
            (RotationStep::TrustBoth, lack_new, "has not loaded the new CA in"),
            (
                RotationStep::Reissue,
                settings(&is_outdated),
                "has not loaded a certificate of the new CA in",
            ),
            (RotationStep::RemoveOld, trust_old, "still trusts the old CA in"),
        ];
        let (_, settings, text) = checks
            .into_iter()
            .find(|(since, settings, _)| *since <= step && !settings.is_empty())?;
        Some(format!("{text} {}", Vec::from_iter(settings).join(", ")))
    }

    /// Returns whether a key ID is that of an old CA.
    pub(super) fn is_old(&self, key_id: Option<&String>) -> bool {
        key_id.is_some_and(|key_id| self.old.contains(key_id))
    }

    /// Returns whether a port of a node accepts client certificates of the old CA.
    pub(super) fn accepts_old_clients(&self, loaded: &LoadedCertificates) -> bool {
        let mut cas = loaded.certificates.iter().filter(|one| one.is_trusted_ca());
        cas.any(|one| one.kind != CertificateKind::Ca && self.old.contains(&one.key_id))
    }

    /// Returns the number of client certificates of the old CA that a node has seen recently.
    pub(super) fn count_old_clients(&self, loaded: &LoadedCertificates) -> usize {
        self.old.iter().filter_map(|key| loaded.clients.get(key)).sum()
    }
}

#[cfg(test)]
mod tests {
    use CertificateKind::{Ca, ClientTls, ClientTlsCa, KeyspaceCa, Node};
    use RotationStep::{Reissue, RemoveOld, TrustBoth};

    use super::*;

    /// Each entry has the key of a trusted CA, or the issuer of a port's certificate.
    fn find_missing(step: RotationStep, entries: &[(CertificateKind, &str)]) -> String {
        let entry = |(kind, key): &(CertificateKind, &str)| LoadedCertificate {
            kind: *kind,
            keyspace: (*kind == KeyspaceCa).then(|| "orders".to_owned()),
            name: String::new(),
            fingerprint: String::new(),
            key_id: (*key).to_owned(),
            issuer_key_id: Some((*key).to_owned()),
            not_before: 0,
            not_after: 0,
        };
        let loaded = LoadedCertificates {
            certificates: entries.iter().map(entry).collect(),
            ..LoadedCertificates::default()
        };
        let keys = RotationKeys {
            old: ["old".to_owned()].into(),
            new: "new".to_owned(),
        };
        keys.find_missing(step, &loaded).unwrap_or_default()
    }

    #[test]
    fn every_file_with_the_old_ca_must_follow_each_step() {
        let both = |node, extra: &[_]| [&[(Node, node), (Ca, "old"), (Ca, "new")], extra].concat();
        for (step, entries, expected) in [
            (
                TrustBoth,
                vec![(Node, "old"), (Ca, "old")],
                "new CA in certificates.ca_file",
            ),
            (
                TrustBoth,
                vec![(Node, "other"), (Ca, "other")],
                "new CA in certificates.ca_file",
            ),
            (
                TrustBoth,
                both("old", &[(ClientTlsCa, "old")]),
                "new CA in client_tls.trusted_ca_file",
            ),
            (TrustBoth, both("old", &[(KeyspaceCa, "old")]), "orders.pem"),
            (TrustBoth, both("old", &[(ClientTlsCa, "other")]), ""),
            (Reissue, both("old", &[]), "new CA in certificates.cert_file"),
            (
                Reissue,
                both("new", &[(ClientTls, "old")]),
                "new CA in client_tls.cert_file",
            ),
            (Reissue, both("new", &[(ClientTls, "other")]), ""),
            (RemoveOld, both("new", &[]), "old CA in certificates.ca_file"),
            (RemoveOld, vec![(Node, "new"), (Ca, "new")], ""),
        ] {
            let found = find_missing(step, &entries);
            let is_expected = found.ends_with(expected) && found.is_empty() == expected.is_empty();
            assert!(is_expected, "{step:?} {entries:?}: {found}");
        }
    }
}
