//! The client port and the admin port, and the services behind them.

use std::sync::Arc;

use api::listen::{self, LocalCas, Port, PortTls, RejectionMetrics, TrafficMetrics};
use api::{Api, KeyspaceResolver, KeyspaceServices};
use base::failure::{FatalError, during};
use engine::comparison::HashResources;
use engine::drain::{DrainHandle, DrainSignals};
use engine::memory::{QueueLimits, max_response_bytes};
use engine::metrics::{ApiMetrics, NodeGauges, QuorumAnalyzer, QuorumGauges, RecentStats, RenewalMetrics};
use engine::requests::ChangeAssessor;
use prometheus::Registry;
use settings::Settings;
use storage::machine::RequestLimits;
use storage::memory::{MemoryBudget, MemoryKind};
use telemetry::Tracer;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tracing::{error, info};
use transport::Transport;

use crate::address_warning::AddressWarning;
use crate::admin::keyspaces::KeyspaceAdmin;
use crate::admin::revocations::RevocationAdmin;
use crate::bootstrap::BootstrapRoutes;
use crate::certificates::loaded::CertificateSources;
use crate::cluster_logs::ClusterLogs;
use crate::directory::{
    AdminState, DrillRecord, Observer, OpenKeyspace, OtherKeyspaces, SettingsSurvey, SlowWriteSurvey,
};
use crate::group::GroupHandles;
use crate::http::{self, KeyspaceRouteSources};
use crate::keyspaces::HostResolver;
use crate::maintenance::MaintenanceManager;
use crate::node_secrets::NodeSecrets;
use crate::recovery::RecoveryService;
use crate::recovery_state::RecoveryState;
use crate::serving_check::{ServingCheck, client_ca};
use crate::{call_server, self_join};

/// The routes of the admin port while the node waits for `synod bootstrap`.
pub(super) const BOOTSTRAP_ROUTES: BootstrapRoutes = http::bootstrap::routes;

/// The listening sockets of a node. They are bound before the node sends any message.
pub(super) struct BoundPorts {
    clients: TcpListener,
    http: TcpListener,
    /// The dedicated ports of other keyspaces, by keyspace name.
    keyspaces: Vec<(String, TcpListener)>,
    pub(super) client_tls: Option<PortTls>,
    pub(super) keyspace_cas: LocalCas,
    pub(super) http_tls: Option<PortTls>,
}

pub(super) fn bind(settings: &Settings) -> Result<BoundPorts, FatalError> {
    let clients = settings.listen.clients;
    let http = settings.listen.http;
    let mut keyspaces = Vec::new();
    for (name, at) in &settings.keyspace_ports {
        let listener = listen::bind(*at);
        let listener = listener.map_err(during(format!("cannot listen for clients of keyspace {name} on {at}")))?;
        keyspaces.push((name.clone(), listener));
    }
    let tls = |files: &Option<_>, protocols| PortTls::load_optional(files.as_ref(), protocols, &settings.data_dir);
    let client_tls = tls(&settings.client_tls, &["h2", "http/1.1"]).map_err(during("client_tls"))?;
    Ok(BoundPorts {
        keyspaces,
        clients: listen::bind(clients).map_err(during(format!("cannot listen for clients on {clients}")))?,
        http: listen::bind(http).map_err(during(format!("cannot listen for HTTP on {http}")))?,
        keyspace_cas: LocalCas::open(client_tls.clone(), &settings.data_dir).map_err(during("client_tls"))?,
        client_tls,
        http_tls: tls(&settings.http_tls, &["http/1.1"]).map_err(during("http_tls"))?,
    })
}

/// The memory that the client APIs of all logs share.
#[derive(Clone)]
pub(super) struct ApiMemory {
    requests: Arc<api::RequestMemory>,
    responses: Arc<api::ResponseMemory>,
    max_reply_bytes: usize,
}

