//! # `api`: etcd's v3 gRPC API over one node.
//!
//! ```text
//! serve ─▶ fast_path ─┬─────────────────────────▶ kv ────────────────▶ convert ─▶ Requests (writes, read barriers)
//!                     └─▶ connection ─▶ dispatch ─▶ kv │ lease │ watch │ … ─┘ └─────▶ AppliedState (reads of local state)
//! ```
//!
//! | module | job |
//! |---|---|
//! | [`listen`] | accepts connections at a port, with or without TLS |
//! | [`edge`] | turns their bytes into calls |
//! | [`services`] | answers the calls |
//! | [`reads`] | reads the state for them |
//!
//! A write is checked, encoded and proposed; the node's applier answers. A linearizable read first asks how new the local
//! state must be, then reads it here: any node serves it, and no read goes through the log. A serializable read is
//! served from local state at once. Long reads run on [separate threads](reads::reading), so that no other client waits for
//! them. A transaction that writes nothing is a read, too, and serializable if all its ranges are.
//!
//! Every request ends within its client's deadline, with etcd's error code and text, because client libraries recognise
//! errors by their text ([`error`]).

mod deadline;
mod edge;
pub mod error;
pub mod listen;
mod reads;
mod services;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use storage::machine::{Limits, Revision};
use tokio::sync::{Notify, Semaphore};

pub use edge::callers::Callers;
pub use edge::entrance::{Names, OnlyDefault};
#[cfg(any(test, feature = "fuzzing"))]
pub use edge::fast_path::fuzz;
use edge::intake::Intake;
pub use edge::serve::{Served, serve, serve_one};
use reads::budget::ResponseBudget;
use reads::readers::Readers;
use reads::short_reads::ShortReads;
pub use reads::store::{AppliedState, Unread};
pub use services::auth::CertificateName;
pub use services::backup_page::backup_page;
pub use services::client_url::Further;
pub use services::watch;

use engine::leases::Leases;
use engine::metrics::ApiMetrics;
use engine::probes::Awaited;
use engine::requests::Requests;
use engine::shares::Share;
use engine::slow_requests::{RequestTimer, SlowRequests};
use prometheus::Registry;
use proto::etcdserverpb::ResponseHeader;
use settings::{Origins, TOKEN_LIFE};
use status::NodeStatus;

use services::auth::{Passwords, Rights};

/// The version of etcd whose behaviour this API follows; clients parse it to detect features.
pub const ETCD_VERSION: &str = "3.5.30";

/// The services' common part. Cheap to clone.
#[derive(Clone)]
pub struct Api {
    inner: Arc<Inner>,
    /// `None` if watches are not served.
    watches: Option<watch::Watches>,
    /// How long a login lasts.
    token_life: Duration,
    /// Admits the calls of `KV`.
    share: Share,
    /// Warns of slow calls.
    slow_requests: Option<Arc<SlowRequests>>,
    /// Slots that the node may lag behind and still be ready.
    ready_lag: u64,
    /// At `default`: the other keyspaces that must be open before the node is ready.
    awaited: Option<Awaited>,
    /// The origins whose web pages may call.
    origins: Arc<Origins>,
    /// How clients call this keyspace, unless it is `default`.
    further: Option<Arc<Further>>,
    /// The rights under which the present request was allowed; nothing while users are switched off.
    rights: Option<Rights>,
}

struct Inner {
    requests: Requests,
    store: Arc<dyn AppliedState>,
    identity: Identity,
    limits: Limits,
    default_deadline: Duration,
    metrics: ApiMetrics,
    readers: Readers,
    short_reads: Arc<ShortReads>,
    /// The bound for outgoing answers.
    budget: Arc<ResponseBudget>,
    /// The bound for incoming requests.
    intake: Arc<Intake>,
    leases: Leases,
    /// Turns true when the state is back where it was before this node started.
    restored: tokio::sync::watch::Receiver<bool>,
    /// When this API was opened.
    begun: Instant,
    /// When a leader with a quorum was last known; nothing before the first.
    led: tokio::sync::watch::Sender<Option<Instant>>,
    /// Notified while there has been no leader for long: streams that require one end.
    leaderless: Notify,
    /// Notified when the keyspace sends its clients back to etcd: all streams end.
    handed_back: Notify,
    /// Turns true when this node was removed: its state becomes stale, so all streams end.
    removed: tokio::sync::watch::Sender<bool>,
    passwords: Passwords,
    callers: Callers,
    /// Permits for streamed snapshots; each uses a thread and keeps old files on disk.
    snapshots: Arc<Semaphore>,
    /// The permit for an etcd backup: one at a time, because each takes room on the disk.
    backups: Arc<Semaphore>,
}

