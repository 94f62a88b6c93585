//! Charges new connections to the node's [memory for clients](resources::client_memory), and rejects those that do not
//! fit.

use std::net::SocketAddr;
use std::sync::Arc;

use resources::client_memory::{CLIENT_MEMORY, ClientCharge, ClientMemoryError, ClientResource};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::warn;

use super::{AcceptedConnection, RejectReason, RejectionCounter, RequestRejection, http};

/// The number of [reserved connections](ClientResource::ReservedConnection) of each port.
const RESERVED_CONNECTIONS: usize = 16;

/// The number of connections that a port keeps open just to tell their clients the reason. It closes further ones.
const MAX_REJECTIONS: usize = 64;

/// Decides on the connections of one port.
pub(super) struct PortAdmission {
    rejections: Arc<Semaphore>,
}

/// The right of a connection to stay open until this value is dropped.
pub(super) enum Admission {
    Served { _charge: ClientCharge },
    Rejected { _permit: OwnedSemaphorePermit },
}

impl Default for PortAdmission {
    fn default() -> PortAdmission {
        PortAdmission {
            rejections: Arc::new(Semaphore::new(MAX_REJECTIONS)),
        }
    }
}

impl PortAdmission {
    /// Decides on a connection to a port that has `open` others. Returns `None` if it must be closed at once.
    pub(super) fn admit(&self, open: usize, client: SocketAddr, counter: &RejectionCounter) -> Option<Admission> {
        let resource = if open < RESERVED_CONNECTIONS {
            ClientResource::ReservedConnection
        } else {
            ClientResource::Connection
        };
        let reason = match CLIENT_MEMORY.charge(resource) {
            Ok(_charge) => return Some(Admission::Served { _charge }),
            Err(reason) => reason,
        };
        if let Some(before) = counter.count(RejectReason::Memory) {
            warn!(%client, %reason, since_last_line = before, "client connection rejected");
        }
        let _permit = self.rejections.clone().try_acquire_owned().ok()?;
        Some(Admission::Rejected { _permit })
    }
}

impl Admission {
    pub(super) fn is_rejected(&self) -> bool {
        matches!(self, Admission::Rejected { .. })
    }

    /// Responds with an error that makes clients try their next endpoint.
    pub(super) async fn reject(&self, connection: AcceptedConnection) {
        http::reject(
            connection,
            RequestRejection::unavailable(&ClientMemoryError.to_string()),
        )
        .await;
    }
}
