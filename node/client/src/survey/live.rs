//! Collects the status of a running cluster's nodes.

use std::time::Duration;

use clap::Args;
use quorum::latency::RoundTrips;
use quorum::{Configuration, Member, NodeId};
use settings::parse_duration;
use status::NodeStatus;

use super::around::guesses;
use super::get::{get, parted};
use crate::reach::Trust;

/// The page with a node's status.
const STATUS: &str = "/v1/status";

/// The given endpoints.
#[derive(Clone, Debug, Args)]
pub struct Endpoints {
    /// A node's HTTP address (listen.http), host:port; may be repeated. One is enough if the others are reached in the same way
    #[arg(
        long = "endpoint",
        value_name = "HOST:PORT",
        env = "SYNOD_ENDPOINTS",
        value_delimiter = ',',
        default_value = "127.0.0.1:7480"
    )]
    pub endpoints: Vec<String>,
    /// Timeout for each node
    #[arg(long, value_parser = parse_duration, default_value = "3s")]
    pub timeout: Duration,
    /// The authority and the certificate for TLS.
    #[command(flatten)]
    pub trust: Trust,
}

impl Endpoints {
    /// Reads all of them in parallel: the status of each as received, or the reason why there is none.
    pub fn ask(&self) -> Vec<(&str, Result<String, String>)> {
        self.trust.rule();
        std::thread::scope(|scope| {
            let threads = self
                .endpoints
                .iter()
                .map(|endpoint| scope.spawn(move || (endpoint.as_str(), get(endpoint, STATUS, self.timeout))));
            let threads: Vec<_> = threads.collect();
            threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
        })
    }
}

/// Timeout for members without a given endpoint.
const GUESS: Duration = Duration::from_secs(1);

/// The answers of the nodes.
#[derive(Clone, Debug)]
pub struct Live {
    /// Endpoint and status.
    pub nodes: Vec<(String, NodeStatus)>,
    /// The nodes that did not answer, and why.
    pub silent: Vec<String>,
    newest: Configuration,
    newest_from: u64,
}

impl Live {
    /// Reads all endpoints in parallel. The error is a sentence: no node answered, or they belong to different clusters.
    pub fn ask(whom: &Endpoints) -> Result<Live, String> {
        let (mut nodes, mut silent) = (Vec::new(), Vec::new());
        for (endpoint, answer) in whom.ask() {
            match answer.and_then(|text| status_in(endpoint, &text)) {
                Ok(status) => nodes.push((endpoint.to_owned(), status)),
                Err(reason) => silent.push(reason),
            }
        }
        Live::of(nodes, silent)
    }

    /// Reads all endpoints, and then all members of the cluster that are found.
    pub fn ask_all(whom: &Endpoints) -> Result<Live, String> {
        let mut live = Live::ask(whom)?;
        live.look_around(whom.timeout);
        Ok(live)
    }

    /// Reads the remaining members at their probable addresses.
    pub fn look_around(&mut self, timeout: Duration) {
        let (cluster, patience) = (self.nodes[0].1.cluster_id, timeout.min(GUESS));
        let missing = self.missing();
        let found: Vec<_> = std::thread::scope(|scope| {
            let ask = |guess: String, node: NodeId| {
                let status = status_in(&guess, &get(&guess, STATUS, patience).ok()?).ok()?;
                (status.node == node.0 && status.cluster_id == cluster).then_some((guess, status))
            };
            let threads = missing
                .into_iter()
                .map(|(guess, node)| scope.spawn(move || ask(guess, node)));
            let threads: Vec<_> = threads.collect();
            let joined = threads.into_iter().filter_map(|thread| thread.join().ok().flatten());
            joined.collect()
        });
        for (endpoint, status) in found {
            if self.nodes.iter().all(|(_, known)| known.node != status.node) {
                self.nodes.push((endpoint, status));
            }
        }
        // If no endpoint is left, the first one that answered is used.
        if let Ok((newest, from)) = newest(&self.nodes) {
            (self.newest, self.newest_from) = (newest, from);
        }
    }

    /// Members without an answer, each with its possible addresses.
    fn missing(&self) -> Vec<(String, NodeId)> {
        let (endpoint, status) = &self.nodes[0];
        let (page, keyspace) = parted(endpoint);
        // The others use TLS if this one does.
        let scheme = page.find("://").map_or("", |end| &page[..end + 3]);
        let Some(own) = self.newest.member(NodeId(status.node)) else {
            return Vec::new();
        };
        let silent = self.unheard().into_iter();
        silent
            .flat_map(|member| {
                guesses(page, own, member)
                    .into_iter()
                    .map(|guess| (format!("{scheme}{guess}{keyspace}"), member.node))
            })
            .collect()
    }

    /// Members without an answer: they may be down, or have other addresses.
    pub fn unheard(&self) -> Vec<&Member> {
        let heard = |member: &&Member| self.nodes.iter().any(|(_, status)| status.node == member.node.0);
        self.newest.members().iter().filter(|member| !heard(member)).collect()
    }

    /// The endpoints for later requests: the given ones, and those that were found.
    pub fn whom(&self, named: &Endpoints) -> Endpoints {
        let mut whom = named.clone();
        for (endpoint, _) in &self.nodes {
            if !whom.endpoints.contains(endpoint) {
                whom.endpoints.push(endpoint.clone());
            }
        }
        whom
    }

