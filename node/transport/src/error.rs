//! The errors of starting a transport and of renewing its credentials.

use std::{io, net::SocketAddr, path::PathBuf, time::Duration};

use formats::pem::PemError;
use quinn::crypto::rustls::NoInitialCipherSuite;
use quorum::NodeId;

use super::{frames::MAX_FRAME, identity::IdentityError};

/// Why a transport could not be started, or its credentials could not be renewed.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The UDP socket for peers could not be opened.
    #[error("cannot listen for peers on {address}/udp: {source}")]
    Listen {
        /// The requested address.
        address: SocketAddr,
        /// The OS error.
        source: io::Error,
    },
    /// A PEM file is missing, unreadable or has invalid content.
    #[error("cannot use {what} file {}: {reason}. Correct the file, or its path under [certificates]", path.display())]
    Pem {
        /// The expected content: "CA certificate", "certificate" or "private key".
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: CredentialsError,
    },
    /// The certificate, key and CA certificate do not form a usable TLS configuration.
    #[error(
        "cannot use the peer certificate: {0}. Check the files under [certificates]; docs/operating/certificates.md explains how to issue them"
    )]
    Tls(CredentialsError),
    /// The certificate is valid, but belongs to another node.
    #[error(
        "the certificate belongs to {found}, but this node is {expected}: every peer would reject it. Configure this node's own certificate under [certificates], or issue one with `synod certs node`"
    )]
    NotOurCertificate {
        /// The identity in the certificate.
        found: String,
        /// The identity in the settings.
        expected: String,
    },
    /// A setting is out of range or contradicts another.
    #[error(transparent)]
    Settings(InvalidSettingError),
    /// The metrics are already registered in this registry.
    #[error("cannot register the transport's metrics: {0}")]
    Metrics(#[from] prometheus::Error),
}

/// Why a node's certificate, private key or CA certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// A file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A file has invalid content.
    #[error(transparent)]
    Pem(#[from] PemError),
    /// The certificate does not identify a node.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// rustls rejected the certificate or the key.
    #[error(transparent)]
    Rustls(#[from] rustls::Error),
    /// The TLS configuration lacks the cipher suite that QUIC needs.
    #[error(transparent)]
    CipherSuite(#[from] NoInitialCipherSuite),
    /// The certificate or the CA certificate has expired.
    #[error("the certificate or its CA certificate has expired")]
    Expired,
    /// Peers with the same CA file would reject the certificate.
    #[error("the certificate cannot be verified with the CA file ({0})")]
    Untrusted(rustls::Error),
}

/// A transport setting that is out of range or contradicts another one.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSettingError {
    /// The maximum frame size is zero or above [`MAX_FRAME`].
    #[error("the maximum peer frame size must be 1 to {MAX_FRAME} bytes, not {0}")]
    MaxFrame(usize),
    /// The keep-alive interval is zero or too long for the idle timeout.
    #[error("peer keep-alive {0:?} must be above zero and at most a third of the idle timeout {1:?}")]
    KeepAlive(Duration, Duration),
    /// The idle timeout is too long.
    #[error("peer idle timeout {0:?} is above ten minutes")]
    IdleTimeout(Duration),
    /// The minimum backoff is zero or above the maximum.
    #[error("the minimum reconnect backoff {0:?} must be above zero and at most the maximum {1:?}")]
    Backoff(Duration, Duration),
    /// A limit of the named queue is zero.
    #[error("the {0} queue must hold at least one frame and one byte")]
    QueueLimits(&'static str),
    /// A peer is listed twice.
    #[error("peer {0} is listed twice")]
    DuplicatePeer(NodeId),
}