impl ApiMemory {
    pub(super) fn new(limits: &settings::Limits, memory: &MemoryBudget) -> ApiMemory {
        let budget = memory.usage().budget;
        let queues = QueueLimits::new(limits, budget);
        if queues.in_flight < limits.max_inflight_bytes {
            info!(
                bytes = queues.in_flight,
                budget, "lowered the default of limits.max_inflight_bytes to fit the memory budget"
            );
        }
        ApiMemory {
            requests: api::RequestMemory::new(
                queues.large_requests,
                queues.queued,
                memory.open_account(MemoryKind::InFlight),
            ),
            responses: api::ResponseMemory::new(memory.open_account(MemoryKind::Response)),
            max_reply_bytes: max_response_bytes(budget),
        }
    }
}

/// The node-wide parts from which the client API and the admin routes of each log are built.
#[derive(Clone)]
pub(super) struct ServiceBuilder {
    pub(super) drain: DrainHandle,
    pub(super) transport: Transport,
    pub(super) memory: ApiMemory,
    pub(super) budget: MemoryBudget,
    pub(super) recovery: Arc<RecoveryState>,
    pub(super) hashes: HashResources,
    pub(super) renewals: RenewalMetrics,
    pub(super) certificates: CertificateSources,
    pub(super) logs: ClusterLogs,
    pub(super) assessor: Arc<dyn ChangeAssessor>,
    pub(super) maintenance: Arc<MaintenanceManager>,
    pub(super) serving_check: Arc<ServingCheck>,
    pub(super) slow_writes: Arc<SlowWriteSurvey>,
    pub(super) tracer: Option<Tracer>,
}

impl ServiceBuilder {
    /// Starts serving the client port and the admin port. The returned future resolves when both have stopped.
    pub(super) fn serve(
        self,
        settings: &Arc<Settings>,
        handles: GroupHandles,
        registry: Registry,
        ports: BoundPorts,
        signs: DrainSignals,
        stopping: &watch::Receiver<bool>,
    ) -> impl Future<Output = ()> + use<> {
        let (doors, bytes) = (RejectionMetrics::new(&registry), TrafficMetrics::new(&registry));
        let (present, requests) = (handles.current_state.clone(), handles.requests.clone());
        let names: Arc<dyn KeyspaceResolver> = Arc::new(HostResolver::new(
            settings,
            self.logs.directory.clone(),
            present,
            requests,
        ));
        self.watch_certificates(&ports, &names, stopping);
        let catalogue = KeyspaceRouteSources {
            directory: self.logs.directory.clone(),
            present: handles.current_state.clone(),
            node: settings.node,
            caller: Some(self.logs.caller.clone()),
            serving_check: Some(self.serving_check.clone()),
            has_backup_url: settings.backup.url.is_some(),
        };
        let others = OtherKeyspaces {
            directory: self.logs.directory.clone(),
            present: handles.current_state.clone(),
            node: settings.node,
            names: names.clone(),
            settings: Some(Arc::new(SettingsSurvey::new(settings, self.logs.caller.clone()))),
            address_warning: AddressWarning::default(),
            initial_goal_error: Arc::default(),
            journal_syncs: Arc::default(),
            observer: Observer::new(
                self.logs.caller.clone(),
                self.logs.zone_reports.clone(),
                self.logs.tls_reports.clone(),
                self.recovery.foreign.clone(),
                self.logs.namesakes.clone(),
            ),
        };
        crate::advertise::start(settings, &self.logs, &others);
        let sponsor = self_join::start(settings, &self.logs, &others);
        let (api, admin_state) = self.build_services(settings, handles, registry, Some(others));
        let (calls, keyspaces) = (
            self.transport.accept_calls(),
            KeyspaceAdmin::new(admin_state.clone(), catalogue.clone()),
        );
        if let Some(goal) = settings.initial_goal.clone() {
            tokio::spawn(keyspaces.clone().apply_initial_goal(goal, settings.genesis.clone()));
        }
        tokio::spawn(crate::comparison::run(
            admin_state.clone(),
            self.logs.caller.clone(),
            self.hashes.clone(),
        ));
        let recovery = Arc::new(RecoveryService {
            settings: settings.clone(),
            state: self.recovery,
            logs: self.logs.clone(),
            default: admin_state.clone(),
            memory: self.budget,
            command: tokio::sync::Mutex::default(),
        });
        recovery.start_fenced_reports();
        tokio::spawn(call_server::run(
            calls,
            admin_state.clone(),
            self.logs.clone(),
            keyspaces,
            sponsor,
            self.serving_check.clone(),
            recovery.clone(),
        ));
        let clients = Port {
            listener: ports.clients,
            tls: ports
                .client_tls
                .clone()
                .map(|tls| tls.with_domain(settings.domain.as_deref())),
            rejections: doors.for_port("clients"),
            traffic: bytes.for_port("clients"),
            pages: http::client_port_routes(admin_state.clone()),
            resolver: names.clone(),
        };
        let admin_port = Port {
            tls: ports.http_tls,
            rejections: doors.for_port("http"),
            traffic: bytes.for_port("http"),
            resolver: names.clone(),
            ..ports.http.into()
        };
        let DrainSignals { shut, empty, .. } = signs;
        let mut keyspaces = Vec::new();
        for (name, listener) in ports.keyspaces {
            let port = Port {
                tls: ports.client_tls.as_ref().map(|tls| tls.for_keyspace(&name)),
                rejections: doors.for_port("clients"),
                traffic: bytes.for_port("clients"),
                resolver: names.clone(),
                ..listener.into()
            };
            keyspaces.push(tokio::spawn(api::serve_keyspace(name, port, shut.clone())));
        }
        let clients = tokio::spawn(async move {
            api::serve(api, clients, shut).await;
            for port in keyspaces {
                // A panic has already been reported.
                let _ = port.await;
            }
            empty.send_replace(true);
        });
        let revocations = RevocationAdmin {
            logs: self.logs.clone(),
            transport: self.transport.clone(),
        };
        let maintenance = http::maintenance::router(self.maintenance)
            .merge(http::leadership::router(self.logs.clone()))
            .merge(http::listeners::router(settings))
            .merge(http::diagnostics::router(settings))
            .merge(http::certificates::router(self.certificates))
            .merge(http::recovery::router(recovery))
            .merge(http::revocations::router(revocations));
        let admin_server = tokio::spawn(http::serve(
            admin_state,
            catalogue,
            maintenance,
            admin_port,
            stopping.clone(),
        ));
        async move {
            if let Err(panic) = clients.await {
                error!(error = %panic, "client API task panicked");
            }
            if let Err(panic) = admin_server.await {
                error!(error = %panic, "admin HTTP task panicked");
            }
        }
    }

