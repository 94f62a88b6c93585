//! Delays or rejects calls after startup, during an election, and during a restore or migration.
//!
//! After startup, the state may be older than what clients have already seen on this node, including its users and the
//! revision in headers. Every call therefore waits until the state has caught up.
//!
//! etcd clients abort a watch permanently if its stream or its login fails with `no leader`. These calls therefore wait
//! out an election, as open streams do. etcd opens its port only once there is a leader, but a Synod node opens its
//! port at startup. So right after startup, all calls that require a leader wait for one. Until there has been a
//! leader, streams and logins fail with an error that clients retry.
//!
//! While a backup is being restored into a keyspace, its clients are rejected (B5), after this node has checked that
//! the restore has not just finished. During a live migration, clients are rejected immediately, with an error that
//! makes them try their next endpoint, which is the etcd cluster. The same applies after a rollback to etcd, except for
//! the calls that make a backup.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use status::NodeStatus;
use storage::machine::KvError;
use tokio::time::timeout;
use tonic::Status;

use super::callers::Callers;
use super::watch::LOOK;
use crate::Api;
use crate::context::stopped;
use crate::error::{ELSEWHERE, of_kv, without_state};

const LOGIN: &str = "/etcdserverpb.Auth/Authenticate";

const MAINTENANCE: &str = "/etcdserverpb.Maintenance/";

/// The only call that is served while a backup is being restored.
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// The timeout for checking whether a restore has finished.
const INQUIRY: Duration = Duration::from_secs(2);

/// The streams that are closed when there is no leader, if their client requires one.
const STREAMS: [&str; 3] = [
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/v3electionpb.Election/Observe",
];

/// A request extension that marks a request as having been delayed here.
#[derive(Clone)]
pub(crate) struct Held;

impl Api {
    /// Returns the future that the call with this path must wait for, or `None` if the call can be served immediately.
    pub(crate) fn hold(
        &self,
        path: &str,
        needs_leader: bool,
    ) -> Option<impl Future<Output = Result<(), Status>> + Send + use<>> {
        let status = self.status();
        let lacks_leader = (needs_leader || path == LOGIN) && !status.has_healthy_leader();
        let needs_open = path != STATUS;
        let redirects = (needs_open && status.take_over.is_some())
            || (status.handed_back && path != LOGIN && !path.starts_with(MAINTENANCE));
        let is_closed = needs_open && status.restoring;
        if !lacks_leader && !redirects && !is_closed && self.is_restored() {
            return None;
        }
        let (api, is_long_lived) = (self.clone(), path == LOGIN || STREAMS.contains(&path));
        Some(async move {
            if redirects {
                return Err(Status::unavailable(ELSEWHERE));
            }
            let ready = async {
                if lacks_leader {
                    let since = if is_long_lived { api.last_led() } else { api.inner.begun };
                    let is_led = api.finds_leader(since).await;
                    if !is_led && is_long_lived && needs_leader && api.inner.led.borrow().is_none() {
                        let reason =
                            "synod: this member has known no leader since its start: try again, or use another member";
                        return Err(Status::unavailable(reason));
                    }
                }
                api.restored().await?;
                if needs_open { api.check_open().await } else { Ok(()) }
            };
            tokio::select! {
                biased;
                ready = ready => ready,
                () = stopped(api.inner.leases.stopping.clone()) => Err(Status::unavailable("synod: this member is stopping: use another member")),
            }
        })
    }

    /// Returns whether the state has caught up to where it was before this node started.
    pub(crate) fn is_restored(&self) -> bool {
        *self.inner.restored.borrow()
    }

    /// Rejects a call while a backup is being restored into this keyspace.
    pub(crate) async fn check_open(&self) -> Result<(), Status> {
        let requests = &self.inner.requests;
        let learn = async {
            if requests.status().restoring {
                let slot = requests.read_barrier(INQUIRY).await.map_or(u64::MAX, |slot| slot.0);
                requests
                    .wait_for_status(|status| !status.restoring || status.applied >= slot)
                    .await;
            }
        };
        // Without a quorum, the local state decides.
        let _ = timeout(INQUIRY, learn).await;
        let status = requests.status();
        match status.take_over {
            Some(_) => Err(Status::unavailable(ELSEWHERE)),
            None if status.restoring => Err(of_kv(KvError::Restoring)),
            None => Ok(()),
        }
    }

    /// Records a client's address if this keyspace is being migrated from a live etcd.
    pub(crate) fn note_caller(&self, client: IpAddr) {
        if self.further.is_some() && self.status().take_over.is_some() {
            self.inner.callers.note(client);
        }
    }

    /// Returns the clients that have called this keyspace during a live migration.
    #[must_use]
    pub fn callers(&self) -> Callers {
        self.inner.callers.clone()
    }

    /// Records that there currently is a leader with a quorum.
    pub(crate) fn note_leader(&self) {
        self.inner.led.send_replace(Some(Instant::now()));
    }

    /// Returns when there last was a leader with a quorum, up to [`STREAM_CHECK_INTERVAL`] too early. If there has been
    /// none, returns when this API was created.
    pub(crate) fn last_led(&self) -> Instant {
        self.inner.led.borrow().unwrap_or(self.inner.begun)
    }

    /// Waits for a leader and returns whether there is one. Gives up when open streams would, measured from `since`.
    async fn finds_leader(&self, since: Instant) -> bool {
        let longest = self
            .watches
            .as_ref()
            .map(|watches| watches.intervals().leaderless + LOOK);
        let left = longest.map_or(Duration::ZERO, |longest| longest.saturating_sub(since.elapsed()));
        let led = self.inner.requests.wait_for_status(NodeStatus::has_healthy_leader);
        timeout(left, led).await.is_ok()
    }

    async fn restored(&self) -> Result<(), Status> {
        let mut restored = self.inner.restored.clone();
        let restored = timeout(self.inner.default_deadline, restored.wait_for(|restored| *restored));
        let is_restored = restored.await.is_ok_and(|restored| restored.is_ok());
        is_restored.then_some(()).ok_or_else(without_state)
    }
}
