//! Starts the parts that exist once per node, and stops them in order.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archiver::ArchiverRuntime;
use base::clock::Clock;
use base::failure::{FatalError, during};
use engine::comparison::HashResources;
use engine::drain::{DrainHandle, DrainSignals, DrainTimeouts, TRANSFER_TIMEOUT};
use engine::driver::{NodePeers, UnmeasuredBytes};
use engine::metrics::{MaintenanceMetrics, RenewalMetrics};
use engine::peer_versions::PeerVersions;
use engine::requests::RequestHandle;
use engine::slow_writes::SlowWrites;
use paxos::MemberId;
use prometheus::Registry;
use quorum::NodeId;
use settings::Settings;
use storage::memory::MemoryBudget;
use telemetry::Tracer;
use tokio::sync::{Semaphore, watch};
use tracing::{error, info, warn};
use transport::wire::VersionRange;

use crate::admin::assessor::ClusterAssessor;
use crate::calls::CallClient;
use crate::calls::announcements::Announcements;
use crate::calls::reports::{TlsReports, ZoneReports};
use crate::certificates::admin_client;
use crate::certificates::loaded::CertificateSources;
use crate::certificates::monitor::ExpiryMonitor;
use crate::certificates::renewal::{self, CertificateContents};
use crate::cluster_logs::ClusterLogs;
use crate::directory::{KeyspaceDirectory, SlowWriteSurvey};
use crate::group::{BackgroundPools, FrameRouter, Group, MAX_CONCURRENT_GOAL_CHANGES, NodeParts, disk};
use crate::keyspaces::{KeyspaceRoster, KeyspaceSupervisor, ServingParts};
use crate::listeners::{self, BoundPorts, ServiceBuilder};
use crate::maintenance::MaintenanceManager;
use crate::namesakes::Namesakes;
use crate::recovery::monitor::GenerationMonitor;
use crate::recovery_state::RecoveryState;
use crate::serving_check::{JoinGate, ServingCheck};
use crate::stop::StopSignal;
use crate::{SHUTDOWN_TIMEOUT, StartOptions, admin, audit, options, peer_port, revoked_nodes, superseded};

/// How long clients have to receive the "node is stopping" error before they are disconnected.
const CLIENT_LINGER: Duration = Duration::from_millis(500);

/// Serves until a signal to stop, or until a part fails.
pub(super) async fn serve(
    settings: Arc<Settings>,
    start: StartOptions,
    stop_signal: StopSignal,
) -> Result<(), FatalError> {
    for setting in options::test_only_settings(&settings) {
        warn!("test-only setting is enabled, do not use it in production: {setting}");
    }
    let me = options::me(&settings)?;
    let registry = options::registry();
    admin_client::install(&settings);
    let ports = listeners::bind(&settings)?;
    let (memory, _memory_thread) =
        engine::memory::start(settings.limits.memory_budget, start.release_memory, &registry)
            .map_err(during("cannot start the thread of the memory budget"))?;
    let certificates = renewal::content(&settings.certificates).await;
    let node = Node::connect(settings.clone(), me, registry, memory, start.wire_versions).await?;
    let (group, roster) = node.open_default_log(start.bootstrap)?;
    // The audit file may be in the data directory, which must stay empty until the store is created.
    let _audit_log = audit::AuditLog::start(&settings, &node.registry).map_err(during("cannot start the audit log"))?;
    stop_signal.enable_graceful_shutdown();
    let logs = node.cluster_logs(&group);
    let (renewals, loaded) = node.spawn_certificate_tasks(&logs, &ports, certificates, start.bootstrap);
    node.spawn_removal_tasks(&logs);
    let (default, caller) = (logs.default.clone(), logs.caller.clone());
    tokio::spawn(logs.namesakes.clone().watch(default, caller, node.mismatches.clone()));
    tokio::spawn(crate::write_timings::run(logs.slow_writes.clone(), logs.caller.clone()));
    let services = node.service_builder(logs, &ports, renewals, loaded);
    node.run(group, roster, services, ports, start.on_ready, stop_signal)
        .await
}

