//! Detects regions whose nodes form a phase-2 quorum on their own.

use quorum::Configuration;
use quorum::resilience::FailureDomain;

/// Returns a warning if, after the change, losing one region could lose acknowledged writes. Returns `None` if there is
/// no such risk or if it existed before. Also returns `None` if losing a node or a zone would be enough, because the
/// nodes reject such a change themselves (R7).
pub fn new_region_risk(before: &Configuration, after: &Configuration) -> Option<String> {
    let had_it = !before.hazards_of(FailureDomain::Region).is_empty() || !before.hazards().is_empty();
    if had_it || !after.hazards().is_empty() {
        return None;
    }
    let hazards: Vec<String> = after
        .hazards_of(FailureDomain::Region)
        .iter()
        .map(ToString::to_string)
        .collect();
    (!hazards.is_empty()).then(|| format!("{}. So one region could lose acknowledged writes", hazards.join("; ")))
}

/// Returns whether the nodes in `region` form a phase-2 quorum on their own, so that a leader there needs no vote from
/// another region.
pub fn commits_alone(configuration: &Configuration, region: &str) -> bool {
    let deciding = configuration.hazards_of(FailureDomain::Region);
    deciding.iter().any(|hazard| hazard.unit.name == region)
}
