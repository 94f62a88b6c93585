//! The check of clients' certificates.
//!
//! rustls checks them, with additions as in etcd:
//!
//! * Certificates of X.509 version 1 are accepted, because `openssl x509 -req` makes them by default.
//! * A certificate that is itself in the file of authorities is accepted. It vouches for others unless it is marked as a client's.
//! * A list may revoke certificates, and with that of an authority all below it.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, SubjectPublicKeyInfoDer, UnixTime};
use transport::pem::{self, provider};
use x509_parser::asn1_rs::Any;
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::{ASN1Time, FromDer, X509Version};
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::x509::SubjectPublicKeyInfo;

/// Certificates by issuer and serial number.
pub(super) type Revoked = BTreeSet<(Vec<u8>, Vec<u8>)>;

/// The certificates that a file revokes: one or more lists in PEM, or one in DER.
///
/// # Errors
/// The end of a sentence that begins with the file's name.
pub(super) fn revoked(content: &[u8]) -> Result<Revoked, String> {
    let lists = CertificateRevocationListDer::pem_slice_iter(content).collect::<Result<Vec<_>, _>>();
    let mut lists = lists.map_err(|error| error.to_string())?;
    if lists.is_empty() {
        lists.push(CertificateRevocationListDer::from(content.to_vec()));
    }
    let mut revoked = Revoked::new();
    for list in &lists {
        let (_, list) = CertificateRevocationList::from_der(list)
            .map_err(|_| "it holds no revocation list, PEM or DER".to_owned())?;
        let issuer = list.issuer().as_raw().to_vec();
        let numbers = list.iter_revoked_certificates().map(|one| one.raw_serial().to_vec());
        revoked.extend(numbers.map(|number| (issuer.clone(), number)));
    }
    Ok(revoked)
}

/// Checks clients against these authorities.
///
/// # Errors
/// An authority cannot be used.
pub(super) fn verifier(
    authorities: Vec<CertificateDer<'static>>,
    required: bool,
    revoked: Revoked,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let library = |authorities: &[CertificateDer<'static>]| {
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(pem::roots(authorities)?), provider());
        let verifier = if required {
            verifier
        } else {
            verifier.allow_unauthenticated()
        };
        verifier.build().map_err(|error| error.to_string())
    };
    let usual = library(&authorities)?;
    let (listed, fallen) = without_revoked(authorities, &revoked);
    let issuers: Vec<_> = listed.iter().filter(|one| may_issue(one)).cloned().collect();
    Ok(Arc::new(Clients {
        usual,
        chains: (!issuers.is_empty()).then(|| library(&issuers)).transpose()?,
        listed,
        issuers,
        fallen,
        revoked,
        algorithms: provider().signature_verification_algorithms,
    }))
}

#[derive(Debug)]
struct Clients {
    /// For all but the check of a chain.
    usual: Arc<dyn ClientCertVerifier>,
    /// For chains that lead to one of the `issuers`, if there is one.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    /// The certificates in the file of authorities that are not revoked.
    listed: Vec<CertificateDer<'static>>,
    /// Those of them that may sign others.
    issuers: Vec<CertificateDer<'static>>,
    /// The revoked ones in that file.
    fallen: Vec<CertificateDer<'static>>,
    revoked: Revoked,
    algorithms: WebPkiSupportedAlgorithms,
}

fn parsed<'c>(certificate: &'c CertificateDer<'_>) -> Result<X509Certificate<'c>, CertificateError> {
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(certificate)
}

fn is_revoked(certificate: &X509Certificate<'_>, revoked: &Revoked) -> bool {
    revoked.contains(&(
        certificate.issuer().as_raw().to_vec(),
        certificate.raw_serial().to_vec(),
    ))
}

/// Whether one of these authorities has signed a certificate directly.
fn is_signed(certificate: &X509Certificate<'_>, authorities: &[CertificateDer<'_>]) -> bool {
    authorities.iter().flat_map(parsed).any(|authority| {
        authority.subject().as_raw() == certificate.issuer().as_raw()
            && certificate.verify_signature(Some(authority.public_key())).is_ok()
    })
}

