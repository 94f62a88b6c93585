//! `etcdserverpb.Watch`: clients receive the changes that this node applies.
//!
//! ```text
//! client ─▶ stream ── commands ─▶ dispatcher (one thread, with storage's watch hub) ◀── events ── applier
//!    ▲───── stream ◀── mailbox ───────┘ └─▶ history scans, on blocking threads
//! ```
//!
//! One dispatcher thread manages all watches. It never blocks on a client, and no client blocks on the dispatcher. The
//! thread puts events into each stream's mailbox, and the connection's task takes them out when the connection can
//! send.
//!
//! When the node closes a stream, it returns an error that makes clients reconnect, to this node or another, and resume
//! at their next revision. Clients therefore miss no event when the node stops. When the node installs a snapshot,
//! streams stay open and continue from the new state.

mod body;
mod change;
mod deferred;
mod dispatcher;
mod encoder;
mod memory;
mod responses;
mod sampling;
mod stream;

use std::time::Duration;

use storage::machine::watch::CloseReason;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

pub(crate) use body::use_encoded_body;
pub use dispatcher::{WatchDispatcher, WatchHandle, WatchIntervals};
pub(crate) use encoder::EventSizer;
use proto::etcdserverpb::WatchRequest;
use proto::etcdserverpb::watch_server::Watch;
use status::{NodeStatus, OutOfService};

use super::auth::WatchAuth;
use super::open_stream::needs_leader;
use crate::context::stopped;
use crate::error::not_served;
use crate::{Api, LeaderContact};
use memory::StreamMemory;
use stream::WatchResponseStream;

/// How often a node that is out of service or has no leader checks whether streams must be closed.
pub(crate) const STREAM_CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[tonic::async_trait]
impl Watch for Api {
    type WatchStream = body::NoResponses;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Result<Response<Self::WatchStream>, Status> {
        let needs_leader = needs_leader(request.metadata());
        let viewer = WatchAuth::from_request(&request);
        let client = self.client_id(request.metadata().as_ref());
        let sizer = request.extensions().get::<EventSizer>().copied();
        let (_, requests) = self.admit(request)?;
        self.check_state_readable()?;
        let Some(watches) = self.watches.clone() else {
            return Err(not_served("watching"));
        };
        let memory = StreamMemory::open(&watches.reserve)?;
        let registration = watches.open(needs_leader).await?;
        Ok(body::into_response(WatchResponseStream::new(
            self.clone(),
            watches,
            (registration, memory),
            requests,
            viewer,
            client,
            sizer,
        )))
    }
}

impl Api {
    /// Enables watches.
    #[must_use]
    pub fn with_watches(self, watches: WatchHandle) -> Api {
        Api {
            watches: Some(watches),
            ..self
        }
    }

    /// Closes streams when necessary:
    ///
    /// - all watches when `stop` becomes true;
    /// - all streams when this replica is out of service, and its state becomes stale;
    /// - streams that require a leader when there has been no leader with a quorum for too long.
    pub(crate) async fn supervise_streams(self, stop: watch::Receiver<bool>) {
        let Some(watches) = &self.watches else { return };
        tokio::select! {
            () = self.monitor_users() => {}
            () = self.monitor_stream_conditions(watches) => {}
            () = stopped(stop) => {}
        }
        watches.send(dispatcher::WatchCommand::RejectNewStreams);
        watches.close_all(CloseReason::Stopping);
    }

    /// Checks the node's status periodically while it is abnormal, and returns when all watches must be closed.
    async fn monitor_stream_conditions(&self, watches: &WatchHandle) {
        let requests = &self.inner.requests;
        loop {
            let recovery = timeout(STREAM_CHECK_INTERVAL, requests.wait_for_status(serves_streams));
            if recovery.await.is_ok() {
                self.inner.leader_contact.send_replace(LeaderContact::Current);
                requests.wait_for_status(|status| !serves_streams(status)).await;
                self.record_leader();
                // The response to this node's removal must still reach its client. Watches need not wait for that.
                if self.status().may_stop.is_some() {
                    watches.close_all(CloseReason::Stopping);
                    continue;
                }
            }
            let status = self.status();
            if status.may_stop.is_some() {
                self.inner.removed.send_replace(true);
                break;
            }
            if is_out_of_service(&status) {
                watches.close_all(CloseReason::Stopping);
                self.inner.out_of_service.notify_waiters();
            }
            if status.has_healthy_leader() {
                self.record_leader();
            } else if self.leader_seen_at().elapsed() > watches.intervals().leaderless {
                watches.close_all(CloseReason::NoLeader);
                self.inner.leaderless.notify_waiters();
            }
        }
    }
}

fn is_out_of_service(status: &NodeStatus) -> bool {
    status.out_of_service().any(OutOfService::closes_streams)
}

fn serves_streams(status: &NodeStatus) -> bool {
    status.has_healthy_leader() && !is_out_of_service(status)
}

/// Converts the reason why a stream was closed to etcd's error.
pub(crate) fn closed_status(closed: CloseReason) -> Status {
    Status::unavailable(match closed {
        CloseReason::Stopping => "etcdserver: server stopped",
        CloseReason::NoLeader => "etcdserver: no leader",
    })
}
