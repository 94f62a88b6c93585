//! Detours: connections to a peer through one other member, the *forwarder*.
//!
//! A detour is an ordinary QUIC connection between its two ends, with its own TLS session, round trip and congestion
//! window. It belongs to a second endpoint, whose socket is not a UDP socket: its packets travel as frames of
//! [`TrafficClass::Detour`] on the direct connections to and from the forwarder. Direct connections never pass through
//! this module.
//!
//! | module | content |
//! |---|---|
//! | `choice` | selects the forwarder |
//! | `forwarding` | handles the frames of [`TrafficClass::Detour`] |
//! | `links` | the state of all links in the cluster, and the reports that spread it |
//! | `message` | the encoding of those frames |
//! | `residency` | which logs may pass which forwarders |
//! | `socket` | the socket of the second endpoint |

pub(crate) mod choice;
pub(crate) mod forwarding;
pub(crate) mod links;
pub(crate) mod message;
pub(crate) mod residency;
pub(crate) mod socket;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quinn::Endpoint;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{sleep, timeout};

#[cfg(doc)]
use crate::TrafficClass;
use crate::handle::SharedState;
use crate::quic::CLOSE_SHUTDOWN;
use crate::{TransportError, TransportSettings, quic};
use links::ReportTable;
use residency::Residency;
use socket::{DetourSocket, Packet};

/// How long a shutdown waits for the last frames on detours.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(1200);
/// How often a shutdown checks for those frames, and how long it then waits for the packets that close the detours.
const FLUSH_INTERVAL: Duration = Duration::from_millis(20);

/// The state that all detours of a transport share.
#[derive(Debug)]
pub(crate) struct Detours {
    /// `None` after shutdown.
    endpoint: Mutex<Option<Endpoint>>,
    /// The packets for that endpoint.
    received: mpsc::Sender<Packet>,
    pub(crate) reports: ReportTable,
    pub(crate) residency: Arc<Residency>,
    /// Notified when one of this node's links changes its state.
    pub(crate) link_changed: Arc<Notify>,
    /// Whether a shutdown has closed the detours. The direct connections that carry them stay open until then.
    pub(crate) closed: watch::Sender<bool>,
}

impl Detours {
    /// Creates the endpoint. Also returns the packets that it sends, for [`forwarding::run`].
    pub(crate) fn new(settings: &TransportSettings) -> Result<(Detours, mpsc::Receiver<Packet>), TransportError> {
        let (socket, received, sent) = DetourSocket::new();
        let detours = Detours {
            endpoint: Mutex::new(Some(quic::detour_endpoint(settings, Arc::new(socket))?)),
            received,
            reports: ReportTable::default(),
            residency: Arc::new(Residency::new(settings.detours, settings.cluster_id)),
            link_changed: Arc::default(),
            closed: watch::Sender::new(false),
        };
        Ok((detours, sent))
    }

    /// Returns the endpoint of detours, or `None` after shutdown.
    pub(crate) fn endpoint(&self) -> Option<Endpoint> {
        self.endpoint.lock().clone()
    }

    /// Waits until the stopping links have flushed their detours, and closes the endpoint.
    pub(crate) async fn shutdown(&self, shared: &SharedState) {
        let flushed = async {
            while shared.members().iter().any(|link| link.state().forwarder().is_some()) {
                sleep(FLUSH_INTERVAL).await;
            }
        };
        let _ = timeout(FLUSH_TIMEOUT, flushed).await;
        let endpoint = self.endpoint.lock().take();
        if let Some(endpoint) = endpoint {
            endpoint.close(CLOSE_SHUTDOWN, b"shutting down");
            let _ = timeout(FLUSH_INTERVAL, endpoint.wait_idle()).await;
        }
        self.closed.send_replace(true);
    }
}