/// Divides certificates into the good ones, and those that are revoked or below a revoked one. An authority may have a new certificate for
/// its old key, and then those below it stay good.
fn without_revoked(
    mut good: Vec<CertificateDer<'static>>,
    revoked: &Revoked,
) -> (Vec<CertificateDer<'static>>, Vec<CertificateDer<'static>>) {
    let mut fallen = Vec::new();
    loop {
        let falls = |one: &CertificateDer<'_>| {
            parsed(one)
                .is_ok_and(|one| is_revoked(&one, revoked) || is_signed(&one, &fallen) && !is_signed(&one, &good))
        };
        match good.iter().position(falls) {
            Some(index) => fallen.push(good.remove(index)),
            None => return (good, fallen),
        }
    }
}

/// The library takes every listed certificate for an authority, so a listed client could make itself one with any user's name. A
/// certificate that says nothing about its use stays an authority, as in released builds.
fn may_issue(certificate: &CertificateDer<'_>) -> bool {
    parsed(certificate).is_ok_and(|certificate| {
        let says_nothing =
            matches!(certificate.basic_constraints(), Ok(None)) && matches!(certificate.extended_key_usage(), Ok(None));
        certificate.is_ca() || says_nothing
    })
}

fn verify_time(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let now = ASN1Time::from_timestamp(now.as_secs().cast_signed()).map_err(|_| CertificateError::Expired)?;
    match certificate.validity() {
        validity if now < validity.not_before => Err(CertificateError::NotValidYet),
        validity if now > validity.not_after => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

/// Checks a certificate that is itself in the file of authorities.
fn verify_listed(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let usage = certificate
        .extended_key_usage()
        .map_err(|_| CertificateError::BadEncoding)?;
    if usage.is_some_and(|usage| !usage.value.client_auth && !usage.value.any) {
        return Err(CertificateError::InvalidPurpose);
    }
    verify_time(certificate, now)
}

impl Clients {
    /// The key of a certificate of version 1, which the library cannot parse.
    fn old_key<'a>(certificate: &'a CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'a>> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let key = certificate.public_key().raw;
        (certificate.version() == X509Version::V1).then(|| SubjectPublicKeyInfoDer::from(key.to_vec()))
    }

    /// The library has this for TLS 1.3 only, which has fewer schemes, and one kind of key for each.
    fn verify_tls12_with(
        &self,
        key: &SubjectPublicKeyInfoDer<'_>,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let (_, key) = SubjectPublicKeyInfo::from_der(key).map_err(|_| CertificateError::BadEncoding)?;
        // The inner sequence contains the type of the key.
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

    /// Checks a certificate of version 1, which an authority must have signed directly.
    fn verify_old(&self, certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
        let algorithm = &certificate.signature_algorithm.algorithm;
        if [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(algorithm) {
            return Err(CertificateError::BadSignature);
        }
        if !is_signed(certificate, &self.issuers) {
            return Err(CertificateError::UnknownIssuer);
        }
        verify_time(certificate, now)
    }

    /// Checks a client's certificate against those that are listed and not revoked.
    fn verify_chain(
        &self,
        shown: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        match (parsed(shown), &self.chains) {
            (Ok(certificate), _) if self.listed.iter().any(|one| one[..] == shown[..]) => {
                Ok(verify_listed(&certificate, now)?)
            }
            (Ok(certificate), _) if certificate.version() == X509Version::V1 => Ok(self.verify_old(&certificate, now)?),
            // The library would only say that an authority is no client.
            (Ok(certificate), _) if certificate.is_ca() && certificate.subject() == certificate.issuer() => {
                Err(CertificateError::UnknownIssuer.into())
            }
            (_, Some(chains)) => chains.verify_client_cert(shown, between, now).map(drop),
            (_, None) => Err(CertificateError::UnknownIssuer.into()),
        }
    }
}

impl ClientCertVerifier for Clients {
    fn offer_client_auth(&self) -> bool {
        self.usual.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.usual.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.usual.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verify_chain(shown, between, now);
        if !self.revoked.is_empty() {
            for certificate in std::iter::once(shown).chain(between) {
                let certificate = parsed(certificate)?;
                if is_revoked(&certificate, &self.revoked) || verified.is_err() && is_signed(&certificate, &self.fallen)
                {
                    return Err(CertificateError::Revoked.into());
                }
            }
        }
        verified.map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Clients::old_key(certificate) {
            Some(key) => self.verify_tls12_with(&key, message, signed),
            None => self.usual.verify_tls12_signature(message, certificate, signed),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Clients::old_key(certificate) {
            Some(key) => verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms),
            None => self.usual.verify_tls13_signature(message, certificate, signed),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests;
