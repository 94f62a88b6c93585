//! One round: starts a cluster with clients, runs a fault phase and a recovery phase, and checks the results.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use quorum::NodeId;
use test_common::random::{Random, RandomStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::cluster::Cluster;
use crate::faults::{
    Administrator, Drills, FaultContext, FaultCounters, MigrationScenario, NetworkFaults, ProcessFaults, Tenant,
    compactions,
};
use crate::key_history::{KeyHistory, Violation};
use crate::node_process::NodeState;
use crate::plan::{RoundPlan, TENANTS};
use crate::report::RoundResult;
use crate::sabotage::DeliberateBug;
use crate::watch_history::WatchHistory;
use crate::wire::{Connection, StoredEntry};
use crate::workload::{RECOVERY, RECOVERY_TIMEOUT, Workload};
use crate::{node_monitor, replica_check, status_check};

/// The number of operations that the recovered cluster must complete.
const MIN_OPERATIONS_AFTER_RECOVERY: u64 = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const EQUAL_CONTENTS: &str = "all members hold the same";

/// The parameters of a round.
pub(crate) struct RoundConfig<'a> {
    pub(crate) plan: RoundPlan,
    pub(crate) directory: &'a Path,
    pub(crate) synod: &'a Path,
    pub(crate) fault_duration: Duration,
    pub(crate) sabotage: Option<DeliberateBug>,
    /// Becomes true when the user interrupts the run.
    pub(crate) interrupted: watch::Receiver<bool>,
}

/// Runs a round. An error is a failure of the test itself, such as a lack of free ports.
pub(crate) async fn run_round(config: RoundConfig<'_>) -> anyhow::Result<RoundResult> {
    let begun = Instant::now();
    let history = Arc::new(KeyHistory::open(&config.directory.join("history.jsonl"))?);
    let cluster = Arc::new(Cluster::start(config.plan.clone(), config.directory, config.synod)?);
    cluster.await_first_leader().await?;
    cluster.create_keyspaces().await?;
    cluster.enable_features().await?;
    let score = Arc::new(FaultCounters::default());
    let (fault_phase_over, over) = watch::channel(false);
    let (round_over, ended) = watch::channel(false);
    let looking = tokio::spawn(node_monitor::run(cluster.clone(), history.clone(), ended));
    let watches = Arc::new(WatchHistory::new(history.clone()));
    let context = FaultContext {
        cluster: cluster.clone(),
        history: history.clone(),
        counters: score.clone(),
        over,
    };
    if config.plan.verdicts.is_some() {
        run_drills(&config, &context).await?;
    } else {
        run_with_clients(&config, &context, &watches, fault_phase_over).await?;
    }
    round_over.send_replace(true);
    // A panic of the task has already been printed.
    let _ = looking.await;
    let (tally, violations) = history.close();
    let interrupted = *config.interrupted.borrow();
    Ok(RoundResult {
        plan: config.plan,
        tally,
        violations,
        watch_counts: watches.counts(),
        faults: score.faults(),
        changes: score.changes(),
        promises: score.promises(),
        traffic: cluster.traffic(),
        length: begun.elapsed(),
        interrupted,
    })
}

/// Starts the clients, runs the fault phase and the recovery phase, and makes the final checks.
async fn run_with_clients(
    config: &RoundConfig<'_>,
    context: &FaultContext,
    watches: &Arc<WatchHistory>,
    fault_phase_over: watch::Sender<bool>,
) -> anyhow::Result<()> {
    let (cluster, history) = (&context.cluster, &context.history);
    let sabotage = config.sabotage.map(|bug| (bug, cluster));
    let mut workload = Workload::start(history, watches, cluster, config.plan.seed, sabotage);
    let checking_status = tokio::spawn(status_check::run(cluster.clone(), history.clone()));
    let faults = run_fault_phase(config, context).await?;
    fault_phase_over.send_replace(true);
    checking_status.abort();
    let interrupted = *config.interrupted.borrow();
    if !interrupted && !history.has_violation() {
        await_recovery(faults, context).await?;
        workload.finish_operations().await;
        if !history.has_violation()
            && let Some((revision, content)) = compare(context).await
        {
            workload.check(revision, &content).await;
        }
    }
    workload.stop().await;
    if !interrupted && !history.has_violation() {
        replica_check::finish(context, config.synod).await?;
    }
    Ok(())
}

