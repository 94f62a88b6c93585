//! The processes of one cluster, the relay between them, and queries of their status.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::connection::http1;
use layout::{ClusterLayout, NodeLayout};
use parking_lot::{Mutex, MutexGuard};
use quorum::NodeId;
use relay::Relay;
use serde::de::DeserializeOwned;
use status::{KeyspaceStatus, NodeStatus, Role};
use test_common::random::{Random, RandomStream};
use testkit::layout::{describe_node, start_relay, write_cluster};
use testkit::{isolate_environment, try_free_port};
use tokio::net::TcpStream;
use tonic::codegen::http::Request;
use tonic::codegen::http::request::Builder;

use crate::node_process::{DiskFault, NodeProcess, NodeState};
use crate::plan::{CLUSTER, DOMAIN, KEYSPACE, MIGRATED_KEYSPACE, REGIONS, RoundPlan, TENANTS};
use crate::wire::{Connection, Target};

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
    synod: PathBuf,
    pub(crate) relay: Relay,
    processes: Vec<Mutex<NodeProcess>>,
}

impl Cluster {
    /// Writes the certificates and settings, opens the relay's links, and starts the initial members.
    pub(crate) fn start(plan: RoundPlan, directory: &Path, synod: &Path) -> anyhow::Result<Cluster> {
        let (mut nodes, mut ports) = (Vec::new(), Vec::new());
        for node in plan.nodes() {
            let mut own = BTreeMap::new();
            for keyspace in TENANTS.into_iter().chain([KEYSPACE, MIGRATED_KEYSPACE]) {
                own.insert(keyspace, try_free_port()?);
            }
            nodes.push(describe(&plan, node, &own)?);
            ports.push(own);
        }
        let spare = nodes.split_off(plan.initial_members as usize);
        let mut layout = ClusterLayout::new(CLUSTER, nodes);
        layout.system.clone_from(&plan.system);
        let mut members =
            write_cluster(&layout, &spare, directory, synod).context("cannot write the cluster's files")?;
        for member in &mut members {
            // The liveness checks are about the intervals that users get.
            member.fast_polling = false;
            if let Some(binary) = plan.old_binary(NodeId(member.node)) {
                member.use_release(binary);
            }
        }
        let relay = start_relay(&Vec::from_iter(&members), |from, to| plan.round_trip(from, to))
            .context("cannot start the relay")?;
        let mut random = Random::new(plan.seed, RandomStream::Clock);
        let processes = std::iter::zip(members, ports).map(|(member, keyspace_ports)| NodeProcess {
            state: NodeState::Vacant,
            keyspace_ports,
            join: None,
            clock_rate: plan.clock_rate(&mut random),
            self_join: member.node <= plan.initial_members,
            disk_fault: None,
            member,
        });
        let cluster = Cluster {
            processes: processes.map(Mutex::new).collect(),
            plan,
            directory: directory.to_owned(),
            synod: synod.to_owned(),
            relay,
        };
        for node in 1..=cluster.plan.initial_members {
            cluster.boot(NodeId(node), true, None)?;
        }
        Ok(cluster)
    }

    pub(crate) fn process(&self, node: NodeId) -> MutexGuard<'_, NodeProcess> {
        let place = node.0 as usize - 1;
        self.processes[place].lock()
    }

    /// Starts a node's process.
    pub(crate) fn boot(&self, node: NodeId, bootstrap: bool, disk_fault: Option<DiskFault>) -> anyhow::Result<()> {
        self.process(node).start(bootstrap, disk_fault)
    }

    /// Restarts a node that is down. Does nothing if the node is in another state, for example because it was removed.
    pub(crate) fn restart(&self, node: NodeId, disk_fault: Option<DiskFault>) -> anyhow::Result<()> {
        let mut process = self.process(node);
        if process.state != NodeState::Down {
            return Ok(());
        }
        process.start(false, disk_fault)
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
        up.into_iter().map(|node| self.process(node).member.http).collect()
    }

    /// Returns the port at which a node serves the clients' keyspace.
    pub(crate) fn port(&self, node: NodeId) -> u16 {
        if self.plan.in_keyspace {
            self.process(node).keyspace_ports[KEYSPACE]
        } else {
            self.process(node).member.clients
        }
    }

    /// Returns the status of the keyspace `default` from all reachable nodes. Its members are the members of the
    /// cluster.
    pub(crate) async fn statuses(&self) -> Vec<NodeStatus> {
        self.statuses_at("/v1/status").await
    }

    /// Returns one node's status of the keyspace `default`, or `None` if it does not respond.
    pub(crate) async fn status(&self, node: NodeId) -> Option<NodeStatus> {
        let port = self.process(node).member.http;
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
        let port = self.process(keyspace.leader?).member.http;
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
        let Some(node) = leader(&self.statuses().await).map(|leader| leader.node) else {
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
        let port = self.process(node).member.http;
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
            self.synod_at_startup(&self.plan.reads_command(&["--local-reads"]))
                .await?;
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
                    self.process(NodeId(1)).member.log_tail()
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
            .map(|node| format!("127.0.0.1:{}", self.process(node).member.clients))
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

impl Target for Cluster {
    async fn connect(&self, client: Option<u64>, random: &mut Random) -> Option<Connection> {
        let mut nodes = self.nodes_in(&NodeState::MEMBERS);
        nodes.retain(|node| client.is_none_or(|client| self.plan.may_connect(client, *node)));
        let node = *random.pick(&nodes);
        Connection::open(node.0, self.port(node)).await
    }

    fn clients(&self) -> u64 {
        self.plan.clients
    }

    fn max_think_time(&self) -> Duration {
        Duration::from_millis(10)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in &self.processes {
            process.lock().shut_down();
        }
    }
}

/// Splits a command line at the spaces that are outside single quotes.
pub(crate) fn split_arguments(command: &str) -> Vec<String> {
    let parts = command.split('\'').enumerate();
    let words = parts.flat_map(|(index, part)| match index % 2 {
        0 => Vec::from_iter(part.split_whitespace()),
        _ => vec![part],
    });
    words.map(str::to_owned).collect()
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

/// Describes one node with the settings of the plan.
fn describe(plan: &RoundPlan, node: NodeId, keyspace_ports: &BTreeMap<&str, u16>) -> anyhow::Result<NodeLayout> {
    let mut layout = describe_node(node, RoundPlan::region(node))?;
    layout.member.zone = plan.zone(node);
    let millis = |span: Option<Duration>| span.map_or("0".to_owned(), |span| format!("{}ms", span.as_millis()));
    let keep_slots = i64::try_from(plan.keep_slots)?;
    layout.set("reluctance", plan.reluctance(node), "");
    layout.set("failback_delay", millis(plan.hand_back), "");
    layout.set("timing.election_timeout", "700ms", "");
    layout.set("reads.lease", millis(plan.lease), "");
    layout.set("reads.clock_drift_ppm", plan.drift_ppm, "");
    layout.set("limits.keep_slots", keep_slots, "");
    layout.set("limits.max_log_slots", (keep_slots * 4).max(1000), "");
    layout.set("limits.cache_bytes", "64KiB", "");
    if plan.in_keyspace {
        let listeners = keyspace_ports
            .iter()
            .map(|(name, port)| format!("{name}=127.0.0.1:{port}"));
        layout.set("listen.keyspaces", Vec::from_iter(listeners).join(","), "");
    } else if plan.verdicts.is_some() {
        layout.set("listen.domain", DOMAIN, "");
    }
    if !plan.detours {
        layout.set("peers.detours", "off", "");
    }
    Ok(layout)
}
