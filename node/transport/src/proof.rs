//! Proves on the admin port that a command can read a node's key.
//!
//! That port may have no TLS, or trust another CA, so the proof is a header: `TIME.SIGNATURE.CERTIFICATE…`, with a Unix
//! time, its signature and the node's chain in Base64.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use formats::pem::{self, PemError, provider};
use rustls_pki_types::{CertificateDer, UnixTime};
use thiserror::Error;
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

use super::{Credentials, NodeCertificate};

/// The header that carries a proof.
pub const HEADER: &str = "synod-node-proof";

/// By how many seconds the time of a proof may differ from the verifier's clock.
const MAX_AGE_SECONDS: u64 = 300;

/// A proof cannot be made.
#[derive(Debug, Error)]
pub enum SignError {
    /// The certificate or the key cannot be read.
    #[error("{} cannot be read: {}", .0.display(), .1)]
    Unreadable(PathBuf, std::io::Error),
    /// The file is no certificate or no key.
    #[error("{} cannot be used: {}", .0.display(), .1)]
    Invalid(PathBuf, PemError),
    /// The key has an unsupported type.
    #[error("the key in {} cannot sign", .0.display())]
    UnusableKey(PathBuf),
}

/// A proof is not accepted.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum ProofError {
    /// The proof is malformed, or not from the certificate's key.
    #[error("the request is not signed with the key of its node certificate")]
    InvalidSignature,
    /// The proof is too old, or a clock is wrong.
    #[error("the request was signed {0} s from this node's time: correct the nodes' clocks")]
    Stale(u64),
    /// Peers would reject the certificate.
    #[error("the request's node certificate has expired, or is not from this cluster")]
    Untrusted,
}

/// The node whose key has signed a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Signer {
    /// The verifying node itself, whose certificate may have expired.
    Own,
    /// A node with a valid certificate of the verifier's cluster. It may have been removed or revoked.
    Peer(NodeCertificate),
}

/// Returns a proof for the Unix time `now`.
pub fn sign(certificate: &Path, key: &Path, now: u64) -> Result<String, SignError> {
    let read = |path: &Path| std::fs::read(path).map_err(|cause| SignError::Unreadable(path.to_owned(), cause));
    let chain = pem::certificates("certificate", &read(certificate)?);
    let chain = chain.map_err(|cause| SignError::Invalid(certificate.to_owned(), cause))?;
    let private_key = pem::private_key(&read(key)?).map_err(|cause| SignError::Invalid(key.to_owned(), cause))?;

    let provider = provider();
    let schemes = provider.signature_verification_algorithms.supported_schemes();
    let signing_key = provider.key_provider.load_private_key(private_key).ok();
    let signer = signing_key.and_then(|key| key.choose_scheme(&schemes));
    let signature = signer.and_then(|signer| signer.sign(format_message(now).as_bytes()).ok());
    let signature = signature.ok_or_else(|| SignError::UnusableKey(key.to_owned()))?;

    let mut parts = vec![now.to_string(), BASE64.encode(signature)];
    parts.extend(chain.iter().map(|certificate| BASE64.encode(certificate)));
    Ok(parts.join("."))
}

/// Verifies a proof at the node with the credentials `own`, at the Unix time `now`.
pub fn verify(proof: &str, own: &Credentials, now: u64) -> Result<Signer, ProofError> {
    let (signed_at, chain) = check_signature(proof).ok_or(ProofError::InvalidSignature)?;
    let age = signed_at.abs_diff(now);
    if age > MAX_AGE_SECONDS {
        return Err(ProofError::Stale(age));
    }
    if chain[0] == *own.leaf() {
        return Ok(Signer::Own);
    }

    let check_chain = || {
        let at = UnixTime::since_unix_epoch(std::time::Duration::from_secs(now));
        let verifier = own.verifier().ok()?;
        verifier.verify_client_cert(&chain[0], &chain[1..], at).ok()?;
        let certificate = NodeCertificate::from_chain(&chain).ok()?;
        (certificate.identity.cluster == own.identity().ok()?.cluster).then_some(certificate)
    };
    check_chain().map(Signer::Peer).ok_or(ProofError::Untrusted)
}

