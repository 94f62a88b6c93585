//! Info metrics that map the node numbers in other metrics to names and regions.
//!
//! Often each region has its own Prometheus, which does not scrape other regions. These metrics tell it the regions of
//! unreachable peers and of the leader, and the home region of the log.

use parking_lot::Mutex;
use prometheus::{IntGaugeVec, Registry};
use status::NodeStatus;

use super::gauges;

/// The label values of all series: the peers, the leader, and the home region.
type InfoLabels = (Vec<[String; 4]>, Option<[String; 2]>, Option<String>);

/// `synod_peer_info`, `synod_leader_info` and `synod_home_info`.
pub(super) struct InfoGauges {
    peers: IntGaugeVec,
    leader: IntGaugeVec,
    home: IntGaugeVec,
    shown: Mutex<InfoLabels>,
}

impl InfoGauges {
    pub(super) fn new(registry: &Registry) -> InfoGauges {
        InfoGauges {
            peers: gauges(
                registry,
                "synod_peer_info",
                "Name and region of a peer, and whether it is in this node's region or in another.",
                &["peer", "peer_name", "peer_region", "way"],
            ),
            leader: gauges(
                registry,
                "synod_leader_info",
                "Name and region of the leader that this node knows; no series while it knows none.",
                &["leader", "leader_region"],
            ),
            home: gauges(
                registry,
                "synod_home_info",
                "The home region of the keyspace; no series if it has none.",
                &["home"],
            ),
            shown: Mutex::default(),
        }
    }

    /// Updates the series from the current members.
    pub(super) fn update(&self, status: &NodeStatus) {
        let now = labels(status);
        let mut shown = self.shown.lock();
        // Reset the series only after a change, because a concurrent scrape could otherwise see a gap.
        if *shown == now {
            return;
        }
        self.peers.reset();
        for peer in &now.0 {
            self.peers.with_label_values(peer).set(1);
        }
        self.leader.reset();
        if let Some(leader) = &now.1 {
            self.leader.with_label_values(leader).set(1);
        }
        self.home.reset();
        if let Some(home) = &now.2 {
            self.home.with_label_values(&[home]).set(1);
        }
        *shown = now;
    }
}

fn labels(status: &NodeStatus) -> InfoLabels {
    let peers = status.members.iter().filter(|member| member.node != status.node);
    let peers = peers.map(|peer| {
        let way = if peer.region == status.region {
            "within"
        } else {
            "between"
        };
        [
            peer.node.to_string(),
            peer.name.clone(),
            peer.region.clone(),
            way.to_owned(),
        ]
    });
    let leader = (status.members.iter()).find(|member| Some(member.node) == status.leader);
    (
        peers.collect(),
        leader.map(|leader| [leader.name.clone(), leader.region.clone()]),
        (!status.home.is_empty()).then(|| status.home.clone()),
    )
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;
    use status::MemberStatus;

    use super::*;

    fn member(node: u64, region: &str) -> MemberStatus {
        MemberStatus {
            node: NodeId(node),
            name: format!("n{node}"),
            region: region.to_owned(),
            ..MemberStatus::default()
        }
    }

    #[test]
    fn peers_and_leader_are_named_as_long_as_they_are_known() {
        let registry = Registry::new();
        let names = InfoGauges::new(&registry);
        let text = || {
            prometheus::TextEncoder::new()
                .encode_to_string(&registry.gather())
                .unwrap()
        };
        let mut status = NodeStatus {
            node: NodeId(1),
            region: "us".to_owned(),
            leader: Some(NodeId(3)),
            members: vec![member(1, "us"), member(2, "us"), member(3, "eu")],
            ..NodeStatus::default()
        };
        names.update(&status);
        for series in [
            r#"synod_peer_info{peer="2",peer_name="n2",peer_region="us",way="within"} 1"#,
            r#"synod_peer_info{peer="3",peer_name="n3",peer_region="eu",way="between"} 1"#,
            r#"synod_leader_info{leader="n3",leader_region="eu"} 1"#,
        ] {
            assert!(text().contains(series), "{}", text());
        }
        assert!(
            !text().contains(r#"peer="1""#),
            "a node is not its own peer: {}",
            text()
        );

        status.leader = None;
        status.members.pop();
        names.update(&status);
        assert!(!text().contains("n3"), "{}", text());
        assert!(text().contains(r#"peer="2""#), "{}", text());
    }
}
