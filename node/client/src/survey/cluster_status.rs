//! Collects the status of a running cluster's nodes.

use std::time::Duration;

use clap::Args;
use quorum::latency::RoundTrips;
use quorum::{Configuration, Member, NodeId};
use settings::normalize::host_and_port;
use settings::parse_duration;
use status::{NodeStatus, SystemChooser};
use thiserror::Error;

use super::discovery::guess_admin_endpoints;
use crate::admin_http::{RequestError, get, split_keyspace};
use crate::connection::TlsOptions;

/// The route of a node's status.
const STATUS_PATH: &str = "/v1/status";

/// The variable with the admin addresses of a cluster's nodes.
pub const ENDPOINTS_VARIABLE: &str = "SYNOD_ENDPOINTS";
/// The default address of the admin port.
pub const DEFAULT_ENDPOINT: &str = "127.0.0.1:7480";

/// The command-line options that select the nodes to query.
#[derive(Clone, Debug, Args)]
pub struct Endpoints {
    /// Admin addresses of nodes (listen.http), separated by commas or repeated. One is enough if the other nodes use
    /// the same ports
    #[arg(
        long = "endpoints",
        value_name = "HOST:PORT",
        env = ENDPOINTS_VARIABLE,
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT
    )]
    pub endpoints: Vec<String>,
    /// Timeout for each node
    #[arg(long, value_parser = parse_duration, default_value = "3s")]
    pub timeout: Duration,
    /// The TLS options.
    #[command(flatten)]
    pub trust: TlsOptions,
}

impl Endpoints {
    /// Queries all endpoints in parallel, and returns the unparsed status or the error for each.
    pub fn fetch_statuses(&self) -> Vec<(&str, Result<String, RequestError>)> {
        self.trust.install();
        std::thread::scope(|scope| {
            let threads = self
                .endpoints
                .iter()
                .map(|endpoint| scope.spawn(move || (endpoint.as_str(), get(endpoint, STATUS_PATH, self.timeout))));
            let threads: Vec<_> = threads.collect();
            threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
        })
    }

    /// Discovers the replicas of the keyspace that `outside` names, which is an endpoint of a node without a replica.
    /// Returns the endpoint and the status of each replica that responds.
    #[must_use]
    pub fn discover_replicas(&self, outside: &str) -> Vec<(String, NodeStatus)> {
        let with = |endpoints| Endpoints {
            endpoints,
            ..self.clone()
        };
        let (node, keyspace) = split_keyspace(outside);
        let Ok(cluster) = ClusterStatus::fetch_all(&with(vec![node.to_owned()])) else {
            return Vec::new();
        };
        let others = cluster.nodes[1..].iter();
        let others = with(others.map(|(node, _)| format!("{node}{keyspace}")).collect());
        let answers = others.fetch_statuses().into_iter();
        answers
            .filter_map(|(endpoint, answer)| Some((endpoint.to_owned(), serde_json::from_str(&answer.ok()?).ok()?)))
            .collect()
    }
}

/// The timeout for a guessed endpoint.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(1);

/// The combined status responses of a cluster's nodes.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    /// The endpoint and status of each node that responded.
    pub nodes: Vec<(String, NodeStatus)>,
    /// The error message for each endpoint that returned no status.
    pub failures: Vec<String>,
    /// The endpoints whose nodes are outside the keyspace's regions, and so have no status of it.
    pub outside: Vec<String>,
    newest: Configuration,
    newest_from: u64,
}

/// The responses of the nodes cannot be combined into the status of one cluster.
#[derive(Debug, Error)]
pub enum ClusterStatusError {
    /// No endpoint returned a status.
    #[error("no node responded: {}. Pass the admin port of a running node with --endpoints", failures.join("; "))]
    NoResponse {
        /// The error message for each endpoint.
        failures: Vec<String>,
    },
    /// Only nodes outside the keyspace's regions responded.
    #[error(
        "no node with a replica responded: {}. Pass the admin port of a node in the keyspace's regions with --endpoints",
        failures.join("; ")
    )]
    NoReplica {
        /// The error message for each endpoint.
        failures: Vec<String>,
    },
    /// The endpoints belong to different clusters.
    #[error(
        "{endpoint} belongs to cluster {cluster}, but the first endpoint to cluster {expected}: pass the nodes of one cluster"
    )]
    DifferentClusters {
        /// The endpoint that differs from the first.
        endpoint: String,
        /// The name of its cluster.
        cluster: String,
        /// The name of the first endpoint's cluster.
        expected: String,
    },
    /// No status contains a configuration.
    #[error("{endpoint} did not report its configuration")]
    MissingConfiguration {
        /// The first endpoint that responded.
        endpoint: String,
    },
    /// The newest configuration is invalid.
    #[error("{endpoint} has an invalid configuration: {faults}")]
    InvalidConfiguration {
        /// The first endpoint that responded.
        endpoint: String,
        /// The validation errors.
        faults: quorum::ConfigurationErrors,
    },
}

