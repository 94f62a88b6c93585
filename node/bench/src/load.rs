//! Runs a plan: starts the threads, connections and clients, warms up, and measures.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::connection::login;
use tokio::task::LocalSet;

use super::cluster::{self, EndpointPool, status};
use super::connection::{CallError, ClientHandle, Connection, PERMISSION_DENIED};
use super::error::BenchError;
use super::keep_alives;
use super::plan::{BenchPlan, RunLength, WorkloadKind};
use super::report::BenchReport;
use super::series::TimeSeries;
use super::stats::RunStats;
use super::watchers::{self, EventCounter, Watchers};
use super::workload::{RequestGenerator, pool};

/// The number of keys in one prefill transaction. etcd accepts up to 128.
const PREFILL_OPS: u64 = 100;
/// The maximum total size of the values in one prefill transaction. etcd accepts up to 1.5 MiB.
const PREFILL_BYTES: usize = 1 << 20;
/// The number of attempts for one prefill transaction. The cluster may have no leader for a while.
const PREFILL_ATTEMPTS: usize = 10;
const PREFILL_PAUSE: Duration = Duration::from_secs(1);

/// The state of a run that all threads share.
pub(super) struct SharedRun {
    pub(super) plan: BenchPlan,
    /// All known endpoints of the cluster.
    known: Vec<String>,
    pool: Bytes,
    /// The barrier at which the threads wait until each of them has opened its connections or has failed.
    start: Barrier,
    /// Whether a thread has failed before the start.
    failed: AtomicBool,
    /// The number of requests started since the warm-up.
    begun: AtomicU64,
    /// Next key of the prefill.
    prefilled: AtomicU64,
    series: Option<Arc<TimeSeries>>,
    pub(super) events: EventCounter,
}

impl SharedRun {
    /// Returns whether a request that starts now is measured, or `None` if the run is over.
    pub(super) fn may_begin(&self, clock: &RunClock, now: Instant) -> Option<bool> {
        if clock.is_over(now) {
            return None;
        }
        let measured = clock.is_warm(now);
        let is_one_too_many = measured
            && matches!(self.plan.length, RunLength::Requests(total) if self.begun.fetch_add(1, Ordering::Relaxed) >= total);
        (!is_one_too_many).then_some(measured)
    }
}

/// Runs the plan and returns its report.
pub(super) fn run(plan: &BenchPlan) -> Result<BenchReport, BenchError> {
    let mut plan = plan.clone();
    let (endpoints, known) = runtime()?.block_on(LocalSet::new().run_until(probe_endpoints(&plan)))?;
    plan.endpoints = endpoints;
    // Dropping `_series_writer` writes the last row of the time series.
    let (series, _series_writer) = plan.series.as_deref().map(TimeSeries::begin).transpose()?.unzip();
    let shared = Arc::new(SharedRun {
        pool: pool(&plan),
        start: Barrier::new(plan.threads),
        failed: AtomicBool::new(false),
        begun: AtomicU64::new(0),
        prefilled: AtomicU64::new(0),
        series,
        known,
        events: EventCounter::new(plan.threads),
        plan,
    });
    let cpu_before = process_cpu();
    // All runtimes are built before the first thread starts, because the threads wait for each other at a barrier.
    let runtimes = (0..shared.plan.threads).map(|_| runtime());
    let runtimes = runtimes.collect::<Result<Vec<_>, _>>()?.into_iter().enumerate();
    let threads: Vec<_> = runtimes
        .map(|(thread, runtime)| {
            let shared = shared.clone();
            std::thread::spawn(move || runtime.block_on(LocalSet::new().run_until(run_thread(&shared, thread))))
        })
        .collect();
    let mut total = RunStats::default();
    for thread in threads {
        total.merge(thread.join().map_err(|_panic| BenchError::ThreadPanicked)??);
    }
    let generator_cpu = process_cpu().saturating_sub(cpu_before);
    let plan = &shared.plan;
    Ok(BenchReport {
        operation: plan.work.name(),
        keys_per_request: plan.work.keys_per_request(),
        endpoints: plan.endpoints.clone(),
        clients: plan.clients,
        connections: plan.connections,
        key_size: plan.key_size,
        value_size: plan.value_size,
        elapsed: total.elapsed(),
        latencies: total.latencies,
        errors: total.errors,
        rejections: total.rejections,
        generator_cpu,
    })
}

