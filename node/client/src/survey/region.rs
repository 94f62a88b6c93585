//! Detects regions whose nodes form a phase-2 quorum on their own.

use quorum::Configuration;
use quorum::resilience::FailureDomain;

/// Returns whether the nodes in `region` form a phase-2 quorum on their own, so that a leader there needs no vote from
/// another region.
pub fn commits_alone(configuration: &Configuration, region: &str) -> bool {
    let deciding = configuration.hazards_of(FailureDomain::Region);
    deciding.iter().any(|hazard| hazard.unit.name == region)
}
