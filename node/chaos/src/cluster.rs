//! The processes of one cluster, the relay between them, and their status.

use std::fmt::Write;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cli::certs::Authority;
use quorum::NodeId;
use relay::Relay;
use serde::de::DeserializeOwned;
use simulator::random::{Concern, Random};
use status::{KeyspaceStatus, NodeStatus, Role};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use transport::Identity;

use crate::plan::{CLUSTER, KEYSPACE, MIGRATED, Plan, TENANTS};
use crate::process::Starter;
use crate::seat::{Seat, State, first_port, free_ports, own_environment};

const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// Time for a cluster to elect its first leader on a busy machine.
const FIRST_LEADER: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(50);

/// Dropping it ends the processes.
pub(crate) struct Cluster {
    pub(crate) plan: Plan,
    pub(crate) folder: PathBuf,
    pub(crate) synod: PathBuf,
    pub(crate) relay: Relay,
    seats: Vec<Mutex<Seat>>,
    // Last: when its thread ends, the kernel kills what is left.
    starter: Starter,
}

impl Cluster {
    /// Writes certificates and settings, opens the links, starts the founders.
    pub(crate) fn start(plan: Plan, folder: &Path, synod: &Path) -> Result<Cluster, String> {
        let sentence = |error: std::io::Error| error.to_string();
        let relay = Relay::start().map_err(sentence)?;
        let starter = Starter::new().map_err(sentence)?;
        let mut port = first_port();
        let mut ports = Vec::new();
        for _ in plan.nodes() {
            ports.push(free_ports(&mut port)?);
        }
        certify(&plan, folder)?;
        let mut seats = Vec::new();
        let mut random = Random::new(plan.seed, Concern::Clock);
        for (node, own) in plan.nodes().zip(&ports) {
            let settings = folder.join(format!("n{node}.toml"));
            let clock_rate = plan.clock_rate(&mut random);
            let mut seat = Seat::new(node, *own, settings, clock_rate);
            seat.self_join = node.0 <= plan.founders;
            seats.push(seat);
        }
        for (node, seat) in plan.nodes().zip(&seats) {
            let text = settings(&plan, &relay, seat, &seats)?;
            let path = folder.join(format!("n{node}.toml"));
            fs::write(&path, text).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        }
        let cluster = Cluster {
            plan,
            folder: folder.to_owned(),
            synod: synod.to_owned(),
            relay,
            seats: seats.into_iter().map(Mutex::new).collect(),
            starter,
        };
        for node in 1..=cluster.plan.founders {
            cluster.boot(NodeId(node), true, None)?;
        }
        Ok(cluster)
    }

    pub(crate) fn seat(&self, node: NodeId) -> MutexGuard<'_, Seat> {
        let place = node.0 as usize - 1;
        self.seats[place].lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn starter(&self) -> &Starter {
        &self.starter
    }

    /// Starts a node's process.
    pub(crate) fn boot(&self, node: NodeId, bootstrap: bool, sync_delay: Option<Duration>) -> Result<(), String> {
        self.seat(node).start(&self.starter, &self.synod, bootstrap, sync_delay)
    }

    /// Starts the process of a node that is down; nothing if another member has taken the seat.
    pub(crate) fn restart(&self, node: NodeId, sync_delay: Option<Duration>) -> Result<(), String> {
        let mut seat = self.seat(node);
        if seat.state != State::Down {
            return Ok(());
        }
        seat.start(&self.starter, &self.synod, false, sync_delay)
    }

    /// All nodes in one of these states.
    pub(crate) fn nodes_in(&self, states: &[State]) -> Vec<NodeId> {
        let nodes = self.plan.nodes();
        nodes.filter(|node| states.contains(&self.seat(*node).state)).collect()
    }

    /// The ports of all nodes that may listen.
    pub(crate) fn http_ports(&self) -> Vec<u16> {
        let up = self.nodes_in(&[State::Up]);
        up.into_iter().map(|node| self.seat(node).ports.http).collect()
    }

    /// The port of a node for the clients.
    pub(crate) fn port(&self, node: NodeId) -> u16 {
        let ports = self.seat(node).ports;
        if self.plan.in_keyspace {
            ports.keyspace
        } else {
            ports.clients
        }
    }

    /// What all reachable nodes say about the log of `default`, which has the cluster's members.
    pub(crate) async fn statuses(&self) -> Vec<NodeStatus> {
        self.statuses_at("/v1/status").await
    }

    /// What all reachable nodes say about the clients' log.
    pub(crate) async fn client_statuses(&self) -> Vec<NodeStatus> {
        if self.plan.in_keyspace {
            self.statuses_in(KEYSPACE).await
        } else {
            self.statuses().await
        }
    }

    /// What all reachable nodes say about another keyspace than `default`.
    pub(crate) async fn statuses_in(&self, keyspace: &str) -> Vec<NodeStatus> {
        self.statuses_at(&format!("/keyspaces/{keyspace}/v1/status")).await
    }