/// Returns the time and the chain of a proof that the first certificate's key has signed.
fn check_signature(proof: &str) -> Option<(u64, Vec<CertificateDer<'static>>)> {
    let mut parts = proof.split('.');
    let signed_at = parts.next()?.parse().ok()?;
    let signature = BASE64.decode(parts.next()?).ok()?;
    let chain = parts.map(|part| BASE64.decode(part).ok().map(CertificateDer::from));
    let chain = chain.collect::<Option<Vec<_>>>()?;

    let (_, leaf) = X509Certificate::from_der(chain.first()?).ok()?;
    let (key, message) = (&leaf.public_key().subject_public_key.data, format_message(signed_at));
    let mut algorithms = provider().signature_verification_algorithms.all.iter();
    let is_signed = algorithms.any(|it| it.verify_signature(key, message.as_bytes(), &signature).is_ok());
    is_signed.then_some((signed_at, chain))
}

/// The same key signs TLS handshakes. Their first 64 bytes are spaces, or end with the server's random bytes, so no
/// client can make a node sign this text.
fn format_message(time: u64) -> String {
    format!("Synod: a request to the admin port, signed with the key of a node at the Unix time {time}")
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType, SignatureAlgorithm};

    use super::*;
    use crate::Identity;

    const NOW: u64 = 1_800_000_000;

    fn create_ca() -> CertifiedIssuer<'static, KeyPair> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    /// Returns the credentials of a node, and its proof for `NOW`.
    fn issue(
        ca: &CertifiedIssuer<'static, KeyPair>,
        cluster: &str,
        algorithm: &'static SignatureAlgorithm,
    ) -> (Credentials, String) {
        let identity = Identity::new(cluster, quorum::NodeId(1), "eu").unwrap();
        let mut params = CertificateParams::new([identity.server_name()]).unwrap();
        let uri = SanType::URI(identity.uri().try_into().unwrap());
        params.subject_alt_names.push(uri);
        let key = KeyPair::generate_for(algorithm).unwrap();
        let certificate = params.signed_by(&key, ca).unwrap();

        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| {
            std::fs::write(directory.path().join(name), text).unwrap();
            directory.path().join(name)
        };
        let (certificate, key) = (write("pem", certificate.pem()), write("key", key.serialize_pem()));
        let credentials = Credentials::load(&write("ca", ca.pem()), &certificate, &key).unwrap();
        (credentials, sign(&certificate, &key, NOW).unwrap())
    }

    #[test]
    fn a_proof_needs_the_key_of_a_trusted_certificate_and_the_present_time() {
        let (ca, p256) = (create_ca(), &rcgen::PKCS_ECDSA_P256_SHA256);
        let (own, proof) = issue(&ca, "shop", p256);
        assert_eq!(verify(&proof, &own, NOW + 300), Ok(Signer::Own));
        assert_eq!(verify(&proof, &own, NOW + 301), Err(ProofError::Stale(301)));
        for algorithm in [p256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519] {
            let signer = verify(&issue(&ca, "shop", algorithm).1, &own, NOW);
            assert!(matches!(signer, Ok(Signer::Peer(_))), "{signer:?}");
        }
        for (_, foreign) in [issue(&ca, "other", p256), issue(&create_ca(), "shop", p256)] {
            assert_eq!(verify(&foreign, &own, NOW), Err(ProofError::Untrusted));
        }

        let (signature, certificate) = proof.rsplit_once('.').unwrap();
        let (_, other) = issue(&ca, "shop", p256);
        let with_other_key = format!("{}.{certificate}", other.rsplit_once('.').unwrap().0);
        let with_other_time = proof.replacen(&NOW.to_string(), &(NOW + 1).to_string(), 1);
        for forged in ["", "1.", signature, &with_other_key, &with_other_time] {
            assert_eq!(verify(forged, &own, NOW), Err(ProofError::InvalidSignature));
        }
    }
}
