//! Summarises each keyspace of a cluster from the status of its leader.

use std::collections::BTreeMap;
use std::time::Duration;

use settings::keyspace::DEFAULT;
use status::{Abstention, KeyspaceStatus, NodeStatus, RequestSummary};

use super::get::{get, parted};
use super::live::Live;
use super::now::Now;
use super::region;

/// The maximum number of keyspaces that are queried concurrently.
const AT_ONCE: usize = 16;

/// The summary of one keyspace: a row of the table in `synod status`.
#[derive(Debug, PartialEq)]
pub struct Line {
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
    pub condition: Condition,
    /// A description of the failures that the keyspace is guaranteed to survive.
    pub survives: String,
    /// Whether the leader's region can commit alone. Losing that region then loses the newest writes.
    pub decided_at_home: bool,
    /// How reads are served, if the keyspace has local reads.
    pub reads: Option<String>,
}

/// The health of a keyspace, ordered from best to worst.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// Writes work, and every reachable member votes.
    Sound,
    /// Writes work, but a reachable member does not vote.
    Weakened,
    /// Writes do not work.
    Stopped,
}

/// A node's report about a keyspace.
struct Word<'l> {
    endpoint: &'l str,
    node: &'l NodeStatus,
    shown: KeyspaceStatus,
}

/// Returns a summary of each keyspace. The result is empty if only `default` exists, or if the endpoints name a single
/// keyspace.
pub fn lines(live: &Live, timeout: Duration) -> Vec<Line> {
    let mut words: BTreeMap<String, Vec<Word<'_>>> = BTreeMap::new();
    for (endpoint, node, list) in ask(live, timeout) {
        for shown in list {
            let word = Word { endpoint, node, shown };
            words.entry(word.shown.name.clone()).or_default().push(word);
        }
    }
    words.retain(|_, words| words.iter().all(|word| word.shown.deleted.is_none()));
    if words.keys().all(|name| name == DEFAULT) {
        return Vec::new();
    }
    // `default` is listed first.
    let mut words: Vec<_> = words.into_iter().collect();
    words.sort_by_key(|(name, _)| name != DEFAULT);
    let mut lines = Vec::new();
    for some in words.chunks(AT_ONCE) {
        std::thread::scope(|scope| {
            let threads = some.iter();
            let threads = threads.map(|(name, words)| scope.spawn(move || summarize(name, words, timeout)));
            let threads: Vec<_> = threads.collect();
            lines.extend(threads.into_iter().filter_map(|thread| thread.join().ok()));
        });
    }
    lines
}

