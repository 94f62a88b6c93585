//! Tests each mutant twice. On the scripted cluster of the `stage` crate, the mutant's scenario must violate the
//! expected property. In the simulated cluster, a checker must detect the mutant under random faults.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::catalogue::{CatalogueEntry, ExpectedResult};
use super::search_profiles::search_profile;
use super::{CatalogueError, Mutant};
use crate::plan::swarm::Plan;
use crate::run::run;
use crate::scenario::{Scenario, ScenarioResult, play, shrink};
use crate::verification::checker::Property;

/// The maximum number of random attempts in a search for a scenario.
const MAX_SEARCH_ATTEMPTS: u64 = 20_000;
/// A search stops after finding this many scenarios, and keeps the shortest.
const SCENARIOS_PER_SEARCH: usize = 20;
/// The factor by which a mutant's event budget grows as long as its mutated code has not run. Some mutated code is
/// reached by only a few runs.
const UNTRIGGERED_EVENT_FACTOR: u64 = 20;

/// The run in which a checker killed a mutant.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct MutantKill {
    /// The seed of the run.
    pub seed: u64,
    /// The violated property.
    pub property: Property,
    /// The number of events before the violation.
    pub events: u64,
}

/// The result of testing one mutant.
#[derive(Debug)]
pub struct MutantResult {
    /// The mutant.
    pub entry: &'static CatalogueEntry,
    /// The number of commands in the mutant's scenario, and the description of its violation.
    pub scenario: Option<(usize, String)>,
    /// The run that killed the mutant in the simulated cluster.
    pub kill: Option<MutantKill>,
    /// The number of events that the mutant survived in the simulated cluster.
    pub survived: u64,
    /// How often the mutated code ran.
    pub hits: u64,
    /// How the result differs from the expected one, if it does.
    pub mismatch: Option<String>,
    /// The duration of the test.
    pub took: Duration,
}

/// Returns the path of a data file of this crate, such as the recorded seeds or a scenario.
fn data_file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(name)
}

/// A row of `mutants.csv`: the seed that killed a mutant, and the property that detected it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordedKill {
    /// The seed.
    pub seed: u64,
    /// The name of the violated property.
    pub by: String,
}

/// Reads the recorded kills, by mutant name.
///
/// # Errors
/// [`CatalogueError::Io`] or [`CatalogueError::InvalidSeedLine`].
pub fn recorded() -> Result<BTreeMap<String, RecordedKill>, CatalogueError> {
    let text = std::fs::read_to_string(data_file("mutants.csv"))
        .map_err(CatalogueError::io("testing/simulator/mutants.csv"))?;
    let lines = text.lines().skip(1).filter(|line| !line.is_empty());
    lines
        .map(|line| {
            let mut fields = line.split(',');
            let (name, seed) = (fields.next(), fields.next().and_then(|seed| seed.parse().ok()));
            match (name, seed, fields.next()) {
                (Some(name), Some(seed), Some(by)) => {
                    let by = by.to_owned();
                    Ok((name.to_owned(), RecordedKill { seed, by }))
                }
                _ => Err(CatalogueError::InvalidSeedLine(line.to_owned())),
            }
        })
        .collect()
}

/// Writes the seed and violated property of each kill to `mutants.csv`.
///
/// # Errors
/// [`CatalogueError::Io`] if the file cannot be written.
pub fn record(rows: &[MutantResult]) -> Result<(), CatalogueError> {
    let mut text = "mutant,seed,killed by,after events\n".to_owned();
    for row in rows {
        if let Some(kill) = row.kill {
            let (name, property) = (row.entry.name, kill.property.name());
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{name},{},{property},{}", kill.seed, kill.events);
        }
    }
    std::fs::write(data_file("mutants.csv"), text).map_err(CatalogueError::io("testing/simulator/mutants.csv"))
}

impl CatalogueEntry {
    /// Reads the mutant's scenario, if it has one.
    ///
    /// # Errors
    /// [`CatalogueError::InvalidScenario`] if the file is malformed.
    pub fn scenario(&self) -> Result<Option<Scenario>, CatalogueError> {
        let name = format!("scenes/{}.scene", self.name);
        match std::fs::read_to_string(data_file(&name)) {
            Ok(text) => text.parse().map(Some).map_err(|error| CatalogueError::InvalidScenario {
                mutant: self.name,
                error,
            }),
            Err(_) => Ok(None),
        }
    }

