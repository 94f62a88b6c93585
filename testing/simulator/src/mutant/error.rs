//! The error of operations on the mutant catalogue and its files.

use std::io;

use crate::scenario::{ParseScenarioError, ParseSketchError};

/// An error from reading, writing or replaying the files that belong to the mutant catalogue.
#[derive(Debug, thiserror::Error)]
pub enum CatalogueError {
    /// A file cannot be read or written.
    #[error("{path}: {error}")]
    Io {
        /// The file, relative to the root of the repository.
        path: String,
        /// The cause.
        error: io::Error,
    },
    /// A line of `testing/simulator/mutants.csv` is malformed.
    #[error("testing/simulator/mutants.csv: {0:?} does not have the form name,seed,property,events")]
    InvalidSeedLine(String),
    /// A mutant's scenario file is malformed.
    #[error("testing/simulator/scenes/{mutant}.scene: {error}")]
    InvalidScenario {
        /// The name of the mutant.
        mutant: &'static str,
        /// The cause.
        error: ParseScenarioError,
    },
    /// A mutant's sketch is malformed.
    #[error("testing/simulator/sketches.txt, {mutant}: {error}")]
    InvalidSketch {
        /// The name of the mutant.
        mutant: &'static str,
        /// The cause.
        error: ParseSketchError,
    },
    /// The named mutant has no scenario file.
    #[error("mutant {0} has no scenario; search for one with `simulate mutants --search --only {0}`")]
    NoScenario(&'static str),
    /// The named mutant changes the core or the state machine, and this build does not include such mutants.
    #[error("mutant {0} is not in this build; build with `--features mutants`")]
    NotBuilt(&'static str),
    /// The scenario of the named mutant does not end with the result that the catalogue expects.
    #[error("the scenario of mutant {0} does not end with the expected result")]
    UnexpectedResult(&'static str),
    /// A mutant refers to a rule that the docs do not define.
    #[error("neither docs/internals/protocol.md nor docs/guarantees/watches.md defines rule {0}")]
    UnknownRule(&'static str),
}

impl CatalogueError {
    /// Returns a function that wraps an I/O error of the file at `path`.
    pub(super) fn io(path: impl Into<String>) -> impl FnOnce(io::Error) -> CatalogueError {
        let path = path.into();
        move |error| CatalogueError::Io { path, error }
    }
}