impl ClusterStatus {
    /// Queries the given endpoints in parallel. If they name a keyspace, and only nodes outside its regions respond, its
    /// replicas are discovered instead.
    pub fn fetch(endpoints: &Endpoints) -> Result<ClusterStatus, ClusterStatusError> {
        let (mut nodes, mut failures, mut outside) = (Vec::new(), Vec::new(), Vec::new());
        for (endpoint, answer) in endpoints.fetch_statuses() {
            if answer.as_ref().is_err_and(RequestError::is_placed_elsewhere) {
                outside.push(endpoint.to_owned());
            }
            match answer.map(|text| serde_json::from_str(&text)) {
                Ok(Ok(status)) => nodes.push((endpoint.to_owned(), status)),
                Ok(Err(_)) => failures.push(format!("{endpoint}: the response is not the status of a Synod node")),
                Err(error) => failures.push(error.to_string()),
            }
        }
        if let Some(first) = outside.first().filter(|_| nodes.is_empty()) {
            nodes = endpoints.discover_replicas(first);
            if nodes.is_empty() {
                return Err(ClusterStatusError::NoReplica { failures });
            }
        }
        let live = ClusterStatus::from_statuses(nodes, failures)?;
        Ok(ClusterStatus { outside, ..live })
    }

    /// Queries the given endpoints, and then all other members that can be discovered.
    pub fn fetch_all(endpoints: &Endpoints) -> Result<ClusterStatus, ClusterStatusError> {
        let mut live = ClusterStatus::fetch(endpoints)?;
        live.discover_members(endpoints.timeout);
        Ok(live)
    }

    /// Queries the members that have not responded yet, at their likely addresses.
    pub fn discover_members(&mut self, timeout: Duration) {
        let (cluster, patience) = (self.nodes[0].1.cluster_id, timeout.min(DISCOVERY_TIMEOUT));
        let guess_missing_endpoints = self.guess_missing_endpoints();
        let found: Vec<_> = std::thread::scope(|scope| {
            let fetch = |guess: String, node: NodeId| {
                let status: NodeStatus = serde_json::from_str(&get(&guess, STATUS_PATH, patience).ok()?).ok()?;
                // A node that has moved to this member's address is needed too, because only it reports the move.
                let is_wanted = status.node == node || status.address_error.is_some();
                (is_wanted && status.cluster_id == cluster).then_some((guess, status))
            };
            let threads = guess_missing_endpoints
                .into_iter()
                .map(|(guess, node)| scope.spawn(move || fetch(guess, node)));
            let threads: Vec<_> = threads.collect();
            let joined = threads.into_iter().filter_map(|thread| thread.join().ok().flatten());
            joined.collect()
        });
        for (endpoint, status) in found {
            if self.nodes.iter().all(|(_, known)| known.node != status.node) && !self.has_diverged(&status) {
                self.nodes.push((endpoint, status));
            }
        }
        // If the new responses yield no valid configuration, the previous one is kept.
        if let Ok((newest, from)) = newest(&self.nodes) {
            (self.newest, self.newest_from) = (newest, from);
        }
    }

    /// Returns whether a node runs on a disk that this cluster has replaced, but is still a member in a configuration
    /// that is no older. Such a node is left over from an abandoned recovery.
    fn has_diverged(&self, status: &NodeStatus) -> bool {
        let own = status.newest_members().iter().find(|member| member.node == status.node);
        let disks = own.zip(self.newest.member(status.node));
        let epoch = status.newest().map(|newest| newest.configuration.epoch);
        epoch >= Some(self.newest.epoch()) && disks.is_some_and(|(own, current)| own.incarnation < current.incarnation)
    }

