//! The failures that the cluster says it survives: its verdict and its maintenance permits.
//!
//! The responses are parsed as a user's script would parse them. Nothing here knows about quorums.

use std::collections::BTreeSet;
use std::time::Duration;

use quorum::{Member, NodeId};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::codegen::http::Request;

use crate::cluster::{Cluster, request_json};

/// Longer than a node needs to give up on the leaders that it asks.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(25);

/// The response of `/v1/verdict`.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Verdict {
    pub(crate) state: State,
    pub(crate) summary: String,
    /// What all keyspaces survive.
    pub(crate) tolerance: Option<Tolerance>,
    pub(crate) keyspaces: Vec<KeyspaceVerdict>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct KeyspaceVerdict {
    pub(crate) name: String,
    pub(crate) state: State,
    pub(crate) tolerance: Option<Tolerance>,
    pub(crate) voting: BTreeSet<u64>,
    pub(crate) absent: Option<Vec<AbsentMember>>,
    erased: Option<String>,
}

impl KeyspaceVerdict {
    /// Returns whether all copies outside the keyspace's regions count as erased.
    pub(crate) fn is_erased(&self) -> bool {
        self.erased.as_deref() == Some("met")
    }
}

/// A member that is down or does not vote.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct AbsentMember {
    pub(crate) node: u64,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Working,
    Unknown,
    Stopped,
}

/// How many more domains of one kind may fail, whichever they are.
#[derive(Copy, Clone, Debug, Deserialize)]
pub(crate) struct Tolerance {
    nodes: usize,
    zones: usize,
    regions: usize,
}

/// A kind of failure domain.
#[derive(Copy, Clone, Debug)]
pub(crate) enum Domain {
    Node,
    Zone,
    Region,
}

impl Domain {
    pub(crate) const ALL: [Domain; 3] = [Domain::Node, Domain::Zone, Domain::Region];

    /// Returns the name of the member's domain.
    pub(crate) fn label(self, member: &Member) -> String {
        match self {
            Domain::Node => member.name.clone(),
            Domain::Zone => format!("{}/{}", member.region, member.zone),
            Domain::Region => member.region.clone(),
        }
    }

    /// Returns how many such domains may fail.
    pub(crate) fn count_in(self, tolerance: Option<Tolerance>) -> usize {
        tolerance.map_or(0, |tolerance| match self {
            Domain::Node => tolerance.nodes,
            Domain::Zone => tolerance.zones,
            Domain::Region => tolerance.regions,
        })
    }
}

impl Verdict {
    pub(crate) fn keyspace(&self, name: &str) -> Option<&KeyspaceVerdict> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == name)
    }

    pub(crate) fn is_working(&self, name: &str) -> bool {
        self.state == State::Working
            || self
                .keyspace(name)
                .is_some_and(|keyspace| keyspace.state == State::Working)
    }

    /// Returns how many failed domains a keyspace is promised to survive, by its own entry or by the overall tolerance.
    pub(crate) fn tolerated(&self, name: &str, domain: Domain) -> usize {
        let own = self.keyspace(name).and_then(|keyspace| keyspace.tolerance);
        domain.count_in(own).max(domain.count_in(self.tolerance))
    }

    /// Returns whether all keyspaces work, and may lose any node.
    pub(crate) fn tolerates_a_node(&self) -> bool {
        Domain::Node.count_in(self.tolerance) > 0
    }
}

/// A granted maintenance permit.
#[derive(Debug, Deserialize)]
pub(crate) struct Permit {
    /// The keyspaces that are not promised to survive.
    pub(crate) stops: Vec<String>,
}

impl Cluster {
    pub(crate) async fn verdict_at(&self, observer: NodeId) -> Option<Verdict> {
        let port = self.process(observer).member.http;
        request_json(port, Request::get("/v1/verdict"), String::new(), RESPONSE_TIMEOUT).await
    }

    /// Requests a permit that the cluster cannot revoke. Returns `None` unless it is granted.
    pub(crate) async fn request_permit(&self, observer: NodeId, node: NodeId, force: bool) -> Option<Permit> {
        let port = self.process(observer).member.http;
        let request = Request::post("/v1/maintenance").header("content-type", "application/json");
        let body = json!({ "node": node.to_string(), "seconds": 120, "taken": true, "force": force });
        request_json(port, request, body.to_string(), RESPONSE_TIMEOUT).await
    }

    /// Ends a running node's permit. If that fails, the permit expires.
    pub(crate) async fn end_permit(&self, node: NodeId) {
        let port = self.process(node).member.http;
        let request = Request::delete(format!("/v1/maintenance/{node}"));
        request_json::<Value>(port, request, String::new(), RESPONSE_TIMEOUT).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overall_tolerance_also_binds_keyspaces_that_the_verdict_omits() {
        let verdict: Verdict = serde_json::from_value(json!({
            "state": "working",
            "summary": "",
            "tolerance": { "nodes": 1, "zones": 1, "regions": 0 },
            "keyspaces": [{
                "name": "default",
                "state": "working",
                "tolerance": { "nodes": 2, "zones": 1, "regions": 1 },
                "voting": [1, 2, 3, 4, 5],
            }],
        }))
        .expect("a verdict");
        assert_eq!(
            Domain::ALL.map(|domain| verdict.tolerated("default", domain)),
            [2, 1, 1]
        );
        assert_eq!(Domain::ALL.map(|domain| verdict.tolerated("orders", domain)), [1, 1, 0]);
    }
}
