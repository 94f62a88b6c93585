//! The planner's input: nodes, round trips, clients, and the failures to tolerate.

use crate::local_reads::LocalReadModel;
use crate::resilience::FailureDomain;
use crate::succession::{Leadership, successors};
use crate::{Configuration, Member, NodeId, NodeSet};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

/// The nodes, round trips and requirements to plan for. Times are in microseconds.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    /// The members, with their regions, zones and roles.
    pub members: Vec<Member>,
    /// Every region that has members or clients.
    pub regions: Vec<String>,
    /// The round trips between all pairs of regions, indexed in the order of `regions`. The diagonal has the round trip
    /// between two nodes of the same region.
    pub round_trips: Vec<Vec<u64>>,
    /// The regions of the clients. If empty, the clients are spread evenly over all regions with voters.
    #[serde(default)]
    pub clients: Vec<ClientShare>,
    /// Percentage of reads among the requests.
    #[serde(default)]
    pub reads: u32,
    /// Whether the leader answers reads under a lease, without asking a quorum.
    #[serde(default)]
    pub leases: bool,
    /// The write load and the settings for local reads, if every node serves reads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub everywhere: Option<LocalReadModel>,
    /// The failures after which it must still be possible to elect a leader.
    pub electing: FailureCounts,
    /// The failures after which commits must still be possible.
    pub committing: FailureCounts,
    /// Maximum duration of a commit.
    #[serde(default)]
    pub commit_within: Option<u64>,
    /// The members' `reluctance` settings, which decide who leads if the home region is lost. The default is 0.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reluctance: BTreeMap<NodeId, u32>,
}

/// The clients of one region, and their share of the load.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientShare {
    /// The region.
    pub region: String,
    /// Their share of all requests, in any unit.
    pub share: u32,
}

/// How many nodes, zones or regions may fail, whichever ones they are.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FailureCounts {
    /// Nodes.
    pub nodes: u32,
    /// Zones.
    pub zones: u32,
    /// Regions.
    pub regions: u32,
}

impl FailureCounts {
    /// Returns the failures to tolerate by default: one node if there are at least three voters, and one region if the
    /// voters are in at least three regions.
    #[must_use]
    pub fn default_for(members: &[Member]) -> FailureCounts {
        let voters: Vec<&Member> = members.iter().filter(|member| member.role.votes()).collect();
        let mut regions: Vec<&str> = voters.iter().map(|member| member.region.as_str()).collect();
        regions.sort_unstable();
        regions.dedup();
        FailureCounts {
            nodes: u32::from(voters.len() >= 3),
            zones: 0,
            regions: u32::from(regions.len() >= 3),
        }
    }

    /// Returns the number of failed units in a failure domain.
    #[must_use]
    pub fn of(self, domain: FailureDomain) -> u32 {
        match domain {
            FailureDomain::Node => self.nodes,
            FailureDomain::Zone => self.zones,
            FailureDomain::Region => self.regions,
        }
    }

    /// Returns whether a system that survives `self` also survives `other`.
    #[must_use]
    pub fn covers(self, other: FailureCounts) -> bool {
        FailureDomain::ALL
            .iter()
            .all(|domain| self.of(*domain) >= other.of(*domain))
    }
}

pub(super) fn counted(count: u32, domain: FailureDomain) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {domain}{plural}")
}

impl fmt::Display for FailureCounts {
    /// Formats the counts, for example as `1 region and 2 nodes`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let there = FailureDomain::ALL
            .into_iter()
            .rev()
            .filter(|domain| self.of(*domain) > 0);
        let parts: Vec<String> = there.map(|domain| counted(self.of(domain), domain)).collect();
        f.write_str(if parts.is_empty() { "nothing" } else { "" })?;
        f.write_str(&parts.join(" and "))
    }
}

impl FromStr for FailureCounts {
    type Err = String;

    /// Reads `region`, `2 nodes`, `1 region, 2 nodes` and `nothing`.
    fn from_str(text: &str) -> Result<FailureCounts, String> {
        let mut losses = FailureCounts::default();
        if text.trim() == "nothing" {
            return Ok(losses);
        }
        for part in text.split(',').flat_map(|part| part.split(" and ")).map(str::trim) {
            let digits = part.find(|c: char| !c.is_ascii_digit()).unwrap_or(part.len());
            let (count, unit) = part.split_at(digits);
            let count = if count.is_empty() { Some(1) } else { count.parse().ok() };
            let slot = match unit.trim() {
                "node" | "nodes" => &mut losses.nodes,
                "zone" | "zones" => &mut losses.zones,
                "region" | "regions" => &mut losses.regions,
                _ => {
                    return Err(format!(
                        "\"{part}\" is not a valid failure count: write for example \"region\", \"2 nodes\" or \"1 region, 2 nodes\""
                    ));
                }
            };
            *slot = count
                .filter(|count| *count <= 64)
                .ok_or_else(|| format!("\"{part}\": the maximum is 64"))?;
        }
        Ok(losses)
    }
}

