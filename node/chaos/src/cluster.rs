//! The processes of one cluster, the relay between them, and queries of their status.

use std::fmt::Write;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use cli::certs::CertificateAuthority;
use client::connection::http1;
use quorum::NodeId;
use relay::Relay;
use serde::de::DeserializeOwned;
use simulator::random::{Random, RandomStream};
use status::{KeyspaceStatus, NodeStatus, Role};
use tokio::net::TcpStream;
use tonic::codegen::http::Request;
use tonic::codegen::http::request::Builder;
use transport::Identity;

use crate::node_process::{DiskFault, NodeProcess, NodeState, first_port, free_ports, isolate_environment};
use crate::plan::{CLUSTER, DOMAIN, KEYSPACE, MIGRATED_KEYSPACE, REGIONS, RoundPlan, TENANTS};
use crate::process::ProcessSpawner;

const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// A node asks its peers about the keyspaces that are placed elsewhere.
const LISTING_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_PAGE_BYTES: usize = 16 << 20;
/// The time within which a cluster must elect its first leader, even on a busy machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running cluster. Dropping it stops the processes.
pub(crate) struct Cluster {
    pub(crate) plan: RoundPlan,
    pub(crate) directory: PathBuf,
    pub(crate) synod: PathBuf,
    pub(crate) relay: Relay,
    processes: Vec<Mutex<NodeProcess>>,
    // Must be dropped last: when its thread exits, the kernel kills the remaining processes.
    spawner: ProcessSpawner,
}

impl Cluster {
    /// Writes the certificates and settings, opens the relay's links, and starts the initial members.
    pub(crate) fn start(plan: RoundPlan, directory: &Path, synod: &Path) -> anyhow::Result<Cluster> {
        let relay = Relay::start().context("cannot start the relay")?;
        let spawner = ProcessSpawner::new().context("cannot start the spawner thread")?;
        let mut port = first_port();
        let mut ports = Vec::new();
        for _ in plan.nodes() {
            ports.push(free_ports(&mut port)?);
        }
        write_certificates(&plan, directory)?;
        let mut processes = Vec::new();
        let mut random = Random::new(plan.seed, RandomStream::Clock);
        for (node, own) in plan.nodes().zip(&ports) {
            let settings = directory.join(format!("n{node}.toml"));
            let clock_rate = plan.clock_rate(&mut random);
            let mut process = NodeProcess::new(node, *own, settings, clock_rate);
            process.self_join = node.0 <= plan.initial_members;
            processes.push(process);
        }
        for (node, process) in plan.nodes().zip(&processes) {
            let text = settings(&plan, &relay, process, &processes)?;
            let path = directory.join(format!("n{node}.toml"));
            fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        }
        let cluster = Cluster {
            plan,
            directory: directory.to_owned(),
            synod: synod.to_owned(),
            relay,
            processes: processes.into_iter().map(Mutex::new).collect(),
            spawner,
        };
        for node in 1..=cluster.plan.initial_members {
            cluster.boot(NodeId(node), true, None)?;
        }
        Ok(cluster)
    }

    pub(crate) fn process(&self, node: NodeId) -> MutexGuard<'_, NodeProcess> {
        let place = node.0 as usize - 1;
        self.processes[place].lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn spawner(&self) -> &ProcessSpawner {
        &self.spawner
    }

    /// Starts a node's process.
    pub(crate) fn boot(&self, node: NodeId, bootstrap: bool, disk_fault: Option<DiskFault>) -> anyhow::Result<()> {
        self.process(node)
            .start(&self.spawner, &self.synod, bootstrap, disk_fault)
    }

    /// Restarts a node that is down. Does nothing if the node is in another state, for example because it was removed.
    pub(crate) fn restart(&self, node: NodeId, disk_fault: Option<DiskFault>) -> anyhow::Result<()> {
        let mut process = self.process(node);
        if process.state != NodeState::Down {
            return Ok(());
        }
        process.start(&self.spawner, &self.synod, false, disk_fault)
    }

    /// Returns all nodes that are in one of these states.
    pub(crate) fn nodes_in(&self, states: &[NodeState]) -> Vec<NodeId> {
        let nodes = self.plan.nodes();
        nodes
            .filter(|node| states.contains(&self.process(*node).state))
            .collect()
    }

    /// Returns the admin ports of all nodes that are up.
    pub(crate) fn http_ports(&self) -> Vec<u16> {
        let up = self.nodes_in(&[NodeState::Up]);
        up.into_iter().map(|node| self.process(node).ports.http).collect()
    }

