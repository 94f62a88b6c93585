//! One node of the cluster: its ID, ports, data directory and process.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use quorum::NodeId;

use crate::plan::TENANTS;
use crate::process::{ProcessSpawner, signal};

/// The ports to use. They are below the kernel's ephemeral range, so that a client's connection cannot take the port of
/// a node that is down.
const PORT_RANGE: std::ops::Range<u16> = 20_000..32_000;
/// The name to which `keyspaces/` is renamed in the data directory while it is not mounted.
const UNMOUNTED_DIRECTORY: &str = "unmounted";
const LOG_TAIL_LINES: usize = 12;

/// The state of a node's process. The state also determines which fault injection task may control the process.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodeState {
    /// The node has no process and no data.
    Vacant,
    Up,
    /// The process is stopped by SIGSTOP.
    Paused,
    /// The process was sent SIGTERM, and will be restarted.
    Stopping,
    /// The process was killed, and will be restarted.
    Down,
    /// The administrator or a drill controls the node, so other tasks leave it alone.
    Reserved,
}

impl NodeState {
    /// The states of nodes that are members, or are being added.
    pub(crate) const MEMBERS: [NodeState; 4] = [NodeState::Up, NodeState::Paused, NodeState::Stopping, NodeState::Down];
}

/// A fault of a node's disk. It is injected through the node's settings, so it lasts as long as the process.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// Each sync takes this much longer.
    Slow(Duration),
    /// Each sync takes this much longer, which is several election timeouts.
    Hanging(Duration),
    /// The reserve is larger than the free space.
    Full { reserve_bytes: u64 },
}

impl DiskFault {
    pub(crate) fn name(self) -> &'static str {
        match self {
            DiskFault::Slow(_) => "slow disk",
            DiskFault::Hanging(_) => "hanging disk",
            DiskFault::Full { .. } => "full disk",
        }
    }

    /// Returns the argument of `synod start --set`.
    pub(crate) fn setting(self) -> String {
        match self {
            DiskFault::Slow(delay) | DiskFault::Hanging(delay) => format!("sync_delay={}ms", delay.as_millis()),
            DiskFault::Full { reserve_bytes } => format!("storage.reserve_bytes={reserve_bytes}"),
        }
    }
}

pub(crate) struct NodeProcess {
    pub(crate) node: NodeId,
    pub(crate) state: NodeState,
    pub(crate) ports: NodePorts,
    settings: PathBuf,
    /// The join document from `synod member`, unless the node is an initial member on its first disk.
    pub(crate) join: Option<PathBuf>,
    /// The clock drift of the next process, in parts per million. Positive is too fast.
    pub(crate) clock_rate: i32,
    /// Whether self-join is enabled: the node requests a new incarnation when its disk is empty, and admits other nodes
    /// that do so.
    pub(crate) self_join: bool,
    /// The fault with which the last process was started.
    pub(crate) disk_fault: Option<DiskFault>,
    child: Option<Child>,
}

#[derive(Copy, Clone, Debug)]
pub(crate) struct NodePorts {
    pub(crate) peers: u16,
    pub(crate) clients: u16,
    /// The client port of the clients' keyspace, if that is not `default`.
    pub(crate) keyspace: u16,
    pub(crate) tenants: [u16; TENANTS.len()],
    /// The client port of the keyspace into which an etcd is migrated.
    pub(crate) migrated: u16,
    pub(crate) http: u16,
}

/// Returns free ports above `from`, and advances `from` to the last one.
pub(crate) fn free_ports(from: &mut u16) -> anyhow::Result<NodePorts> {
    let mut next = |free: fn(u16) -> bool| {
        for _ in PORT_RANGE {
            *from = if *from + 1 < PORT_RANGE.end {
                *from + 1
            } else {
                PORT_RANGE.start
            };
            if free(*from) {
                return Ok(*from);
            }
        }
        Err(anyhow!("none of the ports {PORT_RANGE:?} is free"))
    };
    let tcp = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    Ok(NodePorts {
        peers: next(|port| UdpSocket::bind(("127.0.0.1", port)).is_ok())?,
        clients: next(tcp)?,
        keyspace: next(tcp)?,
        tenants: [next(tcp)?, next(tcp)?],
        migrated: next(tcp)?,
        http: next(tcp)?,
    })
}