    /// Writes the mutant's scenario file.
    fn save_scenario(&self, scenario: &Scenario) -> Result<(), CatalogueError> {
        let name = format!("scenes/{}.scene", self.name);
        std::fs::write(data_file(&name), scenario.to_string())
            .map_err(CatalogueError::io(format!("testing/simulator/{name}")))
    }

    /// Searches for a scenario that is shorter than the saved one, and saves the shortest.
    ///
    /// # Errors
    /// [`CatalogueError::Io`] or [`CatalogueError::InvalidScenario`].
    pub fn search_scenario(&self) -> Result<(), CatalogueError> {
        let (Some(mutant), ExpectedResult::Killed(property)) = (self.mutant(), self.expected) else {
            return Ok(());
        };
        let length = |scenario: &Scenario| play(scenario, Some(mutant), Some(property)).transcript.len();
        let known = self.scenario()?.map(|scenario| shrink(scenario, mutant, property));
        let found = search_profile(self.name).search(mutant, property, MAX_SEARCH_ATTEMPTS, SCENARIOS_PER_SEARCH);
        let best = known.into_iter().chain(found).min_by_key(length);
        best.map_or(Ok(()), |scenario| self.save_scenario(&scenario))
    }

    /// Plays the mutant's scenario with the mutant enabled.
    ///
    /// # Errors
    /// [`CatalogueError::NoScenario`], [`CatalogueError::InvalidScenario`] or [`CatalogueError::NotBuilt`].
    pub fn play(&self) -> Result<ScenarioResult, CatalogueError> {
        let scenario = self.scenario()?.ok_or(CatalogueError::NoScenario(self.name))?;
        let mutant = self.mutant().ok_or(CatalogueError::NotBuilt(self.name))?;
        Ok(play(&scenario, Some(mutant), self.violated_property()))
    }

    fn plan(&self, seed: u64, mutant: Mutant) -> Plan {
        let plan = Plan::new(seed).with_mutant(Some(mutant));
        match self.expected {
            // A node whose clock is set back also responds slowly. Ignore the resulting liveness failure, because this
            // mutant is meant to test leases.
            ExpectedResult::Killed(_) if mutant == Mutant::WallClock => plan.ignoring(Property::Liveness),
            // The disks of these runs stay slow, so a log can miss the deadline for its target without the mutant.
            ExpectedResult::Killed(_) if mutant.rule() == "M21" => plan.ignoring(Property::TargetReached),
            ExpectedResult::Killed(_) | ExpectedResult::Elsewhere(_) => plan,
            ExpectedResult::Stuck => plan.checking_only(Property::Liveness),
            ExpectedResult::Survives(rules) => rules.iter().fold(plan, |plan, rule| plan.ignoring(*rule)),
        }
    }

    /// Returns whether a violation of `property` counts as the expected kill. A panic, a stall or a full queue does not
    /// show that a safety rule is needed.
    fn is_killed_by(&self, property: Property) -> bool {
        match self.expected {
            ExpectedResult::Killed(harm) => {
                property == harm || !matches!(property, Property::Liveness | Property::Bounds | Property::NoPanic)
            }
            ExpectedResult::Stuck => property == Property::Liveness,
            // No violation is expected for these mutants, so every violation must be reported.
            ExpectedResult::Survives(_) | ExpectedResult::Elsewhere(_) => true,
        }
    }

