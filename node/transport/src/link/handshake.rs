//! One attempt to open a link's connection: the handshake, and the peer's welcome.

use std::sync::atomic::Ordering;
use std::time::Instant;

use quinn::Connection;
use tracing::{debug, warn};

use super::{OutboundConnection, PeerLink};
use crate::congestion::recent_round_trips;
use crate::detour::socket::forwarder_of;
use crate::dialer::{DialError, DialFailure, Route};
use crate::handle::SharedState;
use crate::quic::{CLOSE_REFUSED, PacketOrdering};
use crate::rejection::PeerRejection;
use crate::validity::NodeCertificate;
use crate::wire::{HELLO_LEN, StreamHello, StreamKind, WireError};

impl PeerLink {
    /// Connects on one route. The caller sets the timeout.
    pub(super) async fn connect(
        &self,
        shared: &SharedState,
        route: Route,
        order: PacketOrdering,
    ) -> Result<OutboundConnection, DialError> {
        let (configs, own_certificate) = shared.client();
        let config = if self.is_extra_detour {
            configs.extra_detour
        } else {
            configs.link
        };
        let connection = route.connect(shared, self.node, config, order).await?;
        let result = self.await_welcome(shared, &connection).await;
        if let Err(DialError::Rejected(rejection)) = &result {
            connection.close(CLOSE_REFUSED, rejection.to_string().as_bytes());
        }
        let (hello, version, peer_certificate) = result?;
        self.reports_revocation.store(false, Ordering::Relaxed);
        Ok(OutboundConnection {
            recent_round_trips: recent_round_trips(&connection),
            forwarder: forwarder_of(&connection),
            endpoint: route.endpoint,
            order,
            connection,
            incarnation: hello.incarnation,
            version,
            own_certificate,
            peer_certificate,
        })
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

    pub(super) fn report_dial_failure(&self, shared: &SharedState, failure: &DialFailure) {
        let DialFailure { address, error, .. } = failure;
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
            other => other.reason(),
        };
        match shared
            .log_limiter
            .admit(&format!("dial {} {reason}", self.node.0), Instant::now())
        {
            Some(suppressed) => warn!(
                peer = self.node.0,
                address, reason, suppressed, %error, "cannot connect to peer"
            ),
            None => debug!(peer = self.node.0, address, reason, %error, "cannot connect to peer"),
        }
    }
}