/// Runs the drills and the concurrent faults. Returns the tasks that still have to finish their changes.
async fn run_fault_phase(config: &RoundConfig<'_>, context: &FaultContext) -> anyhow::Result<Vec<InjectorTask>> {
    if config.plan.quorum_changes.is_some() {
        context.history.measure(true);
        run_drills(config, context).await?;
        context.history.measure(false);
        return Ok(Vec::new());
    }
    // Only one deliberate bug targets the checks of the drills.
    if config.sabotage.is_none_or(|bug| bug == DeliberateBug::ForcedLeave) {
        run_drills(config, context).await?;
    }
    context.history.measure(true);
    let faults = start_faults(context, config.plan.seed, config.sabotage);
    await_fault_phase(config, &context.history).await;
    Ok(faults)
}

/// Runs the drills until they end or the user interrupts the run.
async fn run_drills(config: &RoundConfig<'_>, context: &FaultContext) -> anyhow::Result<()> {
    let drills = Drills {
        context: context.clone(),
        random: Random::new(config.plan.seed, RandomStream::Faults),
        sabotage: config.sabotage,
    };
    let mut interrupted = config.interrupted.clone();
    tokio::select! {
        done = drills.run() => done,
        Ok(_) = interrupted.wait_for(|interrupted| *interrupted) => Ok(()),
    }
}

type InjectorTask = JoinHandle<anyhow::Result<()>>;

fn start_faults(context: &FaultContext, seed: u64, sabotage: Option<DeliberateBug>) -> Vec<InjectorTask> {
    if sabotage == Some(DeliberateBug::Rollback) {
        return vec![tokio::spawn(roll_back(context.clone()))];
    }
    if sabotage == Some(DeliberateBug::DivergedReplica) {
        let context = context.clone();
        return vec![tokio::spawn(async move {
            replica_check::diverge_replica(&context)?;
            replica_check::run(context).await
        })];
    }
    let network = NetworkFaults {
        context: context.clone(),
        random: Random::new(seed, RandomStream::Network),
    };
    let lives = ProcessFaults {
        context: context.clone(),
        random: Random::new(seed, RandomStream::Process),
        sabotage,
    };
    if sabotage.is_some_and(DeliberateBug::needs_disk_fault) {
        return vec![tokio::spawn(lives.run())];
    }
    let operator = Administrator::new(context.clone(), Random::new(seed, RandomStream::Operator), sabotage);
    let mut injectors = vec![
        tokio::spawn(async move {
            network.run().await;
            Ok(())
        }),
        tokio::spawn(lives.run()),
        tokio::spawn(operator.run()),
        tokio::spawn(replica_check::run(context.clone())),
    ];
    if context.cluster.plan.in_keyspace {
        let mut random = Random::new(seed, RandomStream::Disk);
        let tenants = (0..TENANTS.len()).map(|index| Tenant::new(context.clone(), random.fork(), index, sabotage));
        injectors.extend(tenants.map(|tenant| tokio::spawn(tenant.run())));
        injectors.push(tokio::spawn(MigrationScenario::run(
            context.clone(),
            random.fork(),
            sabotage,
        )));
        injectors.push(tokio::spawn(compactions::run(context.clone(), random.fork())));
    }
    injectors
}

/// Waits until the fault phase's time is up, a violation is found, or the user interrupts the run.
async fn await_fault_phase(config: &RoundConfig<'_>, history: &KeyHistory) {
    let begun = Instant::now();
    while begun.elapsed() < config.fault_duration && !history.has_violation() && !*config.interrupted.borrow() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    history.measure(false);
}

