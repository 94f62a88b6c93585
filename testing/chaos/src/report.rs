//! The result of a run, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use crate::faults::{AttemptCounts, PromiseCounts};
use crate::key_history::{OperationStats, Violation};
use crate::plan::RoundPlan;

/// The maximum number of lines printed per violation. The history file has the rest.
const MAX_VIOLATION_LINES: usize = 30;

/// The result of one round.
pub(crate) struct RoundResult {
    pub(crate) plan: RoundPlan,
    pub(crate) tally: OperationStats,
    pub(crate) violations: Vec<Violation>,
    /// The counts of operations of watchers and lease clients, by kind.
    pub(crate) watch_counts: BTreeMap<&'static str, u64>,
    pub(crate) faults: BTreeMap<&'static str, u64>,
    pub(crate) changes: BTreeMap<&'static str, AttemptCounts>,
    pub(crate) promises: BTreeMap<&'static str, PromiseCounts>,
    /// The numbers of datagrams between nodes that were forwarded and dropped.
    pub(crate) traffic: (u64, u64),
    pub(crate) length: Duration,
    pub(crate) interrupted: bool,
}

/// The accumulated results of all rounds.
#[derive(Default)]
pub(crate) struct ChaosReport {
    seeds: Vec<u64>,
    leases: u64,
    tally: OperationStats,
    watch_counts: BTreeMap<&'static str, u64>,
    faults: BTreeMap<&'static str, u64>,
    changes: BTreeMap<&'static str, AttemptCounts>,
    promises: BTreeMap<&'static str, PromiseCounts>,
    traffic: (u64, u64),
    length: Duration,
    interrupted: bool,
    violations: Vec<Violation>,
    /// The flags that reproduce the last round's plan.
    flags: String,
    /// The seed of the failed round, and the directory with its history and logs.
    failed: Option<(u64, PathBuf)>,
}

impl ChaosReport {
    pub(crate) fn add(&mut self, round: RoundResult, kept: Option<PathBuf>) {
        self.seeds.push(round.plan.seed);
        self.leases += u64::from(round.plan.lease.is_some());
        self.tally.merge(&round.tally);
        for (sums, counts) in [
            (&mut self.watch_counts, round.watch_counts),
            (&mut self.faults, round.faults),
        ] {
            for (kind, count) in counts {
                *sums.entry(kind).or_default() += count;
            }
        }
        for (kind, tries) in round.changes {
            let sum = self.changes.entry(kind).or_default();
            sum.done += tries.done;
            sum.failed += tries.failed;
        }
        for (kind, counts) in round.promises {
            self.promises.entry(kind).or_default().merge(counts);
        }
        self.traffic.0 += round.traffic.0;
        self.traffic.1 += round.traffic.1;
        self.length += round.length;
        self.interrupted |= round.interrupted;
        self.flags = round.plan.flags();
        self.violations.extend(round.violations);
        if let Some(directory) = kept {
            self.failed = Some((round.plan.seed, directory));
        }
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.violations.is_empty()
    }

    pub(crate) fn operations(&self) -> u64 {
        self.tally.done() + self.promises.values().map(|counts| counts.kept).sum::<u64>()
    }

    pub(crate) fn to_json(&self) -> Value {
        let failed = self
            .failed
            .as_ref()
            .map(|(seed, directory)| json!({ "seed": seed, "folder": directory, "history": directory.join("history.jsonl") }));
        json!({
            "seeds": self.seeds,
            "rounds_with_leases": self.leases,
            "seconds": self.length.as_secs_f64(),
            "interrupted": self.interrupted,
            "operations": self.tally.operations,
            "operations_done": self.operations(),
            "keys_judged": self.tally.keys,
            "keys_undecided": self.tally.undecided,
            "longest_outage_ms": self.tally.longest_outage.as_secs_f64() * 1e3,
            "watches_and_leases": self.watch_counts,
            "faults": self.faults,
            "changes": self.changes,
            "promises": self.promises,
            "datagrams": { "passed": self.traffic.0, "dropped": self.traffic.1 },
            "violations": self.violations,
            "failed": failed,
        })
    }

    fn write_client_results(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n{:>10} {:>9} {:>9}  operation", "done", "refused", "unknown")?;
        for (kind, ends) in &self.tally.operations {
            writeln!(f, "{:>10} {:>9} {:>9}  {kind}", ends.done, ends.refused, ends.unknown)?;
        }
        for (title, counts) in [
            ("watches, leases and locks", &self.watch_counts),
            ("fault", &self.faults),
        ] {
            writeln!(f, "\n{:>10}  {title}", "times")?;
            for (kind, count) in counts {
                writeln!(f, "{count:>10}  {kind}")?;
            }
        }
        let total = self.traffic.0 + self.traffic.1;
        writeln!(
            f,
            "\n{} keys checked, {} of them undecided; the longest time without any answer was {:.1} s; {} of {total} datagrams \
             dropped",
            self.tally.keys,
            self.tally.undecided,
            self.tally.longest_outage.as_secs_f64(),
            self.traffic.1,
        )
    }

    fn write_promises(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut total = PromiseCounts::default();
        self.promises.values().for_each(|counts| total.merge(*counts));
        writeln!(f, "\n  failures      kept    broken not given  promises by")?;
        for (kind, counts) in self.promises.iter().chain([(&"total", &total)]) {
            writeln!(
                f,
                "{:>10} {:>9} {:>9} {:>9}  {kind}",
                counts.failures, counts.kept, counts.broken, counts.not_given
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for ChaosReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults: u64 = self.faults.values().sum();
        writeln!(
            f,
            "{} rounds, {} of them with leases, {:.0} s; {} operations done, {faults} faults, {} violations{}",
            self.seeds.len(),
            self.leases,
            self.length.as_secs_f64(),
            self.operations(),
            self.violations.len(),
            if self.interrupted { "; interrupted" } else { "" }
        )?;
        writeln!(f, "\n{:>10} {:>9}  change", "done", "given up")?;
        for (kind, tries) in &self.changes {
            writeln!(f, "{:>10} {:>9}  {kind}", tries.done, tries.failed)?;
        }
        if self.promises.is_empty() {
            self.write_client_results(f)?;
        } else {
            self.write_promises(f)?;
        }
        for violation in &self.violations {
            let text = violation.to_string();
            let lines: Vec<&str> = text.lines().collect();
            writeln!(
                f,
                "\nVIOLATION  {}",
                lines[..lines.len().min(MAX_VIOLATION_LINES)].join("\n")
            )?;
            if lines.len() > MAX_VIOLATION_LINES {
                writeln!(f, "  … {} more", lines.len() - MAX_VIOLATION_LINES)?;
            }
        }
        if let Some((seed, directory)) = &self.failed {
            let flags = &self.flags;
            writeln!(
                f,
                "\nseed {seed}: history, settings and logs are in {}\nrepeat the plan with: synod-chaos --seed {seed} --rounds 1{flags}",
                directory.display()
            )?;
        }
        Ok(())
    }
}
