//! The accumulated results of all runs, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};
use simulator::{Counts, CoveragePoint, CrashPoint, Fault, RunCounters, RunFailure, RunSummary, ShrunkFailure};

use super::host::cpu_time;

/// A failure and the command that reproduces it.
pub(super) struct FailureReport {
    pub(super) failure: Box<RunFailure>,
    pub(super) command: String,
    /// The shrunk failure and the command that reproduces it.
    pub(super) shrunk: Option<(String, ShrunkFailure)>,
    pub(super) revision: String,
}

impl fmt::Display for FailureReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FailureReport {
            failure,
            command,
            shrunk,
            revision,
        } = self;
        match shrunk {
            None => writeln!(f, "{failure}")?,
            Some((command, shrunk)) => {
                writeln!(f, "{}", shrunk.failure)?;
                writeln!(f, "  The first failure, reduced in {} runs:", shrunk.runs)?;
                writeln!(
                    f,
                    "  seed {} after {} events: {}",
                    failure.seed, failure.events, failure.violation
                )?;
                writeln!(f, "  repeat the reduced run with:\n  {command}")?;
            }
        }
        write!(f, "  revision {revision}; repeat it with:\n  {command}")
    }
}

/// The minimum number of seeds from which the report expects every coverage point to be hit, and lists those that were
/// not.
const MIN_SEEDS_FOR_FULL_COVERAGE: u64 = 200;

/// The accumulated results of all runs so far.
pub(super) struct RunReport {
    revision: String,
    cpu_before: Duration,
    seeds: u64,
    pub(super) events: u64,
    chosen: u64,
    ops: (u64, u64),
    simulated: Duration,
    systems: BTreeMap<String, u64>,
    tally: RunCounters,
    failed: Vec<FailureReport>,
    /// The seeds whose second run differed from the first, each with its fingerprint.
    unrepeatable: Vec<(u64, u64)>,
    /// The quorum system and fingerprint of the run, if a single seed was requested with `--seed`.
    fingerprint: Option<(String, u64)>,
}

impl RunReport {
    pub(super) fn new(revision: String) -> RunReport {
        RunReport {
            revision,
            cpu_before: cpu_time(),
            seeds: 0,
            events: 0,
            chosen: 0,
            ops: (0, 0),
            simulated: Duration::ZERO,
            systems: BTreeMap::new(),
            tally: RunCounters::default(),
            failed: Vec::new(),
            unrepeatable: Vec::new(),
            fingerprint: None,
        }
    }

    pub(super) fn add(&mut self, summary: &RunSummary) {
        self.seeds += 1;
        self.events += summary.events;
        self.chosen += summary.chosen;
        self.ops.0 += summary.ops.0;
        self.ops.1 += summary.ops.1;
        self.simulated += summary.simulated;
        let kind = summary.system.split(' ').next().unwrap_or_default().to_owned();
        *self.systems.entry(kind).or_default() += 1;
        self.tally.merge(&summary.tally);
    }

    pub(super) fn add_failure(&mut self, failed: FailureReport) {
        self.events += failed.failure.events;
        self.failed.push(failed);
    }

    pub(super) fn add_unrepeatable(&mut self, seed: u64, hash: u64) {
        self.unrepeatable.push((seed, hash));
    }

    pub(super) fn set_fingerprint(&mut self, summary: &RunSummary) {
        self.fingerprint = Some((summary.system.clone(), summary.hash));
    }

    pub(super) fn failures(&self) -> u64 {
        (self.failed.len() + self.unrepeatable.len()) as u64
    }

    /// Returns the events per second of CPU time, including the time spent shrinking failures.
    fn rate(&self) -> f64 {
        let cpu = cpu_time().saturating_sub(self.cpu_before);
        self.events as f64 / cpu.as_secs_f64().max(0.01)
    }

    fn hours(&self) -> f64 {
        self.simulated.as_secs_f64() / 3600.0
    }

