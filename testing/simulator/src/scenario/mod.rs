//! A scenario is the shortest known script with which a mutant violates a property on the scripted cluster of the
//! `stage` crate. Scenarios are stored in `testing/simulator/scenes/`.
//!
//! - `search` finds scenarios at random, and shrinks them.
//! - `narration` describes the steps of a scenario.
//! - `transcript` formats that description as text and as a diagram.

mod narration;
mod search;
mod transcript;

use std::fmt;
use std::str::FromStr;

pub(crate) use search::{EventWeights, ScenarioSearch, shrink};
use stage::{Cluster, ClusterSetup, CommandError, DriverMutant, Invariant};
pub use transcript::{ParseSketchError, Transcript};

use crate::mutant::Mutant;
use crate::run::catch_panic;
use crate::verification::checker::{Property, Violation};

/// A script for the `stage` crate, without expected output. The same script runs both with and without its mutant, so a
/// command that cannot be executed in the current run is skipped.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The comment lines before the first command. They are kept when the scenario is shrunk.
    comments: Vec<String>,
    /// The arguments of the `cluster` command, as text and parsed.
    setup: (String, ClusterSetup),
    commands: Vec<String>,
}

impl Scenario {
    /// Returns the number of commands after the `cluster` command.
    #[must_use]
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// Returns whether the scenario has no commands after the `cluster` command.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    fn with(&self, commands: Vec<String>) -> Scenario {
        Scenario {
            comments: self.comments.clone(),
            setup: self.setup.clone(),
            commands,
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.comments.iter().try_for_each(|comment| writeln!(f, "{comment}"))?;
        writeln!(f, "> cluster {}", self.setup.0)?;
        self.commands.iter().try_for_each(|command| writeln!(f, "> {command}"))
    }
}

/// An error from parsing a [`Scenario`].
#[derive(Debug, thiserror::Error)]
pub enum ParseScenarioError {
    /// A line is neither a comment nor a command.
    #[error("{0:?} does not begin with `> `")]
    MissingPrompt(String),
    /// The scenario is empty, or its first command is not `cluster`.
    #[error("a scenario must begin with a `cluster` command")]
    MissingCluster,
    /// The arguments of the `cluster` command are invalid.
    #[error("invalid `cluster` command: {0}")]
    InvalidCluster(stage::ParseError),
    /// The stage cannot parse a command.
    #[error("{command:?}: {reason}")]
    InvalidCommand {
        /// The command.
        command: String,
        /// The reason that the stage gives.
        reason: stage::ParseError,
    },
}

impl FromStr for Scenario {
    type Err = ParseScenarioError;

    fn from_str(text: &str) -> Result<Scenario, ParseScenarioError> {
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let command = |line: &str| {
            line.strip_prefix("> ")
                .map(str::to_owned)
                .ok_or_else(|| ParseScenarioError::MissingPrompt(line.to_owned()))
        };
        let mut commands = lines.map(command);
        let first = commands.next().ok_or(ParseScenarioError::MissingCluster)??;
        let setup = first
            .strip_prefix("cluster ")
            .ok_or(ParseScenarioError::MissingCluster)?;
        let parsed = setup
            .parse::<ClusterSetup>()
            .map_err(ParseScenarioError::InvalidCluster)?;
        let comments = text.lines().take_while(|line| line.starts_with('#'));
        let scene = Scenario {
            comments: comments.map(str::to_owned).collect(),
            setup: (setup.to_owned(), parsed),
            commands: commands.collect::<Result<_, _>>()?,
        };
        // Only the stage can parse the commands, so validate them by running the scenario.
        ScenarioRun::start(&scene, None, None).malformed.map_or(Ok(scene), Err)
    }
}

/// The result of playing a scenario.
#[derive(Debug)]
pub struct ScenarioResult {
    /// The violated property.
    pub violation: Option<Violation>,
    /// The description of the steps.
    pub transcript: Transcript,
}

/// Plays a scenario up to the first violation of the property `checked`, or of any property if that is `None`.
#[must_use]
pub fn play(scene: &Scenario, mutant: Option<Mutant>, checked: Option<Property>) -> ScenarioResult {
    let ScenarioRun { cluster, violation, .. } = ScenarioRun::start(scene, mutant, checked);
    let transcript = narration::transcript(&cluster, violation.as_ref());
    ScenarioResult { violation, transcript }
}

/// A scenario in progress.
struct ScenarioRun {
    cluster: Cluster,
    checked: Option<Property>,
    /// The commands that were executed, without those that were skipped as impossible. Delivery commands are expanded
    /// to describe the delivered message in full.
    played: Vec<String>,
    violation: Option<Violation>,
    /// The error of a command that the stage could not parse.
    malformed: Option<ParseScenarioError>,
    /// Whether a violation or a panic has ended the run.
    is_over: bool,
}

