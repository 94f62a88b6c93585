//! Tests each mutant twice: on the stage, where its scenario must violate the expected property, and in the simulated
//! cluster, where a checker must detect it under random faults.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::catalogue::{Entry, Expected};
use super::hunts::hunt;
use super::{CatalogueError, Mutant};
use crate::judge::checker::Property;
use crate::plan::swarm::Plan;
use crate::run::run;
use crate::scene::{Played, Scene, play, shrink};

/// The maximum number of random attempts in a search for a scenario.
const ATTEMPTS: u64 = 20_000;
/// A search stops after finding this many scenarios, and keeps the shortest.
const ENOUGH: usize = 20;
/// A mutant whose mutated code has not run yet gets this many times as many events, because few runs may reach that
/// code.
const UNASKED: u64 = 20;

/// The run in which a checker killed a mutant.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Kill {
    /// The seed of the run.
    pub seed: u64,
    /// The violated property.
    pub property: Property,
    /// The number of events before the violation.
    pub events: u64,
}

/// The result of testing one mutant.
#[derive(Debug)]
pub struct Row {
    /// The mutant.
    pub entry: &'static Entry,
    /// The number of commands in the mutant's scenario, and the description of its violation.
    pub scene: Option<(usize, String)>,
    /// The run that killed the mutant in the simulated cluster.
    pub kill: Option<Kill>,
    /// The number of events that the mutant survived in the simulated cluster.
    pub survived: u64,
    /// How often the mutated code ran.
    pub hits: u64,
    /// How the result differs from the expected one, if it does.
    pub wrong: Option<String>,
    /// The duration of the test.
    pub took: Duration,
}

/// Returns the path of a data file of this crate, such as the recorded seeds or a scenario.
fn kept(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(name)
}

/// A kill as recorded in `mutants.csv`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recorded {
    /// The seed.
    pub seed: u64,
    /// The name of the violated property.
    pub by: String,
}

