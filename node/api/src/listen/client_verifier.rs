//! Verifies client certificates.
//!
//! rustls does the verification, with these additions for compatibility with etcd:
//!
//! * X.509 version 1 certificates are accepted, because `openssl x509 -req` creates them by default.
//! * A certificate that is itself in the CA file is accepted. It can also issue other certificates, unless it is marked
//!   as a client certificate.
//! * An expired certificate in the CA file is not trusted.
//! * A certificate revocation list (CRL) can revoke certificates. Revoking a CA certificate also revokes all
//!   certificates that it issued, directly or indirectly.
//! * U14: while the list of a CA is unusable, nothing below that CA is accepted.

use std::sync::Arc;

use formats::pem::{self, PemError, provider};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use transport::trust::TrustedCas;
use x509_parser::asn1_rs::Any;
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::{ASN1Time, FromDer, X509Version};
use x509_parser::x509::SubjectPublicKeyInfo;

use super::revocations::{RevocationCheck, have_same_key};

/// Builds a verifier that checks client certificates against these CA certificates.
pub(super) fn verifier(
    cas: impl Into<TrustedCas>,
    required: bool,
    revoked: RevocationCheck,
) -> Result<Arc<dyn ClientCertVerifier>, PemError> {
    let library = |cas: &[CertificateDer<'static>]| {
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(pem::roots(cas)?), provider());
        let verifier = if required {
            verifier
        } else {
            verifier.allow_unauthenticated()
        };
        verifier.build().map_err(PemError::Verifier)
    };
    let cas = cas.into();
    let usual = library(&cas.all())?;
    let (listed, fallen) = partition_revoked(cas.current, &revoked);
    let issuers: Vec<_> = listed.iter().filter(|one| may_issue(one)).cloned().collect();
    Ok(Arc::new(ClientVerifier {
        inner: usual,
        chains: (!issuers.is_empty()).then(|| library(&issuers)).transpose()?,
        unchecked_cas: find_unchecked(&listed, &revoked.revocations.unknown),
        trusted: listed,
        issuers,
        revoked_cas: fallen,
        expired_cas: cas.expired,
        revoked,
        algorithms: provider().signature_verification_algorithms,
    }))
}

#[derive(Debug)]
struct ClientVerifier {
    /// The rustls verifier for everything except chain verification.
    inner: Arc<dyn ClientCertVerifier>,
    /// The rustls verifier for chains that lead to one of the `issuers`; `None` if there are no issuers.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    /// The certificates in the CA file that are neither expired nor revoked.
    trusted: Vec<CertificateDer<'static>>,
    /// The subset of `trusted` that may issue other certificates.
    issuers: Vec<CertificateDer<'static>>,
    /// The certificates in the CA file that are revoked.
    revoked_cas: Vec<CertificateDer<'static>>,
    /// The certificates in the CA file that have expired.
    expired_cas: Vec<CertificateDer<'static>>,
    /// The CAs whose list is unusable, and the certificates in the CA file that are below them.
    unchecked_cas: Vec<CertificateDer<'static>>,
    revoked: RevocationCheck,
    algorithms: WebPkiSupportedAlgorithms,
}

pub(super) fn parse_certificate<'c>(
    certificate: &'c CertificateDer<'_>,
) -> Result<X509Certificate<'c>, CertificateError> {
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(certificate)
}

/// Returns whether one of these CAs signed the certificate directly.
fn is_signed_by(certificate: &X509Certificate<'_>, cas: &[CertificateDer<'_>]) -> bool {
    cas.iter().flat_map(parse_certificate).any(|ca| {
        ca.subject().as_raw() == certificate.issuer().as_raw()
            && certificate.verify_signature(Some(ca.public_key())).is_ok()
    })
}

/// Splits certificates into valid ones and those that are revoked, directly or through their issuer. If a CA has both a
/// revoked and a valid certificate for the same key, the certificates that it issued stay valid.
fn partition_revoked(
    mut good: Vec<CertificateDer<'static>>,
    revoked: &RevocationCheck,
) -> (Vec<CertificateDer<'static>>, Vec<CertificateDer<'static>>) {
    let mut fallen = Vec::new();
    loop {
        let falls = |one: &CertificateDer<'_>| {
            parse_certificate(one).is_ok_and(|one| {
                revoked.is_revoked(&one, &[]) || is_signed_by(&one, &fallen) && !is_signed_by(&one, &good)
            })
        };
        match good.iter().position(falls) {
            Some(index) => fallen.push(good.remove(index)),
            None => return (good, fallen),
        }
    }
}

/// Returns the `unknown` CAs, whose list is unusable, and those of `listed` that such a list could revoke.
fn find_unchecked(
    listed: &[CertificateDer<'static>],
    unknown: &[CertificateDer<'static>],
) -> Vec<CertificateDer<'static>> {
    let mut unchecked = unknown.to_vec();
    while !unchecked.is_empty()
        && let Some(below) = (listed.iter()).find(|one| !unchecked.contains(one) && is_below(one, &unchecked))
    {
        unchecked.push(below.clone());
    }
    unchecked
}

/// Returns whether a certificate is one of these CAs, or one of them signed it.
fn is_below(certificate: &CertificateDer<'_>, cas: &[CertificateDer<'_>]) -> bool {
    cas.iter().any(|ca| have_same_key(ca, certificate))
        || parse_certificate(certificate).is_ok_and(|certificate| is_signed_by(&certificate, cas))
}