    /// Reloads the TLS certificates of the ports when their files change, until `stopping` becomes true.
    fn watch_certificates(
        &self,
        ports: &BoundPorts,
        names: &Arc<dyn KeyspaceResolver>,
        stopping: &watch::Receiver<bool>,
    ) {
        for (port, table, tls) in [
            ("clients", "client_tls", &ports.client_tls),
            ("http", "http_tls", &ports.http_tls),
        ] {
            if let Some(tls) = tls.clone() {
                let (transport, renewals) = (self.transport.clone(), self.renewals.clone());
                let told = move |ends: Option<i64>, usable: bool| {
                    renewals.usable(table, usable);
                    if let Some(at) = ends {
                        transport.record_certificate_expiry(table, at);
                    }
                };
                tokio::spawn(tls.reload_on_change(port, names.clone(), told, stopping.clone()));
            }
        }
    }

    /// Builds the services of a keyspace other than `default`. Its background task runs until `stop` becomes true.
    pub(super) fn open_keyspace(
        &self,
        settings: &Settings,
        handles: GroupHandles,
        registry: Registry,
        stop: &watch::Receiver<bool>,
    ) -> OpenKeyspace {
        let (requests, shut) = (handles.requests.clone(), handles.leases.stopping.clone());
        let name = settings.keyspace_name().unwrap_or(settings::keyspace::DEFAULT);
        let gate = client_ca::start(&self.serving_check, name, &handles, self.renewals.clone(), stop.clone());
        let (api, admin_state) = self.build_services(settings, handles, registry, None);
        let api = api.with_client_ca_gate(gate).with_keyspace_urls(api::KeyspaceUrls {
            domain: settings.domain.clone(),
            url: settings.keyspace_url(),
        });
        tokio::spawn(http::run_stats_sampler(admin_state.clone(), stop.clone()));
        OpenKeyspace {
            requests,
            clients: Arc::new(KeyspaceServices::new(
                api,
                http::client_port_routes(admin_state.clone()),
                &shut,
            )),
            admin_routes: http::log_routes(admin_state.clone()),
            admin_state,
        }
    }