    /// Returns the likely endpoints of the members that have not responded.
    fn guess_missing_endpoints(&self) -> Vec<(String, NodeId)> {
        let (endpoint, status) = &self.nodes[0];
        let (page, keyspace) = split_keyspace(endpoint);
        // If the first node uses TLS, the others are assumed to use it too.
        let scheme = page.find("://").map_or("", |end| &page[..end + 3]);
        let Some(own) = self.newest.member(status.node) else {
            return Vec::new();
        };
        let failures = self.missing_members().into_iter();
        failures
            .flat_map(|member| {
                guess_admin_endpoints(page, own, member)
                    .into_iter()
                    .map(|guess| (format!("{scheme}{guess}{keyspace}"), member.node))
            })
            .collect()
    }

    /// Returns the member that has not responded and most likely listens at `endpoint`, if there is exactly one.
    pub fn missing_member_at(&self, endpoint: &str) -> Option<NodeId> {
        fn address(endpoint: &str) -> &str {
            host_and_port(split_keyspace(endpoint).0)
        }
        let guesses = self.guess_missing_endpoints();
        let mut matching = guesses.iter().filter(|(guess, _)| address(guess) == address(endpoint));
        let (_, node) = matching.next()?;
        matching.all(|(_, other)| other == node).then_some(*node)
    }

    /// Returns the members that have not responded. They may be down, or listen at other addresses.
    pub fn missing_members(&self) -> Vec<&Member> {
        let heard = |member: &&Member| self.nodes.iter().any(|(_, status)| status.node == member.node);
        self.newest.members().iter().filter(|member| !heard(member)).collect()
    }

    /// Returns whether this status is from a process that was removed, although its node is a member again. Such a
    /// process runs on the data directory of the earlier membership.
    pub fn is_earlier_incarnation(&self, status: &NodeStatus) -> bool {
        let is_removed = status.may_stop.is_some_and(|epoch| epoch <= self.newest.epoch().0);
        is_removed && self.newest.member(status.node).is_some()
    }

    /// Returns the endpoints for later requests: the given ones and the discovered ones.
    pub fn known_endpoints(&self, named: &Endpoints) -> Endpoints {
        let mut known = named.clone();
        for (endpoint, _) in &self.nodes {
            if !known.endpoints.contains(endpoint) {
                known.endpoints.push(endpoint.clone());
            }
        }
        known
    }

    /// Combines status responses, and checks that they belong to one cluster.
    pub fn from_statuses(
        nodes: Vec<(String, NodeStatus)>,
        failures: Vec<String>,
    ) -> Result<ClusterStatus, ClusterStatusError> {
        let Some((_, first)) = nodes.first() else {
            return Err(ClusterStatusError::NoResponse { failures });
        };
        if let Some((endpoint, other)) = nodes.iter().find(|(_, status)| status.cluster_id != first.cluster_id) {
            return Err(ClusterStatusError::DifferentClusters {
                endpoint: endpoint.clone(),
                cluster: other.cluster.clone(),
                expected: first.cluster.clone(),
            });
        }
        let (newest, newest_from) = newest(&nodes)?;
        Ok(ClusterStatus {
            nodes,
            failures,
            outside: Vec::new(),
            newest,
            newest_from,
        })
    }

    /// Returns the newest configuration that any node knows. It may not be in force yet.
    pub fn newest(&self) -> &Configuration {
        &self.newest
    }

    /// Returns the previous configuration, unless it is retired.
    pub fn previous(&self) -> Option<Configuration> {
        let known = self.leader().or(self.nodes.first().map(|(_, status)| status))?;
        let previous = known.configurations.iter().rev().nth(1)?;
        Configuration::new(previous.configuration.clone()).ok()
    }

    /// Returns the first slot that the newest configuration governs.
    pub fn newest_from(&self) -> u64 {
        self.newest_from
    }

    /// Returns the leader's status, if it responded. If several nodes claim to lead, the highest ballot wins.
    pub fn leader(&self) -> Option<&NodeStatus> {
        let leading = self.nodes.iter().map(|(_, status)| status);
        leading
            .filter(|status| status.leader == Some(status.node))
            .max_by_key(|status| status.ballot_round)
    }

    /// Returns the leader's status, or else that of the node that has applied the most.
    pub fn most_current(&self) -> &NodeStatus {
        let statuses = self.nodes.iter().map(|(_, status)| status);
        let ahead = || statuses.rev().max_by_key(|status| status.applied);
        self.leader().or_else(ahead).unwrap_or(&self.nodes[0].1)
    }

    /// Returns what chooses the quorum system when the members change.
    pub fn system_chooser(&self) -> SystemChooser {
        SystemChooser {
            round_trips: self.round_trips(),
            ..self.most_current().system_chooser()
        }
    }