    /// Returns the port at which a node serves the clients' keyspace.
    pub(crate) fn port(&self, node: NodeId) -> u16 {
        let ports = self.process(node).ports;
        if self.plan.in_keyspace {
            ports.keyspace
        } else {
            ports.clients
        }
    }

    /// Returns the status of the keyspace `default` from all reachable nodes. Its members are the members of the
    /// cluster.
    pub(crate) async fn statuses(&self) -> Vec<NodeStatus> {
        self.statuses_at("/v1/status").await
    }

    /// Returns one node's status of the keyspace `default`, or `None` if it does not respond.
    pub(crate) async fn status(&self, node: NodeId) -> Option<NodeStatus> {
        let port = self.process(node).ports.http;
        get_json(port, "/v1/status").await
    }

    /// Returns the status of the clients' keyspace from all reachable nodes.
    pub(crate) async fn client_statuses(&self) -> Vec<NodeStatus> {
        if self.plan.in_keyspace {
            self.statuses_in(KEYSPACE).await
        } else {
            self.statuses().await
        }
    }

    /// Returns the status of a keyspace other than `default` from all reachable nodes.
    pub(crate) async fn statuses_in(&self, keyspace: &str) -> Vec<NodeStatus> {
        self.statuses_at(&format!("/keyspaces/{keyspace}/v1/status")).await
    }

    /// Returns the status of a listed keyspace from its leader, if that node still leads and is healthy.
    pub(crate) async fn leader_status(&self, keyspace: &KeyspaceStatus) -> Option<NodeStatus> {
        let port = self.process(NodeId(keyspace.leader?)).ports.http;
        let request = Request::get(format!("/keyspaces/{}/v1/status", keyspace.name));
        let status: NodeStatus = request_json(port, request, String::new(), LISTING_TIMEOUT).await?;
        (status.role == Role::Leader && status.healthy).then_some(status)
    }

    async fn statuses_at(&self, page: &str) -> Vec<NodeStatus> {
        let mut answers = Vec::new();
        for port in self.http_ports() {
            answers.extend(get_json::<NodeStatus>(port, page).await);
        }
        answers
    }

    /// Returns the keyspaces as the leader of `default` lists them, `default` first. Returns an empty list if there is
    /// no leader.
    pub(crate) async fn keyspaces(&self) -> Vec<KeyspaceStatus> {
        let Some(node) = leader(&self.statuses().await).map(|leader| NodeId(leader.node)) else {
            return Vec::new();
        };
        self.keyspaces_at(node).await.unwrap_or_default()
    }

    /// Returns the clients' keyspace as the leader of `default` lists it.
    pub(crate) async fn client_keyspace(&self) -> Option<KeyspaceStatus> {
        let list = self.keyspaces().await;
        list.into_iter().find(|shown| shown.name == self.plan.client_keyspace())
    }

    /// Returns the keyspaces as this node lists them, or `None` if it does not respond.
    pub(crate) async fn keyspaces_at(&self, node: NodeId) -> Option<Vec<KeyspaceStatus>> {
        let port = self.process(node).ports.http;
        request_json(port, Request::get("/v1/keyspaces"), String::new(), LISTING_TIMEOUT).await
    }

    /// Creates the keyspaces of the clients and tenants, each with a different home region, if the plan has them.
    pub(crate) async fn create_keyspaces(&self) -> anyhow::Result<()> {
        if !self.plan.in_keyspace {
            return Ok(());
        }
        for (name, node) in std::iter::once(KEYSPACE).chain(TENANTS).zip(self.plan.nodes()) {
            let create = ["keyspace", "create", name, "--home", RoundPlan::region(node)];
            let how = ["--system", "majority", "--accept-risk", "one-zone"];
            let mut arguments: Vec<String> = create.into_iter().chain(how).map(str::to_owned).collect();
            if name == KEYSPACE && self.plan.starts_placed() {
                arguments.extend(["--regions".to_owned(), REGIONS[..2].join(",")]);
                // Two regions may have only two nodes.
                arguments.extend(["--accept-risk", "one-node-stops"].map(str::to_owned));
            }
            self.synod_at_startup(&arguments).await?;
        }
        Ok(())
    }

