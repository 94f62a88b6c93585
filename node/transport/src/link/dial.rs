//! One attempt to connect to a peer: its address, the handshake, and the peer's welcome.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quinn::{Connection, ConnectionError, Endpoint};
use tokio::net::lookup_host;
use tokio::time::timeout;
use tracing::{debug, warn};

use super::{OutboundConnection, PeerLink};
use crate::CongestionControl;
use crate::congestion::recent_round_trips;
use crate::detour::socket::{DetourAddress, forwarder_of};
use crate::handle::SharedState;
use crate::identity::server_name;
use crate::quic::{self, CLOSE_REFUSED, PacketOrdering};
use crate::rejection::PeerRejection;
use crate::validity::NodeCertificate;
use crate::wire::{HELLO_LEN, StreamHello, StreamKind, WireError};

/// The timeout for name resolution if a fallback address is known. It grows by this amount after each failed dial.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a dial failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error("its address does not resolve: {0}")]
    Resolve(io::Error),
    #[error("its address resolves to no address that this node can reach from {0}")]
    NoAddress(SocketAddr),
    #[error("its address cannot be dialled: {0}")]
    Connect(#[from] quinn::ConnectError),
    #[error("no socket can be opened: {0}")]
    Socket(io::Error),
    #[error("it does not answer")]
    Timeout,
    #[error("{0}")]
    Lost(ConnectionError),
    #[error("{0}")]
    Rejected(PeerRejection),
    #[error("its handshake response is invalid: {0}")]
    Malformed(WireError),
}

impl From<ConnectionError> for DialError {
    fn from(error: ConnectionError) -> Self {
        match (PeerRejection::from_connection(&error), &error) {
            (Some(rejection), _) => Self::Rejected(rejection),
            (None, ConnectionError::TimedOut) => Self::Timeout,
            (None, _) => Self::Lost(error),
        }
    }
}

impl PeerLink {
    /// Selects the address for the next dial. Successive attempts rotate through the configured addresses and the
    /// source address of the peer's inbound connection, because the peer may have moved while this node was down. A
    /// node normally dials from its peer port, so the source address works even through a NAT. If the configured name
    /// does not resolve, the address of the last successful dial is used instead.
    pub(super) async fn address(
        &self,
        shared: &SharedState,
        reached: Option<SocketAddr>,
        attempts: u32,
    ) -> Result<SocketAddr, DialError> {
        let local = shared.local_address;
        let configured = self.configured_address();
        let seen = shared.accepted().get(&self.node).map(Connection::remote_address);
        let seen = seen.filter(|address| DetourAddress::decode(*address).is_none());
        let mut found: Vec<SocketAddr> = Vec::new();
        if let Some(configured) = configured {
            let is_known = reached.or(seen).is_some();
            let limit = if is_known {
                LOOKUP_TIMEOUT * (attempts + 1)
            } else {
                Duration::MAX
            };
            match timeout(limit, lookup_host(&configured)).await {
                Ok(Ok(addresses)) => found.extend(addresses),
                Ok(Err(error)) if !is_known => return Err(DialError::Resolve(error)),
                // The lookup failed. Fall back to the address of the last successful dial, unless the peer has an
                // inbound connection, whose source address is more current.
                _ => found.extend(reached.filter(|_| seen.is_none())),
            }
        }
        found.extend(seen);
        found.retain(|address| address.is_ipv4() || local.is_ipv6());
        found
            .get(attempts as usize % found.len().max(1))
            .copied()
            .ok_or(DialError::NoAddress(local))
    }

