//! The status of the other nodes.
//!
//! A node measures only its own round trips, and only a leader knows the voters of its commits. So the node reads `/v1/status` of the others, at
//! the addresses that commands use ([`client::survey::around`]). Every open console causes such requests, so answers are cached for a second.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use client::survey::around::guesses;
use client::survey::get::get;
use engine::metrics::LastCommit;
use quorum::{Member, NodeId};
use status::{NodeStatus, Summary};

/// Time for which answers are cached.
const FRESH: Duration = Duration::from_secs(1);
/// Timeout for a page that has answered before.
const PATIENCE: Duration = Duration::from_secs(2);
/// Pause before a page that was not found is tried again.
const PAUSE: Duration = Duration::from_secs(30);
/// Failures in a row after which a page that has answered before is looked for again: its node may have moved.
const FAILURES: u32 = 3;

/// The status from a node's page.
#[derive(Clone, Debug)]
pub(super) struct Page {
    /// Its address, `host:port`.
    pub(super) endpoint: String,
    pub(super) status: NodeStatus,
    pub(super) recent: Summary,
    pub(super) last_commit: Option<LastCommit>,
}

/// The address of a member's page.
#[derive(Clone, Debug)]
enum PageAddress {
    /// With the failures since its last answer.
    At(String, u32),
    NotFound(Instant),
}

impl PageAddress {
    /// After the page was asked for.
    fn after(before: Option<PageAddress>, page: Option<&Page>) -> PageAddress {
        match (page, before) {
            (Some(page), _) => PageAddress::At(page.endpoint.clone(), 0),
            (None, Some(PageAddress::At(known, failures))) if failures < FAILURES => {
                PageAddress::At(known, failures + 1)
            }
            (None, _) => PageAddress::NotFound(Instant::now()),
        }
    }
}

type Places = Arc<Mutex<BTreeMap<NodeId, PageAddress>>>;
type PeerPages = Arc<Vec<Page>>;

/// The pages of other nodes.
pub(super) struct Peers {
    /// The other nodes cannot be asked.
    alone: bool,
    places: Places,
    answers: Arc<tokio::sync::Mutex<Option<(Instant, PeerPages)>>>,
}

impl Peers {
    pub(super) fn new(alone: bool) -> Peers {
        Peers {
            alone,
            places: Places::default(),
            answers: Arc::default(),
        }
    }

    /// The status of all connected nodes; `endpoint` is this node's own.
    pub(super) async fn ask(&self, own: &Arc<NodeStatus>, endpoint: String) -> PeerPages {
        if self.alone {
            return PeerPages::default();
        }
        let mut answers = self.answers.clone().lock_owned().await;
        if let Some((at, known)) = &*answers
            && at.elapsed() < FRESH
        {
            return known.clone();
        }
        let (own, places) = (own.clone(), self.places.clone());
        // It continues if the client disconnects, so that the next client need not start again.
        let asked = tokio::spawn(async move {
            let asked = tokio::task::spawn_blocking(move || ask_all(&own, &endpoint, &places)).await;
            let asked = PeerPages::new(asked.unwrap_or_default());
            *answers = Some((Instant::now(), asked.clone()));
            asked
        });
        asked.await.unwrap_or_default()
    }
}

fn ask_all(own: &NodeStatus, endpoint: &str, places: &Places) -> Vec<Page> {
    let Some(newest) = own.newest() else { return Vec::new() };
    let members = &newest.configuration.members;
    let Some(me) = members.iter().find(|member| member.node.0 == own.node) else {
        return Vec::new();
    };
    let reached = |member: &&Member| {
        let known = own.member(member.node.0);
        member.node != me.node && known.is_some_and(|known| known.connected)
    };
    std::thread::scope(|scope| {
        let asked = members.iter().filter(reached).map(|member| {
            let find = move || {
                let place = places
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .get(&member.node)
                    .cloned();
                let candidates = match &place {
                    Some(PageAddress::NotFound(since)) if since.elapsed() < PAUSE => return None,
                    // The page has answered before, so it may only be slow.
                    Some(PageAddress::At(known, failures)) if *failures < FAILURES => vec![known.clone()],
                    _ => guesses(endpoint, me, member),
                };
                let page = candidates
                    .iter()
                    .find_map(|candidate| read(candidate, own.cluster_id, member.node));
                places
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .insert(member.node, PageAddress::after(place, page.as_ref()));
                page
            };
            std::thread::Builder::new().spawn_scoped(scope, find)
        });
        let asked: Vec<_> = asked.flatten().collect();
        asked
            .into_iter()
            .filter_map(|thread| thread.join().ok().flatten())
            .collect()
    })
}