    /// Gives the clients' keyspace local reads and a survival goal, if the plan has them.
    pub(crate) async fn enable_features(&self) -> anyhow::Result<()> {
        if self.plan.read_everywhere {
            self.synod_at_startup(&self.plan.reads_command(&["--local"])).await?;
        }
        if let Some(survive) = self.plan.goal {
            let mut arguments = self.plan.goal_command(survive, RoundPlan::region(NodeId(1)));
            arguments.push("--adapt".to_owned());
            if !self.plan.starts_placed() {
                self.synod_at_startup(&arguments).await?;
            } else if let Err(error) = self.synod(&arguments, STARTUP_TIMEOUT).await {
                // Two regions may be unable to meet the goal. The administrator requests it again after later moves.
                eprintln!("  the round starts without its goal: {error:#}");
            }
        }
        Ok(())
    }

    /// Repeats a command that is rejected until the receiving node has connected to all other nodes.
    pub(crate) async fn synod_at_startup(&self, arguments: &[String]) -> anyhow::Result<()> {
        let begun = Instant::now();
        while let Err(reason) = self.synod(arguments, STARTUP_TIMEOUT).await {
            if begun.elapsed() > STARTUP_TIMEOUT {
                return Err(reason);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits for the first leader.
    pub(crate) async fn await_first_leader(&self) -> anyhow::Result<()> {
        let begun = Instant::now();
        while leader(&self.statuses().await).is_none() {
            if let Some(text) = self.plan.nodes().find_map(|node| self.process(node).exit_report()) {
                bail!(text);
            }
            if begun.elapsed() > STARTUP_TIMEOUT {
                bail!(
                    "no leader within {STARTUP_TIMEOUT:?}\n{}",
                    self.process(NodeId(1)).log_tail()
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Runs `synod` with these arguments, and with all nodes that are up as its endpoints.
    pub(crate) async fn synod(&self, arguments: &[String], limit: Duration) -> anyhow::Result<String> {
        let mut command = std::process::Command::new(&self.synod);
        isolate_environment(&mut command);
        let endpoints: Vec<String> = self
            .http_ports()
            .iter()
            .map(|port| format!("127.0.0.1:{port}"))
            .collect();
        let clients = self.nodes_in(&[NodeState::Up]);
        let clients: Vec<String> = clients
            .into_iter()
            .map(|node| format!("127.0.0.1:{}", self.process(node).ports.clients))
            .collect();
        command
            .args(arguments)
            .current_dir(&self.directory)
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
                    bail!("{status}: {last}")
                }
            }
            Ok(Err(error)) => Err(error.into()),
            Err(_) => bail!("timed out after {limit:?}"),
        }
    }

    /// Restores all links to their initial state.
    pub(crate) fn heal(&self) {
        for (from, to) in self.pairs() {
            self.relay.heal(from, to);
            self.relay.set_loss(from, to, 0.0);
            self.relay.set_delay(from, to, self.plan.round_trip(from, to) / 2);
        }
    }

    /// Returns all ordered pairs of distinct nodes.
    pub(crate) fn pairs(&self) -> Vec<(NodeId, NodeId)> {
        let from = self.plan.nodes();
        let pairs = from.flat_map(|from| self.plan.nodes().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    /// Returns the numbers of datagrams that the relay has forwarded and dropped.
    pub(crate) fn traffic(&self) -> (u64, u64) {
        let all = self.pairs().into_iter().map(|(from, to)| self.relay.traffic(from, to));
        all.fold((0, 0), |(passed, dropped), one| {
            (passed + one.forwarded, dropped + one.lost + one.cut + one.overflowed)
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in &self.processes {
            process.lock().unwrap_or_else(PoisonError::into_inner).shut_down();
        }
    }
}

/// Splits a command line at its spaces.
pub(crate) fn split_arguments(command: &str) -> Vec<String> {
    command.split_whitespace().map(str::to_owned).collect()
}

/// Returns the status of the healthy leader with the highest ballot.
pub(crate) fn leader(statuses: &[NodeStatus]) -> Option<&NodeStatus> {
    let leaders = statuses
        .iter()
        .filter(|status| status.role == Role::Leader && status.healthy);
    leaders.max_by_key(|status| status.ballot_round)
}

/// Fetches a JSON page from an admin port. Returns `None` if the node does not respond in time.
async fn get_json<T: DeserializeOwned>(port: u16, page: &str) -> Option<T> {
    request_json(port, Request::get(page), String::new(), STATUS_TIMEOUT).await
}

/// Sends one request to an admin port. Returns `None` if the node does not respond in time.
pub(crate) async fn request_json<T: DeserializeOwned>(
    port: u16,
    request: Builder,
    body: String,
    timeout: Duration,
) -> Option<T> {
    let exchange = async {
        let stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
        let request = request.header("host", "localhost").body(body).ok()?;
        let response = http1::send(stream, request, timeout).await.ok()?;
        let body = response.text(MAX_PAGE_BYTES).await.ok()?;
        serde_json::from_str(&body).ok()
    };
    tokio::time::timeout(timeout, exchange).await.ok()?
}

fn write_certificates(plan: &RoundPlan, directory: &Path) -> anyhow::Result<()> {
    let dir = directory.join("certs");
    let ca = CertificateAuthority::create(CLUSTER, 30)?;
    ca.write(&dir, false)?;
    for node in plan.nodes() {
        let identity = Identity::new(CLUSTER, node, RoundPlan::region(node))?;
        let issued = ca.issue(&identity, &[], 30)?;
        issued.write(&dir, &identity, false)?;
    }
    Ok(())
}

/// Returns the settings file of one node, and opens a relay link from it to every other node.
fn settings(
    plan: &RoundPlan,
    relay: &Relay,
    process: &NodeProcess,
    processes: &[NodeProcess],
) -> anyhow::Result<String> {
    let node = process.node;
    let mut text = String::new();
    if node.0 <= plan.initial_members {
        write!(
            text,
            "cluster = \"{CLUSTER}\"\nnode = {node}\nsystem = \"{}\"\n",
            plan.system
        )
        .expect("writing to a String cannot fail");
    }
    let lease = plan
        .lease
        .map_or("0".to_owned(), |lease| format!("{}ms", lease.as_millis()));
    let hand_back = plan
        .hand_back
        .map_or("0".to_owned(), |span| format!("{}ms", span.as_millis()));
    let keyspaces = if plan.in_keyspace {
        let ports = TENANTS.into_iter().zip(process.ports.tenants).chain([
            (KEYSPACE, process.ports.keyspace),
            (MIGRATED_KEYSPACE, process.ports.migrated),
        ]);
        let ports: Vec<String> = ports.map(|(name, port)| format!("{name}=127.0.0.1:{port}")).collect();
        format!("keyspaces = \"{}\"\n", ports.join(","))
    } else if plan.verdicts.is_some() {
        format!("domain = \"{DOMAIN}\"\n")
    } else {
        String::new()
    };
    write!(
        text,
        "data_dir = \"data-{node}\"\nreluctance = {}\nfailback_delay = \"{hand_back}\"\n\n\
         [listen]\npeers = \"127.0.0.1:{}\"\nclients = \"127.0.0.1:{}\"\nhttp = \"127.0.0.1:{}\"\n{keyspaces}\n\
         [certificates]\nca_file = \"certs/ca.pem\"\ncert_file = \"certs/node-{node}.pem\"\nkey_file = \"certs/node-{node}.key\"\n\n\
         [timing]\nelection_timeout = \"700ms\"\n\n\
         [reads]\nlease = \"{lease}\"\nclock_drift_ppm = {drift}\n\n\
         [limits]\nkeep_slots = {keep}\nmax_log_slots = {most}\ncache_bytes = \"64KiB\"\n",
        plan.reluctance(node),
        process.ports.peers,
        process.ports.clients,
        process.ports.http,
        drift = plan.drift_ppm,
        keep = plan.keep_slots,
        most = (plan.keep_slots * 4).max(1000),
    )
    .expect("writing to a String cannot fail");
    if !plan.detours {
        text += "\n[peers]\ndetours = \"off\"\n";
    }
    if node.0 <= plan.initial_members {
        for member in processes.iter().take(plan.initial_members as usize) {
            write!(
                text,
                "\n[[member]]\nnode = {}\nname = \"{}\"\nregion = \"{}\"\nzone = \"{}\"\naddress = \"127.0.0.1:{}\"\n\
                 client_url = \"http://127.0.0.1:{}\"\n",
                member.node,
                member.name(),
                RoundPlan::region(member.node),
                plan.zone(member.node),
                member.ports.peers,
                member.ports.clients,
            )
            .expect("writing to a String cannot fail");
        }
    }
    for other in processes.iter().filter(|other| other.node != node) {
        let target = SocketAddr::from((Ipv4Addr::LOCALHOST, other.ports.peers));
        let address = relay
            .link(node, other.node, target, plan.round_trip(node, other.node))
            .with_context(|| format!("cannot open a link from node {node} to node {}", other.node))?;
        write!(text, "\n[[dial]]\nnode = {}\naddress = \"{address}\"\n", other.node)
            .expect("writing to a String cannot fail");
    }
    Ok(text)
}