    pub(super) fn to_json(&self) -> Value {
        let failed = |failed: &FailureReport| {
            json!({
                "seed": failed.failure.seed,
                "property": failed.failure.violation.property.name(),
                "detail": failed.failure.violation.detail,
                "events": failed.failure.events,
                "story": failed.failure.trace,
                "command": failed.command,
                "shrunk": failed.shrunk.as_ref().map(|(command, shrunk)| json!({
                    "command": command,
                    "events": shrunk.failure.events,
                    "detail": shrunk.failure.violation.detail,
                    "story": shrunk.failure.trace,
                })),
            })
        };
        let unrepeatable: Vec<u64> = self.unrepeatable.iter().map(|(seed, _)| *seed).collect();
        json!({
            "revision": self.revision,
            "seeds": self.seeds,
            "events": self.events,
            "events_per_cpu_second": self.rate().round(),
            "simulated_hours": self.hours(),
            "slots_chosen": self.chosen,
            "operations": { "begun": self.ops.0, "done": self.ops.1 },
            "quorum_systems": self.systems,
            "faults": counts_to_json(Fault::ALL, Fault::name, &self.tally.faults),
            "died_at": counts_to_json(CrashPoint::ALL, CrashPoint::name, &self.tally.steps),
            "sometimes": counts_to_json(CoveragePoint::ALL, CoveragePoint::name, &self.tally.coverage),
            "failures": self.failed.iter().map(failed).collect::<Vec<_>>(),
            "unrepeatable": unrepeatable,
        })
    }
}

/// Returns a JSON object that maps the name of each kind to its count.
fn counts_to_json<K: Copy + Into<usize>>(kinds: &[K], name: impl Fn(K) -> &'static str, counts: &Counts) -> Value {
    let rows = kinds
        .iter()
        .map(|kind| (name(*kind).to_owned(), counts.get(*kind).into()));
    Value::Object(rows.collect())
}

impl fmt::Display for RunReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((system, hash)) = &self.fingerprint {
            writeln!(f, "{system}, fingerprint {hash:016x}")?;
        }
        for (seed, hash) in &self.unrepeatable {
            writeln!(
                f,
                "seed {seed} is not deterministic: the second run's fingerprint differs from {hash:016x}"
            )?;
        }
        writeln!(
            f,
            "revision {}: {} seeds held and {} failed; {} events, {:.0} per CPU second, {:.1} h simulated",
            self.revision,
            self.seeds,
            self.failures(),
            self.events,
            self.rate(),
            self.hours()
        )?;
        writeln!(
            f,
            "{} slots chosen; {} operations, {} of them done",
            self.chosen, self.ops.0, self.ops.1
        )?;
        let systems: Vec<_> = self
            .systems
            .iter()
            .map(|(set_fingerprint, count)| format!("{set_fingerprint} {count}"))
            .collect();
        writeln!(f, "quorum systems: {}", systems.join(", "))?;
        writeln!(f, "faults:")?;
        for fault in Fault::ALL {
            writeln!(f, "  {:>10}  {}", self.tally.faults.get(*fault), fault.name())?;
        }
        writeln!(f, "crashes by crash point:")?;
        for step in CrashPoint::ALL {
            writeln!(f, "  {:>10}  {}", self.tally.steps.get(*step), step.name())?;
        }
        writeln!(f, "coverage:")?;
        for seen in CoveragePoint::ALL {
            writeln!(f, "  {:>10}  {}", self.tally.coverage.get(*seen), seen.name())?;
        }
        let never: Vec<_> = CoveragePoint::ALL
            .iter()
            .filter(|seen| self.tally.coverage.get(**seen) == 0)
            .map(|seen| seen.name())
            .collect();
        if !never.is_empty() && self.seeds >= MIN_SEEDS_FOR_FULL_COVERAGE {
            writeln!(f, "never seen: {}", never.join("; "))?;
        }
        Ok(())
    }
}