/// Maximum number of snapshots that are streamed at the same time.
const SNAPSHOTS: usize = 2;

/// etcd's JSON gateway alone, for another port, which checks its clients itself.
pub fn json_calls(api: Api) -> Router {
    edge::gateway::router(edge::dispatch::Dispatch::new(api))
}

/// etcd's checks of health, each as a page of its own, for another port.
pub fn single_checks(api: Api) -> Router {
    services::health_page::single_checks(api)
}

/// The numbers that every response carries.
#[derive(Copy, Clone, Debug)]
pub struct Identity {
    /// The cluster's.
    pub cluster: u64,
    /// This node's.
    pub member: u64,
}

impl Api {
    /// The API of one node. A request whose client sets no deadline gets `default_deadline`.
    #[must_use]
    pub fn new(
        requests: Requests,
        store: Arc<dyn AppliedState>,
        identity: Identity,
        limits: Limits,
        default_deadline: Duration,
        metrics: ApiMetrics,
        leases: Leases,
    ) -> Api {
        Api {
            inner: Arc::new(Inner {
                requests,
                restored: store.restored(),
                begun: Instant::now(),
                led: tokio::sync::watch::Sender::new(None),
                store,
                identity,
                limits,
                default_deadline,
                budget: ResponseBudget::new(metrics.reads().answers()),
                intake: Intake::new(edge::dispatch::longest(limits)),
                readers: Readers::new(metrics.clone()),
                short_reads: ShortReads::new(),
                metrics,
                leases,
                leaderless: Notify::new(),
                handed_back: Notify::new(),
                removed: tokio::sync::watch::Sender::new(false),
                passwords: Passwords::default(),
                callers: Callers::default(),
                snapshots: Arc::new(Semaphore::new(SNAPSHOTS)),
                backups: Arc::new(Semaphore::new(1)),
            }),
            watches: None,
            token_life: TOKEN_LIFE,
            share: Share::new(&Registry::new()),
            slow_requests: None,
            ready_lag: u64::MAX,
            awaited: None,
            origins: Arc::new(Origins::none()),
            further: None,
            rights: None,
        }
    }

    /// Sets the validity of tokens.
    #[must_use]
    pub fn with_token_life(self, token_life: Duration) -> Api {
        Api { token_life, ..self }
    }

    /// Sets the share of its keyspace; without it, no call waits for a turn.
    #[must_use]
    pub fn with_share(self, share: Share) -> Api {
        Api { share, ..self }
    }

    /// Has it warn of slow calls.
    #[must_use]
    pub fn with_slow_requests(self, slow_requests: Arc<SlowRequests>) -> Api {
        let slow_requests = Some(slow_requests);
        Api { slow_requests, ..self }
    }

    /// Begins to measure a call of so many bytes.
    pub(crate) fn timer(&self, method: &'static str, bytes: usize) -> RequestTimer<'_> {
        RequestTimer::start(self.slow_requests.as_deref(), &self.inner.requests, method, bytes)
    }

    /// Sets the lag from which on the node is not ready.
    #[must_use]
    pub fn with_ready_lag(self, ready_lag: u64) -> Api {
        Api { ready_lag, ..self }
    }

    /// Sets the other keyspaces for which `/readyz` waits.
    #[must_use]
    pub fn with_awaited(self, awaited: Option<Awaited>) -> Api {
        Api { awaited, ..self }
    }

    /// Sets the origins whose web pages may call.
    #[must_use]
    pub fn with_origins(self, origins: Origins) -> Api {
        let origins = Arc::new(origins);
        Api { origins, ..self }
    }

    /// Makes it the API of another keyspace than `default`.
    #[must_use]
    pub fn of_keyspace(self, further: Further) -> Api {
        let further = Some(Arc::new(further));
        Api { further, ..self }
    }

    fn status(&self) -> Arc<NodeStatus> {
        self.inner.requests.status()
    }

    fn header(&self, revision: Revision) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.inner.identity.cluster,
            member_id: self.inner.identity.member,
            revision: revision.0,
            raft_term: self.status().ballot_round,
        }
    }
}
