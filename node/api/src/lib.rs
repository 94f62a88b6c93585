//! # `api`: etcd's v3 gRPC API on one node.
//!
//! ```text
//! serve ─▶ fast_path ─┬─────────────────────────▶ kv ────────────────▶ convert ─▶ Requests (writes, read barriers)
//!                     └─▶ connection ─▶ dispatch ─▶ kv │ lease │ watch │ … ─┘ └─────▶ AppliedState (reads of local state)
//! ```
//!
//! Each module imports only those below it in this table.
//!
//! | module | job |
//! |---|---|
//! | [`mod@serve`] | serves clients on a port; start here |
//! | [`listen`] | accepts connections, with or without TLS |
//! | [`edge`] | turns the bytes of a connection into service calls |
//! | [`services`] | implements the calls |
//! | [`probes`] | checks liveness and readiness, also for the admin port |
//! | [`reads`] | schedules reads of the state |
//! | [`request_memory`] | limits the memory of requests |
//! | [`error`] | converts errors to those of etcd |
//! | [`client_ca_gate`] | closes a keyspace whose own client CA is not loaded |
//! | [`store`], [`context`], [`deadline`], [`descriptors`], [`headers`] | shared types and helpers |
//!
//! A write is validated, encoded and proposed, and the node's applier provides the result. A linearizable read first
//! asks the cluster how recent the local state must be, and then reads that state. Any node can serve such a read, and
//! no read goes through the log. A serializable read is served from the local state immediately. Long reads run on
//! [separate threads](reads::scheduling), so that they do not delay other clients. A transaction without writes is also
//! a read, and is serializable if all of its ranges are serializable.
//!
//! Every request completes within its client's deadline. Errors have etcd's code and text, because client libraries
//! recognise errors by their text ([`error`]).

mod client_ca_gate;
mod context;
mod deadline;
mod descriptors;
mod edge;
pub mod error;
mod headers;
pub mod listen;
pub mod probes;
mod reads;
mod request_memory;
mod serve;
mod services;
mod store;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use storage::machine::{RequestLimits, Revision};
use telemetry::Tracer;
use tokio::sync::Notify;

pub use client_ca_gate::{ClientCaGate, MissingCaError};
pub use context::CertificateName;
#[cfg(any(test, feature = "fuzzing"))]
pub use edge::fast_path::fuzz;
pub use edge::keyspace_selector::{DefaultKeyspaceResolver, KeyspaceResolver};
pub use edge::keyspace_services::KeyspaceServices;
use edge::request_budget::RequestBudget;
use reads::budget::ResponseBudget;
pub use reads::budget::ResponseMemory;
use reads::readers::ReaderPool;
use reads::short_reads::ShortReadScheduler;
pub use request_memory::RequestMemory;
pub use serve::{serve, serve_keyspace};
pub use services::backup_page::backup_page;
pub use services::backup_source::StoreIdLookup;
pub use services::client_url::KeyspaceUrls;
pub use services::recent_clients::RecentClients;
pub use services::watch;
pub use store::{AppliedState, StateReadError};

use engine::leases::LeaseHandle;
use engine::metrics::ApiMetrics;
use engine::requests::RequestHandle;
use engine::slow_requests::{RequestTimer, SlowRequestLog};
use engine::slow_writes::{LogWrites, WriteTimer};
use engine::throttle::KeyspaceThrottle;
use prometheus::Registry;
use proto::etcdserverpb::ResponseHeader;
use settings::{AllowedOrigins, DEFAULT_AUTH_TOKEN_TTL, EtcdVersion};
use status::NodeStatus;

use services::auth::{AuthChangeQueue, AuthRevision, OutdatedUsers, PasswordHasher, TokenRenewals};
use services::election_feed::ElectionFeeds;
use services::snapshot_sender::DownloadLimit;

use crate::probes::NodeKeyspaces;

/// The API of one keyspace, which implements the gRPC services. Cheap to clone.
#[derive(Clone)]
pub struct Api {
    inner: Arc<ApiState>,
    /// The memory limit for outgoing responses.
    response_budget: Arc<ResponseBudget>,
    /// The maximum size of the response to a transaction or a write.
    max_reply_bytes: usize,
    /// The memory limit for incoming requests.
    request_budget: Arc<RequestBudget>,
    /// `None` if watches are not served.
    watches: Option<watch::WatchHandle>,
    /// How long an authentication token is valid after its last use.
    token_life: Duration,
    /// Throttles the KV calls of this keyspace.
    share: KeyspaceThrottle,
    /// Logs slow calls.
    slow_requests: Option<Arc<SlowRequestLog>>,
    /// Behind one pointer, because each call clones this struct.
    writes: Option<Arc<LogWrites>>,
    /// Exports the spans of calls; `None` if tracing is off.
    tracer: Option<Tracer>,
    /// The number of slots that the node may lag behind and still be ready.
    ready_lag: u64,
    /// The other keyspaces, on which the node's readiness depends. Set only in the API of the `default` keyspace.
    other_keyspaces: Option<Arc<dyn NodeKeyspaces>>,
    /// The origins that may make cross-origin requests.
    origins: Arc<AllowedOrigins>,
    /// How clients address this keyspace; `None` for `default`.
    keyspace_urls: Option<Arc<KeyspaceUrls>>,
    /// The keyspace's name in the audit log.
    keyspace: Arc<str>,
    /// Closes the keyspace while its own client CA is not loaded; `None` for `default`.
    client_ca_gate: Option<Arc<ClientCaGate>>,
    /// Identifies the store of a backup.
    store_id: Option<StoreIdLookup>,
    /// Whether clients may change membership and leadership.
    cluster_operations: bool,
    /// The version that clients see, and parse to detect features.
    etcd_version: EtcdVersion,
    /// The auth revision at which the current request was authorized; `None` while authentication is disabled.
    auth_revision: Option<AuthRevision>,
    /// The leases on whose keys the user of the current request needs write permission, if any.
    lease_use: Option<Arc<services::auth::LeaseUse>>,
    /// The token of the current request, which names its user in the log if it is slow.
    token: Option<http::HeaderValue>,
}

