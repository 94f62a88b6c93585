//! `etcdserverpb.Watch`: clients receive the changes that this node applies.
//!
//! ```text
//! client ─▶ Stream ── Command ─▶ Dispatcher (one thread, storage's Hub) ◀── news ── applier
//!    ▲────── Stream ◀─ Mailbox ──────┘ └─▶ passes through the tables, on threads that may block
//! ```
//!
//! One thread knows all watches; it never waits for a client, and no client waits for it. It puts events into the client's
//! mailbox, and the connection's task takes them when the connection has room.
//!
//! A stream ends with an error after which clients reconnect, here or to another node, with their next revision: so they miss
//! nothing when the node stops. When the node installs a peer's snapshot, streams stay open and continue from the new state.

mod change;
mod dispatcher;
mod responses;
mod stream;

use std::future::pending;
use std::time::Duration;

use storage::machine::watch::Closed;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

pub use dispatcher::{Dispatcher, Intervals, Watches};
use proto::etcdserverpb::WatchRequest;
use proto::etcdserverpb::watch_server::Watch;
use status::NodeStatus;

use super::auth::Viewer;
use super::open_stream::needs_leader;
use crate::Api;
use crate::error::not_served;
use stream::Stream;

/// Interval of checks whether streams must end: this node was removed, or they require a leader and there is none.
pub(crate) const LOOK: Duration = Duration::from_secs(1);

#[tonic::async_trait]
impl Watch for Api {
    type WatchStream = Stream;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Result<Response<Stream>, Status> {
        let needs_leader = needs_leader(request.metadata());
        let viewer = Viewer::of(&request);
        let (_, requests) = self.admit(request)?;
        self.state_is_whole()?;
        let Some(watches) = self.watches.clone() else {
            return Err(not_served("watching"));
        };
        let seat = watches.open(needs_leader).await?;
        Ok(Response::new(Stream::new(
            self.clone(),
            watches,
            seat,
            requests,
            viewer,
        )))
    }
}

impl Api {
    /// This API with watches.
    #[must_use]
    pub fn with_watches(self, watches: Watches) -> Api {
        Api {
            watches: Some(watches),
            ..self
        }
    }

    /// Ends all watches when `stop` is true; all streams when this node was removed, or its clients are sent back to etcd, because its state becomes stale; and those that
    /// require a leader when there has been none with a quorum for long.
    pub(crate) async fn attend_streams(self, mut stop: watch::Receiver<bool>) {
        let Some(watches) = &self.watches else { return };
        // The first leader is noted at once, however short its time is.
        let first = async {
            self.inner.requests.status_with(NodeStatus::is_led).await;
            self.note_leader();
            pending().await
        };
        tokio::select! {
            () = first => {}
            () = self.look_after(watches, &mut stop) => watches.dismiss(Closed::Stopping),
        }
    }

    /// Resolves when all watches must end.
    async fn look_after(&self, watches: &Watches, stop: &mut watch::Receiver<bool>) {
        // If the sender is gone, the node stops.
        while tokio::time::timeout(LOOK, stop.wait_for(|stop| *stop)).await.is_err() {
            let status = self.status();
            if status.may_stop.is_some() {
                self.inner.removed.send_replace(true);
                break;
            }
            if status.handed_back {
                watches.dismiss(Closed::Stopping);
                self.inner.handed_back.notify_waiters();
            }
            if status.is_led() {
                self.note_leader();
            } else if self.last_led().elapsed() > watches.intervals().leaderless {
                watches.dismiss(Closed::NoLeader);
                self.inner.leaderless.notify_waiters();
            }
        }
    }
}

/// Why a stream ends.
pub(crate) fn of_closed(closed: Closed) -> Status {
    Status::unavailable(match closed {
        Closed::Stopping => "etcdserver: server stopped",
        Closed::NoLeader => "etcdserver: no leader",
    })
}