/// A node whose peer port is open.
struct Node {
    settings: Arc<Settings>,
    me: MemberId,
    registry: Registry,
    parts: NodeParts,
    api_memory: listeners::ApiMemory,
    /// Reports the peers of another generation, including those that connect before the disk is open.
    mismatches: watch::Receiver<()>,
    in_maintenance: watch::Sender<BTreeSet<NodeId>>,
    drain: DrainHandle,
    drain_signals: DrainSignals,
    stop: watch::Sender<bool>,
}

impl Node {
    /// Binds the peer port, and starts the parts that all logs share.
    async fn connect(
        settings: Arc<Settings>,
        me: MemberId,
        registry: Registry,
        memory: MemoryBudget,
        wire_versions: Option<VersionRange>,
    ) -> Result<Node, FatalError> {
        let peer_bytes = engine::memory::QueueLimits::new(&settings.limits, memory.usage().budget).peer_frames;
        let frame_router = FrameRouter::new(peer_bytes);
        let transport = peer_port::bind(&settings, frame_router.clone(), &registry, |options| {
            options.limit_buffers(peer_bytes);
            options.wire_versions = wire_versions.unwrap_or(options.wire_versions);
        })
        .await?;
        let recovery = RecoveryState::load(&settings.data_dir, transport.clone())
            .map_err(during("cannot read the record of the last recovery"))?;
        let mismatches = transport.watch_generation_mismatches();
        let (stop, stopping) = watch::channel(false);
        let (drain, drain_signals) = DrainHandle::new();
        let in_maintenance = watch::Sender::default();
        let api_memory = listeners::ApiMemory::new(&settings.limits, &memory);
        let clock = Clock::with_drift(settings.clock_rate_ppm);
        let parts = NodeParts {
            clock,
            memory,
            unmeasured_bytes: UnmeasuredBytes::default(),
            transport: transport.clone(),
            peers: NodePeers::default(),
            slow_writes: SlowWrites::new(clock),
            peer_versions: PeerVersions::load(&settings.data_dir),
            frame_router,
            pools: BackgroundPools::start()?,
            hashes: HashResources::default(),
            archivers: ArchiverRuntime::start(&settings, Arc::new(CallClient::new(&settings, transport.clone())))?,
            recovery,
            draining: drain_signals.begun.clone(),
            in_maintenance: in_maintenance.subscribe(),
            goal_changes: Arc::new(Semaphore::new(MAX_CONCURRENT_GOAL_CHANGES)),
            default: None,
            shut: drain_signals.shut.clone(),
            stopping,
        };
        let slow_writes = parts.slow_writes.clone();
        let on_pause = move |duration| slow_writes.record_pause(duration);
        parts.peers.slow_node.start(&registry, on_pause);
        Ok(Node {
            settings,
            me,
            registry,
            parts,
            api_memory,
            mismatches,
            in_maintenance,
            drain,
            drain_signals,
            stop,
        })
    }

    /// Opens the disk, and starts the log of `default`.
    fn open_default_log(&self, bootstrap: bool) -> Result<(Group, KeyspaceRoster), FatalError> {
        let (settings, me, registry) = (&self.settings, self.me, &self.registry);
        let mut roster = None;
        let open_store = |hooks| {
            let store = disk::open(settings, me, bootstrap, hooks, registry, &self.parts.memory)?;
            let opened = KeyspaceRoster::open(&settings.data_dir, me.node, &store);
            roster = Some(opened.map_err(during("cannot read the keyspace roster"))?);
            Ok(store)
        };
        let group = Group::start(self.parts.clone(), settings.clone(), me, registry, open_store)?;
        let (state, transport) = (group.handles.current_state.clone(), self.parts.transport.clone());
        group.handles.requests.record_removals_in(state, transport);
        Ok((group, roster.expect("the store was opened")))
    }

