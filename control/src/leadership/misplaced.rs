//! Whether a log is led from a region that its quorum system puts at a disadvantage.
//!
//! A system favours the regions from which a commit must reach the fewest other regions. Round trips play no part, so
//! the result does not change with measurements, and a system that treats all regions alike favours none.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Configuration, NodeId, NodeSet, QuorumSystem};
use serde::{Deserialize, Serialize};

/// Commits that need at least this many other regions count as equally slow. This bounds the search.
const MAX_OTHER_REGIONS: usize = 3;

/// A leader outside the regions that its quorum system favours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MisplacedLeader {
    /// The leader's region.
    pub region: String,
    /// The region in which commits would need fewer other regions.
    pub favoured: String,
    /// A member in that region that can lead.
    pub successor: NodeId,
    /// Whether that region is the home already, so that only the leader has to move.
    pub is_home: bool,
}

impl MisplacedLeader {
    /// Returns a better region for `leader`, if there is one both with all members and with only the `available` ones.
    /// Among equally good regions, it prefers `home`.
    #[must_use]
    pub fn find(
        configuration: &Configuration,
        leader: NodeId,
        home: &str,
        available: &BTreeSet<NodeId>,
    ) -> Option<MisplacedLeader> {
        let member = |index: u8| &configuration.members()[usize::from(index)];
        let all = configuration.universe();
        let up: NodeSet = all.iter().filter(|it| available.contains(&member(*it).node)).collect();
        let needs = |region: &str| [up, all].map(|voters| count_other_regions(configuration, region, voters));

        let region = &configuration.member(leader)?.region;
        let present = needs(region);
        if present[1] == 0 {
            return None;
        }

        let mut first_in_region = BTreeMap::new();
        for successor in (configuration.leaders() & up).iter().map(member) {
            first_in_region.entry(&successor.region).or_insert(successor);
        }
        let (_, successor) = (first_in_region.into_values())
            .map(|successor| (needs(&successor.region), successor))
            .filter(|(needs, _)| needs[0] < present[0] && needs[1] < present[1])
            .min_by_key(|(needs, successor)| (*needs, successor.region != home, successor.node))?;
        Some(MisplacedLeader {
            region: region.clone(),
            favoured: successor.region.clone(),
            successor: successor.node,
            is_home: successor.region == home,
        })
    }
}

/// Returns how many other regions a leader in `region` must reach to commit with `voters`.
fn count_other_regions(configuration: &Configuration, region: &str, voters: NodeSet) -> usize {
    let mut regions: BTreeMap<&str, NodeSet> = BTreeMap::new();
    for index in voters {
        let member = &configuration.members()[usize::from(index)];
        regions.entry(&member.region).or_default().extend([index]);
    }
    let own = regions.remove(region).unwrap_or_default();
    let others = Vec::from_iter(regions.into_values());
    (0..MAX_OTHER_REGIONS)
        .find(|count| commits_with(configuration, own, &others, *count))
        .unwrap_or(MAX_OTHER_REGIONS)
}

/// Returns whether `reached` and at most `count` of the `regions` contain a phase 2 quorum.
fn commits_with(configuration: &Configuration, reached: NodeSet, regions: &[NodeSet], count: usize) -> bool {
    let with = |next: usize| commits_with(configuration, reached | regions[next], &regions[next + 1..], count - 1);
    configuration.is_phase2_quorum(reached) || (count > 0 && (0..regions.len()).any(with))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEIGHTED: &str = "weighted 4/4 of (1=2, 2=2, 3, 4, 5)";

    /// Nodes 1 and 2 are in "us", 3 and 4 in "eu", and 5 in "ap".
    fn find(system: &str, leader: u64, home: &str, down: &[u64]) -> Option<(String, u64, bool)> {
        let mut text = format!("epoch = 1\nalpha = 16\nsystem = \"{system}\"\n");
        for (node, region) in (1..).zip(["us", "us", "eu", "eu", "ap"]) {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
            );
        }
        let configuration = Configuration::new(toml::from_str(&text).expect("a proposal")).expect("safe");
        let available = (1..=5).filter(|node| !down.contains(node)).map(NodeId).collect();
        let found = MisplacedLeader::find(&configuration, NodeId(leader), home, &available)?;
        Some((found.favoured, found.successor.0, found.is_home))
    }

    #[test]
    fn a_region_that_commits_alone_is_favoured() {
        assert_eq!(find(WEIGHTED, 3, "", &[]), Some(("us".to_owned(), 1, false)));
        assert_eq!(find(WEIGHTED, 5, "us", &[]), Some(("us".to_owned(), 1, true)));
        assert_eq!(find(WEIGHTED, 2, "eu", &[]), None);
    }

    #[test]
    fn the_home_is_preferred_among_favoured_regions() {
        assert_eq!(find("counts 4/2", 5, "eu", &[]), Some(("eu".to_owned(), 3, true)));
        assert_eq!(find("counts 4/2", 3, "us", &[]), None);
    }

    #[test]
    fn a_region_is_not_favoured_while_it_lacks_the_nodes() {
        assert_eq!(find(WEIGHTED, 3, "us", &[1]), None);
        assert_eq!(find("counts 4/2", 5, "us", &[2]), Some(("eu".to_owned(), 3, false)));
    }

    #[test]
    fn a_system_that_treats_the_regions_alike_favours_none_whatever_is_down() {
        for system in ["majority", "2 of (any@us, any@eu, any@ap)"] {
            for (leader, down) in (1..=5).flat_map(|leader| (0..=5).map(move |down| (leader, down))) {
                assert_eq!(find(system, leader, "", &[down]), None, "{system}, {leader}, {down}");
            }
        }
    }
}
