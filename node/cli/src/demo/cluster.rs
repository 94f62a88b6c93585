//! The demo's local cluster: one process of this binary per node.

use std::{
    fs::{self, File},
    io,
    net::{Ipv4Addr, SocketAddr},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use archive::BucketUrl;
use client::admin_http::get;
use layout::NodeLayout;
use quorum::NodeId;
use relay::Relay;
use status::NodeStatus;

use super::homes::keyspace_name;
use super::plan::{DemoPlan, PlannedNode, PlannedSystem};

/// Timeout for the first leader election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a node may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of log lines to show when a node exits unexpectedly.
const LOG_TAIL_LINES: usize = 20;

/// The node processes and the relay between them. Dropping the cluster stops them all.
pub(super) struct DemoCluster {
    processes: Vec<NodeProcess>,
    /// Dropped after the processes, so that they can close their connections.
    _relay: Option<Relay>,
}

struct NodeProcess {
    node: NodeId,
    name: String,
    http: SocketAddr,
    log: PathBuf,
    child: Child,
    /// The node stops when this pipe closes, either because the demo stops it or because the demo has exited.
    stdin: Option<ChildStdin>,
}

impl DemoCluster {
    /// Starts every node of the plan with the given quorum system. Settings, logs and data go into a subdirectory of
    /// `dir`, and certificates are read from `dir/certs`.
    pub(super) fn start(plan: &DemoPlan, system: &PlannedSystem, dir: &Path) -> Result<Self> {
        let directory = dir.join(directory_name(system));
        fs::create_dir_all(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
        let relay = match plan.table {
            Some(_) => Some(Relay::start().context("cannot start the relay")?),
            None => None,
        };
        let mut cluster = Self {
            processes: Vec::new(),
            _relay: None,
        };
        let mut layout = plan.layout(&system.text, &dir.join("certs"));
        for (node, settings) in plan.nodes.iter().zip(&mut layout.nodes) {
            configure(settings, plan, system, node);
            if let Some(url) = backup_url(&directory) {
                settings.set(
                    "backup.url",
                    url,
                    "The archive of continuous backup. Writes do not wait for it.",
                );
            }
            if let Some(relay) = &relay {
                route_through(relay, settings, plan, node)?;
            }
        }
        for (node, settings) in plan.nodes.iter().zip(&layout.nodes) {
            let path = directory.join(format!("node-{}.toml", node.node));
            layout.write_settings(settings, &path)?;
            let process = NodeProcess::start(node, &path)
                .with_context(|| format!("cannot start node {} from {}", node.node, path.display()))?;
            cluster.processes.push(process);
        }
        cluster._relay = relay;
        Ok(cluster)
    }

    /// Waits until all nodes follow one leader that has a phase 2 quorum, and returns that leader.
    pub(super) async fn wait_for_leader(&mut self) -> Result<NodeId> {
        let start = Instant::now();
        loop {
            self.check_running()?;
            if let Some(leader) = self.agreed_leader().await {
                return Ok(leader);
            }
            if start.elapsed() > ELECTION_TIMEOUT {
                let logs: String = self.processes.iter().map(NodeProcess::log_tail).collect();
                bail!("no leader within {ELECTION_TIMEOUT:?}\n{logs}");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if a node has exited. The error includes the tail of the node's log.
    pub(super) fn check_running(&mut self) -> Result<()> {
        for process in &mut self.processes {
            if let Ok(Some(status)) = process.child.try_wait() {
                bail!(process.exit_report(status));
            }
        }
        Ok(())
    }

    /// Removes the nodes that have exited, and returns a message for each. The other nodes keep running.
    pub(super) fn reap_exited(&mut self) -> Vec<String> {
        let mut dead = Vec::new();
        self.processes.retain_mut(|process| {
            let ended = process.child.try_wait().ok().flatten();
            dead.extend(ended.map(|status| format!("node {} ({}) has exited: {status}", process.node, process.name)));
            ended.is_none()
        });
        dead
    }

    /// Returns whether all nodes have exited.
    pub(super) fn is_empty(&self) -> bool {
        self.processes.is_empty()
    }

    async fn agreed_leader(&self) -> Option<NodeId> {
        let mut leader = None;
        for process in &self.processes {
            let http = process.http.to_string();
            let response = tokio::task::spawn_blocking(move || get(&http, "/v1/status", STATUS_TIMEOUT))
                .await
                .ok()?
                .ok()?;
            let status: NodeStatus = serde_json::from_str(&response).ok()?;
            let named = status.leader.filter(|_| status.healthy && status.recovered)?;
            if *leader.get_or_insert(named) != named {
                return None;
            }
        }
        leader
    }
}

impl Drop for DemoCluster {
    fn drop(&mut self) {
        for process in &mut self.processes {
            process.stdin = None;
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        for process in &mut self.processes {
            while matches!(process.child.try_wait(), Ok(None)) && Instant::now() < deadline {
                thread::sleep(POLL_INTERVAL);
            }
            if matches!(process.child.try_wait(), Ok(None)) {
                // Killing fails only if the process has just exited.
                let _ = process.child.kill();
            }
            let _ = process.child.wait();
        }
    }
}

impl NodeProcess {
    fn start(node: &PlannedNode, settings: &Path) -> io::Result<Self> {
        let log = settings.with_extension("log");
        let mut child = Command::new(std::env::current_exe()?)
            .args(["start", "--bootstrap", "--exit-with-stdin", "--settings"])
            .arg(settings)
            // The caller's environment variables must not change the settings of these nodes.
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| !name.to_string_lossy().starts_with("SYNOD_")))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?)
            // Ctrl-C must reach only the demo, which then stops its nodes cleanly.
            .process_group(0)
            .spawn()?;
        let stdin = child.stdin.take();
        let http = SocketAddr::from((Ipv4Addr::LOCALHOST, node.http));
        Ok(Self {
            node: node.node,
            name: node.name.clone(),
            http,
            log,
            child,
            stdin,
        })
    }

    fn exit_report(&self, status: ExitStatus) -> String {
        format!(
            "node {} ({}) exited unexpectedly: {status}\n{}",
            self.node,
            self.name,
            self.log_tail()
        )
    }

    /// Returns the last lines of the node's log.
    fn log_tail(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        let log_tail = &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..];
        format!("--- last lines of {}\n{}\n", self.log.display(), log_tail.join("\n"))
    }
}

/// Returns a directory name for one run. The name consists of the quorum system, followed by the leader if the leader
/// is not node 1.
fn directory_name(system: &PlannedSystem) -> String {
    let words: Vec<&str> = system
        .text
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();
    let name: String = words.join("-").chars().take(60).collect();
    match system.leader {
        NodeId(1) => name,
        other => format!("{name}-led-by-{other}"),
    }
}

/// Returns the URL of an archive in `directory`, or `None` if its path cannot be part of a URL.
fn backup_url(directory: &Path) -> Option<String> {
    let path = directory.canonicalize().map(|path| path.join("archive"));
    let url = path.ok().and_then(|path| Some(format!("file://{}", path.to_str()?)));
    url.filter(|url| !url.contains(['?', '#', '%']) && url.parse::<BucketUrl>().is_ok())
}

/// Adds the settings that the measurements need.
fn configure(settings: &mut NodeLayout, plan: &DemoPlan, system: &PlannedSystem, node: &PlannedNode) {
    let leader = plan.nodes.iter().find(|node| node.node == system.leader);
    let home = leader.is_some_and(|leader| leader.region == node.region);
    // The planned leader campaigns first, then the other nodes of its region.
    let reluctance = match node.node {
        leader if leader == system.leader => 0,
        _ if home => 2,
        _ => 6,
    };
    let election_timeout = (plan.longest_round_trip() * 4).max(Duration::from_secs(1)).as_millis();
    let port = format!("{}=127.0.0.1:{}", keyspace_name(&node.region), node.home);
    settings.set(
        "reluctance",
        reluctance,
        "The node with the lowest value is preferred as leader.",
    );
    settings.set(
        "listen.keyspaces",
        port,
        "The port of the keyspace whose home is this region.",
    );
    settings.set(
        "timing.election_timeout",
        format!("{election_timeout}ms"),
        "At least four of the longest round trips.",
    );
    settings.set("canary.interval", "1s", "The interval of test writes.");
}

/// Makes a node connect to every other node through the relay.
fn route_through(relay: &Relay, settings: &mut NodeLayout, plan: &DemoPlan, node: &PlannedNode) -> Result<()> {
    for other in plan.nodes.iter().filter(|other| other.node != node.node) {
        let target = SocketAddr::from((Ipv4Addr::LOCALHOST, other.peers));
        let address = relay
            .link(node.node, other.node, target, plan.round_trip(node, other))
            .with_context(|| format!("cannot open a link from node {} to node {}", node.node, other.node))?;
        settings.dial.insert(other.node, address);
    }
    Ok(())
}