/// Reads the recorded kills, by mutant name.
///
/// # Errors
/// [`CatalogueError::Io`] or [`CatalogueError::InvalidSeedLine`].
pub fn recorded() -> Result<BTreeMap<String, Recorded>, CatalogueError> {
    let text = std::fs::read_to_string(kept("mutants.csv")).map_err(CatalogueError::io("simulator/mutants.csv"))?;
    let lines = text.lines().skip(1).filter(|line| !line.is_empty());
    lines
        .map(|line| {
            let mut fields = line.split(',');
            let (name, seed) = (fields.next(), fields.next().and_then(|seed| seed.parse().ok()));
            match (name, seed, fields.next()) {
                (Some(name), Some(seed), Some(by)) => {
                    let by = by.to_owned();
                    Ok((name.to_owned(), Recorded { seed, by }))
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
pub fn record(rows: &[Row]) -> Result<(), CatalogueError> {
    let mut text = "mutant,seed,killed by,after events\n".to_owned();
    for row in rows {
        if let Some(kill) = row.kill {
            let (name, property) = (row.entry.name, kill.property.name());
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{name},{},{property},{}", kill.seed, kill.events);
        }
    }
    std::fs::write(kept("mutants.csv"), text).map_err(CatalogueError::io("simulator/mutants.csv"))
}

impl Entry {
    /// Reads the mutant's scenario, if it has one.
    ///
    /// # Errors
    /// [`CatalogueError::InvalidScenario`] if the file is malformed.
    pub fn scene(&self) -> Result<Option<Scene>, CatalogueError> {
        let name = format!("scenes/{}.scene", self.name);
        match std::fs::read_to_string(kept(&name)) {
            Ok(text) => text.parse().map(Some).map_err(|error| CatalogueError::InvalidScenario {
                mutant: self.name,
                error,
            }),
            Err(_) => Ok(None),
        }
    }

    /// Writes the mutant's scenario file.
    fn keep(&self, scene: &Scene) -> Result<(), CatalogueError> {
        let name = format!("scenes/{}.scene", self.name);
        std::fs::write(kept(&name), scene.to_string()).map_err(CatalogueError::io(format!("simulator/{name}")))
    }

    /// Searches for a scenario that is shorter than the saved one, and saves the shortest.
    ///
    /// # Errors
    /// [`CatalogueError::Io`] or [`CatalogueError::InvalidScenario`].
    pub fn find_scene(&self) -> Result<(), CatalogueError> {
        let (Some(mutant), Expected::Killed(property)) = (self.mutant(), self.expected) else {
            return Ok(());
        };
        let length = |scene: &Scene| play(scene, Some(mutant), Some(property)).story.len();
        let known = self.scene()?.map(|scene| shrink(scene, mutant, property));
        let found = hunt(self.name).search(mutant, property, ATTEMPTS, ENOUGH);
        let best = known.into_iter().chain(found).min_by_key(length);
        best.map_or(Ok(()), |scene| self.keep(&scene))
    }

    /// Plays the mutant's scenario with the mutant enabled.
    ///
    /// # Errors
    /// [`CatalogueError::NoScenario`], [`CatalogueError::InvalidScenario`] or [`CatalogueError::NotBuilt`].
    pub fn play(&self) -> Result<Played, CatalogueError> {
        let scene = self.scene()?.ok_or(CatalogueError::NoScenario(self.name))?;
        let mutant = self.mutant().ok_or(CatalogueError::NotBuilt(self.name))?;
        Ok(play(&scene, Some(mutant), self.harm()))
    }

    fn plan(&self, seed: u64, mutant: Mutant) -> Plan {
        let plan = Plan::new(seed).with(Some(mutant));
        match self.expected {
            // A node whose clock is set back is also slow to answer, and that liveness failure is unrelated to leases.
            Expected::Killed(_) if mutant == Mutant::WallClock => plan.ignoring(Property::Liveness),
            Expected::Killed(_) | Expected::Elsewhere(_) => plan,
            Expected::Stuck => plan.judging_only(Property::Liveness),
            Expected::Survives(rules) => rules.iter().fold(plan, |plan, rule| plan.ignoring(*rule)),
        }
    }

    /// Returns whether a violation of `property` counts as the expected kill. A panic, a stall or a full queue does not
    /// show that a safety rule is needed.
    fn is_killed_by(&self, property: Property) -> bool {
        match self.expected {
            Expected::Killed(harm) => {
                property == harm || !matches!(property, Property::Liveness | Property::Bounds | Property::NoPanic)
            }
            Expected::Stuck => property == Property::Liveness,
            // Any violation contradicts these expectations.
            Expected::Survives(_) | Expected::Elsewhere(_) => true,
        }
    }

    /// Tests the mutant, first with its scenario and then in the simulated cluster. There it tries the recorded `seed`
    /// first, and then other seeds for up to `events` events. A mutant that has a scenario but no recorded seed runs in
    /// the simulated cluster only if `thorough`.
    ///
    /// # Errors
    /// [`CatalogueError::InvalidScenario`] or [`CatalogueError::NotBuilt`].
    pub fn judge(&'static self, seed: Option<u64>, events: u64, thorough: bool) -> Result<Row, CatalogueError> {
        let begun = Instant::now();
        let mutant = self.mutant().ok_or(CatalogueError::NotBuilt(self.name))?;
        let mut row = Row {
            entry: self,
            scene: None,
            kill: None,
            survived: 0,
            hits: 0,
            wrong: None,
            took: Duration::ZERO,
        };
        if let Expected::Elsewhere(_) = self.expected {
            return Ok(row);
        }
        if let Some(scene) = self.scene()? {
            row.on_stage(&scene, mutant);
        }
        let enough = row.scene.is_some() && seed.is_none() && self.harm().is_some() && !thorough;
        let events = if enough { 0 } else { events };
        for seed in seed.into_iter().chain(0..) {
            // A mutant counts as surviving only if its mutated code has run.
            let enough = row.hits > 0 || !paxos::MUTANTS_ENABLED || row.survived >= events * UNASKED;
            if row.kill.is_some() || (row.survived >= events && enough) {
                break;
            }
            match run(&self.plan(seed, mutant)) {
                Ok(summary) => row.survived += summary.events,
                // A mutant without a scenario must show its expected violation here, so other violations do not count.
                Err(failure) if row.scene.is_none() && !self.is_killed_by(failure.violation.property) => {
                    row.survived += failure.events;
                }
                Err(failure) => {
                    row.kill = Some(Kill {
                        seed,
                        property: failure.violation.property,
                        events: failure.events,
                    });
                }
            }
            row.hits += Mutant::asked();
            if self.harm().is_none() && !matches!(mutant, Mutant::Core(_) | Mutant::Store(_)) {
                // The simulator's own mutants are active in every run, and have no hit counter.
                row.hits += 1;
            }
        }
        row.conclude();
        row.took = begun.elapsed();
        Ok(row)
    }
}

impl Row {
    /// Checks that the scenario has the expected result with the mutant, and violates nothing without it.
    fn on_stage(&mut self, scene: &Scene, mutant: Mutant) {
        let (name, harm) = (self.entry.name, self.entry.harm());
        let violation = play(scene, Some(mutant), harm).violation;
        self.hits += Mutant::asked();
        match (harm, violation) {
            (Some(_), Some(violation)) => self.scene = Some((scene.len(), violation.detail)),
            (Some(_), None) => self.wrong = Some(format!("the scenario of {name} no longer violates its property")),
            (None, Some(violation)) => self.wrong = Some(format!("{name} must survive its scenario, but: {violation}")),
            (None, None) => self.scene = Some((scene.len(), String::new())),
        }
        if let Some(violation) = play(scene, None, None).violation {
            self.wrong = Some(format!(
                "the scenario of {name} violates a property without the mutant: {violation}"
            ));
        }
    }

    fn conclude(&mut self) {
        let name = self.entry.name;
        let wrong = match (self.entry.expected, self.kill) {
            (Expected::Survives(_), Some(kill)) => Some(format!(
                "{name} must survive, but is killed by {} at seed {}",
                kill.property.name(),
                kill.seed
            )),
            (Expected::Survives(_), None) if paxos::MUTANTS_ENABLED && self.hits == 0 => {
                Some(format!("{name} was never triggered in {} events", self.survived))
            }
            (Expected::Survives(_), None) => None,
            (_, None) if self.scene.is_none() => Some(format!(
                "{name} survives {} events and has no scenario; run `simulate mutants --search --only {name}`",
                self.survived
            )),
            (..) => None,
        };
        self.wrong = self.wrong.take().or(wrong);
    }

    /// Returns the result as one word: `killed`, `stuck`, `survives` or `elsewhere`.
    #[must_use]
    pub fn verdict(&self) -> &'static str {
        match (self.entry.expected, self.kill, &self.scene) {
            (Expected::Elsewhere(_), ..) => "elsewhere",
            (Expected::Stuck, Some(_), _) => "stuck",
            (_, Some(_), _) | (Expected::Killed(_), _, Some(_)) => "killed",
            _ => "survives",
        }
    }

    /// Returns the expected result as one word.
    #[must_use]
    pub fn expected(&self) -> &'static str {
        match self.entry.expected {
            Expected::Killed(_) => "killed",
            Expected::Stuck => "stuck",
            Expected::Survives(_) => "survives",
            Expected::Elsewhere(_) => "elsewhere",
        }
    }
}
