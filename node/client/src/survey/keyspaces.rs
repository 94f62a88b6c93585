//! Summarises each keyspace of a cluster from the verdict and the status of its leader.

use std::collections::BTreeMap;
use std::time::Duration;

use control::verdict::{Compliance, KeyspaceVerdict, State, Verdict};
use settings::keyspace::DEFAULT;
use status::{Abstention, BackupStatus, KeyspaceStatus, MigrationStatus, NodeStatus, RequestSummary};

use super::availability::{Availability, describe_tolerance};
use super::cluster_status::ClusterStatus;
use super::verdict::{CANNOT_ELECT, describe_abstentions, describe_writes};
use super::{placement, region};
use crate::admin_http::{get, split_keyspace};

/// The maximum number of keyspaces that are queried concurrently.
const MAX_CONCURRENT_QUERIES: usize = 16;

/// The note on a goal that the verdict finds unmet.
pub const GOAL_UNMET: &str = "NOT MET with the nodes' current labels and disks";

/// The summary of one keyspace: a row of the table in `synod status`.
#[derive(Debug, Default, PartialEq)]
pub struct KeyspaceSummary {
    /// The keyspace's name.
    pub name: String,
    /// The home region; empty if the keyspace has none.
    pub home: String,
    /// Name and region of the leader.
    pub leader: Option<(String, String)>,
    /// The write rate of all clients combined.
    pub writes_per_second: Option<f64>,
    /// A short description of whether writes work.
    pub state: String,
    /// The health of the keyspace.
    pub health: KeyspaceHealth,
    /// A description of the failures that the keyspace is guaranteed to survive.
    pub survives: String,
    /// Whether the leader's region can commit alone. Losing that region then loses the newest writes.
    pub commits_in_one_region: bool,
    /// How reads are served, if the keyspace has local reads.
    pub reads: Option<String>,
    /// The survival goal and what was done for it, if the keyspace has one.
    pub goal: Option<String>,
    /// The continuous backup, if it is enabled.
    pub backup: Option<BackupStatus>,
    /// The regions, the state of a move and the unerased copies, if the keyspace has a placement.
    pub placement: Option<String>,
    /// What keeps the leader from reaching the keyspace's members, placement or goal.
    pub blocker: Option<String>,
    /// The status of the leader, or else of another replica; `None` if no replica has sent one.
    pub status: Option<NodeStatus>,
    /// The keyspace's entry in the newest list of keyspaces.
    pub listing: KeyspaceStatus,
}

/// The health of a keyspace, ordered from best to worst.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyspaceHealth {
    /// Writes work, and every reachable member votes.
    Healthy,
    /// Writes work, but a reachable member does not vote.
    Degraded,
    /// Writes are not known to work.
    #[default]
    Unavailable,
}

/// A node's report about a keyspace.
struct KeyspaceReport<'l> {
    endpoint: &'l str,
    node: &'l NodeStatus,
    status: KeyspaceStatus,
}

/// A node's list of keyspaces, with the node's endpoint and its status of `default`.
pub type NodeListing<'l> = (&'l str, &'l NodeStatus, Vec<KeyspaceStatus>);

/// Returns the status of the keyspace with the given name at the node with the given endpoint.
pub type StatusSource<'s> = &'s dyn Fn(&str, &str) -> Option<(NodeStatus, RequestSummary)>;

/// Queries the nodes, and returns a summary of each keyspace. The result is empty if only `default` exists, or if the
/// endpoints name a single keyspace.
pub fn summarize_all(live: &ClusterStatus, verdict: Option<&Verdict>, timeout: Duration) -> Vec<KeyspaceSummary> {
    let fetch = &|name: &str, endpoint: &str| {
        let endpoint = match name {
            DEFAULT => endpoint.to_owned(),
            _ => format!("{endpoint}/keyspaces/{name}"),
        };
        let text = get(&endpoint, "/v1/status", timeout).ok()?;
        Some((serde_json::from_str(&text).ok()?, serde_json::from_str(&text).ok()?))
    };
    let mut summaries = Vec::new();
    for some in group_by_keyspace(fetch_lists(live, timeout)).chunks(MAX_CONCURRENT_QUERIES) {
        std::thread::scope(|scope| {
            let threads = some.iter();
            let threads = threads.map(|(name, reports)| scope.spawn(move || summarize(name, reports, verdict, fetch)));
            let threads: Vec<_> = threads.collect();
            summaries.extend(threads.into_iter().filter_map(|thread| thread.join().ok()));
        });
    }
    summaries
}