    fn cluster_logs(&self, group: &Group) -> ClusterLogs {
        ClusterLogs {
            me: self.me.node,
            cluster_id: self.settings.cluster_id(),
            default: group.handles.requests.clone(),
            state: group.handles.current_state.clone(),
            directory: KeyspaceDirectory::default(),
            caller: CallClient::new(&self.settings, self.parts.transport.clone()),
            announcements: Announcements::default(),
            namesakes: Namesakes::default(),
            zone_reports: ZoneReports::default(),
            tls_reports: TlsReports::default(),
            slow_writes: self.parts.slow_writes.clone(),
            vote_history: Arc::default(),
        }
    }

    /// Starts the tasks that enforce revocations, reload certificates and report their expiry. `certificates` was read
    /// before the peer port was bound.
    fn spawn_certificate_tasks(
        &self,
        logs: &ClusterLogs,
        ports: &BoundPorts,
        certificates: CertificateContents,
        bootstrap: bool,
    ) -> (RenewalMetrics, CertificateSources) {
        let (settings, transport, stopping) = (&self.settings, &self.parts.transport, &self.parts.stopping);
        tokio::spawn(revoked_nodes::enforce(
            logs.clone(),
            settings.cluster.clone(),
            transport.clone(),
            ports.client_tls.clone(),
            ports.http_tls.clone(),
        ));
        let renewals = RenewalMetrics::new(&self.registry);
        let (loaded, peer_files) = watch::channel(certificates.clone().unwrap_or_default());
        tokio::spawn(renewal::run(
            settings.certificates.clone(),
            certificates,
            loaded,
            transport.clone(),
            renewals.clone(),
            stopping.clone(),
        ));
        let sources = CertificateSources {
            peer: peer_files,
            ports: [ports.client_tls.clone(), ports.http_tls.clone()],
            restarted_at: (!bootstrap).then(std::time::Instant::now),
        };
        let expiry_monitor = ExpiryMonitor {
            sources: sources.clone(),
            data_dir: settings.data_dir.clone(),
            metrics: renewals.clone(),
            logs: logs.clone(),
        };
        tokio::spawn(expiry_monitor.run(stopping.clone()));
        (renewals, sources)
    }

    /// Starts the tasks that act when this node is removed or replaced.
    fn spawn_removal_tasks(&self, logs: &ClusterLogs) {
        tokio::spawn(admin::removal::log_until_dispensable(
            logs.default.clone(),
            logs.directory.clone(),
        ));
        tokio::spawn(superseded::disconnect_when_superseded(
            logs.default.clone(),
            self.me,
            logs.caller.clone(),
            self.parts.transport.clone(),
            self.drain.clone(),
        ));
    }

    /// Starts the task for maintenance permits, and returns what the services of all keyspaces share.
    fn service_builder(
        &self,
        logs: ClusterLogs,
        ports: &BoundPorts,
        renewals: RenewalMetrics,
        certificates: CertificateSources,
    ) -> ServiceBuilder {
        let maintenance = Arc::new(MaintenanceManager::new(
            logs.clone(),
            self.in_maintenance.clone(),
            MaintenanceMetrics::new(&self.registry),
        ));
        tokio::spawn(maintenance.clone().run());
        // A platform may set the variables for all its programs, so a wrong one must not stop the node.
        let tracer = Tracer::start(&self.settings, &self.parts.slow_writes);
        let tracer = tracer.inspect_err(|error| error!(%error, "cannot start tracing, running without it"));
        ServiceBuilder {
            tracer: tracer.unwrap_or(None),
            memory: self.api_memory.clone(),
            budget: self.parts.memory.clone(),
            recovery: self.parts.recovery.clone(),
            hashes: self.parts.hashes.clone(),
            serving_check: ServingCheck::new(&self.settings, ports.keyspace_cas.clone(), &self.parts, &logs),
            drain: self.drain.clone(),
            transport: self.parts.transport.clone(),
            renewals,
            certificates,
            assessor: Arc::new(ClusterAssessor(logs.clone())),
            slow_writes: Arc::new(SlowWriteSurvey::new(
                self.parts.slow_writes.clone(),
                logs.caller.clone(),
            )),
            logs,
            maintenance,
        }
    }

