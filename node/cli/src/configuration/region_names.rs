//! Warns of region names that differ only in case or white space. Quorum systems treat them as separate regions, and so
//! overstate what the cluster survives.

pub(crate) use client::survey::region::name_warnings as warnings;
use quorum::Configuration;

/// Returns the regions of all members, including learners.
pub(crate) fn of(configuration: &Configuration) -> impl Iterator<Item = &str> {
    configuration.members().iter().map(|member| member.region.as_str())
}

/// Returns the warnings for a change. One that only corrects a spelling to that of other members has none.
pub(crate) fn warnings_of_change(before: &Configuration, after: &Configuration) -> Vec<String> {
    let has_new_region = of(after).any(|region| of(before).all(|known| known != region));
    warnings(of(before).filter(|_| has_new_region).chain(of(after)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::testing::cluster;

    #[test]
    fn a_change_warns_unless_it_corrects_the_spelling() {
        for (before, after, count) in [
            ("us eu ap", "us eu ap US?", 1),
            ("us eu ap", "US eu ap", 1),
            ("us eu ap US? US?", "us eu ap US US", 1),
            ("us eu ap US?", "us eu ap us?", 0),
            ("us eu ap", "us eu ap sa", 0),
        ] {
            let found = warnings_of_change(&cluster("majority", before), &cluster("majority", after));
            assert_eq!(found.len(), count, "{before} to {after}: {found:?}");
            assert!(found.iter().all(|text| text.contains("\"us\" and \"US\"")), "{found:?}");
        }
    }
}