    async fn statuses_at(&self, page: &str) -> Vec<NodeStatus> {
        let mut answers = Vec::new();
        for port in self.http_ports() {
            answers.extend(ask::<NodeStatus>(port, page).await);
        }
        answers
    }

    /// The keyspaces as the leader of `default` lists them, that one first; none without a leader.
    pub(crate) async fn keyspaces(&self) -> Vec<KeyspaceStatus> {
        let Some(node) = leader(&self.statuses().await).map(|leader| NodeId(leader.node)) else {
            return Vec::new();
        };
        self.keyspaces_at(node).await.unwrap_or_default()
    }

    /// The keyspaces as this node lists them, if it answers.
    pub(crate) async fn keyspaces_at(&self, node: NodeId) -> Option<Vec<KeyspaceStatus>> {
        let port = self.seat(node).ports.http;
        ask(port, "/v1/keyspaces").await
    }

    /// Creates the keyspaces of clients and tenants, each at home in another region, if the plan has them.
    pub(crate) async fn create_keyspaces(&self) -> Result<(), String> {
        if !self.plan.in_keyspace {
            return Ok(());
        }
        for (name, node) in std::iter::once(KEYSPACE).chain(TENANTS).zip(self.plan.nodes()) {
            let create = ["keyspace", "create", name, "--home", Plan::region(node)];
            let how = ["--system", "majority", "--accept-risk", "one-zone"];
            let arguments: Vec<String> = create.into_iter().chain(how).map(str::to_owned).collect();
            self.synod(&arguments, FIRST_LEADER).await?;
        }
        Ok(())
    }

