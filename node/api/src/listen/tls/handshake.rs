//! Performs the TLS handshake with a client, and explains why one has failed.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::server::Acceptor;
use rustls::{AlertDescription, CertificateError, PeerIncompatible};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use transport::validity::{NodeCertificate, RevokedNodes, chain_expiry};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::server_configs::ServerConfigs;
use super::{KeyspaceSource, PortTls};
use crate::context::{CertificateName, TlsHandshake};
use crate::listen::client_validity::{ClientValidity, InvalidCertificateError};
use crate::listen::{RejectReason, find_subdomain};

impl PortTls {
    /// Performs the TLS handshake with a client, and starts to monitor it.
    pub(in crate::listen) async fn accept(
        &self,
        stream: TcpStream,
        client: SocketAddr,
    ) -> io::Result<(TlsStream<TcpStream>, TlsHandshake, ClientValidity)> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let called = start.client_hello().server_name().map(str::to_owned);
        let keyspace = match &self.keyspace_source {
            KeyspaceSource::Keyspace(name) => Some(name.clone()),
            KeyspaceSource::Domain(domain) => called
                .as_ref()
                .zip(domain.as_ref())
                .and_then(|(host, domain)| find_subdomain(host, domain)),
        };
        let mut reloads = self.configs.subscribe();
        let configs = reloads.borrow_and_update().clone();
        let tenant = keyspace.clone().filter(|name| configs.keyspaces.contains_key(name));
        let config = tenant
            .as_ref()
            .map_or(Ok(&configs.default_config), |name| configs.keyspaces[name].as_ref());
        let config = config.map_err(|reason| io::Error::other(reason.clone()))?;
        let handshake = TlsHandshake {
            server_name: called,
            tenant,
            certificate_hosts: configs.certificate_hosts.clone(),
        };
        let stream = start.into_stream(config.clone()).await?;
        let validity = self.monitor(&stream, client, keyspace, reloads);
        Ok((stream, handshake, validity))
    }

    /// Starts to monitor an accepted client. `configs` has last seen the configuration of the client's handshake.
    fn monitor(
        &self,
        stream: &TlsStream<TcpStream>,
        client: SocketAddr,
        keyspace: Option<String>,
        mut configs: watch::Receiver<Arc<ServerConfigs>>,
    ) -> ClientValidity {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let (expires_at, node) = (chain_expiry(&chain), NodeCertificate::from_chain(&chain).ok());
        let mut nodes = self.revoked_nodes.subscribe();
        let name = name(stream).map(|name| name.0).unwrap_or_default();
        let tenant = keyspace
            .clone()
            .filter(|name| configs.borrow().keyspaces.contains_key(name));
        let connection = chain
            .split_first()
            .zip(expires_at)
            .map(|(chain, expires_at)| self.clients.record(tenant, name.clone(), chain, expires_at, client));
        let rejected = async move {
            let _connection = connection;
            let is_revoked = |revoked: &Arc<RevokedNodes>| node.as_ref().is_some_and(|node| revoked.contains(node));
            loop {
                tokio::select! {
                    Ok(()) = configs.changed() => {}
                    true = async { nodes.wait_for(is_revoked).await.is_ok() } => return InvalidCertificateError::Revoked,
                    // The port has stopped.
                    else => std::future::pending().await,
                }
                let current = configs.borrow_and_update().clone();
                if let Err(error) = current.verify(keyspace.as_ref(), &chain) {
                    return error;
                }
            }
        };
        ClientValidity::new(client, name, expires_at, rejected)
    }
}

/// Returns the user name in the client's certificate, if any. As in etcd, this is the common name.
pub(in crate::listen) fn name(stream: &TlsStream<TcpStream>) -> Option<CertificateName> {
    let shown = stream.get_ref().1.peer_certificates()?.first()?;
    let (_, certificate) = X509Certificate::from_der(shown).ok()?;
    let name = certificate.subject().iter_common_name().next()?.as_str().ok()?;
    (!name.is_empty()).then(|| CertificateName(name.to_owned()))
}

/// Classifies a failed handshake and describes it for the log.
pub(in crate::listen) fn describe_handshake_error(error: &io::Error) -> (RejectReason, String) {
    let known = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    let Some(known) = known else {
        return (
            RejectReason::Handshake,
            format!("the TLS handshake did not complete: {error}"),
        );
    };
    let of_client = |reason: &str| (RejectReason::Certificate, reason.to_owned());
    match known {
        rustls::Error::NoCertificatesPresented => {
            of_client("the client sent no certificate, and this port requires one")
        }
        rustls::Error::InvalidCertificate(reason) => match reason {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                of_client("the client's certificate or its CA certificate has expired")
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                of_client("the client's certificate is not valid yet: is a clock wrong?")
            }
            CertificateError::Revoked => {
                of_client("the client's certificate or its CA certificate was revoked (client_crl_file, or NAME.crl)")
            }
            CertificateError::UnknownRevocationStatus => {
                of_client("the revocation list of the client's CA is unusable (client_crl_file, or NAME.crl)")
            }
            CertificateError::UnknownIssuer => {
                of_client("the client's certificate was issued by a CA that this port does not trust (trusted_ca_file)")
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                of_client("the client's certificate is not valid for client authentication (extended key usage)")
            }
            other => (
                RejectReason::Certificate,
                format!("the client's certificate cannot be accepted: {other}"),
            ),
        },
        rustls::Error::AlertReceived(alert) => {
            let reason = match alert {
                AlertDescription::UnknownCA => "the client does not trust the CA of this node's certificate",
                AlertDescription::CertificateExpired => "the client reports that this node's certificate has expired",
                AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
                    "the client does not accept this node's certificate: does the certificate have the name or address that the client dials?"
                }
                _ => {
                    return (
                        RejectReason::Handshake,
                        format!("the client aborted the TLS handshake: {known}"),
                    );
                }
            };
            (RejectReason::Distrusted, reason.to_owned())
        }
        rustls::Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled,
        ) => (
            RejectReason::Handshake,
            "the client offers no TLS version that this port accepts (min_version)".to_owned(),
        ),
        other => (RejectReason::Handshake, format!("the TLS handshake failed: {other}")),
    }
}
