//! Loads a file of trusted CAs. Peers, both TCP ports, tenants and commands all use this loader.
//!
//! rustls does not check the validity period of a trusted CA, so expired ones are set aside here.

use base::clock::unix_time;
use formats::pem::{self, PemError};
use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;

/// The certificates of a CA file, as of the time of loading. At least one of the lists is not empty.
#[derive(Clone, Debug)]
pub struct TrustedCas {
    /// The certificates that have not expired.
    pub current: Vec<CertificateDer<'static>>,
    /// The certificates that have expired, and are no longer trusted.
    pub expired: Vec<CertificateDer<'static>>,
}

impl TrustedCas {
    /// Parses the content of a file, which must contain at least one certificate.
    pub fn parse(content: &[u8]) -> Result<TrustedCas, PemError> {
        pem::certificates("CA certificate", content).map(TrustedCas::from)
    }

    /// Fails if all certificates have expired.
    pub fn require_current(self) -> Result<TrustedCas, PemError> {
        if self.current.is_empty() {
            return Err(PemError::ExpiredCa);
        }
        Ok(self)
    }

    /// Builds the trust store.
    pub fn roots(&self) -> Result<RootCertStore, PemError> {
        pem::roots(&self.current)
    }

    /// Returns all certificates, including the expired ones.
    pub fn all(&self) -> Vec<CertificateDer<'static>> {
        [&self.current[..], &self.expired].concat()
    }
}

impl From<Vec<CertificateDer<'static>>> for TrustedCas {
    fn from(certificates: Vec<CertificateDer<'static>>) -> TrustedCas {
        let now = unix_time().as_secs().cast_signed();
        let is_expired = |certificate: &CertificateDer<'_>| pem::expiry(certificate).is_ok_and(|at| at < now);
        let (expired, current) = certificates.into_iter().partition(is_expired);
        TrustedCas { current, expired }
    }
}

/// Returns the number of expired certificates in a CA file. When it changes, the file must be loaded again.
pub fn count_expired(content: &[u8]) -> usize {
    TrustedCas::parse(content).map_or(0, |cas| cas.expired.len())
}
