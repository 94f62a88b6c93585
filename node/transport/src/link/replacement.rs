//! Replaces an outbound connection without a pause: after a certificate was renewed, or to change its path.

use std::sync::Arc;
use std::time::Duration;

use quinn::{Connection, ConnectionError};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{DirectDialer, FLUSH_TIMEOUT, MAX_DIAL_TIMEOUT, OutboundConnection, PeerLink};
use crate::dialer::{DialError, DialFailure, PathFault};
use crate::handle::SharedState;
use crate::quic::CLOSE_REPLACED;

/// How often a link checks for renewed certificates.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl PeerLink {
    /// Returns a connection with renewed certificates or a better path, or the error with which `current` has closed.
    /// `current` stays in use for as long as the peer does not accept the new connection.
    pub(super) async fn wait_for_replacement(
        &self,
        shared: &SharedState,
        current: &OutboundConnection,
        dialer: &mut DirectDialer<'_>,
    ) -> Result<OutboundConnection, ConnectionError> {
        let connection = &current.connection;
        let replacement = async {
            loop {
                sleep(CHECK_INTERVAL).await;
                if self.is_outdated(shared, current) {
                    let connecting = self.connect(shared, current.route(), current.order);
                    let error = match timeout(MAX_DIAL_TIMEOUT, connecting).await {
                        Ok(Ok(next)) => return next,
                        Ok(Err(error)) => error,
                        Err(_elapsed) => DialError::Unanswered(PathFault::NoAnswer),
                    };
                    let failure = DialFailure::new(self.configured_address().as_deref(), None, error);
                    self.report_dial_failure(shared, &failure);
                }
            }
        };
        tokio::select! {
            biased;
            next = replacement => Ok(next),
            direct = dialer.resume(), if current.forwarder.is_some() => Ok(direct),
            detour = self.find_detour(shared, Some(current)) => Ok(detour),
            detour = self.avoid_heavy_loss(shared, current), if current.forwarder.is_none() => Ok(detour),
            error = connection.closed() => Err(error),
            _ = shared.certificates.close_when_invalid(connection, &current.peer_certificate) => {
                Err(ConnectionError::LocallyClosed)
            }
        }
    }

    /// Returns whether either node has renewed its certificate. The peer shows that by replacing its own connection.
    pub(super) fn is_outdated(&self, shared: &SharedState, current: &OutboundConnection) -> bool {
        let (known, latest) = (&current.peer_certificate, shared.inbound_certificate(self.node));
        shared.client().1 != current.own_certificate
            || latest.is_some_and(|latest| latest.issued_at > known.issued_at || latest.expires_at > known.expires_at)
    }

    /// Closes a replaced connection once the peer has received its last frames.
    pub(super) async fn close_replaced(self: Arc<Self>, connection: Connection, mut writers: JoinSet<()>) {
        let _ = timeout(FLUSH_TIMEOUT, async { while writers.join_next().await.is_some() {} }).await;
        connection.close(CLOSE_REPLACED, b"replaced by a newer connection");
        // Its last frames may have been overtaken, or dropped after the timeout.
        self.record_reconnection();
    }
}