impl PlanRequest {
    /// Creates a request with the [default failures](FailureCounts::default_for) and write-only clients, spread evenly
    /// over the regions with voters.
    #[must_use]
    pub fn with_defaults(members: Vec<Member>, regions: Vec<String>, round_trips: Vec<Vec<u64>>) -> PlanRequest {
        let survive = FailureCounts::default_for(&members);
        PlanRequest {
            members,
            regions,
            round_trips,
            clients: Vec::new(),
            reads: 0,
            leases: false,
            everywhere: None,
            electing: survive,
            committing: survive,
            commit_within: None,
            reluctance: BTreeMap::new(),
        }
    }

    /// Returns the leadership that a plan assumes: `leader` leads, and its region is the home.
    #[must_use]
    pub fn leadership_under(&self, leader: NodeId) -> Leadership {
        let member = self.members.iter().find(|member| member.node == leader);
        let home = member.map_or("", |member| &member.region);
        Leadership::new(Some(leader), home, &self.members, &self.reluctance)
    }

    /// Returns the [`successors`] of the leader while the members in `gone` are down.
    pub(super) fn successors(&self, configuration: &Configuration, leadership: &Leadership, gone: NodeSet) -> Vec<u8> {
        let region = |member: &Member| self.region_index(&member.region);
        let lost = leadership
            .leader
            .and_then(|leader| configuration.member(leader))
            .map(region);
        successors(configuration, leadership, |index| {
            let own = region(&configuration.members()[usize::from(index)]);
            (!gone.contains(index)).then(|| lost.map_or(0, |lost| self.round_trips[own][lost]))
        })
    }

    /// If the voters are in exactly two regions, requires every commit to reach both, so that the loss of one loses no
    /// acknowledged write. Commits then cannot tolerate the loss of a region's only voter.
    #[must_use]
    pub fn with_two_site_durability(mut self) -> PlanRequest {
        let voters = |region: &String| {
            let members = self.members.iter();
            members
                .filter(|member| member.role.votes() && member.region == *region)
                .count()
        };
        let sizes: Vec<usize> = self.regions.iter().map(voters).filter(|size| *size > 0).collect();
        if sizes.len() == 2 {
            // A region can be a phase 1 quorum only if every phase 2 quorum has a node in it.
            self.electing.regions = 1;
            if sizes.contains(&1) {
                self.committing = FailureCounts::default();
            }
        }
        self
    }

    /// Returns why the request itself is invalid, if it is.
    pub(super) fn validation_error(&self) -> Option<String> {
        let regions = self.regions.len();
        if self.round_trips.len() != regions || self.round_trips.iter().any(|row| row.len() != regions) {
            return Some(format!(
                "there must be a round trip for each pair of the {regions} regions"
            ));
        }
        let named = self.members.iter().map(|member| &member.region);
        for region in named.chain(self.clients.iter().map(|clients| &clients.region)) {
            if !self.regions.contains(region) {
                return Some(format!("there are no round trips for region {region}"));
            }
        }
        if self.reads > 100 {
            return Some(format!("the share of reads is {} %, the maximum is 100", self.reads));
        }
        if !self.clients.is_empty() && self.clients.iter().all(|clients| clients.share == 0) {
            return Some(String::from("there are no clients: every share is 0"));
        }
        None
    }

    /// Returns the index of a region in the table of round trips.
    pub(super) fn region_index(&self, region: &str) -> usize {
        let found = self.regions.iter().position(|known| known == region);
        found.expect("the request's regions were validated")
    }

    /// Returns the index of each region with clients, and its share of the load.
    pub(super) fn demand(&self, configuration: &Configuration) -> Vec<(usize, u64)> {
        if self.clients.is_empty() {
            let units = configuration.units(FailureDomain::Region);
            return units.iter().map(|unit| (self.region_index(&unit.name), 1)).collect();
        }
        let there = self.clients.iter().filter(|clients| clients.share > 0);
        there
            .map(|clients| (self.region_index(&clients.region), u64::from(clients.share)))
            .collect()
    }
}
