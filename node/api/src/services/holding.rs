//! Calls that wait before they are served: after a start, during an election, and while a backup is being restored.
//!
//! After a start the state is older than what clients have seen here, and so are its users and the revision in headers. Every call waits
//! until the state is restored.
//!
//! etcd's clients end a watch for good if its stream or its login is refused with `no leader`. So these calls outlast an election, as open
//! streams do. etcd opens its port only when there is a leader, but a node's port is open from the start. So at first all calls that require
//! a leader wait for one, and until there was one, streams and logins get an error after which clients try again.
//!
//! A keyspace that a backup is being restored into refuses its clients (B5), once this node has made sure that this has not just ended.
//! One that follows a live etcd refuses them at once, and so that they try their next endpoint, which is that etcd.
//! So does one that has sent its clients back to etcd, except for the calls that make a backup.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use status::NodeStatus;
use storage::machine::KvError;
use tokio::time::timeout;
use tonic::Status;

use super::watch::LOOK;
use crate::error::{of_kv, without_state};
pub(super) use crate::listen::ELSEWHERE;
use crate::listen::stopped;
use crate::{Api, Callers};

const LOGIN: &str = "/etcdserverpb.Auth/Authenticate";

const MAINTENANCE: &str = "/etcdserverpb.Maintenance/";

/// The only call that is answered while a backup is being restored.
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// Timeout for learning whether such a restore has ended.
const INQUIRY: Duration = Duration::from_secs(2);

/// The streams that end without a leader, if their client requires one.
const STREAMS: [&str; 3] = [
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/v3electionpb.Election/Observe",
];

/// Marks a request that has waited here.
#[derive(Clone)]
pub(crate) struct Held;

impl Api {
    /// What the call with this path must wait for; nothing if it is served at once.
    pub(crate) fn hold(
        &self,
        path: &str,
        needs_leader: bool,
    ) -> Option<impl Future<Output = Result<(), Status>> + Send + use<>> {
        let status = self.status();
        let lacks_leader = (needs_leader || path == LOGIN) && !status.is_led();
        let needs_open = path != STATUS;
        let is_elsewhere = (needs_open && status.take_over.is_some())
            || (status.handed_back && path != LOGIN && !path.starts_with(MAINTENANCE));
        let is_closed = needs_open && status.restoring;
        if !lacks_leader && !is_elsewhere && !is_closed && self.is_restored() {
            return None;
        }
        let (api, is_lasting) = (self.clone(), path == LOGIN || STREAMS.contains(&path));
        Some(async move {
            if is_elsewhere {
                return Err(Status::unavailable(ELSEWHERE));
            }
            let ready = async {
                if lacks_leader {
                    let since = if is_lasting { api.last_led() } else { api.inner.begun };
                    let is_led = api.finds_leader(since).await;
                    if !is_led && is_lasting && needs_leader && api.inner.led.borrow().is_none() {
                        let reason =
                            "synod: this member has known no leader since its start: try again, or use another";
                        return Err(Status::unavailable(reason));
                    }
                }
                api.restored().await?;
                if needs_open { api.check_open().await } else { Ok(()) }
            };
            tokio::select! {
                biased;
                ready = ready => ready,
                () = stopped(api.inner.leases.stopping.clone()) => Err(Status::unavailable("synod: this member stops: use another")),
            }
        })
    }

    /// Whether the state is back where it was before this node started.
    pub(crate) fn is_restored(&self) -> bool {
        *self.inner.restored.borrow()
    }

    /// Refuses a call while a backup is being restored into this keyspace.
    pub(crate) async fn check_open(&self) -> Result<(), Status> {
        let requests = &self.inner.requests;
        let learn = async {
            if requests.status().restoring {
                let slot = requests.read_barrier(INQUIRY).await.map_or(u64::MAX, |slot| slot.0);
                requests
                    .status_with(|status| !status.restoring || status.applied >= slot)
                    .await;
            }
        };
        // Without a quorum, this node's own state decides.
        let _ = timeout(INQUIRY, learn).await;
        let status = requests.status();
        match status.take_over {
            Some(_) => Err(Status::unavailable(ELSEWHERE)),
            None if status.restoring => Err(of_kv(KvError::Restoring)),
            None => Ok(()),
        }
    }

    /// Remembers a client, if this keyspace follows a live etcd.
    pub(crate) fn note_caller(&self, client: IpAddr) {
        if self.further.is_some() && self.status().take_over.is_some() {
            self.inner.callers.note(client);
        }
    }

    /// The clients that call while this keyspace follows a live etcd.
    #[must_use]
    pub fn callers(&self) -> Callers {
        self.inner.callers.clone()
    }

    /// Remembers that there is a leader with a quorum now.
    pub(crate) fn note_leader(&self) {
        self.inner.led.send_replace(Some(Instant::now()));
    }

    /// When there last was such a leader, up to [`LOOK`] too early; before the first, when this API was opened.
    pub(crate) fn last_led(&self) -> Instant {
        self.inner.led.borrow().unwrap_or(self.inner.begun)
    }

    /// Waits for a leader, as long after `since` as open streams do.
    async fn finds_leader(&self, since: Instant) -> bool {
        let longest = self
            .watches
            .as_ref()
            .map(|watches| watches.intervals().leaderless + LOOK);
        let left = longest.map_or(Duration::ZERO, |longest| longest.saturating_sub(since.elapsed()));
        let led = self.inner.requests.status_with(NodeStatus::is_led);
        timeout(left, led).await.is_ok()
    }

    async fn restored(&self) -> Result<(), Status> {
        let mut restored = self.inner.restored.clone();
        let restored = timeout(self.inner.default_deadline, restored.wait_for(|restored| *restored));
        let is_restored = restored.await.is_ok_and(|restored| restored.is_ok());
        is_restored.then_some(()).ok_or_else(without_state)
    }
}