/// The page at `endpoint`, if it belongs to this node of this cluster.
fn read(endpoint: &str, cluster: u64, node: NodeId) -> Option<Page> {
    let page = parse(endpoint, &get(endpoint, "/v1/status", PATIENCE).ok()?)?;
    (page.status.cluster_id == cluster && page.status.node == node.0).then_some(page)
}

fn parse(endpoint: &str, text: &str) -> Option<Page> {
    #[derive(serde::Deserialize)]
    struct More {
        #[serde(default)]
        last_commit: Option<LastCommit>,
    }
    let More { last_commit } = serde_json::from_str(text).ok()?;
    Some(Page {
        endpoint: endpoint.to_owned(),
        status: serde_json::from_str(text).ok()?,
        recent: serde_json::from_str(text).ok()?,
        last_commit,
    })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use status::{ConfigurationStatus, MemberStatus};

    use super::*;

    /// The status page of a node whose build does not tell the last commit.
    fn text(node: u64) -> String {
        let status = NodeStatus {
            node,
            ..NodeStatus::default()
        };
        let mut text = serde_json::to_value(status).expect("plain data");
        for (name, value) in [
            ("throughput_rps", 2.5),
            ("proposal_rejection_rate", 0.0),
            ("availability_pct", 100.0),
        ] {
            text[name] = value.into();
        }
        text["consensus_latency_ms"] = serde_json::Value::Null;
        text.to_string()
    }

    /// Serves it on a port of its own.
    fn serve(node: u64) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
        let port = listener.local_addr().expect("it is bound").port();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.expect("a client");
                let asked = BufReader::new(&stream)
                    .lines()
                    .map_while(Result::ok)
                    .any(|line| line.is_empty());
                assert!(asked, "a request");
                let answer = format!("HTTP/1.1 200 OK\r\n\r\n{}", text(node));
                stream.write_all(answer.as_bytes()).expect("it is read");
            }
        });
        port
    }

    #[test]
    fn a_page_of_a_build_that_tells_less_is_read() {
        let page = parse("h:1", &text(1)).expect("a page");
        assert_eq!((page.recent.throughput_rps, page.last_commit), (2.5, None));
        assert!(parse("h:1", "{}").is_none() && parse("h:1", "ok\n").is_none());
    }

    #[test]
    fn a_page_that_has_moved_is_found_again() {
        // Another node has got the old address.
        let (old, new) = (serve(3), serve(2));
        let mut members = "system = \"majority\"\n".to_owned();
        // A page has the port after that for peers.
        for (node, port) in [(1, 10), (2, new - 1)] {
            members += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"127.0.0.1:{port}\"\n"
            );
        }
        let own = NodeStatus {
            node: 1,
            members: vec![MemberStatus {
                node: 2,
                connected: true,
                ..MemberStatus::default()
            }],
            configurations: vec![ConfigurationStatus {
                from_slot: 1,
                configuration: toml::from_str(&members).expect("a proposal"),
            }],
            ..NodeStatus::default()
        };
        let known = PageAddress::At(format!("127.0.0.1:{old}"), 0);
        let places = Places::new(Mutex::new(BTreeMap::from([(NodeId(2), known)])));
        let ask = || ask_all(&own, "127.0.0.1:11", &places);
        for _ in 0..FAILURES {
            assert!(ask().is_empty());
        }
        let found = ask().pop().expect("its new address is the first guess");
        assert_eq!(found.endpoint, format!("127.0.0.1:{new}"));
    }
}