fn runtime() -> Result<tokio::runtime::Runtime, BenchError> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(BenchError::Runtime)
}

/// Returns the endpoints that respond (only the leader with `--target-leader`), and all endpoints of the cluster for
/// failover.
async fn probe_endpoints(plan: &BenchPlan) -> Result<(Vec<String>, Vec<String>), BenchError> {
    let mut answering = Vec::new();
    let mut faults = Vec::new();
    for endpoint in &plan.endpoints {
        if let Err(fault) = login::log_in_at(endpoint, plan.timeout).await {
            faults.push(fault.to_string());
            continue;
        }
        match status(endpoint).await {
            Ok(status) => answering.push((endpoint.clone(), status.is_leader)),
            // With authentication enabled, only root may call `Status`.
            Err(CallError::Status {
                code: PERMISSION_DENIED,
                ..
            }) if !plan.target_leader => {
                answering.push((endpoint.clone(), false));
            }
            Err(error) => faults.push(format!("{endpoint}: {}", error.label())),
        }
    }
    let Some((first, _)) = answering.first() else {
        return Err(BenchError::Unreachable(faults));
    };
    let mut known = plan.endpoints.clone();
    // Without the member list, only the given endpoints are used.
    for endpoint in cluster::members(first).await.unwrap_or_default() {
        if !known.contains(&endpoint) {
            known.push(endpoint);
        }
    }
    if plan.target_leader {
        answering.retain(|(_, leads)| *leads);
        if answering.is_empty() {
            return Err(BenchError::NoLeader);
        }
    }
    Ok((answering.into_iter().map(|(endpoint, _)| endpoint).collect(), known))
}

/// Opens one thread's share of the connections, runs its share of the prefill, and creates its share of the watches.
async fn prepare(shared: &Arc<SharedRun>, thread: usize) -> Result<(Vec<Rc<Connection>>, Watchers), BenchError> {
    let plan = &shared.plan;
    let share = |count: usize| (thread..count).step_by(plan.threads);
    let mut connections = Vec::new();
    let cluster = Rc::new(EndpointPool::new(shared.known.clone(), plan.target_leader));
    for index in share(plan.connections) {
        let endpoint = &plan.endpoints[index % plan.endpoints.len()];
        let opened = Connection::open(endpoint, cluster.clone())
            .await
            .map_err(BenchError::Connect)?;
        connections.push(Rc::new(opened));
    }
    if plan.prefill {
        let clients: Vec<_> = share(plan.clients).collect();
        let fills = clients.iter().enumerate().map(|(order, client)| {
            let (shared, connection) = (shared.clone(), connections[order % connections.len()].clone());
            let client = *client;
            tokio::task::spawn_local(async move {
                match shared.plan.work {
                    WorkloadKind::KeepAlive(work) => keep_alives::grant(&shared.plan, work, &connection, client).await,
                    _ => prefill(&shared, &connection, client).await,
                }
            })
        });
        for fill in fills.collect::<Vec<_>>() {
            fill.await??;
        }
    }
    let watchers = Watchers::open_all(plan, thread).await?;
    Ok((connections, watchers))
}

/// Runs one thread's share of the clients.
async fn run_thread(shared: &Arc<SharedRun>, thread: usize) -> Result<RunStats, BenchError> {
    let plan = &shared.plan;
    let prepared = prepare(shared, thread).await;
    if prepared.is_err() {
        shared.failed.store(true, Ordering::Relaxed);
    }
    // Nothing else runs on this thread yet, so it may block.
    shared.start.wait();
    let (connections, mut watchers) = prepared?;
    if shared.failed.load(Ordering::Relaxed) {
        // The thread that has failed returns the reason.
        return Ok(RunStats::default());
    }
    let clock = RunClock::new(plan);
    let tally = Rc::new(RefCell::new(RunStats::starting_at(clock.measure)));
    let listening = watchers.listen(shared, &tally);
    let mut tasks = Vec::new();
    for (order, client) in (thread..plan.clients).step_by(plan.threads).enumerate() {
        let (shared, tally) = (shared.clone(), tally.clone());
        let (connection, clock) = (connections[order % connections.len()].clone(), clock.clone());
        tasks.push(tokio::task::spawn_local(async move {
            match shared.plan.work {
                WorkloadKind::KeepAlive(work) => keep_alives::run_client(&shared, work, client, &clock, &tally).await,
                _ => run_client(&shared, &connection, client, &clock, &tally).await,
            }
        }));
    }
    for task in tasks {
        task.await?;
    }
    watchers::wait_for_events(shared, thread, listening, &tally).await;
    Ok(tally.take())
}