    /// Tests the mutant, first with its scenario and then in the simulated cluster. The simulation tries the recorded
    /// `seed` first, and then other seeds for up to `events` events. If the mutant has a scenario but no recorded seed,
    /// the simulation is skipped unless `thorough` is set.
    ///
    /// # Errors
    /// [`CatalogueError::InvalidScenario`] or [`CatalogueError::NotBuilt`].
    pub fn test(&'static self, seed: Option<u64>, events: u64, thorough: bool) -> Result<MutantResult, CatalogueError> {
        let begun = Instant::now();
        let mutant = self.mutant().ok_or(CatalogueError::NotBuilt(self.name))?;
        let mut row = MutantResult {
            entry: self,
            scenario: None,
            kill: None,
            survived: 0,
            hits: 0,
            mismatch: None,
            took: Duration::ZERO,
        };
        if let ExpectedResult::Elsewhere(_) = self.expected {
            return Ok(row);
        }
        if let Some(scenario) = self.scenario()? {
            row.check_scenario(&scenario, mutant);
        }
        let enough = row.scenario.is_some() && seed.is_none() && self.violated_property().is_some() && !thorough;
        let events = if enough { 0 } else { events };
        for seed in seed.into_iter().chain(0..) {
            // A mutant counts as surviving only if its mutated code has run.
            let enough = row.hits > 0 || !paxos::MUTANTS_ENABLED || row.survived >= events * UNTRIGGERED_EVENT_FACTOR;
            if row.kill.is_some() || (row.survived >= events && enough) {
                break;
            }
            match run(&self.plan(seed, mutant)) {
                Ok(summary) => row.survived += summary.events,
                // For a mutant without a scenario, the simulation is the only evidence of the expected violation, so
                // unrelated violations do not count as a kill.
                Err(failure) if row.scenario.is_none() && !self.is_killed_by(failure.violation.property) => {
                    row.survived += failure.events;
                }
                Err(failure) => {
                    row.kill = Some(MutantKill {
                        seed,
                        property: failure.violation.property,
                        events: failure.events,
                    });
                }
            }
            row.hits += Mutant::hits();
            if self.violated_property().is_none()
                && !matches!(mutant, Mutant::Core(_) | Mutant::Store(_) | Mutant::Control(_))
            {
                // The simulator's own mutants are active in every run, and have no hit counter.
                row.hits += 1;
            }
        }
        row.check_expectation();
        row.took = begun.elapsed();
        Ok(row)
    }
}

impl MutantResult {
    /// Checks that the scenario has the expected result with the mutant, and violates nothing without it.
    fn check_scenario(&mut self, scenario: &Scenario, mutant: Mutant) {
        let (name, harm) = (self.entry.name, self.entry.violated_property());
        let violation = play(scenario, Some(mutant), harm).violation;
        self.hits += Mutant::hits();
        match (harm, violation) {
            (Some(_), Some(violation)) => self.scenario = Some((scenario.len(), violation.detail)),
            (Some(_), None) => self.mismatch = Some(format!("the scenario of {name} no longer violates its property")),
            (None, Some(violation)) => {
                self.mismatch = Some(format!("{name} must survive its scenario, but: {violation}"))
            }
            (None, None) => self.scenario = Some((scenario.len(), String::new())),
        }
        if let Some(violation) = play(scenario, None, None).violation {
            self.mismatch = Some(format!(
                "the scenario of {name} violates a property without the mutant: {violation}"
            ));
        }
    }

    fn check_expectation(&mut self) {
        let name = self.entry.name;
        let mismatch = match (self.entry.expected, self.kill) {
            (ExpectedResult::Survives(_), Some(kill)) => Some(format!(
                "{name} must survive, but is killed by {} at seed {}",
                kill.property.name(),
                kill.seed
            )),
            (ExpectedResult::Survives(_), None) if paxos::MUTANTS_ENABLED && self.hits == 0 => {
                Some(format!("{name} was never triggered in {} events", self.survived))
            }
            (ExpectedResult::Survives(_), None) => None,
            (_, None) if self.scenario.is_none() => Some(format!(
                "{name} survives {} events and has no scenario; run `simulate mutants --search --only {name}`",
                self.survived
            )),
            (..) => None,
        };
        self.mismatch = self.mismatch.take().or(mismatch);
    }

    /// Returns the result as one word: `killed`, `stuck`, `survives` or `elsewhere`.
    #[must_use]
    pub fn outcome(&self) -> &'static str {
        match (self.entry.expected, self.kill, &self.scenario) {
            (ExpectedResult::Elsewhere(_), ..) => "elsewhere",
            (ExpectedResult::Stuck, Some(_), _) => "stuck",
            (_, Some(_), _) | (ExpectedResult::Killed(_), _, Some(_)) => "killed",
            _ => "survives",
        }
    }

    /// Returns the expected result as one word.
    #[must_use]
    pub fn expected(&self) -> &'static str {
        match self.entry.expected {
            ExpectedResult::Killed(_) => "killed",
            ExpectedResult::Stuck => "stuck",
            ExpectedResult::Survives(_) => "survives",
            ExpectedResult::Elsewhere(_) => "elsewhere",
        }
    }
}
