//! Reads a quorum system as an administrator types it, for the commands and the console.

pub mod grid;
pub mod survival;

use quorum::{Configuration, ConfigurationError, ConfigurationErrors, Proposal, SpecError, SystemSpec};

/// The reason why a text is no quorum system for a set of members.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    /// The text cannot be parsed.
    #[error(transparent)]
    Syntax(#[from] SpecError),
    /// The members do not determine a grid.
    #[error(transparent)]
    Shape(#[from] grid::GridShapeError),
    /// The system is unsafe, or does not fit the members.
    #[error(transparent)]
    Invalid(#[from] ConfigurationErrors),
}

impl SystemError {
    /// Returns whether two quorums of the system do not intersect.
    #[must_use]
    pub fn is_unsafe(&self) -> bool {
        let is_disjoint = |error: &ConfigurationError| matches!(error, ConfigurationError::Disjoint { .. });
        matches!(self, SystemError::Invalid(errors) if errors.iter().any(is_disjoint))
    }
}

/// Replaces the quorum system of `configuration` with the one in `text`, and keeps its epoch.
pub fn replace_system(configuration: &Configuration, text: &str) -> Result<Configuration, SystemError> {
    let system = if grid::is_bare(text) {
        grid::choose(configuration)?
    } else {
        SystemSpec::read(text, configuration.members())?
    };
    let proposal = Proposal {
        system,
        ..configuration.proposal().clone()
    };
    Ok(Configuration::new(proposal)?)
}
