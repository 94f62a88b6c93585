//! Fetches the status of the other nodes for the console.
//!
//! A node measures only its own round-trip times, and only the leader knows the voters of its commits. So this node
//! reads `/v1/status` from its peers, at the same addresses that the CLI uses. Every open console causes such requests,
//! so the responses are cached for a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::admin_http::get;
use client::survey::discovery::guess_admin_endpoints;
use engine::metrics::LastCommit;
use parking_lot::Mutex;
use quorum::{Member, NodeId};
use status::{NodeStatus, RequestSummary};

/// How long the responses are cached.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// How long the response of a peer without a connection is shown.
const DISCONNECTED_MAX_AGE: Duration = Duration::from_secs(10);
/// The timeout for one status request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before searching again for an admin port that was not found.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
/// The number of consecutive failures after which a known admin port is searched for again, because its node may have
/// moved.
const MAX_FAILURES: u32 = 3;

/// The response of a node's `/v1/status`.
#[derive(Clone, Debug)]
pub(super) struct PeerStatus {
    /// The address of the node's admin port, as `host:port`.
    pub(super) endpoint: String,
    pub(super) status: NodeStatus,
    pub(super) recent: RequestSummary,
    pub(super) last_commit: Option<LastCommit>,
}

/// What is known about the address of a member's admin port.
#[derive(Clone, Debug)]
enum AdminAddress {
    /// The address, and the number of failures since its last response.
    At(String, u32),
    NotFound(Instant),
}

impl AdminAddress {
    /// Returns the updated address after a status request. `page` is the response, or `None` if the request failed.
    fn after(before: Option<AdminAddress>, page: Option<&PeerStatus>) -> AdminAddress {
        match (page, before) {
            (Some(page), _) => AdminAddress::At(page.endpoint.clone(), 0),
            (None, Some(AdminAddress::At(known, failures))) if failures < MAX_FAILURES => {
                AdminAddress::At(known, failures + 1)
            }
            (None, _) => AdminAddress::NotFound(Instant::now()),
        }
    }
}

type AdminAddresses = Arc<Mutex<BTreeMap<NodeId, AdminAddress>>>;
type PeerStatuses = Arc<Vec<PeerStatus>>;

/// The cached status of the other nodes.
#[derive(Default)]
pub(super) struct PeerStatusCache {
    places: AdminAddresses,
    answers: Arc<tokio::sync::Mutex<Option<(Instant, PeerStatuses)>>>,
    /// The addresses of the peers without a connection. The lock is held while they are asked.
    disconnected_places: Arc<tokio::sync::Mutex<AdminAddresses>>,
    disconnected_answers: Arc<Mutex<Option<(Instant, PeerStatuses)>>>,
}

impl PeerStatusCache {
    /// Returns the last known status of the peers that run although they are not connected. Most such peers are down,
    /// so they are asked in the background. Returns `None` until that has finished.
    pub(super) fn get_disconnected(&self, own: &Arc<NodeStatus>, endpoint: String) -> Option<PeerStatuses> {
        let answers = self.disconnected_answers.clone();
        let known = answers.lock().clone();
        let is_due = known.as_ref().is_none_or(|(at, _)| at.elapsed() >= CACHE_TTL);
        if is_due && let Ok(places) = self.disconnected_places.clone().try_lock_owned() {
            let own = own.clone();
            tokio::task::spawn_blocking(move || {
                let pages = fetch_all(&own, &endpoint, &places, false).into();
                *answers.lock() = Some((Instant::now(), pages));
            });
        }
        let recent = known.filter(|(at, _)| at.elapsed() < DISCONNECTED_MAX_AGE);
        recent.map(|(_, pages)| pages)
    }

    /// Returns the status of all connected peers. `endpoint` is the address of this node's admin port.
    pub(super) async fn get(&self, own: &Arc<NodeStatus>, endpoint: String) -> PeerStatuses {
        let mut answers = self.answers.clone().lock_owned().await;
        if let Some((at, known)) = &*answers
            && at.elapsed() < CACHE_TTL
        {
            return known.clone();
        }
        let (own, places) = (own.clone(), self.places.clone());
        // Spawn a task that continues if the client disconnects, so that the next client need not start over.
        let asked = tokio::spawn(async move {
            let asked = tokio::task::spawn_blocking(move || fetch_all(&own, &endpoint, &places, true)).await;
            let asked = PeerStatuses::new(asked.unwrap_or_default());
            *answers = Some((Instant::now(), asked.clone()));
            asked
        });
        asked.await.unwrap_or_default()
    }
}