    /// Starts the other keyspaces, serves clients until the node must stop, and stops all parts.
    async fn run(
        self,
        mut group: Group,
        roster: KeyspaceRoster,
        services: ServiceBuilder,
        ports: BoundPorts,
        on_ready: Option<fn(&Settings)>,
        stop_signal: StopSignal,
    ) -> Result<(), FatalError> {
        let (settings, me, drain) = (self.settings, self.me, self.drain);
        let (transport, stopping) = (self.parts.transport.clone(), self.parts.stopping.clone());
        let generation_monitor = GenerationMonitor {
            settings: settings.clone(),
            me,
            state: self.parts.recovery.clone(),
            logs: services.logs.clone(),
            mismatches: self.mismatches,
        };
        let fenced = tokio::spawn(generation_monitor.clone().run());
        let (halt, halting) = watch::channel(false);
        let supervisor = keyspace_supervisor(&settings, me, roster, self.parts, &group, services.clone());
        let keyspaces = tokio::spawn(supervisor.run(halting));
        let requests = group.handles.requests.clone();
        generation_monitor.wait_for_other_regions(&transport).await;
        let handles = group.handles.clone();
        let listeners = services.serve(&settings, handles, self.registry, ports, self.drain_signals, &stopping);
        info!(
            node = %me.node,
            clients = %settings.listen.clients,
            http = %settings.listen.http,
            peers = %settings.listen.peers,
            "ready to serve client requests"
        );
        if let Some(on_ready) = on_ready {
            tokio::spawn(report_ready(requests.clone(), settings.clone(), on_ready));
        }

        let ended = tokio::select! {
            () = drain_on_signal(stop_signal, &drain, &requests) => Ok(()),
            ended = group.wait() => ended,
            Ok(failure) = fenced => Err(failure),
        };
        self.stop.send_replace(true);
        drain.shut();
        // Remaining requests fail with the error that the node is stopping. Clients that do not read it are
        // disconnected.
        requests.close();
        halt.send_replace(true);
        if ended.is_ok() {
            // Wait for clients only on a clean stop. A failed node exits without closing its connections cleanly (A5).
            let _ = tokio::time::timeout(CLIENT_LINGER, listeners).await;
            // Each keyspace has its own timeout for closing.
            let _ = keyspaces.await;
        }
        group.stop(ended.is_err()).await;
        transport.shutdown().await;
        ended
    }
}

/// Waits for a signal to stop, then transfers leadership and finishes the current requests.
async fn drain_on_signal(stop_signal: StopSignal, drain: &DrainHandle, requests: &RequestHandle) {
    let reason = stop_signal.wait().await;
    info!(reason, "stopping node");
    // All other parts are still running, so requests in flight can complete. If this node was the leader, they go
    // through the new leader.
    let timeouts = DrainTimeouts {
        linger: Duration::ZERO,
        timeout: TRANSFER_TIMEOUT + SHUTDOWN_TIMEOUT,
    };
    drain.run(requests, timeouts).await;
}

async fn report_ready(requests: RequestHandle, settings: Arc<Settings>, on_ready: fn(&Settings)) {
    requests
        .wait_for_status(|status| status.recovered && status.leader.is_some())
        .await;
    on_ready(&settings);
}

/// Creates the supervisor of the keyspaces other than `default`.
fn keyspace_supervisor(
    settings: &Arc<Settings>,
    me: MemberId,
    roster: KeyspaceRoster,
    node: NodeParts,
    default: &Group,
    services: ServiceBuilder,
) -> KeyspaceSupervisor {
    let logs = services.logs.clone();
    let join_gate = JoinGate::new(services.serving_check.clone());
    let build_services = move |settings: &Settings, handles, registry, stop: &watch::Receiver<bool>| {
        services.open_keyspace(settings, handles, registry, stop)
    };
    let (settings, handles) = (settings.clone(), default.handles.clone());
    let serving = ServingParts {
        logs,
        build_services: Box::new(build_services),
        join_gate,
    };
    KeyspaceSupervisor::new(settings, me, roster, node, handles, serving)
}