/// Waits for the fault tasks to finish their changes, and then checks that the cluster completes operations.
async fn await_recovery(faults: Vec<InjectorTask>, context: &FaultContext) -> anyhow::Result<()> {
    let lost = |what: &str| {
        let text = format!("{what} within {RECOVERY_TIMEOUT:?} after everything was healed");
        context.history.report_violation(Violation::new(RECOVERY, text));
        Ok(())
    };
    let begun = Instant::now();
    for mut injector in faults {
        let left = RECOVERY_TIMEOUT.saturating_sub(begun.elapsed());
        match tokio::time::timeout(left, &mut injector).await {
            Ok(Ok(done)) => done?,
            Ok(Err(panic)) => return Err(panic).context("a fault injection task panicked"),
            Err(_) => {
                injector.abort();
                return lost("the changes of the administrator and the tenants did not finish");
            }
        }
    }
    let before = context.history.done();
    while context.history.done() < before + MIN_OPERATIONS_AFTER_RECOVERY && !context.history.has_violation() {
        if begun.elapsed() > RECOVERY_TIMEOUT {
            return lost("the clients' operations did not succeed");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until all members are at the same slot, and compares their contents with each other. Returns the store's
/// revision and contents.
async fn compare(context: &FaultContext) -> Option<(i64, Vec<(String, StoredEntry)>)> {
    let (cluster, history) = (&context.cluster, &context.history);
    let begun = Instant::now();
    loop {
        let statuses = cluster.client_statuses().await;
        let up = context.running_replicas().await.len();
        let first = statuses.first().map(|status| (status.applied, 0));
        if statuses.len() == up
            && statuses
                .iter()
                .all(|status| Some((status.applied, status.lag())) == first)
        {
            let mut contents = Vec::new();
            for status in &statuses {
                let port = cluster.port(status.node);
                if let Some(mut link) = Connection::open(status.node.0, port).await
                    && let Ok(content) = link.read_all().await
                {
                    contents.push((status.node, content));
                }
            }
            // The last lease may expire between these reads, so the revisions may differ.
            let revision = contents.first().map(|(_, (revision, _))| *revision);
            if contents.len() == up && contents.iter().all(|(_, (other, _))| Some(*other) == revision) {
                let (first, (revision, content)) = contents.swap_remove(0);
                for (node, (_, other)) in &contents {
                    let difference = content.iter().zip(other).find(|(one, another)| one != another);
                    if &content != other {
                        let text = format!("node {first} and node {node} differ, first in {difference:?}");
                        history.report_violation(Violation::new(EQUAL_CONTENTS, text));
                    }
                }
                return Some((revision, content));
            }
        }
        if begun.elapsed() > RECOVERY_TIMEOUT {
            let text = format!("members did not reach the same slot and revision within {RECOVERY_TIMEOUT:?}");
            history.report_violation(Violation::new(RECOVERY, text));
            return None;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Injects a deliberate bug: rolls all disks back by a few seconds.
async fn roll_back(context: FaultContext) -> anyhow::Result<()> {
    let stop_all = || {
        let up = context.cluster.nodes_in(&[NodeState::Up]);
        for node in &up {
            context.cluster.process(*node).kill();
        }
        up
    };
    for back in [false, true] {
        // The rollback must lose acknowledged writes, however long the restart takes.
        let since = context.history.now();
        let has_written = |node: NodeId| context.history.has_written_since(node.0, since);
        while !context.is_over() && !context.cluster.plan.nodes().any(has_written) {
            context.sleep(Duration::from_millis(100)).await;
        }
        context.sleep(Duration::from_secs(2)).await;
        for node in stop_all() {
            context.cluster.process(node).copy_disk(back)?;
            context.cluster.restart(node, None)?;
        }
    }
    Ok(())
}
