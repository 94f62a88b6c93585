//! Executes the run of one seed, catches its violations, and produces its trace.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use crate::mutant::Mutant;
use crate::plan::fault_scheduler::FaultKind;
use crate::plan::swarm::Plan;
use crate::verification::checker::{Property, Violation};
use crate::verification::spec::TlaTrace;
use crate::world::cluster::{Cluster, RunSummary};
use crate::world::keyspaces::MultiLogCluster;

/// The number of final events that the report of a failed run shows.
const REPORTED_EVENTS: u64 = 50;

/// A run that violated a property.
#[derive(Clone, Debug)]
pub struct RunFailure {
    /// The seed.
    pub seed: u64,
    /// The violated property.
    pub violation: Violation,
    /// The number of events before the violation.
    pub events: u64,
    /// The number of scheduled faults before the violation.
    pub(crate) faults: u64,
    /// The last events, one per line, with each event's consequences indented below it.
    pub trace: Vec<String>,
}

impl fmt::Display for RunFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.trace {
            writeln!(f, "  {line}")?;
        }
        write!(f, "seed {} after {} events: {}", self.seed, self.events, self.violation)
    }
}

/// Runs a plan to its end, or to the first violation.
///
/// # Errors
/// A [`RunFailure`] with the violation and the run's last events.
pub fn run(plan: &Plan) -> Result<RunSummary, Box<RunFailure>> {
    let first = run_once(plan, u64::MAX);
    let violation = match first.result {
        Ok(summary) => return Ok(summary),
        Err(violation) => violation,
    };
    // Repeat the run, this time formatting its last events.
    let again = run_once(plan, first.events.saturating_sub(REPORTED_EVENTS));
    let same = first.events == again.events && again.result.is_err_and(|other| other.detail == violation.detail);
    let mut trace = again.trace;
    if !same {
        trace.push(format!(
            "(the seed is not deterministic: a second run had {} events)",
            again.events
        ));
    }
    Err(Box::new(RunFailure {
        seed: plan.seed,
        violation,
        events: first.events,
        faults: first.faults,
        trace,
    }))
}

/// Runs a plan. If it fails, returns the violated property and the numbers of events and faults before the violation.
pub(crate) fn find_violation(plan: &Plan) -> Option<(Property, u64, u64)> {
    let run = run_once(plan, u64::MAX);
    run.result
        .err()
        .map(|violation| (violation.property, run.events, run.faults))
}

/// Runs a plan, and returns its result with the trace of all events from number `from` on.
pub fn run_traced(plan: &Plan, from: u64) -> (Result<RunSummary, Violation>, Vec<String>) {
    let run = run_once(plan, from);
    (run.result, run.trace)
}

/// What a trace for the TLA+ model must contain.
#[derive(Copy, Clone, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum TraceContent {
    /// A configuration change, a restart of a node that knows it, and a value that the new configuration chooses.
    Change,
    /// A violation that the simulator's checkers detect.
    Violation,
}

/// Runs a plan and returns its first `steps` as a TLA+ module, which the model must accept unless a mutant is enabled.
/// Returns `None` if those steps lack the `required` content. Disks never lose synced data in this run, and the
/// configuration changes only if that is required.
#[must_use]
pub fn to_tla_trace(plan: &Plan, steps: usize, required: Option<TraceContent>) -> Option<String> {
    Mutant::enable(plan.mutant);
    let mut plan = plan.clone().without_disk_loss();
    // The model has no time, and therefore no read leases.
    plan.local_reads = None;
    if required == Some(TraceContent::Change) {
        let timeout = plan.tuning.election_timeout;
        plan.faults.every.insert(FaultKind::Change, timeout);
        plan.faults.every.insert(FaultKind::Crash, timeout * 3);
        plan.faults.mean_duration = timeout;
        // Busy clients would use up the steps before the first change.
        plan.load.think = timeout * plan.load.clients as u32;
    }
    let mut cluster = Cluster::new(plan.clone(), u64::MAX);
    cluster.spec = Some(TlaTrace::new(plan.nodes(), steps));
    // A violation only ends the trace early. The model still validates the steps up to that point.
    let result = catch_panic(|| cluster.run());
    let trace = cluster.spec.filter(|trace| match required {
        Some(TraceContent::Change) => trace.has_change(),
        Some(TraceContent::Violation) => !matches!(result, Ok(Ok(_))) && !trace.is_full(),
        None => true,
    })?;
    let mutant = plan.mutant.map(|mutant| format!(", {}", mutant.name()));
    let title = format!("Seed {}, {}{}.", plan.seed, plan.system(), mutant.unwrap_or_default());
    Some(trace.module(plan.genesis(), &title))
}

/// The result and the trace of one execution.
struct RunResult {
    result: Result<RunSummary, Violation>,
    events: u64,
    faults: u64,
    trace: Vec<String>,
}

fn run_once(plan: &Plan, lines_from: u64) -> RunResult {
    Mutant::enable(plan.mutant);
    if plan.keyspaces > 0 {
        let mut world = MultiLogCluster::new(plan, lines_from);
        let result = catch_panic(|| world.run()).flatten();
        let (faults, trace) = (world.fault_count(), world.into_trace());
        return RunResult {
            result,
            events: trace.events(),
            faults,
            trace: trace.into_lines(),
        };
    }
    let mut cluster = Cluster::new(plan.clone(), lines_from);
    // Catching the panic is safe: afterwards only the cluster's trace is read, and the cluster is never stepped again.
    let result = catch_panic(|| cluster.run()).flatten();
    RunResult {
        result,
        events: cluster.trace.events(),
        faults: cluster.fault_count(),
        trace: cluster.trace.into_lines(),
    }
}

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
    static CATCHING: Cell<bool> = const { Cell::new(false) };
}

/// Runs a closure and converts a panic into a violation. The panic message goes into the report instead of being
/// printed.
pub(crate) fn catch_panic<T>(must_not_panic: impl FnOnce() -> T) -> Result<T, Violation> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if CATCHING.get() {
                PANIC.with(|panic| *panic.borrow_mut() = Some(info.to_string().replace('\n', " ")));
            } else {
                before(info);
            }
        }));
    });
    CATCHING.set(true);
    let result = catch_unwind(AssertUnwindSafe(must_not_panic));
    CATCHING.set(false);
    result.map_err(|_| Violation {
        property: Property::NoPanic,
        detail: PANIC.take().unwrap_or_default(),
    })
}