/// Returns whether a certificate in the CA file may issue other certificates. rustls treats every trusted certificate
/// as a CA. Without this check, a client whose own certificate is in the file could issue itself a certificate with any
/// user name. For compatibility with released versions, a certificate that declares no purpose still counts as a CA.
fn may_issue(certificate: &CertificateDer<'_>) -> bool {
    parse_certificate(certificate).is_ok_and(|certificate| {
        let has_no_purpose =
            matches!(certificate.basic_constraints(), Ok(None)) && matches!(certificate.extended_key_usage(), Ok(None));
        certificate.is_ca() || has_no_purpose
    })
}

fn verify_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let now = ASN1Time::from_timestamp(now.as_secs().cast_signed()).map_err(|_| CertificateError::Expired)?;
    match certificate.validity() {
        validity if now < validity.not_before => Err(CertificateError::NotValidYet),
        validity if now > validity.not_after => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

/// Verifies a client certificate that is itself in the CA file.
fn verify_pinned(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let usage = certificate
        .extended_key_usage()
        .map_err(|_| CertificateError::BadEncoding)?;
    if usage.is_some_and(|usage| !usage.value.client_auth && !usage.value.any) {
        return Err(CertificateError::InvalidPurpose);
    }
    verify_validity(certificate, now)
}

impl ClientVerifier {
    /// Returns the public key if this is an X.509 version 1 certificate, which rustls cannot parse.
    fn v1_public_key<'a>(certificate: &'a CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'a>> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let key = certificate.public_key().raw;
        (certificate.version() == X509Version::V1).then(|| SubjectPublicKeyInfoDer::from(key.to_vec()))
    }

    /// Verifies a TLS 1.2 signature with a raw public key. rustls offers this only for TLS 1.3, where each signature
    /// scheme has a single key type.
    fn verify_tls12_with(
        &self,
        key: &SubjectPublicKeyInfoDer<'_>,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let (_, key) = SubjectPublicKeyInfo::from_der(key).map_err(|_| CertificateError::BadEncoding)?;
        // The first element of the SubjectPublicKeyInfo sequence identifies the key's algorithm.
        let kind = Any::from_der(key.raw).and_then(|(_, whole)| Any::from_der(whole.data));
        let (_, kind) = kind.map_err(|_| CertificateError::BadEncoding)?;
        let schemes = self.algorithms.mapping.iter();
        let mut algorithms = schemes
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, fit)| *fit);
        let is_good = algorithms.any(|algorithm| {
            algorithm.public_key_alg_id().as_ref() == kind.data
                && algorithm
                    .verify_signature(&key.subject_public_key.data, message, signed.signature())
                    .is_ok()
        });
        if is_good {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    /// Verifies an X.509 version 1 certificate, which a CA must have signed directly.
    fn verify_v1(&self, certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
        let algorithm = &certificate.signature_algorithm.algorithm;
        if [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(algorithm) {
            return Err(CertificateError::BadSignature);
        }
        if !is_signed_by(certificate, &self.issuers) {
            return Err(CertificateError::UnknownIssuer);
        }
        verify_validity(certificate, now)
    }

    /// Verifies a client's certificate chain against the trusted certificates.
    fn verify_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        match (parse_certificate(end_entity), &self.chains) {
            (Ok(certificate), _) if self.trusted.iter().any(|one| one[..] == end_entity[..]) => {
                Ok(verify_pinned(&certificate, now)?)
            }
            (Ok(certificate), _) if certificate.version() == X509Version::V1 => Ok(self.verify_v1(&certificate, now)?),
            // Report a self-signed CA certificate as having an unknown issuer. rustls would only report that a CA
            // certificate cannot be used by a client, which is less helpful.
            (Ok(certificate), _) if certificate.is_ca() && certificate.subject() == certificate.issuer() => {
                Err(CertificateError::UnknownIssuer.into())
            }
            (_, Some(chains)) => chains.verify_client_cert(end_entity, intermediates, now).map(drop),
            (_, None) => Err(CertificateError::UnknownIssuer.into()),
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn offer_client_auth(&self) -> bool {
        self.inner.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verify_chain(end_entity, intermediates, now);
        if !self.revoked.is_empty() {
            // A client that is rejected anyway must not cause more signature checks.
            let presented = if verified.is_ok() { intermediates } else { &[] };
            for certificate in std::iter::once(end_entity).chain(intermediates) {
                let certificate = parse_certificate(certificate)?;
                if self.revoked.is_revoked(&certificate, presented)
                    || verified.is_err() && is_signed_by(&certificate, &self.revoked_cas)
                {
                    return Err(CertificateError::Revoked.into());
                }
            }
        }
        let has_expired_ca = |certificate: &CertificateDer<'_>| {
            self.expired_cas.iter().any(|ca| ca[..] == certificate[..])
                || parse_certificate(certificate).is_ok_and(|parsed| is_signed_by(&parsed, &self.expired_cas))
        };
        if verified.is_err() && std::iter::once(end_entity).chain(intermediates).any(has_expired_ca) {
            return Err(CertificateError::Expired.into());
        }
        verified?;

        let mut chain = std::iter::once(end_entity).chain(intermediates);
        if !self.unchecked_cas.is_empty() && chain.any(|certificate| is_below(certificate, &self.unchecked_cas)) {
            return Err(CertificateError::UnknownRevocationStatus.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match ClientVerifier::v1_public_key(certificate) {
            Some(key) => self.verify_tls12_with(&key, message, signed),
            None => self.inner.verify_tls12_signature(message, certificate, signed),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match ClientVerifier::v1_public_key(certificate) {
            Some(key) => verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms),
            None => self.inner.verify_tls13_signature(message, certificate, signed),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests;
