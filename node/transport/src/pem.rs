//! Reads certificates and keys from PEM files.
//!
//! Errors are the end of a sentence that begins with the file's name.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls_pki_types::pem::{Error, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

/// The cryptography provider for TLS.
pub fn provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange; the provider that has one is a large library in C"
    )]
    Arc::new(rustls::crypto::ring::default_provider())
}

/// All certificates of a file; there is at least one. `what` names the expected content for errors.
pub fn certificates(what: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    match certificates.map_err(|error| error.to_string())? {
        empty if empty.is_empty() => Err(format!("it holds no PEM {what}")),
        certificates => Ok(certificates),
    }
}

/// The private key of a file.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|error| {
        let text = String::from_utf8_lossy(pem);
        // Newer files have this in the label, older ones in a header.
        if text.contains("ENCRYPTED") {
            return "the key is protected by a passphrase, which a node cannot type; `openssl pkey -in FILE -out NEW` removes it".to_owned();
        }
        match error {
            Error::NoItemsFound => "it holds no PEM private key".to_owned(),
            other => other.to_string(),
        }
    })
}

/// The expiry of a certificate, in seconds since 1970.
pub fn end(certificate: &CertificateDer<'_>) -> Result<i64, String> {
    let (_, certificate) =
        X509Certificate::from_der(certificate).map_err(|error| format!("the certificate does not parse: {error}"))?;
    Ok(certificate.validity().not_after.timestamp())
}

/// The expiry of a certificate's authority: the latest of all authorities that match, because one may have been renewed with its old key.
/// If none matches, the latest of all. There is at least one.
pub(crate) fn authority_end(
    authorities: &[CertificateDer<'static>],
    chain: &[CertificateDer<'static>],
) -> Result<i64, String> {
    let (mut own, mut any) = (None, i64::MIN);
    for authority in authorities {
        let end = end(authority)?;
        any = any.max(end);
        if vouches(authority, chain) {
            own = own.max(Some(end));
        }
    }
    Ok(own.unwrap_or(any))
}

/// Whether a node's chain of certificates leads to this authority.
fn vouches(authority: &CertificateDer<'static>, chain: &[CertificateDer<'static>]) -> bool {
    let Some((leaf, between)) = chain.split_first() else {
        return false;
    };
    let roots = roots(std::slice::from_ref(authority)).map(Arc::new);
    let verifier = roots.and_then(|roots| {
        let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
        builder.build().map_err(|error| error.to_string())
    });
    verifier.is_ok_and(|verifier| verifier.verify_client_cert(leaf, between, UnixTime::now()).is_ok())
}

/// The trusted authorities.
pub fn roots(authorities: &[CertificateDer<'static>]) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.clone()).map_err(|error| error.to_string())?;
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
    fn a_key_with_a_passphrase_is_called_that() {
        let keys = [
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIHjME4GCSqGSIb3DQEFDTBB\n-----END ENCRYPTED PRIVATE KEY-----\n",
            "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nMIHj\n-----END EC PRIVATE KEY-----\n",
        ];
        for key in keys {
            let reason = private_key(key.as_bytes()).expect_err("it needs a passphrase");
            assert!(reason.contains("passphrase"), "{reason}");
        }
        assert_eq!(private_key(b"").expect_err("nothing"), "it holds no PEM private key");
        assert_eq!(
            certificates("certificate", b"x").expect_err("nothing"),
            "it holds no PEM certificate"
        );
    }

    /// An authority with this name and key, or a certificate issued by it, valid until the first of January of `year`.
    fn made(name: &str, key: &KeyPair, year: i32, by: Option<(&str, &KeyPair)>) -> CertificateDer<'static> {
        let authority = |name: &str| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params
        };
        let mut params = authority(name);
        (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(year, 1, 1));
        let made = match by {
            None => params.self_signed(key),
            Some((issuer, signs)) => {
                params.is_ca = IsCa::ExplicitNoCa;
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
                params.signed_by(key, &Issuer::new(authority(issuer), signs))
            }
        };
        made.expect("a certificate").der().clone()
    }

    #[test]
    fn an_authority_ends_when_the_one_does_that_has_issued_the_certificate() {
        let key = || KeyPair::generate().expect("a key");
        let (old, new, own) = (key(), key(), key());
        let chain = [made("node", &own, 2090, Some(("c", &new)))];
        let year = |year| end(&made("c", &old, year, None)).expect("an end");
        // Both have the same name, like the authorities of one cluster.
        let expired = made("c", &old, 2021, None);
        let (good, longest) = (made("c", &new, 2095, None), made("c", &old, 2099, None));
        for others in [
            vec![],
            vec![expired.clone()],
            vec![longest.clone()],
            vec![made("c", &new, 2021, None)],
        ] {
            let all = [others, vec![good.clone()]].concat();
            assert_eq!(authority_end(&all, &chain), Ok(year(2095)));
        }
        assert_eq!(
            authority_end(&[expired, longest], &chain),
            Ok(year(2099)),
            "none has issued it"
        );
    }
}