    pub(super) async fn connect(
        &self,
        shared: &SharedState,
        endpoint: Endpoint,
        address: SocketAddr,
        order: PacketOrdering,
        limit: Duration,
    ) -> Result<OutboundConnection, DialError> {
        let name = server_name(&shared.settings.identity.cluster, self.node);
        let (configs, own_certificate) = shared.client();
        let config = if self.is_extra_detour {
            configs.extra_detour
        } else {
            configs.link
        };
        let congestion = match DetourAddress::decode(address) {
            // The hops hide packet loss, so a loss-based controller would fill their buffers.
            Some(_) => CongestionControl::Rate,
            None => shared.settings.congestion,
        };
        let config = quic::with_transport_config(config, &shared.settings, congestion, order);
        let connecting = endpoint.connect_with(config, address, &name)?;
        timeout(limit, async {
            let connection = connecting.await?;
            let result = self.await_welcome(shared, &connection).await;
            if let Err(DialError::Rejected(rejection)) = &result {
                connection.close(CLOSE_REFUSED, rejection.to_string().as_bytes());
            }
            let (hello, version, peer_certificate) = result?;
            self.reports_revocation.store(false, Ordering::Relaxed);
            Ok(OutboundConnection {
                recent_round_trips: recent_round_trips(&connection),
                forwarder: forwarder_of(&connection),
                endpoint,
                order,
                connection,
                incarnation: hello.incarnation,
                version,
                own_certificate,
                peer_certificate,
            })
        })
        .await
        .unwrap_or(Err(DialError::Timeout))
    }

    /// Checks the peer's identity, and waits until it accepts the connection.
    async fn await_welcome(
        &self,
        shared: &SharedState,
        connection: &Connection,
    ) -> Result<(StreamHello, u16, NodeCertificate), DialError> {
        let wrong = |text: String| DialError::Rejected(PeerRejection::WrongIdentity(text));
        let certificate = shared.certificates.check(connection).map_err(DialError::Rejected)?;
        let identity = &certificate.identity;
        if identity.cluster != shared.settings.identity.cluster || identity.node != self.node {
            return Err(wrong(format!("its certificate belongs to {identity}")));
        }
        let mut stream = connection.accept_uni().await?;
        let mut bytes = [0; HELLO_LEN];
        if let Err(error) = stream.read_exact(&mut bytes).await {
            return Err(match error {
                quinn::ReadExactError::FinishedEarly(read) => DialError::Malformed(WireError::Truncated(read)),
                quinn::ReadExactError::ReadError(quinn::ReadError::ConnectionLost(error)) => error.into(),
                quinn::ReadExactError::ReadError(_) => DialError::Malformed(WireError::Truncated(0)),
            });
        }
        let (hello, version) = match StreamHello::decode(&bytes, shared.settings.wire_versions) {
            Ok(read) => read,
            Err(error @ WireError::Version { .. }) => {
                return Err(DialError::Rejected(PeerRejection::WireVersion(error.to_string())));
            }
            Err(error) => return Err(DialError::Malformed(error)),
        };
        if hello.kind != StreamKind::Welcome {
            return Err(DialError::Malformed(WireError::StreamKind(bytes[6])));
        }
        if hello.from != self.node {
            return Err(wrong(format!("it claims to be node {}", hello.from.0)));
        }
        shared.check_cluster(hello.cluster_id).map_err(DialError::Rejected)?;
        Ok((hello, version, certificate))
    }

    pub(super) fn report_dial_error(&self, shared: &SharedState, error: &DialError) {
        let reason = match error {
            DialError::Rejected(rejection) => {
                if rejection.is_own_revocation(shared.settings.identity.node) {
                    self.reports_revocation.store(true, Ordering::Relaxed);
                    shared.generation.mismatches.send_replace(());
                }
                shared.metrics.rejected(rejection);
                rejection.reason()
            }
            DialError::Malformed(error) => {
                shared.metrics.decode_error(error);
                error.reason()
            }
            _ => "unreachable",
        };
        match shared
            .log_limiter
            .admit(&format!("dial {} {reason}", self.node.0), Instant::now())
        {
            Some(suppressed) => warn!(
                peer = self.node.0,
                reason, suppressed, %error, "cannot connect to peer"
            ),
            None => debug!(peer = self.node.0, reason, %error, "cannot connect to peer"),
        }
    }
}
