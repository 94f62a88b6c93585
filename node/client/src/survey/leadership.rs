//! Who leads a running keyspace and who would lead next, and the commands that move its leader for good.

use std::collections::{BTreeMap, BTreeSet};

use base::shell::option;
use control::leadership::MisplacedLeader;
use quorum::succession::Leadership;
use quorum::{Configuration, Member, NodeId};
use settings::keyspace::DEFAULT;

use super::cluster_status::ClusterStatus;

impl ClusterStatus {
    /// Returns the leader, the home region and each member's reluctance. A member that has not responded counts as
    /// healthy.
    #[must_use]
    pub fn leadership(&self) -> Leadership {
        let current = self.most_current();
        let led = self
            .nodes
            .iter()
            .map(|(_, status)| status)
            .filter(|status| status.leader.is_some());
        let led = led.max_by_key(|status| (status.ballot_round, status.leader == Some(status.node)));
        let leader = led.and_then(|status| status.leader);
        let mut leadership = Leadership::new(
            leader,
            &current.home,
            self.newest().members(),
            &self.reluctance_settings(),
        );
        let statuses = self.nodes.iter().map(|(_, status)| status);
        let statuses = statuses.filter(|status| !self.is_earlier_incarnation(status));
        (leadership.reluctance).extend(statuses.map(|status| (status.node, status.reluctance)));
        leadership
    }

    /// Returns the `reluctance` settings that are not 0.
    #[must_use]
    pub fn reluctance_settings(&self) -> BTreeMap<NodeId, u32> {
        let members = self.nodes.iter().flat_map(|(_, status)| &status.members);
        let reluctant = members.filter(|member| member.configured_reluctance > 0);
        (reluctant.map(|member| (member.node, member.configured_reluctance))).collect()
    }

    /// Returns a better region for the present leader under `configuration`, which need not be in force yet.
    #[must_use]
    pub fn find_misplaced_leader(&self, configuration: &Configuration) -> Option<MisplacedLeader> {
        let leader = self.leader()?;
        // A member that the change adds is going to be available.
        let is_available = |node: &NodeId| {
            let known = leader.member(*node);
            known.is_none_or(|member| member.connected && leader.abstention(*node).is_none())
        };
        let nodes = configuration.members().iter().map(|member| member.node);
        let available: BTreeSet<NodeId> = nodes.filter(is_available).collect();
        MisplacedLeader::find(configuration, leader.node, &leader.home, &available)
    }
}

/// Returns the command after which `keyspace` is led from `region`, also after the failback delay and after a failover.
/// Returns `None` if that is so already.
#[must_use]
pub fn leader_command(
    keyspace: &str,
    configuration: &Configuration,
    leadership: &Leadership,
    region: &str,
) -> Option<String> {
    let candidates = configuration.members().iter().filter(|member| member.role.leads());
    let (inside, outside): (Vec<&Member>, Vec<&Member>) = candidates.partition(|member| member.region == region);
    let reluctance = |member: &&Member| leadership.reluctance_of(member.node);
    let is_preferred = if leadership.home.is_empty() {
        (inside.iter()).all(|near| outside.iter().all(|far| reluctance(near) < reluctance(far)))
    } else {
        leadership.home == region
    };
    if !is_preferred {
        return Some(home_command(keyspace, region));
    }

    let is_there = inside.iter().any(|member| Some(member.node) == leadership.leader);
    let successor = inside.into_iter().min_by_key(reluctance).filter(|_| !is_there)?;
    Some(transfer_command(keyspace, successor.node))
}

/// Returns the command that makes `region` the home of `keyspace`.
#[must_use]
pub fn home_command(keyspace: &str, region: &str) -> String {
    let option = option("--home", region);
    format!("synod keyspace move {keyspace} {option}")
}

fn transfer_command(keyspace: &str, to: NodeId) -> String {
    match keyspace {
        DEFAULT => format!("synod move-leader --to {to}"),
        name => format!("synod move-leader --keyspace {name} --to {to}"),
    }
}

/// Returns the command that moves a misplaced leader to the favoured region.
#[must_use]
pub fn remedy(keyspace: &str, misplaced: &MisplacedLeader) -> String {
    if misplaced.is_home {
        transfer_command(keyspace, misplaced.successor)
    } else {
        home_command(keyspace, &misplaced.favoured)
    }
}

/// Describes a misplaced leader, and ends with the [`remedy`].
#[must_use]
pub fn describe(keyspace: &str, misplaced: &MisplacedLeader) -> String {
    format!(
        "the leader of {keyspace} is in {}, but the quorum system favours {}, where a commit waits for fewer regions. \
         Run: {}",
        misplaced.region,
        misplaced.favoured,
        remedy(keyspace, misplaced)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes 1 and 2 are in "us east", and node 3 is in "eu".
    fn command(keyspace: &str, leader: u64, home: &str, settings: [u32; 3]) -> Option<String> {
        let members = (1..).zip(["us east", "us east", "eu"]).map(|(node, region)| {
            let (name, address) = (format!("n{node}"), format!("h:{node}"));
            serde_json::json!({ "node": node, "name": name, "region": region, "address": address })
        });
        let proposal =
            serde_json::json!({ "epoch": 1, "alpha": 16, "system": "majority", "member": Vec::from_iter(members) });
        let configuration = Configuration::new(serde_json::from_value(proposal).expect("a proposal")).expect("safe");
        let settings = (1..).map(NodeId).zip(settings).collect();
        let leadership = Leadership::new(Some(NodeId(leader)), home, configuration.members(), &settings);
        leader_command(keyspace, &configuration, &leadership, "us east")
    }

    #[test]
    fn a_region_that_is_not_preferred_becomes_the_home_even_if_it_has_the_leader() {
        for (leader, home, settings) in [
            (1, "", [0, 0, 0]),
            (1, "", [0, 4, 2]),
            (1, "eu", [0, 0, 9]),
            (3, "", [4, 4, 0]),
        ] {
            assert_eq!(
                command("default", leader, home, settings).as_deref(),
                Some("synod keyspace move default --home 'us east'")
            );
        }
    }

    #[test]
    fn a_preferred_region_needs_at_most_a_transfer() {
        assert_eq!(command("default", 2, "", [0, 2, 6]), None);
        assert_eq!(command("orders", 2, "us east", [4, 4, 0]), None);
        assert_eq!(
            command("default", 3, "", [2, 0, 6]).as_deref(),
            Some("synod move-leader --to 2")
        );
        assert_eq!(
            command("orders", 3, "us east", [0, 0, 0]).as_deref(),
            Some("synod move-leader --keyspace orders --to 1")
        );
    }
}
