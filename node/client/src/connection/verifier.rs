//! Verifies a server's certificate.
//!
//! rustls does the verification. This module also accepts three kinds of certificate that Go, and therefore etcdctl,
//! accepts:
//!
//! * a certificate that is itself in the CA file, such as a self-signed one;
//! * a certificate that a CA in the file has signed directly, and that is marked as a CA (`openssl req -x509 -CA`) or
//!   for any purpose;
//! * a certificate with a key on the curve P-521.

use rustls::RootCertStore;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::{FromDer, X509Version};

use super::p521::algorithms;

/// Decides which server certificates a command accepts.
#[derive(Debug)]
pub(super) enum ServerVerifier {
    /// Accepts certificates that chain to the CA file.
    Verifying {
        listed: Vec<CertificateDer<'static>>,
        roots: RootCertStore,
    },
    /// Accepts any certificate. The server is not authenticated, so its handshake signature is not checked either.
    Insecure,
}

fn parse<'c>(certificate: &'c CertificateDer<'_>) -> Option<X509Certificate<'c>> {
    X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed)
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (validity, now) = (certificate.validity(), now.as_secs().cast_signed());
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else {
        Ok(())
    }
}

/// Returns whether `issuer` is a valid CA that signed `certificate`. A CA with name constraints is not accepted here,
/// because only rustls evaluates them.
fn has_issued(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>, now: UnixTime) -> bool {
    (issuer.is_ca() || issuer.version() == X509Version::V1)
        && matches!(issuer.name_constraints(), Ok(None))
        && check_validity(issuer, now).is_ok()
        && issuer.subject().as_raw() == certificate.issuer().as_raw()
        && ![OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(&certificate.signature_algorithm.algorithm)
        && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

/// Gives a certificate that rustls has rejected a second check, for the extra cases that Go accepts. `rejection` is the
/// error from rustls.
fn verify_directly(
    end_entity: &CertificateDer<'_>,
    listed: &[CertificateDer<'_>],
    now: UnixTime,
    rejection: Error,
) -> Result<(), Error> {
    let certificate = parse(end_entity).ok_or(CertificateError::BadEncoding)?;
    let is_trusted = listed.iter().any(|one| one[..] == end_entity[..])
        || (listed.iter().filter_map(parse)).any(|issuer| has_issued(&issuer, &certificate, now));
    if !is_trusted {
        // For a self-signed certificate, rustls reports the less helpful "CA used as end entity".
        let is_self_signed = certificate.subject() == certificate.issuer();
        return Err(if is_self_signed {
            CertificateError::UnknownIssuer.into()
        } else {
            rejection
        });
    }
    match certificate.extended_key_usage() {
        Ok(usage)
            if usage
                .as_ref()
                .is_none_or(|usage| usage.value.server_auth || usage.value.any) =>
        {
            Ok(check_validity(&certificate, now)?)
        }
        _ => Err(CertificateError::InvalidPurpose.into()),
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let ServerVerifier::Verifying { listed, roots } = self {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms().all)
                .or_else(|rejection| verify_directly(end_entity, listed, now, rejection))?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self {
            ServerVerifier::Verifying { .. } => verify_tls12_signature(message, certificate, signed, &algorithms()),
            ServerVerifier::Insecure => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self {
            ServerVerifier::Verifying { .. } => verify_tls13_signature(message, certificate, signed, &algorithms()),
            ServerVerifier::Insecure => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