/// Asks the peers that are `connected`, or those that are not.
fn fetch_all(own: &NodeStatus, endpoint: &str, places: &AdminAddresses, connected: bool) -> Vec<PeerStatus> {
    let Some(newest) = own.newest() else { return Vec::new() };
    let members = &newest.configuration.members;
    let Some(me) = members.iter().find(|member| member.node == own.node) else {
        return Vec::new();
    };
    let reached = |member: &&Member| {
        let known = own.member(member.node);
        member.node != me.node && known.is_some_and(|known| known.connected == connected)
    };
    std::thread::scope(|scope| {
        let asked = members.iter().filter(reached).map(|member| {
            let find = move || {
                let place = places.lock().get(&member.node).cloned();
                let candidates = match &place {
                    Some(AdminAddress::NotFound(since)) if since.elapsed() < SEARCH_INTERVAL => return None,
                    // This address has responded before, so the node may only be slow.
                    Some(AdminAddress::At(known, failures)) if *failures < MAX_FAILURES => vec![known.clone()],
                    _ => guess_admin_endpoints(endpoint, me, member),
                };
                let page = candidates
                    .iter()
                    .find_map(|candidate| read(candidate, own.cluster_id, member.node));
                places
                    .lock()
                    .insert(member.node, AdminAddress::after(place, page.as_ref()));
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

/// Fetches the status at `endpoint`. Returns `None` unless the response comes from `node` of `cluster`.
fn read(endpoint: &str, cluster: u64, node: NodeId) -> Option<PeerStatus> {
    let page = parse(endpoint, &get(endpoint, "/v1/status", REQUEST_TIMEOUT).ok()?)?;
    (page.status.cluster_id == cluster && page.status.node == node).then_some(page)
}

fn parse(endpoint: &str, text: &str) -> Option<PeerStatus> {
    #[derive(serde::Deserialize)]
    struct PeerStatusExtras {
        #[serde(default)]
        last_commit: Option<LastCommit>,
    }
    let PeerStatusExtras { last_commit } = serde_json::from_str(text).ok()?;
    Some(PeerStatus {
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

    /// Returns the status JSON of a node whose build does not report the last commit.
    fn text(node: u64) -> String {
        let status = NodeStatus {
            node: NodeId(node),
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

    /// Serves the status JSON of `node` on a new loopback port, and returns the port.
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
    fn a_status_without_the_optional_fields_is_parsed() {
        let page = parse("h:1", &text(1)).expect("a page");
        assert_eq!((page.recent.throughput_rps, page.last_commit), (2.5, None));
        assert!(parse("h:1", "{}").is_none() && parse("h:1", "ok\n").is_none());
    }

    #[test]
    fn an_admin_port_that_has_moved_is_found_again() {
        // Another node now has the old address.
        let (old, new) = (serve(3), serve(2));
        let mut members = "system = \"majority\"\n".to_owned();
        // The admin port is the one after the peer port.
        for (node, port) in [(1, 10), (2, new - 1)] {
            members += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"127.0.0.1:{port}\"\n"
            );
        }
        let own = NodeStatus {
            node: NodeId(1),
            members: vec![MemberStatus {
                node: NodeId(2),
                connected: true,
                ..MemberStatus::default()
            }],
            configurations: vec![ConfigurationStatus {
                from_slot: 1,
                configuration: toml::from_str(&members).expect("a proposal"),
            }],
            ..NodeStatus::default()
        };
        let known = AdminAddress::At(format!("127.0.0.1:{old}"), 0);
        let places = AdminAddresses::new(Mutex::new(BTreeMap::from([(NodeId(2), known)])));
        let ask = || fetch_all(&own, "127.0.0.1:11", &places, true);
        for _ in 0..MAX_FAILURES {
            assert!(ask().is_empty());
        }
        let found = ask().pop().expect("its new address is the first guess");
        assert_eq!(found.endpoint, format!("127.0.0.1:{new}"));
    }
}