    /// Returns the highest slot that any node knows to be chosen.
    pub fn chosen(&self) -> u64 {
        let chosen = self
            .nodes
            .iter()
            .map(|(_, status)| status.known_chosen.max(status.chosen));
        chosen.max().unwrap_or(0)
    }

    /// Returns the round trips that the nodes have measured.
    pub fn round_trips(&self) -> RoundTrips {
        let mut round_trips = RoundTrips::default();
        for (_, status) in &self.nodes {
            status.record_round_trips(&mut round_trips);
        }
        round_trips
    }
}

/// Returns the newest configuration that any node knows, and the first slot that it governs.
fn newest(nodes: &[(String, NodeStatus)]) -> Result<(Configuration, u64), ClusterStatusError> {
    let known = nodes.iter().flat_map(|(_, status)| &status.configurations);
    let newest = known.max_by_key(|known| known.configuration.epoch).ok_or_else(|| {
        ClusterStatusError::MissingConfiguration {
            endpoint: nodes[0].0.clone(),
        }
    })?;
    let checked = Configuration::new(newest.configuration.clone()).map_err(|faults| {
        ClusterStatusError::InvalidConfiguration {
            endpoint: nodes[0].0.clone(),
            faults,
        }
    })?;
    Ok((checked, newest.from_slot))
}

#[cfg(test)]
mod tests {
    use quorum::{NodeId, Proposal};
    use status::{ConfigurationStatus, MemberStatus};

    use super::*;

    pub(crate) fn proposal(epoch: u64, regions: &[&str]) -> Proposal {
        let mut text = format!("epoch = {epoch}\nalpha = 16\n");
        for (index, region) in regions.iter().enumerate() {
            let node = index + 1;
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"{region}-{node}\"\nregion = \"{region}\"\naddress = \"h{node}:1\"\n"
            );
        }
        toml::from_str(&text).expect("a proposal")
    }

    fn status(node: u64, epoch: u64) -> NodeStatus {
        let configuration = proposal(epoch, &["us", "us", "eu"]);
        let members = configuration.members.iter().map(|member| MemberStatus {
            node: member.node,
            round_trip_ms: (member.node != NodeId(node)).then_some(7.5),
            ..MemberStatus::default()
        });
        NodeStatus {
            cluster_id: 5,
            node: NodeId(node),
            members: members.collect(),
            configurations: vec![ConfigurationStatus {
                from_slot: epoch * 10,
                configuration,
            }],
            ..NodeStatus::default()
        }
    }

    #[test]
    fn combines_the_newest_configuration_and_all_round_trips() {
        let mut leading = status(2, 4);
        leading.leader = Some(NodeId(2));
        let live =
            ClusterStatus::from_statuses(vec![("a".to_owned(), status(1, 3)), ("b".to_owned(), leading)], vec![])
                .expect("two answers");
        assert_eq!((live.newest().epoch().0, live.newest_from()), (4, 40));
        assert_eq!(live.leader().map(|status| status.node), Some(NodeId(2)));
        let members = live.newest().members();
        let round_trips = live.round_trips();
        assert_eq!(round_trips.between(&members[2], &members[0]), Some(7_500));
    }

    #[test]
    fn guessed_endpoints_keep_the_scheme_and_keyspace() {
        let named = "https://h1:7480/keyspaces/orders".to_owned();
        let live = ClusterStatus::from_statuses(vec![(named, status(1, 3))], vec![]).expect("an answer");
        let places = [2, 3].map(|node| (format!("https://h{node}:7480/keyspaces/orders"), NodeId(node)));
        assert_eq!(live.guess_missing_endpoints(), places);
        let members = ["h3:7480/keyspaces/orders", "h1:7480", "h3:7481"].map(|at| live.missing_member_at(at));
        assert_eq!(members, [Some(NodeId(3)), None, None]);
    }

    #[test]
    fn no_response_and_mixed_clusters_are_errors() {
        let nobody = ClusterStatus::from_statuses(vec![], vec!["x: refused".to_owned()])
            .expect_err("no node")
            .to_string();
        assert!(nobody.starts_with("no node responded: x: refused. Pass"), "{nobody}");
        let mut other = status(1, 1);
        other.cluster_id = 6;
        let mixed = vec![("a".to_owned(), status(1, 1)), ("b".to_owned(), other)];
        assert!(
            ClusterStatus::from_statuses(mixed, vec![])
                .expect_err("two clusters")
                .to_string()
                .starts_with("b belongs to cluster")
        );
    }
}
