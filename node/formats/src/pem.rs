//! Reads certificates, revocation lists and keys from PEM files. Certificates and revocation lists may also be in DER.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls_pki_types::pem::{Error, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::nom;
use x509_parser::prelude::FromDer;

use crate::text;
use crate::trust_file::{RevocationList, TrustFile, TrustFileError};

/// Why the content of a PEM file cannot be used. The caller adds the file's name to the message.
#[derive(Debug, thiserror::Error)]
pub enum PemError {
    /// The file is not valid PEM.
    #[error(transparent)]
    Malformed(#[from] Error),
    /// A part of the file cannot be read.
    #[error(transparent)]
    Item(#[from] TrustFileError),
    /// The file contains no revocation list.
    #[error("it holds no revocation list, PEM or DER")]
    NoRevocationList,
    /// The file contains no item of the expected kind.
    #[error("it holds no PEM {0}")]
    NotFound(String),
    /// The private key is encrypted.
    #[error(
        "the key is protected by a passphrase, which is not supported; remove it with `openssl pkey -in FILE -out NEW`"
    )]
    EncryptedKey,
    /// A certificate is not valid X.509.
    #[error("the certificate cannot be parsed: {0}")]
    InvalidCertificate(nom::Err<X509Error>),
    /// A certificate cannot be used as a trust anchor.
    #[error(transparent)]
    InvalidCa(rustls::Error),
    /// A CA file has only expired certificates.
    #[error("the CA certificate has expired")]
    ExpiredCa,
    /// No verifier can be built from the CA certificates.
    #[error(transparent)]
    Verifier(VerifierBuilderError),
}

/// Returns the cryptography provider for TLS.
pub fn provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange; the provider that has one is a large library in C"
    )]
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Parses all certificates of a file, which must contain at least one. `what` names the expected content in errors.
pub fn certificates(what: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    match TrustFile::parse(pem)?.certificates {
        empty if empty.is_empty() => Err(PemError::NotFound(what.to_owned())),
        certificates => Ok(certificates),
    }
}

/// Parses all revocation lists of a file, which must contain at least one.
pub fn revocation_lists(content: &[u8]) -> Result<Vec<RevocationList>, PemError> {
    match TrustFile::parse(content)?.lists {
        empty if empty.is_empty() => Err(PemError::NoRevocationList),
        lists => Ok(lists),
    }
}

/// Parses the private key of a file.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let text = text::decode_lossy(pem);
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| {
        // An encrypted PKCS #8 key has the word ENCRYPTED in its PEM label, and older formats have it in a header.
        if text.contains("ENCRYPTED") {
            return PemError::EncryptedKey;
        }
        match error {
            Error::NoItemsFound => PemError::NotFound("private key".to_owned()),
            other => other.into(),
        }
    })
}

/// Returns the expiry of a certificate as a Unix timestamp.
pub fn expiry(certificate: &CertificateDer<'_>) -> Result<i64, PemError> {
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(PemError::InvalidCertificate)?;
    Ok(certificate.validity().not_after.timestamp())
}

/// Returns the expiry of the CA that issued `chain`. A CA may have been renewed with the same key, so if several CA
/// certificates match, the latest expiry is returned. If none matches, the latest expiry of all `cas` is returned.
/// `cas` must not be empty.
pub fn ca_expiry(cas: &[CertificateDer<'static>], chain: &[CertificateDer<'static>]) -> Result<i64, PemError> {
    let (mut own, mut any) = (None, i64::MIN);
    for authority in cas {
        let end = expiry(authority)?;
        any = any.max(end);
        if is_issuer_of(authority, chain) {
            own = own.max(Some(end));
        }
    }
    Ok(own.unwrap_or(any))
}

/// Returns whether a node's certificate chain leads to this CA.
pub fn is_issuer_of(authority: &CertificateDer<'static>, chain: &[CertificateDer<'static>]) -> bool {
    let Some((leaf, between)) = chain.split_first() else {
        return false;
    };
    let roots = roots(std::slice::from_ref(authority)).map(Arc::new);
    let verifier = roots.and_then(|roots| {
        let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
        builder.build().map_err(PemError::Verifier)
    });
    verifier.is_ok_and(|verifier| verifier.verify_client_cert(leaf, between, UnixTime::now()).is_ok())
}

/// Builds a trust store from CA certificates.
pub fn roots(cas: &[CertificateDer<'static>]) -> Result<RootCertStore, PemError> {
    let mut roots = RootCertStore::empty();
    for authority in cas {
        roots.add(authority.clone()).map_err(PemError::InvalidCa)?;
    }
    Ok(roots)
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, date_time_ymd,
    };

    use super::*;

    #[test]
    fn an_encrypted_key_is_reported_as_such() {
        let keys = [
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIHjME4GCSqGSIb3DQEFDTBB\n-----END ENCRYPTED PRIVATE KEY-----\n",
            "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nMIHj\n-----END EC PRIVATE KEY-----\n",
        ];
        for key in keys {
            let reason = private_key(key.as_bytes()).expect_err("it needs a passphrase");
            assert!(matches!(reason, PemError::EncryptedKey), "{reason}");
        }
        assert_eq!(
            private_key(b"").expect_err("nothing").to_string(),
            "it holds no PEM private key"
        );
        assert_eq!(
            certificates("certificate", b"x").expect_err("nothing").to_string(),
            "it holds no PEM certificate"
        );
    }

    /// Returns a certificate with this name and key that expires on 1 January of `year`. It is issued by the CA `by`,
    /// or is a self-signed CA certificate if `by` is `None`.
    fn make_certificate(name: &str, key: &KeyPair, year: i32, by: Option<(&str, &KeyPair)>) -> CertificateDer<'static> {
        let authority = |name: &str| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params
        };
        let mut params = authority(name);
        (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(year, 1, 1));
        let make_certificate = match by {
            None => params.self_signed(key),
            Some((issuer, signs)) => {
                params.is_ca = IsCa::ExplicitNoCa;
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
                params.signed_by(key, &Issuer::new(authority(issuer), signs))
            }
        };
        make_certificate.expect("a certificate").der().clone()
    }

    #[test]
    fn the_ca_expiry_is_that_of_the_issuing_ca() {
        let key = || KeyPair::generate().expect("a key");
        let (old, new, own) = (key(), key(), key());
        let chain = [make_certificate("node", &own, 2090, Some(("c", &new)))];
        let year = |year| expiry(&make_certificate("c", &old, year, None)).expect("an end");
        // Both CAs have the same name, as successive CAs of one cluster do.
        let expired = make_certificate("c", &old, 2021, None);
        let (good, longest) = (
            make_certificate("c", &new, 2095, None),
            make_certificate("c", &old, 2099, None),
        );
        for others in [
            vec![],
            vec![expired.clone()],
            vec![longest.clone()],
            vec![make_certificate("c", &new, 2021, None)],
        ] {
            let all = [others, vec![good.clone()]].concat();
            assert_eq!(ca_expiry(&all, &chain).ok(), Some(year(2095)));
        }
        assert_eq!(
            ca_expiry(&[expired, longest], &chain).ok(),
            Some(year(2099)),
            "none has issued it"
        );
    }
}
