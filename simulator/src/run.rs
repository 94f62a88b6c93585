//! Executes the run of one seed, catches its violations, and produces its trace.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use crate::judge::checker::{Property, Violation};
use crate::judge::spec::SpecTrace;
use crate::mutant::Mutant;
use crate::plan::swarm::Plan;
use crate::world::cluster::{Cluster, Summary};
use crate::world::keyspaces::World;

/// The number of final events that the report of a failed run shows.
const STORY: u64 = 50;

/// A run that violated a property.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// The violated property.
    pub violation: Violation,
    /// The number of events before the violation.
    pub events: u64,
    /// The number of scheduled faults before the violation.
    pub(crate) strikes: u64,
    /// The last events, one per line, with each event's consequences indented below it.
    pub story: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.story {
            writeln!(f, "  {line}")?;
        }
        write!(f, "seed {} after {} events: {}", self.seed, self.events, self.violation)
    }
}

/// Runs a plan to its end, or to the first violation.
///
/// # Errors
/// A [`RunFailure`] with the violation and the run's last events.
pub fn run(plan: &Plan) -> Result<Summary, Box<Failure>> {
    let first = run_once(plan, u64::MAX);
    let violation = match first.result {
        Ok(summary) => return Ok(summary),
        Err(violation) => violation,
    };
    // Repeat the run, this time formatting its last events.
    let again = run_once(plan, first.events.saturating_sub(STORY));
    let same = first.events == again.events && again.result.is_err_and(|other| other.detail == violation.detail);
    let mut story = again.story;
    if !same {
        story.push(format!(
            "(the seed is not deterministic: a second run had {} events)",
            again.events
        ));
    }
    Err(Box::new(Failure {
        seed: plan.seed,
        violation,
        events: first.events,
        strikes: first.strikes,
        story,
    }))
}

/// Runs a plan. If it fails, returns the violated property and the numbers of events and faults before the violation.
pub(crate) fn fails(plan: &Plan) -> Option<(Property, u64, u64)> {
    let run = run_once(plan, u64::MAX);
    run.result
        .err()
        .map(|violation| (violation.property, run.events, run.strikes))
}

/// Runs a plan, and returns its result with the trace of all events from number `from` on.
pub fn tell(plan: &Plan, from: u64) -> (Result<Summary, Violation>, Vec<String>) {
    let run = run_once(plan, from);
    (run.result, run.story)
}

/// Runs a plan and returns its first `steps` as a TLA+ module, which the model must accept unless a mutant is enabled.
/// Disks never lose synced data in this run; otherwise it is the normal run of its seed.
#[must_use]
pub fn transcribe(plan: &Plan, steps: usize) -> String {
    Mutant::set(plan.mutant);
    let mut plan = plan.clone().sparing_disks();
    // The model has no time, and therefore no read leases.
    plan.lending = None;
    let mut cluster = Cluster::new(plan.clone(), u64::MAX);
    cluster.spec = Some(SpecTrace::new(plan.nodes(), steps));
    // After a violation the trace ends there, and the model validates that much.
    let _ = caught(|| cluster.run());
    let mutant = plan.mutant.map(|mutant| format!(", {}", mutant.name()));
    let title = format!("Seed {}, {}{}.", plan.seed, plan.system(), mutant.unwrap_or_default());
    cluster
        .spec
        .map(|spec| spec.module(&plan.configuration, &title))
        .unwrap_or_default()
}

/// The result and the trace of one execution.
struct Run {
    result: Result<Summary, Violation>,
    events: u64,
    strikes: u64,
    story: Vec<String>,
}

fn run_once(plan: &Plan, lines_from: u64) -> Run {
    Mutant::set(plan.mutant);
    if plan.keyspaces > 0 {
        let mut world = World::new(plan, lines_from);
        let result = caught(|| world.run()).flatten();
        let (strikes, trace) = (world.strikes(), world.into_trace());
        return Run {
            result,
            events: trace.events(),
            strikes,
            story: trace.into_lines(),
        };
    }
    let mut cluster = Cluster::new(plan.clone(), lines_from);
    // The cluster is only read for its trace after a panic, never stepped again.
    let result = caught(|| cluster.run()).flatten();
    Run {
        result,
        events: cluster.trace.events(),
        strikes: cluster.strikes(),
        story: cluster.trace.into_lines(),
    }
}

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
    static CATCHING: Cell<bool> = const { Cell::new(false) };
}

/// Runs a closure and converts a panic into a violation. The panic message goes into the report instead of being
/// printed.
pub(crate) fn caught<T>(must_not_panic: impl FnOnce() -> T) -> Result<T, Violation> {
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