struct ApiState {
    requests: RequestHandle,
    store: Arc<dyn AppliedState>,
    identity: MemberIdentity,
    limits: RequestLimits,
    default_timeout: Duration,
    metrics: ApiMetrics,
    readers: ReaderPool,
    short_reads: Arc<ShortReadScheduler>,
    leases: LeaseHandle,
    /// Becomes true once the state has caught up, after a restart, with the position that it had reached before the
    /// restart.
    restored: tokio::sync::watch::Receiver<bool>,
    /// When this API was created.
    created_at: Instant,
    leader_contact: tokio::sync::watch::Sender<LeaderContact>,
    /// Notified while there has been no leader for too long. Closes the streams that require a leader.
    leaderless: Notify,
    /// Notified while this replica is out of service, and its state becomes stale. Closes all streams.
    out_of_service: Notify,
    outdated_users: OutdatedUsers,
    /// Becomes true when this node is removed from the cluster. Closes all streams, because the state becomes stale.
    removed: tokio::sync::watch::Sender<bool>,
    /// Each range stream in progress holds a receiver.
    range_streams: tokio::sync::watch::Sender<()>,
    passwords: PasswordHasher,
    token_renewals: TokenRenewals,
    auth_changes: AuthChangeQueue,
    election_feeds: ElectionFeeds,
    recent_clients: RecentClients,
    /// Permits that limit the number of concurrent snapshot streams. Each stream uses a thread and prevents old files
    /// from being deleted.
    snapshots: Arc<DownloadLimit>,
    /// The single permit for a backup in etcd's format. Only one runs at a time, because each needs disk space.
    backups: Arc<DownloadLimit>,
}

/// When this node last knew a leader with a quorum.
#[derive(Copy, Clone, PartialEq, Eq)]
enum LeaderContact {
    Never,
    At(Instant),
    Current,
}

/// The maximum number of snapshots that are streamed concurrently.
const MAX_CONCURRENT_SNAPSHOTS: usize = 2;

/// Returns the routes of the JSON gateway alone, for use on another port that does its own authorization of clients.
pub fn json_gateway(api: Api) -> Router {
    edge::gateway::router(edge::dispatch::ServiceRouter::new(api))
}

/// Returns the routes of etcd's individual health checks, so that another port can serve them too.
pub fn health_check_routes(api: Api) -> Router {
    services::health_page::individual_checks(api)
}

/// The ids in the header of every response.
#[derive(Copy, Clone, Debug)]
pub struct MemberIdentity {
    /// The cluster id.
    pub cluster: u64,
    /// This node's member id.
    pub member: u64,
}

impl Api {
    /// Creates the API. `default_timeout` applies to requests whose client sets no deadline.
    #[must_use]
    pub fn new(
        requests: RequestHandle,
        store: Arc<dyn AppliedState>,
        identity: MemberIdentity,
        limits: RequestLimits,
        default_timeout: Duration,
        metrics: ApiMetrics,
        leases: LeaseHandle,
    ) -> Api {
        Api {
            response_budget: ResponseBudget::unlimited(metrics.reads().answers()),
            inner: Arc::new(ApiState {
                requests,
                restored: store.restored(),
                created_at: Instant::now(),
                leader_contact: tokio::sync::watch::Sender::new(LeaderContact::Never),
                store,
                identity,
                limits,
                default_timeout,
                readers: ReaderPool::new(metrics.clone()),
                short_reads: ShortReadScheduler::new(),
                metrics,
                leases,
                leaderless: Notify::new(),
                out_of_service: Notify::new(),
                outdated_users: OutdatedUsers::default(),
                removed: tokio::sync::watch::Sender::new(false),
                range_streams: tokio::sync::watch::Sender::new(()),
                passwords: PasswordHasher::default(),
                token_renewals: TokenRenewals::default(),
                auth_changes: AuthChangeQueue::default(),
                election_feeds: ElectionFeeds::default(),
                recent_clients: RecentClients::default(),
                snapshots: DownloadLimit::new(MAX_CONCURRENT_SNAPSHOTS),
                backups: DownloadLimit::new(1),
            }),
            max_reply_bytes: u32::MAX as usize,
            request_budget: RequestBudget::new(
                RequestMemory::without_budget(),
                edge::dispatch::max_message_bytes(limits),
            ),
            watches: None,
            token_life: DEFAULT_AUTH_TOKEN_TTL,
            share: KeyspaceThrottle::new(&Registry::new()),
            slow_requests: None,
            writes: None,
            tracer: None,
            ready_lag: u64::MAX,
            other_keyspaces: None,
            origins: Arc::new(AllowedOrigins::none()),
            keyspace_urls: None,
            client_ca_gate: None,
            store_id: None,
            keyspace: settings::keyspace::DEFAULT.into(),
            cluster_operations: true,
            etcd_version: EtcdVersion::DEFAULT,
            auth_revision: None,
            lease_use: None,
            token: None,
        }
    }

