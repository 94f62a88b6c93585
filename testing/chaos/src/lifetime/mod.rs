//! The lifetime drill: one cluster goes through many procedures of the manual, and is never reset.
//!
//! | module | content |
//! |---|---|
//! | [`namespaces`], [`deployment`] | host names and volumes; the directory of `synod init`, and the machines |
//! | [`command`], [`administration`] | one run of `synod` or `etcdctl`; repeating a command until it ends |
//! | [`schedule`], [`procedures`] | the order of the procedures, and what disturbs them; their commands |
//! | [`intent`], [`ledger`] | what the administrator has asked for; what each keyspace has acknowledged |
//! | [`connector`], [`writer`] | TLS connections; the client of each keyspace |
//! | [`application`] | a kube-apiserver, which must lose no request and no event |
//! | [`checks`], [`advice`] | compares the cluster with those models; follows its advice until they match |

mod administration;
mod advice;
mod application;
mod checks;
mod command;
mod connector;
mod deployment;
mod intent;
mod ledger;
mod namespaces;
mod procedures;
mod schedule;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use test_common::fatal_failures::RiskOracle;
use test_common::random::{Random, RandomStream};

use crate::faults::{DrillError, FaultCounters};
use crate::key_history::{KeyHistory, OperationStats};
use crate::report::RoundResult;
use crate::round::RoundConfig;
use crate::workload::Workload;
use application::Application;
use command::CommandLine;
use connector::WorkloadTarget;
use deployment::Deployment;
use intent::Intent;
pub(crate) use namespaces::enter_namespaces;
use schedule::Disturbance;
pub(crate) use schedule::Procedure;
use writer::RunningWriter;

type DrillResult<T = ()> = Result<T, DrillError>;

/// The options of the drill.
#[derive(Clone, Debug)]
pub(crate) struct LifetimePlan {
    pub(crate) procedures: u64,
    pub(crate) without: Vec<Procedure>,
    /// If this is not empty, no other procedure runs.
    pub(crate) only: Vec<Procedure>,
}

impl LifetimePlan {
    /// Returns the flags that reproduce this plan, each after a space.
    pub(crate) fn flags(&self) -> String {
        let without = self.without.iter().map(|it| format!(" --without {}", it.name()));
        let only = self.only.iter().map(|it| format!(" --only {}", it.name()));
        let selection = String::from_iter(without.chain(only));
        format!(" --lifetime {}{selection}", self.procedures)
    }

    fn includes(&self, procedure: Procedure) -> bool {
        !self.without.contains(&procedure) && (self.only.is_empty() || self.only.contains(&procedure))
    }
}

/// The administrator of the cluster, with the models that it is compared with.
struct Lifetime {
    deployment: Deployment,
    intent: Intent,
    /// The number of each keyspace, and its known risks.
    risk_oracles: BTreeMap<String, (u64, RiskOracle)>,
    /// The client of each keyspace, except that of the workload.
    writers: BTreeMap<String, RunningWriter>,
    workload: Option<Workload<WorkloadTarget>>,
    /// Whether kube-apiserver is installed.
    has_application: bool,
    application: Option<Application>,
    /// The statistics of the workloads that have ended.
    tally: OperationStats,
    watch_counts: BTreeMap<&'static str, u64>,
    /// The log of the commands, and the violations.
    history: Arc<KeyHistory>,
    counters: FaultCounters,
    /// Draws the procedures and their arguments.
    random: Random,
    /// Draws everything whose count depends on timing, so that a seed repeats its procedures.
    timing: Random,
    /// Draws which risks the administrator accepts, and whether it leaves a promotion to the node.
    caution: Random,
    disturbance: Option<Disturbance>,
    /// The successful commands that may be repeated later, by their name.
    earlier: BTreeMap<String, Vec<CommandLine>>,
    /// How long the last successful command of each name took.
    durations: BTreeMap<String, Duration>,
    /// The keyspace with a damaged replica, and its node, until the repair is confirmed.
    damaged: Option<(String, u64)>,
    /// Whether the last verdict said that all keyspaces survive the loss of a node.
    tolerates_a_node: bool,
    /// How many nodes have been removed.
    removals: u64,
    /// Selects the nodes and credentials that the checks try. It stays the same until they pass.
    sample: u64,
    /// The number in the last name that was given to a keyspace, user, token or client.
    last_name: u64,
}

/// Runs the drill. An error is a failure of the test itself.
pub(crate) async fn run(config: RoundConfig<'_>, plan: LifetimePlan) -> anyhow::Result<RoundResult> {
    let (begun, seed) = (Instant::now(), config.plan.seed);
    let mut lifetime = Lifetime {
        deployment: Deployment::new(config.directory, config.synod, config.plan.old_binary.clone())?,
        intent: Intent::default(),
        risk_oracles: BTreeMap::new(),
        writers: BTreeMap::new(),
        workload: None,
        has_application: application::is_available(),
        application: None,
        tally: OperationStats::default(),
        watch_counts: BTreeMap::new(),
        history: Arc::new(KeyHistory::open(&config.directory.join("history.jsonl"))?),
        counters: FaultCounters::default(),
        random: Random::new(seed, RandomStream::Operator),
        timing: Random::new(seed, RandomStream::Faults),
        caution: Random::new(seed, RandomStream::Goals),
        disturbance: None,
        earlier: BTreeMap::new(),
        durations: BTreeMap::new(),
        damaged: None,
        tolerates_a_node: false,
        removals: 0,
        sample: 0,
        last_name: 0,
    };
    let mut interrupted = config.interrupted.clone();
    let result = tokio::select! {
        result = lifetime.run_procedures(&plan) => result,
        Ok(_) = interrupted.wait_for(|interrupted| *interrupted) => Ok(()),
    };
    lifetime.application = None;
    lifetime.stop_workload().await;
    match result {
        Ok(()) => {}
        Err(DrillError::Violated(violation)) => {
            lifetime.history.report_violation(violation);
            lifetime.deployment.save_volumes().context("cannot save the data")?;
        }
        Err(DrillError::Failed(error)) => return Err(error),
    }
    let interrupted = *config.interrupted.borrow();
    Ok(RoundResult {
        plan: config.plan,
        tally: lifetime.tally,
        violations: lifetime.history.close().1,
        watch_counts: lifetime.watch_counts,
        faults: lifetime.counters.faults(),
        changes: lifetime.counters.changes(),
        promises: BTreeMap::new(),
        traffic: (0, 0),
        length: begun.elapsed(),
        interrupted,
    })
}

impl Lifetime {
    /// Prints a step, and writes it to the history.
    fn log(&self, text: &str) {
        eprintln!("{:7.1} s  {text}", self.history.now() as f64 / 1e6);
        self.history.note(text);
    }

    /// Returns a name that has not been used.
    fn new_name(&mut self, prefix: &str) -> String {
        self.last_name += 1;
        format!("{prefix}-{}", self.last_name)
    }

    /// Returns one of the choices, if there is any.
    fn pick<T>(&mut self, choices: impl IntoIterator<Item = T>) -> Option<T> {
        let mut choices = Vec::from_iter(choices);
        (!choices.is_empty()).then(|| choices.swap_remove(self.random.index(choices.len())))
    }
}