impl ScenarioRun {
    fn start(scene: &Scenario, mutant: Option<Mutant>, checked: Option<Property>) -> ScenarioRun {
        Mutant::enable(mutant);
        let mut performance = ScenarioRun {
            cluster: Cluster::expecting_violations(scene.setup.1.clone(), mutant.and_then(stage_mutant)),
            checked,
            played: Vec::new(),
            violation: None,
            malformed: None,
            is_over: false,
        };
        scene.commands.iter().for_each(|command| performance.play(command));
        performance
    }

    fn play(&mut self, command: &str) {
        if self.is_over {
            return;
        }
        let spelled_out = self.cluster.expand_command(command);
        let mut panic = None;
        match catch_panic(|| self.cluster.play(command)) {
            Ok(Err(CommandError::Impossible(_))) => return,
            Ok(Err(CommandError::Malformed(why))) => {
                self.malformed = Some(ParseScenarioError::InvalidCommand {
                    command: command.to_owned(),
                    reason: why,
                });
            }
            Ok(Ok(())) => {}
            Err(violation) => panic = Some((Property::NoPanic, without_line(&violation.detail))),
        }
        self.played.push(spelled_out);
        let harms = self.cluster.checker.violations().iter();
        let mut all = harms
            .map(|(harm, detail)| (property(*harm), detail.clone()))
            .chain(panic.clone());
        let first = all.find(|(property, _)| self.checked.is_none_or(|checked| checked == *property));
        self.violation = first.map(|(property, detail)| Violation { property, detail });
        self.is_over = self.violation.is_some() || panic.is_some();
    }
}

/// Removes the line number from a panic message, so that a transcript stays the same when the failing assertion moves
/// within its file.
fn without_line(panic: &str) -> String {
    let (place, words) = panic.split_once(": ").unwrap_or((panic, ""));
    format!("{}: {words}", place.rsplitn(3, ':').last().unwrap_or(place))
}

/// Returns the stage's equivalent of a mutant outside the core.
fn stage_mutant(mutant: Mutant) -> Option<DriverMutant> {
    Some(match mutant {
        Mutant::AcknowledgeBeforeSync => DriverMutant::AcknowledgeBeforeSync,
        Mutant::SyncOffByOne => DriverMutant::SyncOffByOne,
        Mutant::ForgetPromise => DriverMutant::ForgetPromise,
        Mutant::ForgetVotes => DriverMutant::ForgetVotes,
        Mutant::LoseSynced => DriverMutant::LoseSynced,
        Mutant::Amnesia => DriverMutant::Amnesia,
        Mutant::ClaimFlushed => DriverMutant::ClaimFlushed,
        Mutant::ApplyTwice => DriverMutant::ApplyTwice,
        Mutant::SkipEntry => DriverMutant::SkipEntry,
        Mutant::ReadLocally => DriverMutant::ReadLocally,
        Mutant::UnknownIsRefused => DriverMutant::UnknownIsRefused,
        Mutant::RepeatApplied => DriverMutant::RepeatApplied,
        _ => return None,
    })
}

fn property(harm: Invariant) -> Property {
    match harm {
        Invariant::Agreement => Property::Agreement,
        Invariant::Claims => Property::Claims,
        Invariant::OneValue => Property::OneValue,
        Invariant::PromisesGrow => Property::PromisesGrow,
        Invariant::NoVoteBelow => Property::NoVoteBelow,
        Invariant::ChosenStays => Property::ChosenStays,
        Invariant::Membership => Property::Membership,
        Invariant::Applied => Property::Applied,
        Invariant::Acknowledged => Property::Acknowledged,
        Invariant::OneEffect => Property::ExactlyOnce,
        Invariant::RealTime => Property::RealTime,
        Invariant::Floor => Property::Trimming,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scenario_round_trips_through_its_text() {
        let text = "# Why.\n> cluster 3 majority untimed\n> stand 1 2\n> deliver-one 1->2 Prepare\n> restart 2\n";
        assert_eq!(text.parse::<Scenario>().expect("a valid scenario").to_string(), text);
    }

    #[test]
    fn malformed_lines_are_rejected() {
        for line in [
            "stand 1",
            "> stand",
            "> stand 9",
            "> dance 1",
            "> deliver-one 1-> Promise",
            "> crash",
        ] {
            assert!(
                format!("> cluster 3 majority\n{line}").parse::<Scenario>().is_err(),
                "{line:?}"
            );
        }
        for text in [
            "",
            "> stand 1",
            "> cluster 3",
            "> cluster 3 counts 1/1",
            "> cluster 3 majority page x",
        ] {
            assert!(text.parse::<Scenario>().is_err(), "{text:?}");
        }
    }
}