    /// Sets the keyspace's name in the audit log.
    #[must_use]
    pub fn with_keyspace_name(mut self, name: &str) -> Api {
        self.keyspace = name.into();
        self
    }

    /// Sets whether clients may change membership and leadership.
    #[must_use]
    pub fn with_cluster_operations(mut self, allowed: bool) -> Api {
        self.cluster_operations = allowed;
        self
    }

    /// Sets the version of etcd that clients see.
    #[must_use]
    pub fn with_etcd_version(self, etcd_version: EtcdVersion) -> Api {
        Api { etcd_version, ..self }
    }

    /// Sets how long authentication tokens are valid after their last use.
    #[must_use]
    pub fn with_token_life(self, token_life: Duration) -> Api {
        Api { token_life, ..self }
    }

    /// Sets the throttle that limits the keyspace to its share of the node's capacity. Without a throttle, calls are
    /// never delayed.
    #[must_use]
    pub fn with_share(self, share: KeyspaceThrottle) -> Api {
        Api { share, ..self }
    }

    /// Sets the memory that responses share with those of the node's other keyspaces. Without it, they have no limit.
    #[must_use]
    pub fn with_response_memory(mut self, memory: Arc<ResponseMemory>) -> Api {
        self.response_budget = ResponseBudget::new(memory, self.inner.metrics.reads().answers());
        self
    }

    /// Sets the maximum size of the response to a transaction or a write.
    #[must_use]
    pub fn with_max_reply_bytes(self, max_reply_bytes: usize) -> Api {
        Api {
            max_reply_bytes,
            ..self
        }
    }

    /// Sets the memory that requests share with those of the node's other keyspaces.
    #[must_use]
    pub fn with_request_memory(mut self, memory: Arc<RequestMemory>) -> Api {
        self.request_budget = RequestBudget::new(memory, self.request_budget.max_message_bytes());
        self
    }

    /// Enables the logging of slow reads, and the explanation of slow writes.
    #[must_use]
    pub fn with_slow_requests(self, reads: Arc<SlowRequestLog>, writes: LogWrites) -> Api {
        Api {
            slow_requests: Some(reads),
            writes: Some(Arc::new(writes)),
            ..self
        }
    }

    /// Sets the tracer, if tracing is on.
    #[must_use]
    pub fn with_tracer(self, tracer: Option<Tracer>) -> Api {
        Api { tracer, ..self }
    }

    /// Starts timing a write of `bytes` bytes.
    pub(crate) fn write_timer(&self, method: &'static str, bytes: usize) -> WriteTimer<'_> {
        WriteTimer::start(self.writes.as_deref(), self, method, bytes)
    }

    /// Starts timing a read with a request of `bytes` bytes.
    pub(crate) fn timer(&self, method: &'static str, bytes: usize) -> RequestTimer<'_> {
        RequestTimer::start(self.slow_requests.as_deref(), &self.inner.requests, self, method, bytes)
    }

    /// Sets the number of slots that the node may lag behind and still be ready.
    #[must_use]
    pub fn with_ready_lag(self, ready_lag: u64) -> Api {
        Api { ready_lag, ..self }
    }

    /// Sets the other keyspaces that `/readyz` covers.
    #[must_use]
    pub fn with_other_keyspaces(mut self, other_keyspaces: Option<Arc<dyn NodeKeyspaces>>) -> Api {
        self.other_keyspaces = other_keyspaces;
        self
    }

    /// Sets the origins that may make cross-origin requests.
    #[must_use]
    pub fn with_origins(self, origins: AllowedOrigins) -> Api {
        let origins = Arc::new(origins);
        Api { origins, ..self }
    }

    /// Marks this as the API of a keyspace other than `default`, and sets how clients address that keyspace.
    #[must_use]
    pub fn with_keyspace_urls(self, keyspace_urls: KeyspaceUrls) -> Api {
        let keyspace_urls = Some(Arc::new(keyspace_urls));
        Api { keyspace_urls, ..self }
    }

    /// Serves clients only while this gate is open.
    #[must_use]
    pub fn with_client_ca_gate(mut self, gate: Arc<ClientCaGate>) -> Api {
        self.client_ca_gate = Some(gate);
        self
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
