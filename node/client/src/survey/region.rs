//! Regions that hold a phase 2 quorum alone.

use quorum::Configuration;
use quorum::resilience::Domain;

/// A sentence about the new risk of losing acknowledged writes with one region; `None` if there is no such risk, if the previous configuration
/// had it already, or if the loss of a node or a zone would be enough, which the nodes themselves refuse (R7).
pub fn newly_decisive(before: &Configuration, after: &Configuration) -> Option<String> {
    let had_it = !before.hazards_of(Domain::Region).is_empty() || !before.hazards().is_empty();
    if had_it || !after.hazards().is_empty() {
        return None;
    }
    let hazards: Vec<String> = after
        .hazards_of(Domain::Region)
        .iter()
        .map(ToString::to_string)
        .collect();
    (!hazards.is_empty()).then(|| format!("{}. So one region could lose acknowledged writes", hazards.join("; ")))
}

/// Whether this region alone holds a phase 2 quorum, so that a leader there needs no vote from elsewhere.
pub fn decides(configuration: &Configuration, region: &str) -> bool {
    let deciding = configuration.hazards_of(Domain::Region);
    deciding.iter().any(|hazard| hazard.unit.name == region)
}
