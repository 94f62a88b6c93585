//! Detects regions whose nodes form a phase-2 quorum on their own, and regions with almost the same name.

use base::text::trimmed;
use quorum::Configuration;
use quorum::resilience::FailureDomain;

/// Returns whether the nodes in `region` form a phase-2 quorum on their own, so that a leader there needs no vote from
/// another region.
pub fn commits_alone(configuration: &Configuration, region: &str) -> bool {
    let deciding = configuration.hazards_of(FailureDomain::Region);
    deciding.iter().any(|hazard| hazard.unit.name == region)
}

/// Returns a warning for each name that differs from an earlier one only in case or white space.
pub fn name_warnings<'a>(regions: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let (mut seen, mut warnings) = (Vec::<&str>::new(), Vec::new());
    for region in regions {
        if seen.contains(&region) {
            continue;
        }
        let is_alike = |other: &&&str| trimmed(other).to_lowercase() == trimmed(region).to_lowercase();
        if let Some(other) = seen.iter().find(is_alike) {
            warnings.push(format!(
                "the regions \"{other}\" and \"{region}\" count as different regions: if they are the same, spell \
                 them identically"
            ));
        }
        seen.push(region);
    }
    warnings
}
