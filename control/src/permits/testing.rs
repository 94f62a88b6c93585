//! Builds views for the tests of permits and self-join.

use quorum::latency::RoundTrips;
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role};
use storage::machine::{Keyspace, MaintenancePermit, MaintenancePermits, PermitKind, PlacementRule};

use crate::view::{ClusterView, LogView};

/// The slot in which the permits of [`add_permit`] were granted.
pub(crate) const GRANTED: u64 = 5;

/// Returns a member in a zone of its own. A capital letter makes it a learner in the region with the small letter.
pub(crate) fn member(node: u64, region: char) -> Member {
    Member {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
        region: region.to_lowercase().to_string(),
        zone: format!("z{node}"),
        address: format!("h:{node}"),
        client_url: String::new(),
        role: if region.is_uppercase() {
            Role::Learner
        } else {
            Role::Voter
        },
    }
}

fn log(system: &str, members: Vec<Member>) -> LogView {
    let voting = members.iter().map(|member| member.node).collect();
    let proposal = Proposal {
        epoch: Epoch(1),
        alpha: 16,
        system: system.parse().expect("a quorum system"),
        members,
    };
    LogView {
        configurations: vec![Configuration::new(proposal).expect("safe")],
        voting: Some(voting),
        ..LogView::default()
    }
}

/// Returns a cluster with one running [`member`] for each letter of `regions`.
pub(crate) fn cluster(system: &str, regions: &str) -> ClusterView {
    let members = (1..).zip(regions.chars()).map(|(node, region)| member(node, region));
    ClusterView {
        default: log(system, members.collect()),
        keyspaces: Vec::new(),
        permits: MaintenancePermits::default(),
        round_trips: RoundTrips::default(),
        failed_links: Vec::new(),
    }
}

/// Adds the keyspace `orders`, placed in these regions.
pub(crate) fn with_orders(mut view: ClusterView, system: &str, regions: &str) -> ClusterView {
    let cluster = &view.default.configurations[0];
    let members = cluster
        .members()
        .iter()
        .filter(|member| regions.contains(&member.region));
    let mut log = log(system, members.cloned().collect());
    let mut row = Keyspace::new("orders".to_owned(), 7, String::new(), log.configurations[0].clone());
    row.record_disks(&log.configurations[0], cluster);
    row.set_placement(PlacementRule {
        regions: regions.chars().map(String::from).collect(),
        ..PlacementRule::default()
    });
    log.row = Some(row);
    view.keyspaces.push(log);
    view
}

pub(crate) fn delete_orders(view: &mut ClusterView) {
    view.keyspaces[0].voting = None;
    view.keyspaces[0].row.as_mut().expect("a keyspace").deleted = Some(1);
}

/// Removes the votes of these nodes from all logs, whose leaders keep responding.
pub(crate) fn without(view: &ClusterView, nodes: &[u64]) -> ClusterView {
    let mut view = view.clone();
    for voting in super::logs_mut(&mut view).filter_map(|log| log.voting.as_mut()) {
        voting.retain(|node| !nodes.contains(&node.0));
    }
    view
}

pub(crate) fn add_permit(view: &mut ClusterView, node: u64, kind: PermitKind) {
    let permit = MaintenancePermit {
        granted: GRANTED,
        seconds: 60,
        kind,
    };
    view.permits.nodes.insert(NodeId(node), permit);
    view.permits.version = GRANTED;
}