    /// Combines the answers.
    pub fn of(nodes: Vec<(String, NodeStatus)>, silent: Vec<String>) -> Result<Live, String> {
        let Some((_, first)) = nodes.first() else {
            return Err(format!(
                "no node answers: {}. Name the HTTP port of a running node with --endpoint",
                silent.join("; ")
            ));
        };
        if let Some((endpoint, other)) = nodes.iter().find(|(_, status)| status.cluster_id != first.cluster_id) {
            return Err(format!(
                "{endpoint} is of cluster {}, the first endpoint of cluster {}: ask the nodes of one cluster",
                other.cluster, first.cluster
            ));
        }
        let (newest, newest_from) = newest(&nodes)?;
        Ok(Live {
            nodes,
            silent,
            newest,
            newest_from,
        })
    }

    /// The newest configuration that any of them knows, which may not be in force yet.
    pub fn newest(&self) -> &Configuration {
        &self.newest
    }

    /// The configuration before it, as long as that is not retired.
    pub fn older(&self) -> Option<Configuration> {
        let known = self.leader().or(self.nodes.first().map(|(_, status)| status))?;
        let older = known.configurations.iter().rev().nth(1)?;
        Configuration::new(older.configuration.clone()).ok()
    }

    /// The first slot that it governs.
    pub fn newest_from(&self) -> u64 {
        self.newest_from
    }

    /// The leader's status, if it is among the answers: of several, the one with the highest ballot.
    pub fn leader(&self) -> Option<&NodeStatus> {
        let leading = self.nodes.iter().map(|(_, status)| status);
        leading
            .filter(|status| status.leader == Some(status.node))
            .max_by_key(|status| status.ballot_round)
    }

    /// The highest slot that any of them knows to be chosen.
    pub fn chosen(&self) -> u64 {
        let chosen = self
            .nodes
            .iter()
            .map(|(_, status)| status.known_chosen.max(status.chosen));
        chosen.max().unwrap_or(0)
    }

    /// The nodes' measured round trips.
    pub fn round_trips(&self) -> RoundTrips {
        let mut round_trips = RoundTrips::default();
        for (_, status) in &self.nodes {
            let proposals = status.configurations.iter().map(|known| &known.configuration);
            let known: Vec<_> = proposals.flat_map(|proposal| &proposal.members).collect();
            let find = |node| known.iter().rev().find(|member| member.node.0 == node);
            let Some(from) = find(status.node) else { continue };
            for measured in &status.members {
                if let (Some(to), Some(millis)) = (find(measured.node), measured.round_trip_ms) {
                    round_trips.note(from, to, (millis * 1000.0) as u64);
                }
            }
        }
        round_trips
    }
}

/// The newest configuration that any of them knows, and the first slot that it governs.
fn newest(nodes: &[(String, NodeStatus)]) -> Result<(Configuration, u64), String> {
    let known = nodes.iter().flat_map(|(_, status)| &status.configurations);
    let newest = known
        .max_by_key(|known| known.configuration.epoch)
        .ok_or_else(|| format!("{} does not say which configuration it has", nodes[0].0))?;
    let checked = Configuration::new(newest.configuration.clone())
        .map_err(|faults| format!("{} has an invalid configuration: {faults}", nodes[0].0))?;
    Ok((checked, newest.from_slot))
}

fn status_in(endpoint: &str, text: &str) -> Result<NodeStatus, String> {
    serde_json::from_str(text).map_err(|_| format!("{endpoint}: the answer is not a status of synod"))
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
            node: member.node.0,
            round_trip_ms: (member.node != NodeId(node)).then_some(7.5),
            ..MemberStatus::default()
        });
        NodeStatus {
            cluster_id: 5,
            node,
            members: members.collect(),
            configurations: vec![ConfigurationStatus {
                from_slot: epoch * 10,
                configuration,
            }],
            ..NodeStatus::default()
        }
    }

    #[test]
    fn the_newest_configuration_counts_and_what_each_has_measured() {
        let mut leading = status(2, 4);
        leading.leader = Some(2);
        let live =
            Live::of(vec![("a".to_owned(), status(1, 3)), ("b".to_owned(), leading)], vec![]).expect("two answers");
        assert_eq!((live.newest().epoch().0, live.newest_from()), (4, 40));
        assert_eq!(live.leader().map(|status| status.node), Some(2));
        let members = live.newest().members();
        let round_trips = live.round_trips();
        assert_eq!(round_trips.between(&members[2], &members[0]), Some(7_500));
    }

    #[test]
    fn the_other_members_are_asked_with_scheme_and_keyspace_of_the_named_one() {
        let named = "https://h1:7480/keyspaces/orders".to_owned();
        let live = Live::of(vec![(named, status(1, 3))], vec![]).expect("an answer");
        let places = [2, 3].map(|node| (format!("https://h{node}:7480/keyspaces/orders"), NodeId(node)));
        assert_eq!(live.missing(), places);
    }

    #[test]
    fn silence_and_strangers_are_told() {
        let nobody = Live::of(vec![], vec!["x: refused".to_owned()]).expect_err("no node");
        assert!(nobody.starts_with("no node answers: x: refused. Name"), "{nobody}");
        let mut other = status(1, 1);
        other.cluster_id = 6;
        let mixed = vec![("a".to_owned(), status(1, 1)), ("b".to_owned(), other)];
        assert!(
            Live::of(mixed, vec![])
                .expect_err("two clusters")
                .starts_with("b is of cluster")
        );
    }
}