    fn store_id_lookup(&self, settings: &Settings) -> api::StoreIdLookup {
        let (archivers, log) = (Arc::downgrade(&self.serving_check.archivers), settings.cluster_id());
        Arc::new(move || {
            let archivers = archivers.upgrade();
            Box::pin(async move { archivers?.store_id(log).await })
        })
    }

    /// Builds the client API and the admin state of a log. `others` is given for `default`, whose routes also cover the
    /// other keyspaces.
    fn build_services(
        &self,
        settings: &Settings,
        handles: GroupHandles,
        registry: Registry,
        others: Option<OtherKeyspaces>,
    ) -> (Api, Arc<AdminState>) {
        let name = settings
            .keyspace_name()
            .unwrap_or(settings::keyspace::DEFAULT)
            .to_owned();
        handles
            .requests
            .set_assessor(name.clone(), Arc::downgrade(&self.assessor));
        let metrics = ApiMetrics::new(&registry);
        let identity = api::MemberIdentity {
            cluster: settings.cluster_id().0,
            member: settings.node.0,
        };
        let limits = RequestLimits {
            max_txn_ops: settings.limits.max_txn_ops,
            max_request_bytes: settings.limits.largest_request(),
        };
        let api = Api::new(
            handles.requests.clone(),
            handles.state.clone(),
            identity,
            limits,
            settings.timing.request_timeout,
            metrics.clone(),
            handles.leases.clone(),
        )
        .with_keyspace_name(&name)
        .with_store_id(self.store_id_lookup(settings))
        .with_etcd_version(settings.etcd_version)
        .with_cluster_operations(settings.client_port_operations)
        .with_watches(handles.watches.clone())
        .with_response_memory(self.memory.responses.clone())
        .with_max_reply_bytes(self.memory.max_reply_bytes)
        .with_request_memory(self.memory.requests.clone())
        .with_share(handles.throttle.clone())
        .with_slow_requests(handles.slow_requests.clone(), handles.writes.clone())
        .with_tracer(self.tracer.clone())
        .with_token_life(settings.timing.auth_token_ttl)
        .with_ready_lag(settings.limits.ready_lag)
        .with_other_keyspaces(others.as_ref().map(|others| Arc::new(others.directory.clone()) as _))
        .with_origins(settings.cors.clone());
        let transport = self.transport.clone();
        let quorums = Arc::new(QuorumAnalyzer::new(Box::new(move |node| transport.round_trip(node))));
        let admin_state = AdminState {
            recent: RecentStats::new(metrics, handles.requests.clone()),
            requests: handles.requests,
            gauges: NodeGauges::new(&registry),
            quorum_gauges: QuorumGauges::new(&registry, quorums.clone()),
            quorums,
            drain: self.drain.clone(),
            registry,
            ready_lag: settings.limits.ready_lag,
            checks: api::health_check_routes(api.clone()),
            request_timeout: settings.timing.request_timeout,
            listen: settings.listen,
            etcd_version: settings.etcd_version,
            admin_token_file: settings.admin_token_file.clone(),
            secrets: Some(NodeSecrets::new(settings)),
            caller: Some(self.logs.caller.clone()),
            slow_writes: Some(self.slow_writes.clone()),
            commits: handles.consensus.commits(),
            backup: api::backup_page(api.clone(), settings.admin_token_file.is_some()),
            drill: DrillRecord::load(settings.data_dir.clone()),
            state: handles.current_state,
            comparison: handles.comparison,
            callers: api.recent_clients(),
            largest_request: limits.max_request_bytes,
            throttle: handles.throttle,
            gateway: api::json_gateway(api.clone()),
            others,
        };
        (api, Arc::new(admin_state))
    }
}