async fn prefill(shared: &SharedRun, connection: &Connection, client: usize) -> Result<(), BenchError> {
    let plan = &shared.plan;
    let mut workload = RequestGenerator::new(plan, shared.pool.clone(), client);
    let mut connected = connection.client();
    let keys = ((PREFILL_BYTES / plan.value_size.max(1)) as u64).clamp(1, PREFILL_OPS);
    loop {
        let first = shared.prefilled.fetch_add(keys, Ordering::Relaxed);
        if first >= plan.key_space {
            return Ok(());
        }
        let call = workload.txn((first..plan.key_space.min(first + keys)).collect());
        let mut attempts = PREFILL_ATTEMPTS;
        while let Err(error) = connected.call(call.path, call.frame.clone(), plan.timeout).await {
            attempts -= 1;
            if attempts == 0 || !error.is_retryable() {
                return Err(BenchError::Prefill(error));
            }
            tokio::time::sleep(PREFILL_PAUSE).await;
        }
    }
}

/// When the phases of a run begin and end.
#[derive(Clone)]
pub(super) struct RunClock {
    start: Instant,
    measure: Instant,
    end: Option<Instant>,
    warm: Rc<Cell<bool>>,
}

impl RunClock {
    fn new(plan: &BenchPlan) -> RunClock {
        let start = Instant::now();
        let measure = start + plan.warm_up;
        let end = match plan.length {
            RunLength::Time(duration) => Some(measure + duration),
            RunLength::Requests(_) => None,
        };
        RunClock {
            start,
            measure,
            end,
            warm: Rc::new(Cell::new(false)),
        }
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.end.is_some_and(|end| now >= end)
    }

    /// Returns whether the warm-up is over.
    fn is_warm(&self, now: Instant) -> bool {
        if !self.warm.get() && now >= self.measure {
            self.warm.set(true);
        }
        self.warm.get()
    }
}

/// Runs one client, which sends requests until the run ends.
async fn run_client(
    shared: &SharedRun,
    connection: &Connection,
    client: usize,
    clock: &RunClock,
    tally: &RefCell<RunStats>,
) {
    let plan = &shared.plan;
    let mut workload = RequestGenerator::new(plan, shared.pool.clone(), client);
    let mut connected: ClientHandle<'_> = connection.client();
    let pace = plan
        .rate
        .map(|rate| Duration::from_secs_f64(plan.clients as f64 / rate));
    let mut due = pace.map(|pace| clock.start + pace.mul_f64(client as f64 / plan.clients as f64));
    loop {
        let mut begin = Instant::now();
        if let (Some(pace), Some(at)) = (pace, due.as_mut()) {
            if *at > begin {
                tokio::time::sleep_until((*at).into()).await;
                // A late timer is the generator's fault, so it does not count as latency.
                begin = Instant::now();
            } else {
                begin = *at;
            }
            *at += pace;
        }
        let Some(measured) = shared.may_begin(clock, begin) else {
            return;
        };
        let call = workload.next(shared.events.stamp(begin, measured));
        let result = connected.call(call.path, call.frame, plan.timeout).await;
        if let Some(series) = &shared.series {
            series.record(result.is_ok());
        }
        if measured {
            if result.is_ok() {
                shared.events.expect_events(call.watchers);
            }
            tally.borrow_mut().record_result(call.kind, begin, &result);
        }
    }
}

/// Returns the user and system CPU time of this process, or zero if the system does not report it.
fn process_cpu() -> Duration {
    // The times are fields 14 and 15 of /proc/self/stat, in hundredths of a second. The second field may contain
    // spaces, so fields are counted from its closing parenthesis.
    let ticks = std::fs::read_to_string("/proc/self/stat").ok().and_then(|stat| {
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
        Some(fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?)
    });
    Duration::from_millis(ticks.unwrap_or(0) * 10)
}
