//! One node of the cluster: its ID, ports, data directory and process.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use testkit::{Member, Signal};

/// The name to which `keyspaces/` is renamed in the data directory while it is not mounted.
const UNMOUNTED_DIRECTORY: &str = "unmounted";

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
    pub(crate) member: Member,
    pub(crate) state: NodeState,
    /// The client ports of the keyspaces other than `default`.
    pub(crate) keyspace_ports: BTreeMap<&'static str, u16>,
    /// The join document from `synod member`, unless the node is an initial member on its first disk.
    pub(crate) join: Option<PathBuf>,
    /// The clock drift of the next process, in parts per million. Positive is too fast.
    pub(crate) clock_rate: i32,
    /// Whether self-join is enabled: the node requests a new incarnation when its disk is empty, and admits other nodes
    /// that do so.
    pub(crate) self_join: bool,
    /// The fault with which the last process was started.
    pub(crate) disk_fault: Option<DiskFault>,
}

impl NodeProcess {
    pub(crate) fn name(&self) -> String {
        format!("n{}", self.member.node)
    }

    fn data(&self) -> PathBuf {
        self.member.data()
    }

    /// Starts the process. `bootstrap` is for an initial member's empty disk.
    pub(crate) fn start(&mut self, bootstrap: bool, disk_fault: Option<DiskFault>) -> anyhow::Result<()> {
        let member = &mut self.member;
        member.arguments = Vec::from_iter(self.join.iter().map(|join| format!("--join={}", join.display())));
        if self.self_join {
            member.set("self_join.role=voter");
        }
        if let Some(disk_fault) = disk_fault {
            member.set(&disk_fault.setting());
        }
        self.disk_fault = disk_fault;
        member.set(&format!("clock_rate_ppm={}", self.clock_rate));
        let started = member.try_start(bootstrap);
        started.with_context(|| format!("cannot start node {}", member.node))?;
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
        if let Some(child) = &mut self.member.child {
            // This fails only if the process has already exited.
            let _ = child.kill();
        }
        self.state = NodeState::Down;
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.member.kill();
        self.state = NodeState::Down;
    }

    /// Sends SIGTERM, which lets a leader transfer leadership. Returns whether the node was up.
    pub(crate) fn terminate(&mut self) -> bool {
        let up = self.state == NodeState::Up;
        if up && self.member.try_signal(Signal::TERM) {
            self.state = NodeState::Stopping;
        }
        up
    }

    /// Returns whether the process has exited after SIGTERM.
    pub(crate) fn has_stopped(&mut self) -> bool {
        !self.member.is_alive()
    }

    pub(crate) fn pause(&mut self) {
        if self.state == NodeState::Up && self.member.try_signal(Signal::STOP) {
            self.state = NodeState::Paused;
        }
    }

    pub(crate) fn resume(&mut self) {
        if self.state == NodeState::Paused && self.member.try_signal(Signal::CONT) {
            self.state = NodeState::Up;
        }
    }

    /// Returns the exit status and the end of the log, if the process has exited by itself.
    pub(crate) fn exit_report(&mut self) -> Option<String> {
        if self.state != NodeState::Up {
            return None;
        }
        let status = self.member.child.as_mut()?.try_wait().ok()??;
        self.kill();
        let (node, log) = (self.member.node, self.member.log_tail());
        Some(format!("node {node} exited by itself: {status}\n{log}"))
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
        let data = self.data();
        let copy = data.with_file_name(format!("copy-{}", self.member.node));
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
        if let Some(child) = &mut self.member.child {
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