/// Like [`summarize_all`], for a caller that has the responses of the nodes already.
pub fn summarize_known(
    lists: Vec<NodeListing<'_>>,
    verdict: Option<&Verdict>,
    statuses: StatusSource<'_>,
) -> Vec<KeyspaceSummary> {
    let keyspaces = group_by_keyspace(lists).into_iter();
    Vec::from_iter(keyspaces.map(|(name, reports)| summarize(&name, &reports, verdict, statuses)))
}

/// Returns the reports about each keyspace that is not deleted, `default` first, or nothing if there is only `default`.
fn group_by_keyspace(lists: Vec<NodeListing<'_>>) -> Vec<(String, Vec<KeyspaceReport<'_>>)> {
    let mut reports: BTreeMap<String, Vec<KeyspaceReport<'_>>> = BTreeMap::new();
    for (endpoint, node, list) in lists {
        for status in list {
            let report = KeyspaceReport { endpoint, node, status };
            reports.entry(report.status.name.clone()).or_default().push(report);
        }
    }
    reports.retain(|_, reports| reports.iter().all(|report| report.status.deleted.is_none()));
    if reports.keys().all(|name| name == DEFAULT) {
        return Vec::new();
    }
    let mut reports = Vec::from_iter(reports);
    reports.sort_by_key(|(name, _)| name != DEFAULT);
    reports
}

/// Fetches the list of keyspaces from every node, skipping nodes that return none.
fn fetch_lists(live: &ClusterStatus, timeout: Duration) -> Vec<NodeListing<'_>> {
    std::thread::scope(|scope| {
        let whole = live
            .nodes
            .iter()
            .filter(|(endpoint, _)| split_keyspace(endpoint).1.is_empty());
        let threads = whole.map(|(endpoint, node)| {
            scope.spawn(move || {
                let list = get(endpoint, "/v1/keyspaces", timeout).ok()?;
                Some((endpoint.as_str(), node, serde_json::from_str(&list).ok()?))
            })
        });
        let threads: Vec<_> = threads.collect();
        let answers = threads.into_iter().filter_map(|thread| thread.join().ok().flatten());
        answers.collect()
    })
}

