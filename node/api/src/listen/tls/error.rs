//! The errors of a port's TLS files.

use std::io;
use std::path::{Path, PathBuf};

use formats::pem::PemError;

/// Why the TLS files of a port cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file or directory cannot be read.
    #[error("{}: {error}", path.display())]
    Read {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// A certificate, key, CA file or revocation list has invalid content.
    #[error("{}: {error}", path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: PemError,
    },
    /// The private key does not match the certificate.
    #[error("{} is not the key of {}", key.display(), certificate.display())]
    KeyMismatch {
        /// The key file.
        key: PathBuf,
        /// The certificate file.
        certificate: PathBuf,
    },
    /// rustls rejected the certificate or its key.
    #[error("{} cannot be used: {error}", path.display())]
    Certificate {
        /// The certificate file.
        path: PathBuf,
        /// The cause.
        error: rustls::Error,
    },
    /// The list of keyspaces that have their own CA cannot be read from the data directory.
    #[error(
        "{}: {error}. Check that every tenant has its CA file in client_tls.keyspace_ca_dir, then remove this file",
        path.display()
    )]
    TenantList {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// That list cannot be written.
    #[error("{}: {error}: a missing keyspace CA might not be detected after a restart", path.display())]
    TenantListWrite {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
}

impl TlsError {
    /// Returns a function that adds `path` to an I/O error.
    pub(in crate::listen) fn read(path: &Path) -> impl FnOnce(io::Error) -> TlsError {
        let path = path.to_owned();
        move |error| TlsError::Read { path, error }
    }

    /// Returns a function that adds `path` to a [`PemError`].
    pub(in crate::listen) fn pem(path: &Path) -> impl FnOnce(PemError) -> TlsError {
        let path = path.to_owned();
        move |error| TlsError::Pem { path, error }
    }
}

/// A [`TlsError`] at startup. Its message includes a suggested fix.
#[derive(Debug, thiserror::Error)]
#[error("{0}. Correct the file, or its path in the settings")]
pub struct TlsLoadError(pub TlsError);
