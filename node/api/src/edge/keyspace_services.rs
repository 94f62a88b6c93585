//! The services of a keyspace, which [`routing`](super::routing) assembles.

use axum::Router;
use tokio::sync::watch;

use super::dispatch::ServiceRouter;

/// The gRPC services and HTTP routes of one keyspace.
pub struct KeyspaceServices {
    pub(crate) grpc: ServiceRouter,
    pub(super) pages: Router,
    /// Becomes true when the keyspace's clients must be disconnected.
    pub(crate) stop: watch::Receiver<bool>,
}