/// Summarises a keyspace. The nodes outside its regions count only if no node inside them has responded.
fn summarize(
    name: &str,
    reports: &[KeyspaceReport<'_>],
    verdict: Option<&Verdict>,
    statuses: StatusSource<'_>,
) -> KeyspaceSummary {
    let inside: Vec<_> = reports.iter().filter(|report| !report.status.remote).collect();
    let judged = verdict.and_then(|verdict| verdict.keyspace(name));
    let line = summarize_replicas(name, &inside, verdict.and_then(|verdict| verdict.only(name)), statuses);
    let line = line.unwrap_or_else(|| {
        let line = summary_from_listings(name, reports);
        match judged {
            Some(judged) => line.with_verdict(judged, None),
            None => line,
        }
    });
    let newest = reports.iter().max_by_key(|report| report.node.applied);
    let mut placement = newest.and_then(|report| describe_placement(&report.status, line.backup.is_some()));
    if let (Some(placement), Some(Compliance::Unknown)) = (&mut placement, judged.and_then(|judged| judged.erased)) {
        *placement += "; a node that was removed from the cluster may still have a copy";
    }
    let names_blocker = placement.is_some() && newest.is_some_and(|report| report.status.blocked);
    KeyspaceSummary {
        placement,
        listing: newest.map(|report| report.status.clone()).unwrap_or_default(),
        blocker: line.blocker.filter(|_| !names_blocker),
        ..line
    }
}

/// Describes the placement, and what an unfinished move has left to do. `is_archived` says whether the keyspace has a
/// continuous backup.
fn describe_placement(keyspace: &KeyspaceStatus, is_archived: bool) -> Option<String> {
    let mut text = placement::describe(keyspace)?;
    let is_restricted = !placement::regions_of(keyspace).is_empty();
    if is_archived && is_restricted && placement::backup_of(keyspace) == placement::CLUSTER_BACKUP {
        text += "; archived to the cluster's backup.url";
    }
    Some(match &keyspace.following {
        Some(changes) if keyspace.blocked => format!("{text}; BLOCKED: {changes}"),
        Some(changes) => format!("{text}; remaining: {changes}"),
        None => text,
    })
}

/// Builds the summary without the status of a replica, from the little that the nodes' lists of keyspaces say.
fn summary_from_listings(name: &str, reports: &[KeyspaceReport<'_>]) -> KeyspaceSummary {
    let best = reports.iter().max_by_key(|report| report.status.has_working_leader());
    let Some(report) = best else {
        return KeyspaceSummary::unavailable(name, "", "no node reports its status".to_owned());
    };
    let (shown, reporter) = (&report.status, &report.node.name);
    let (health, state) = match &shown.unserved {
        Some(reason) => (KeyspaceHealth::Unavailable, reason.as_str()),
        None if shown.has_working_leader() => (KeyspaceHealth::Healthy, "has a leader"),
        None => (KeyspaceHealth::Unavailable, "WRITES DO NOT WORK (no quorum)"),
    };
    let leader = shown.leader.and_then(|leader| report.node.member(leader));
    KeyspaceSummary {
        leader: leader.map(|leader| (leader.name.clone(), leader.region.clone())),
        health,
        ..KeyspaceSummary::unavailable(name, &shown.home, format!("{state}, according to {reporter}"))
    }
}

impl KeyspaceSummary {
    /// Returns the summary of a keyspace of which no details are known.
    fn unavailable(name: &str, home: &str, state: String) -> KeyspaceSummary {
        KeyspaceSummary {
            name: name.to_owned(),
            home: home.to_owned(),
            state,
            ..KeyspaceSummary::default()
        }
    }

    /// Fills in the columns that show the verdict.
    fn with_verdict(mut self, verdict: &KeyspaceVerdict, migration: Option<&MigrationStatus>) -> KeyspaceSummary {
        let abstentions = describe_abstentions(verdict);
        (self.health, self.survives) = match verdict.state {
            State::Working if abstentions.is_empty() => {
                (KeyspaceHealth::Healthy, describe_tolerance(verdict.tolerance))
            }
            State::Working => (KeyspaceHealth::Degraded, describe_tolerance(verdict.tolerance)),
            State::Unknown => (KeyspaceHealth::Unavailable, "unknown".to_owned()),
            State::Stopped => (KeyspaceHealth::Unavailable, "nothing".to_owned()),
        };
        let mut parts = vec![describe_writes(verdict, migration)];
        parts.extend((verdict.can_elect == Some(false)).then(|| CANNOT_ELECT.to_owned()));
        self.state = [parts, abstentions].concat().join("; ");
        if verdict.goal == Some(Compliance::Unmet) {
            self.goal = Some(self.goal.map_or(String::new(), |goal| goal + "; ") + GOAL_UNMET);
        }
        self
    }
}

/// Summarises a keyspace from the status of its leader, or else of any node that serves it.
fn summarize_replicas(
    name: &str,
    reports: &[&KeyspaceReport<'_>],
    verdict: Option<Verdict>,
    statuses: StatusSource<'_>,
) -> Option<KeyspaceSummary> {
    let mut serving: Vec<_> = reports
        .iter()
        .filter(|report| report.status.unserved.is_none())
        .collect();
    serving.sort_by_key(|report| report.status.leader != Some(report.node.node));
    let (status, recent) = serving.iter().find_map(|report| statuses(name, report.endpoint))?;
    let closed = reports.iter().filter(|report| report.status.unserved.is_some());
    let closed: Vec<&NodeStatus> = closed.map(|report| report.node).collect();
    let mut line = summary_from_status(name, status, &recent, &closed, verdict);
    for report in reports {
        if let Some(problem) = &report.status.snapshot_trouble {
            line.state += &format!("; {} CANNOT CATCH UP: {problem}", report.node.name);
        }
    }
    Some(line)
}

/// Builds the summary from one node's status. `closed` lists the nodes that do not serve the keyspace.
fn summary_from_status(
    name: &str,
    mut status: NodeStatus,
    recent: &RequestSummary,
    closed: &[&NodeStatus],
    verdict: Option<Verdict>,
) -> KeyspaceSummary {
    let leader = status.leader.and_then(|leader| status.member(leader));
    let leader = leader.map(|leader| (leader.name.clone(), leader.region.clone()));
    let line = KeyspaceSummary {
        leader,
        writes_per_second: Some(recent.writes_per_second),
        reads: status.reads_everywhere(),
        goal: status.describe_goal(),
        backup: status.backup.clone(),
        status: Some(status.clone()),
        blocker: status.blocker.as_ref().map(|blocker| blocker.describe(name)),
        ..KeyspaceSummary::unavailable(name, &status.home, String::new())
    };
    status
        .abstaining
        .extend(closed.iter().map(|node| (node.node, Abstention::Unserved)));
    let live = match ClusterStatus::from_statuses(vec![(name.to_owned(), status)], Vec::new()) {
        Ok(live) => live,
        Err(error) => {
            return KeyspaceSummary {
                state: error.to_string(),
                ..line
            };
        }
    };
    let (now, newest) = (Availability::new(&live, verdict), live.newest());
    let region = line.leader.as_ref().map(|(_, region)| region);
    KeyspaceSummary {
        commits_in_one_region: region.is_some_and(|region| region::commits_alone(newest, region)),
        ..line
    }
    .with_verdict(now.log(), live.most_current().take_over.as_ref())
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;
    use status::{ConfigurationStatus, MemberStatus, NO_SPACE};

    use super::*;

    /// A keyspace that node 1 leads from the region `us`.
    fn status(system: &str) -> NodeStatus {
        let mut text = format!("system = \"{system}\"\n");
        let regions = [(1, "us"), (2, "us"), (3, "eu"), (4, "eu"), (5, "ap"), (6, "ap")];
        for (node, region) in regions {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
            );
        }
        let members = regions.map(|(node, region)| MemberStatus {
            node: NodeId(node),
            name: format!("n{node}"),
            region: region.to_owned(),
            connected: true,
            ..MemberStatus::default()
        });
        NodeStatus {
            node: NodeId(1),
            leader: Some(NodeId(1)),
            healthy: true,
            home: "us".to_owned(),
            members: members.to_vec(),
            configurations: vec![ConfigurationStatus {
                from_slot: 1,
                configuration: toml::from_str(&text).expect("a proposal"),
            }],
            ..NodeStatus::default()
        }
    }

    #[test]
    fn a_summary_shows_availability_and_fault_tolerance() {
        let told = |status, closed: &[&NodeStatus]| {
            summary_from_status("orders", status, &RequestSummary::default(), closed, None)
        };
        let line = told(status("counts 5/2"), &[]);
        let actual = (line.state.as_str(), line.survives.as_str(), line.commits_in_one_region);
        assert_eq!(actual, ("writes work", "any 1 node", true));
        let line = told(status("majority"), &[]);
        let actual = (line.state.as_str(), line.survives.as_str(), line.commits_in_one_region);
        assert_eq!(actual, ("writes work", "any 2 nodes, any 1 region", false));
        let full = NodeStatus {
            alarms: vec![NO_SPACE.to_owned()],
            store_quota_bytes: 7,
            ..status("majority")
        };
        assert_eq!(
            told(full, &[]).state,
            "WRITES DO NOT WORK (alarm NOSPACE: a store has reached its size limit or storage.quota_bytes)"
        );
        let node = |node: u64| NodeStatus {
            node: NodeId(node),
            name: format!("n{node}"),
            ..NodeStatus::default()
        };
        // Node 7 is not a member.
        let line = told(status("majority"), &[&node(2), &node(7)]);
        assert_eq!(
            [line.state, line.survives],
            ["writes work; NOT SERVED by n2", "any 1 node"]
        );
    }

    #[test]
    fn a_summary_names_the_home_region_and_the_leader() {
        let line = summary_from_status("orders", status("majority"), &RequestSummary::default(), &[], None);
        assert_eq!(line.home, "us");
        assert_eq!(line.leader, Some(("n1".to_owned(), "us".to_owned())));
    }
}
