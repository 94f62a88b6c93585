//! Scenes: the fewest commands with which a broken rule does its harm on the `stage`. They are kept in `simulator/scenes/`.
//!
//! - `search`: random scenes, and the shortest that still does the harm.
//! - `narration`: the steps of a scene in words.
//! - `story`: those words as text and as a diagram.

mod narration;
mod search;
mod story;

use std::fmt;
use std::str::FromStr;

pub(crate) use search::{Hunt, Odds, shrink};
use stage::{Cluster, Fault, Flaw, Harm, Setup};
pub use story::Story;

use crate::judge::checker::{Property, Violation};
use crate::mutant::Mutant;
use crate::run::caught;

/// A script without expected lines: it is played with and without its mutant, and commands that are impossible are left out.
#[derive(Clone, Debug)]
pub struct Scene {
    /// The words after `cluster`, and their meaning.
    setup: (String, Setup),
    commands: Vec<String>,
}

impl Scene {
    /// How many commands follow its `cluster`.
    #[must_use]
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// Whether nothing happens in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    fn with(&self, commands: Vec<String>) -> Scene {
        let setup = self.setup.clone();
        Scene { setup, commands }
    }
}

impl fmt::Display for Scene {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "> cluster {}", self.setup.0)?;
        self.commands.iter().try_for_each(|command| writeln!(f, "> {command}"))
    }
}

impl FromStr for Scene {
    type Err = String;

    fn from_str(text: &str) -> Result<Scene, String> {
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let command = |line: &str| {
            line.strip_prefix("> ")
                .map(str::to_owned)
                .ok_or(format!("{line:?} does not begin with `> `"))
        };
        let mut commands = lines.map(command);
        let first = commands.next().ok_or("the scene is empty")??;
        let setup = first.strip_prefix("cluster ").ok_or("a scene begins with `cluster`")?;
        let scene = Scene {
            setup: (setup.to_owned(), setup.parse()?),
            commands: commands.collect::<Result<_, _>>()?,
        };
        // Only the cluster knows its language.
        Performance::of(&scene, None, None).malformed.map_or(Ok(scene), Err)
    }
}

/// A scene as it was played.
#[derive(Debug)]
pub struct Played {
    /// The violated property.
    pub violation: Option<Violation>,
    /// Its steps in words.
    pub story: Story,
}

/// Plays a scene up to the first violation: of one property if `judged` names it, or of any.
#[must_use]
pub fn play(scene: &Scene, mutant: Option<Mutant>, judged: Option<Property>) -> Played {
    let Performance { cluster, violation, .. } = Performance::of(scene, mutant, judged);
    let story = narration::story(&cluster, violation.as_ref());
    Played { violation, story }
}

/// A scene while it is played.
struct Performance {
    cluster: Cluster,
    judged: Option<Property>,
    /// The commands that were possible, spelled out.
    played: Vec<String>,
    violation: Option<Violation>,
    /// A command that is not of the language.
    malformed: Option<String>,
    /// After a violation or a panic nothing more is played.
    is_over: bool,
}

impl Performance {
    fn of(scene: &Scene, mutant: Option<Mutant>, judged: Option<Property>) -> Performance {
        Mutant::set(mutant);
        let mut performance = Performance {
            cluster: Cluster::on_trial(scene.setup.1.clone(), mutant.and_then(flaw)),
            judged,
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
        let spelled_out = self.cluster.spelled_out(command);
        let mut panic = None;
        match caught(|| self.cluster.play(command)) {
            Ok(Err(Fault::Impossible(_))) => return,
            Ok(Err(Fault::Malformed(why))) => self.malformed = Some(format!("{command:?}: {why}")),
            Ok(Ok(())) => {}
            Err(violation) => panic = Some((Property::NoPanic, without_line(&violation.detail))),
        }
        self.played.push(spelled_out);
        let harms = self.cluster.judge.violations().iter();
        let mut all = harms
            .map(|(harm, detail)| (property(*harm), detail.clone()))
            .chain(panic.clone());
        let first = all.find(|(property, _)| self.judged.is_none_or(|judged| judged == *property));
        self.violation = first.map(|(property, detail)| Violation { property, detail });
        self.is_over = self.violation.is_some() || panic.is_some();
    }
}

/// The words of a panic with its file, but not its line: a story stays the same when something is written above an assertion.
fn without_line(panic: &str) -> String {
    let (place, words) = panic.split_once(": ").unwrap_or((panic, ""));
    format!("{}: {words}", place.rsplitn(3, ':').last().unwrap_or(place))
}

/// The stage's form of a mutant outside the core.
fn flaw(mutant: Mutant) -> Option<Flaw> {
    Some(match mutant {
        Mutant::AcknowledgeBeforeSync => Flaw::AcknowledgeBeforeSync,
        Mutant::SyncOffByOne => Flaw::SyncOffByOne,
        Mutant::ForgetPromise => Flaw::ForgetPromise,
        Mutant::ForgetVotes => Flaw::ForgetVotes,
        Mutant::LoseSynced => Flaw::LoseSynced,
        Mutant::Amnesia => Flaw::Amnesia,
        Mutant::ClaimFlushed => Flaw::ClaimFlushed,
        Mutant::ApplyTwice => Flaw::ApplyTwice,
        Mutant::SkipEntry => Flaw::SkipEntry,
        Mutant::ReadLocally => Flaw::ReadLocally,
        Mutant::UnknownIsRefused => Flaw::UnknownIsRefused,
        Mutant::RepeatApplied => Flaw::RepeatApplied,
        _ => return None,
    })
}

fn property(harm: Harm) -> Property {
    match harm {
        Harm::Agreement => Property::Agreement,
        Harm::Claims => Property::Claims,
        Harm::OneValue => Property::OneValue,
        Harm::PromisesGrow => Property::PromisesGrow,
        Harm::NoVoteBelow => Property::NoVoteBelow,
        Harm::ChosenStays => Property::ChosenStays,
        Harm::Membership => Property::Membership,
        Harm::Applied => Property::Applied,
        Harm::Acknowledged => Property::Acknowledged,
        Harm::OneEffect => Property::OneEffect,
        Harm::RealTime => Property::RealTime,
        Harm::Floor => Property::Floor,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scene_is_written_as_it_was_read() {
        let text = "> cluster 3 majority untimed\n> stand 1 2\n> deliver-one 1->2 Prepare\n> restart 2\n";
        assert_eq!(
            text.parse::<Scene>().map(|scene| scene.to_string()).as_deref(),
            Ok(text)
        );
    }

    #[test]
    fn a_line_that_is_not_of_the_language_is_refused() {
        for line in [
            "stand 1",
            "> stand",
            "> stand 9",
            "> dance 1",
            "> deliver-one 1-> Promise",
            "> crash",
        ] {
            assert!(
                format!("> cluster 3 majority\n{line}").parse::<Scene>().is_err(),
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
            assert!(text.parse::<Scene>().is_err(), "{text:?}");
        }
    }
}