    /// Has the clients' keyspace read at every node, if the plan says so. That is refused until a node has reached all others.
    pub(crate) async fn place_reads(&self) -> Result<(), String> {
        let begun = Instant::now();
        while self.plan.read_everywhere
            && let Err(reason) = self.synod(&self.plan.reads(&["--everywhere"]), FIRST_LEADER).await
        {
            if begun.elapsed() > FIRST_LEADER {
                return Err(reason);
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Waits for the first leader.
    pub(crate) async fn first_leader(&self) -> Result<(), String> {
        let begun = Instant::now();
        while leader(&self.statuses().await).is_none() {
            if let Some(text) = self.plan.nodes().find_map(|node| self.seat(node).obituary()) {
                return Err(text);
            }
            if begun.elapsed() > FIRST_LEADER {
                return Err(format!(
                    "no leader within {FIRST_LEADER:?}\n{}",
                    self.seat(NodeId(1)).tail()
                ));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Runs `synod` with these arguments, asking all nodes that are up.
    pub(crate) async fn synod(&self, arguments: &[String], limit: Duration) -> Result<String, String> {
        let mut command = std::process::Command::new(&self.synod);
        own_environment(&mut command);
        let endpoints: Vec<String> = self
            .http_ports()
            .iter()
            .map(|port| format!("127.0.0.1:{port}"))
            .collect();
        let clients = self.nodes_in(&[State::Up]);
        let clients: Vec<String> = clients
            .into_iter()
            .map(|node| format!("127.0.0.1:{}", self.seat(node).ports.clients))
            .collect();
        command
            .args(arguments)
            .current_dir(&self.folder)
            .env("SYNOD_ENDPOINTS", endpoints.join(","))
            .env("SYNOD_CLIENT_ENDPOINTS", clients.join(","))
            .stdin(std::process::Stdio::null());
        let mut command = tokio::process::Command::from(command);
        command.kill_on_drop(true);
        match tokio::time::timeout(limit, command.output()).await {
            Ok(Ok(Output { status, stdout, stderr })) => {
                let (out, err) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
                if status.success() {
                    Ok(out.into_owned())
                } else {
                    let last = err.lines().last().or(out.lines().last()).unwrap_or("nothing");
                    Err(format!("{status}: {last}"))
                }
            }
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no end within {limit:?}")),
        }
    }

    /// Restores all links to their first state.
    pub(crate) fn heal(&self) {
        for (from, to) in self.pairs() {
            self.relay.heal(from, to);
            self.relay.set_loss(from, to, 0.0);
            self.relay.set_delay(from, to, self.plan.round_trip(from, to) / 2);
        }
    }

    /// All ordered pairs of nodes.
    pub(crate) fn pairs(&self) -> Vec<(NodeId, NodeId)> {
        let from = self.plan.nodes();
        let pairs = from.flat_map(|from| self.plan.nodes().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    /// Datagrams that the relay has passed on, and those that it has dropped.
    pub(crate) fn traffic(&self) -> (u64, u64) {
        let all = self.pairs().into_iter().map(|(from, to)| self.relay.traffic(from, to));
        all.fold((0, 0), |(passed, dropped), one| {
            (passed + one.forwarded, dropped + one.lost + one.cut + one.overflowed)
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for seat in &self.seats {
            seat.lock().unwrap_or_else(PoisonError::into_inner).end();
        }
    }
}

/// The node that leads in the highest ballot and hears from a quorum.
pub(crate) fn leader(statuses: &[NodeStatus]) -> Option<&NodeStatus> {
    let leaders = statuses
        .iter()
        .filter(|status| status.role == Role::Leader && status.healthy);
    leaders.max_by_key(|status| status.ballot_round)
}

/// A page of JSON, if the node answers soon.
async fn ask<T: DeserializeOwned>(port: u16, page: &str) -> Option<T> {
    let asked = async {
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.ok()?;
        let request = format!("GET {page} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.ok()?;
        let (_, body) = answer.split_once("\r\n\r\n")?;
        serde_json::from_str(body).ok()
    };
    tokio::time::timeout(STATUS_TIMEOUT, asked).await.ok()?
}

fn certify(plan: &Plan, folder: &Path) -> Result<(), String> {
    let sentence = |error: cli::certs::CertsError| error.to_string();
    let dir = folder.join("certs");
    let authority = Authority::create(CLUSTER, 30).map_err(sentence)?;
    authority.write(&dir, false).map_err(sentence)?;
    for node in plan.nodes() {
        let identity = Identity::new(CLUSTER, node, Plan::region(node))?;
        let issued = authority.issue(&identity, &[], 30).map_err(sentence)?;
        issued.write(&dir, &identity, false).map_err(sentence)?;
    }
    Ok(())
}

/// The settings of one node, with a link through the relay to every other.
fn settings(plan: &Plan, relay: &Relay, seat: &Seat, seats: &[Seat]) -> Result<String, String> {
    let node = seat.node;
    let mut text = String::new();
    if node.0 <= plan.founders {
        write!(
            text,
            "cluster = \"{CLUSTER}\"\nnode = {node}\nsystem = \"{}\"\n",
            plan.system
        )
        .expect("a String");
    }
    let lease = plan
        .lease
        .map_or("0".to_owned(), |lease| format!("{}ms", lease.as_millis()));
    let hand_back = plan
        .hand_back
        .map_or("0".to_owned(), |span| format!("{}ms", span.as_millis()));
    let keyspaces = if plan.in_keyspace {
        let ports = TENANTS
            .into_iter()
            .zip(seat.ports.tenants)
            .chain([(KEYSPACE, seat.ports.keyspace), (MIGRATED, seat.ports.migrated)]);
        let ports: Vec<String> = ports.map(|(name, port)| format!("{name}=127.0.0.1:{port}")).collect();
        format!("keyspaces = \"{}\"\n", ports.join(","))
    } else {
        String::new()
    };
    write!(
        text,
        "data_dir = \"data-{node}\"\nreluctance = {}\nhand_back = \"{hand_back}\"\n\n\
         [listen]\npeers = \"127.0.0.1:{}\"\nclients = \"127.0.0.1:{}\"\nhttp = \"127.0.0.1:{}\"\n{keyspaces}\n\
         [certificates]\nauthority = \"certs/ca.pem\"\ncertificate = \"certs/node-{node}.pem\"\nkey = \"certs/node-{node}.key\"\n\n\
         [timing]\nelection_timeout = \"700ms\"\n\n\
         [reads]\nlease = \"{lease}\"\nclock_drift_ppm = {drift}\n\n\
         [limits]\nkeep_slots = {keep}\nmax_log_slots = {most}\ncache_bytes = \"64KiB\"\n",
        plan.reluctance(node),
        seat.ports.peers,
        seat.ports.clients,
        seat.ports.http,
        drift = plan.drift_ppm,
        keep = plan.keep_slots,
        most = (plan.keep_slots * 4).max(1000),
    )
    .expect("a String");
    if node.0 <= plan.founders {
        for founder in seats.iter().take(plan.founders as usize) {
            write!(
                text,
                "\n[[member]]\nnode = {}\nname = \"{}\"\nregion = \"{}\"\naddress = \"127.0.0.1:{}\"\n\
                 client_url = \"http://127.0.0.1:{}\"\n",
                founder.node,
                founder.name(),
                Plan::region(founder.node),
                founder.ports.peers,
                founder.ports.clients,
            )
            .expect("a String");
        }
    }
    for other in seats.iter().filter(|other| other.node != node) {
        let target = SocketAddr::from((Ipv4Addr::LOCALHOST, other.ports.peers));
        let address = relay
            .link(node, other.node, target, plan.round_trip(node, other.node))
            .map_err(|error| format!("cannot open a link from node {node} to node {}: {error}", other.node))?;
        write!(text, "\n[[dial]]\nnode = {}\naddress = \"{address}\"\n", other.node).expect("a String");
    }
    Ok(text)
}