/// Fetches the list of keyspaces from every node, skipping nodes that return none.
fn ask(live: &Live, timeout: Duration) -> Vec<(&str, &NodeStatus, Vec<KeyspaceStatus>)> {
    std::thread::scope(|scope| {
        let whole = live.nodes.iter().filter(|(endpoint, _)| parted(endpoint).1.is_empty());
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

/// Summarises a keyspace from the status of its leader, or else of any node that serves it.
fn summarize(name: &str, words: &[Word<'_>], timeout: Duration) -> Line {
    let mut serving: Vec<&Word<'_>> = words.iter().filter(|word| word.shown.unserved.is_none()).collect();
    serving.sort_by_key(|word| word.shown.leader != Some(word.node.node));
    let told = serving.iter().find_map(|word| {
        let endpoint = match name {
            DEFAULT => word.endpoint.to_owned(),
            _ => format!("{}/keyspaces/{name}", word.endpoint),
        };
        let text = get(&endpoint, "/v1/status", timeout).ok()?;
        let status = serde_json::from_str::<NodeStatus>(&text).ok()?;
        Some((status, serde_json::from_str::<RequestSummary>(&text).ok()?))
    });
    let Some((mut status, recent)) = told else {
        let reason = words.iter().find_map(|word| word.shown.unserved.clone());
        return Line {
            name: name.to_owned(),
            home: words.first().map(|word| word.shown.home.clone()).unwrap_or_default(),
            leader: None,
            writes_per_second: None,
            state: reason.unwrap_or_else(|| "no node reports its status".to_owned()),
            condition: Condition::Stopped,
            survives: String::new(),
            decided_at_home: false,
            reads: None,
        };
    };
    // Older builds do not report a full disk to their leader.
    let full = words.iter().filter(|word| !word.node.disk.enough);
    status
        .abstaining
        .extend(full.map(|word| (word.node.node, Abstention::DiskFull)));
    let closed = words.iter().filter(|word| word.shown.unserved.is_some());
    let closed: Vec<&NodeStatus> = closed.map(|word| word.node).collect();
    let mut line = of(name, status, &recent, &closed);
    for word in words {
        if let Some(trouble) = &word.shown.snapshot_trouble {
            line.state += &format!("; {} CANNOT CATCH UP: {trouble}", word.node.name);
        }
    }
    line
}

/// Builds the summary from one node's status. `closed` lists the nodes that do not serve the keyspace.
fn of(name: &str, mut status: NodeStatus, recent: &RequestSummary, closed: &[&NodeStatus]) -> Line {
    let leader = status.leader.and_then(|leader| status.member(leader));
    let leader = leader.map(|leader| (leader.name.clone(), leader.region.clone()));
    let line = Line {
        name: name.to_owned(),
        home: status.home.clone(),
        leader,
        writes_per_second: Some(recent.writes_per_second),
        state: String::new(),
        condition: Condition::Stopped,
        survives: String::new(),
        decided_at_home: false,
        reads: status.reads_everywhere(),
    };
    status
        .abstaining
        .extend(closed.iter().map(|node| (node.node, Abstention::Unserved)));
    let live = match Live::of(vec![(name.to_owned(), status)], Vec::new()) {
        Ok(live) => live,
        Err(error) => {
            return Line {
                state: error.to_string(),
                ..line
            };
        }
    };
    let (now, newest) = (Now::of(&live), live.newest());
    let region = line.leader.as_ref().map(|(_, region)| region);
    Line {
        state: now.in_short(),
        condition: match now.no_writes {
            Some(_) => Condition::Stopped,
            None if now.abstentions().is_empty() => Condition::Sound,
            None => Condition::Weakened,
        },
        survives: now.survives(),
        decided_at_home: region.is_some_and(|region| region::decides(newest, region)),
        ..line
    }
}

#[cfg(test)]
mod tests {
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
            node,
            name: format!("n{node}"),
            region: region.to_owned(),
            connected: true,
            ..MemberStatus::default()
        });
        NodeStatus {
            node: 1,
            leader: Some(1),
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
    fn a_line_says_whether_writes_work_and_what_the_keyspace_does_not_survive() {
        let told = |status, closed: &[&NodeStatus]| of("orders", status, &RequestSummary::default(), closed);
        let line = told(status("counts 5/2"), &[]);
        let said = (line.state.as_str(), line.survives.as_str(), line.decided_at_home);
        assert_eq!(said, ("writes work", "any 1 node", true));
        let line = told(status("majority"), &[]);
        let said = (line.state.as_str(), line.survives.as_str(), line.decided_at_home);
        assert_eq!(said, ("writes work", "any 2 nodes, any 1 region", false));
        let full = NodeStatus {
            alarms: vec![NO_SPACE.to_owned()],
            store_quota_bytes: 7,
            ..status("majority")
        };
        assert_eq!(
            told(full, &[]).state,
            "WRITES DO NOT WORK (alarm NOSPACE: a store has reached storage.quota_bytes)"
        );
        let node = |node: u64| NodeStatus {
            node,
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
    fn a_line_names_the_home_and_the_leader() {
        let line = of("orders", status("majority"), &RequestSummary::default(), &[]);
        assert_eq!(line.home, "us");
        assert_eq!(line.leader, Some(("n1".to_owned(), "us".to_owned())));
    }
}