/// Returns the port at which the search for free ports begins. It differs between processes.
pub(crate) fn first_port() -> u16 {
    let span = u32::from(PORT_RANGE.end - PORT_RANGE.start);
    PORT_RANGE.start + (std::process::id().wrapping_mul(97) % span) as u16
}

impl NodeProcess {
    pub(crate) fn new(node: NodeId, ports: NodePorts, settings: PathBuf, clock_rate: i32) -> NodeProcess {
        NodeProcess {
            node,
            state: NodeState::Vacant,
            ports,
            settings,
            join: None,
            clock_rate,
            self_join: false,
            disk_fault: None,
            child: None,
        }
    }

    pub(crate) fn name(&self) -> String {
        format!("n{}", self.node)
    }

    fn data(&self) -> PathBuf {
        self.settings.with_file_name(format!("data-{}", self.node))
    }

    fn log(&self) -> PathBuf {
        self.settings.with_extension("log")
    }

    /// Starts the process. `bootstrap` is for an initial member's empty disk.
    pub(crate) fn start(
        &mut self,
        spawner: &ProcessSpawner,
        synod: &Path,
        bootstrap: bool,
        disk_fault: Option<DiskFault>,
    ) -> anyhow::Result<()> {
        let failed = || format!("cannot start node {}", self.node);
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log());
        let mut command = spawner.command(synod);
        command
            .args(["start", "--exit-with-stdin", "--settings"])
            .arg(&self.settings);
        if bootstrap {
            command.arg("--bootstrap");
        }
        if let Some(join) = &self.join {
            command.arg("--join").arg(join);
        }
        if self.self_join {
            command.args(["--set", "self_join.role=voter"]);
        }
        if let Some(disk_fault) = disk_fault {
            command.args(["--set", &disk_fault.setting()]);
        }
        self.disk_fault = disk_fault;
        command.args(["--set", &format!("clock_rate_ppm={}", self.clock_rate)]);
        isolate_environment(&mut command);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log.with_context(failed)?);
        self.child = Some(spawner.start(command).with_context(failed)?);
        self.state = NodeState::Up;
        Ok(())
    }

    /// Kills the process if it is up or paused. The check and the kill happen under one lock, so that the node cannot
    /// be replaced between them.
    pub(crate) fn kill_if_up(&mut self) -> bool {
        let up = matches!(self.state, NodeState::Up | NodeState::Paused);
        if up {
            self.kill();
        }
        up
    }

    /// Kills the process if it is up, and keeps other tasks from restarting it. Returns whether it was up.
    pub(crate) fn reserve(&mut self) -> bool {
        let up = self.kill_if_up();
        if up {
            self.state = NodeState::Reserved;
        }
        up
    }

    /// Sends SIGKILL without waiting for the exit. [`NodeProcess::kill`] must follow before a restart.
    pub(crate) fn send_kill(&mut self) {
        if let Some(child) = &mut self.child {
            // This fails only if the process has already exited.
            let _ = child.kill();
        }
        self.state = NodeState::Down;
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Both calls fail only if the process has already exited.
            let _ = child.kill();
            let _ = child.wait();
        }
        self.state = NodeState::Down;
    }

    /// Sends SIGTERM, which lets a leader transfer leadership. Returns whether the node was up.
    pub(crate) fn terminate(&mut self) -> bool {
        let up = self.state == NodeState::Up;
        if let Some(child) = self.child.as_ref().filter(|_| up) {
            signal(child, "TERM");
            self.state = NodeState::Stopping;
        }
        up
    }

    /// Returns whether the process has exited after SIGTERM.
    pub(crate) fn has_stopped(&mut self) -> bool {
        self.child
            .as_mut()
            .is_none_or(|child| !matches!(child.try_wait(), Ok(None)))
    }

    pub(crate) fn pause(&mut self) {
        if let Some(child) = &self.child
            && self.state == NodeState::Up
            && signal(child, "STOP")
        {
            self.state = NodeState::Paused;
        }
    }

    pub(crate) fn resume(&mut self) {
        if let Some(child) = &self.child
            && self.state == NodeState::Paused
        {
            signal(child, "CONT");
            self.state = NodeState::Up;
        }
    }

    /// Returns the exit status and the end of the log, if the process has exited by itself.
    pub(crate) fn exit_report(&mut self) -> Option<String> {
        if self.state != NodeState::Up {
            return None;
        }
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        self.state = NodeState::Down;
        Some(format!(
            "node {} exited by itself: {status}\n{}",
            self.node,
            self.log_tail()
        ))
    }

    /// Returns the last lines of the node's log.
    pub(crate) fn log_tail(&self) -> String {
        let text = fs::read_to_string(self.log()).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }

    /// Deletes the data directory.
    pub(crate) fn wipe(&mut self) {
        remove(&self.data());
    }

    pub(crate) fn has_data_directory(&self) -> bool {
        self.data().exists()
    }

    /// Returns the directory of the keyspace with this number.
    pub(crate) fn keyspace_directory(&self, number: u64) -> PathBuf {
        self.data().join("keyspaces").join(number.to_string())
    }

    /// Kills the process, and deletes the directory of the keyspace with this number, or of all keyspaces.
    pub(crate) fn lose_keyspaces(&mut self, number: Option<u64>) {
        if self.kill_member() {
            let all = self.data().join("keyspaces");
            remove(&number.map_or(all, |number| self.keyspace_directory(number)));
        }
    }

    /// Kills the process, and moves `keyspaces/` away until [`NodeProcess::mount`].
    pub(crate) fn unmount(&mut self) {
        if self.kill_member() {
            // A new member may not have this directory yet.
            let _ = fs::rename(self.data().join("keyspaces"), self.data().join(UNMOUNTED_DIRECTORY));
        }
    }

    /// Moves the contents of `keyspaces/` back, and keeps what the node has created there in the meantime.
    pub(crate) fn mount(&self) -> anyhow::Result<()> {
        let (away, there) = (self.data().join(UNMOUNTED_DIRECTORY), self.data().join("keyspaces"));
        let failed = || format!("cannot restore {}", away.display());
        for entry in fs::read_dir(&away).into_iter().flatten().flatten() {
            fs::create_dir_all(&there).with_context(failed)?;
            let place = there.join(entry.file_name());
            if !place.exists() {
                fs::rename(entry.path(), place).with_context(failed)?;
            }
        }
        remove(&away);
        Ok(())
    }

    /// Kills a member's process in whatever state it is. Returns whether the node is a member.
    fn kill_member(&mut self) -> bool {
        let is_member = NodeState::MEMBERS.contains(&self.state);
        if is_member {
            self.kill();
        }
        is_member
    }

    /// Saves a copy of a stopped node's data directory or, if `back` is true, restores the directory from that copy.
    pub(crate) fn copy_disk(&self, back: bool) -> anyhow::Result<()> {
        let (data, copy) = (self.data(), self.settings.with_file_name(format!("copy-{}", self.node)));
        let (from, to) = if back { (&copy, &data) } else { (&data, &copy) };
        // The target may not exist.
        let _ = fs::remove_dir_all(to);
        let done = std::process::Command::new("cp").arg("-a").arg(from).arg(to).status();
        match done {
            Ok(status) if status.success() => Ok(()),
            other => Err(anyhow!("cannot copy {} to {}: {other:?}", from.display(), to.display())),
        }
    }

    /// Stops the process by closing its standard input, and kills it if it does not exit in time.
    pub(crate) fn shut_down(&mut self) {
        let timeout = Duration::from_secs(3);
        if let Some(child) = &mut self.child {
            drop(child.stdin.take());
            if self.state == NodeState::Paused {
                let _ = child.kill();
            }
            let begun = Instant::now();
            while matches!(child.try_wait(), Ok(None)) && begun.elapsed() < timeout {
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        self.kill();
    }
}

fn remove(directory: &Path) {
    let gone = fs::remove_dir_all(directory);
    assert!(
        gone.is_ok() || !directory.exists(),
        "cannot remove {}: {gone:?}",
        directory.display()
    );
}

/// Isolates a child process from this one. Removes the `SYNOD_` environment variables, which would change a node's
/// settings, and puts the child in a new process group, so that Ctrl-C does not reach it.
pub(crate) fn isolate_environment(command: &mut std::process::Command) {
    use std::os::unix::process::CommandExt;
    command
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| !name.to_string_lossy().starts_with("SYNOD_")))
        .process_group(0);
}
