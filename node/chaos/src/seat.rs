//! A place for a node: its number, ports and folder, and its process.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use quorum::NodeId;

use crate::plan::TENANTS;
use crate::process::{Starter, signal};

/// Ports below the kernel's range for outgoing connections: otherwise a client's connection could take the port of a node that is down.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// Where `keyspaces/` is in the data folder while it is not mounted.
const UNMOUNTED: &str = "unmounted";
const LOG_TAIL: usize = 12;

/// The state of the process, and the task that controls it.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// No process, no disk.
    Vacant,
    Up,
    /// Up, and stopped by SIGSTOP.
    Paused,
    /// Got SIGTERM, and will be started again.
    Stopping,
    /// Killed, and will be started again.
    Down,
    /// Stopped by the operator.
    Taken,
}

impl State {
    /// Those of nodes that are members, or are being added.
    pub(crate) const MEMBERS: [State; 4] = [State::Up, State::Paused, State::Stopping, State::Down];
}

pub(crate) struct Seat {
    pub(crate) node: NodeId,
    pub(crate) state: State,
    pub(crate) ports: Ports,
    settings: PathBuf,
    /// The join document of `synod member`, unless the node is a founder on its first disk.
    pub(crate) join: Option<PathBuf>,
    /// By how many parts in a million the clock of its next process is too fast.
    pub(crate) clock_rate: i32,
    /// Whether it asks for an identity on an empty disk, and admits others.
    pub(crate) self_join: bool,
    child: Option<Child>,
}

#[derive(Copy, Clone, Debug)]
pub(crate) struct Ports {
    pub(crate) peers: u16,
    pub(crate) clients: u16,
    /// For clients of the keyspace beside `default`.
    pub(crate) keyspace: u16,
    pub(crate) tenants: [u16; TENANTS.len()],
    /// For clients of the keyspace into which an etcd is migrated.
    pub(crate) migrated: u16,
    pub(crate) http: u16,
}

/// Free ports from this one on, and the start of the next search.
pub(crate) fn free_ports(from: &mut u16) -> Result<Ports, String> {
    let mut next = |free: fn(u16) -> bool| {
        for _ in PORTS {
            *from = if *from + 1 < PORTS.end { *from + 1 } else { PORTS.start };
            if free(*from) {
                return Ok(*from);
            }
        }
        Err(format!("none of the ports {PORTS:?} is free"))
    };
    let tcp = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    Ok(Ports {
        peers: next(|port| UdpSocket::bind(("127.0.0.1", port)).is_ok())?,
        clients: next(tcp)?,
        keyspace: next(tcp)?,
        tenants: [next(tcp)?, next(tcp)?],
        migrated: next(tcp)?,
        http: next(tcp)?,
    })
}

/// First port of the search: different for each process.
pub(crate) fn first_port() -> u16 {
    let span = u32::from(PORTS.end - PORTS.start);
    PORTS.start + (std::process::id().wrapping_mul(97) % span) as u16
}

impl Seat {
    pub(crate) fn new(node: NodeId, ports: Ports, settings: PathBuf, clock_rate: i32) -> Seat {
        Seat {
            node,
            state: State::Vacant,
            ports,
            settings,
            join: None,
            clock_rate,
            self_join: false,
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

    /// Starts the process; `bootstrap` on the empty disk of a founder; `sync_delay` makes its disk slow.
    pub(crate) fn start(
        &mut self,
        starter: &Starter,
        synod: &Path,
        bootstrap: bool,
        sync_delay: Option<Duration>,
    ) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("cannot start node {}: {error}", self.node);
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log());
        let mut command = starter.command(synod);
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
        if let Some(delay) = sync_delay {
            command.args(["--set", &format!("sync_delay={}ms", delay.as_millis())]);
        }
        command.args(["--set", &format!("clock_rate_ppm={}", self.clock_rate)]);
        own_environment(&mut command);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log.map_err(failed)?);
        self.child = Some(starter.start(command).map_err(failed)?);
        self.state = State::Up;
        Ok(())
    }

    /// Kills the process if it is up. Check and kill are one step, so that no other member can take the seat between them.
    pub(crate) fn kill_if_up(&mut self) -> bool {
        let up = matches!(self.state, State::Up | State::Paused);
        if up {
            self.kill();
        }
        up
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Both fail only if it has ended.
            let _ = child.kill();
            let _ = child.wait();
        }
        self.state = State::Down;
    }

    /// SIGTERM, which lets a leader hand over.
    pub(crate) fn ask_to_stop(&mut self) -> bool {
        let up = self.state == State::Up;
        if let Some(child) = self.child.as_ref().filter(|_| up) {
            signal(child, "TERM");
            self.state = State::Stopping;
        }
        up
    }

    /// Whether the process has ended after SIGTERM.
    pub(crate) fn has_stopped(&mut self) -> bool {
        self.child
            .as_mut()
            .is_none_or(|child| !matches!(child.try_wait(), Ok(None)))
    }

    pub(crate) fn pause(&mut self) {
        if let Some(child) = &self.child
            && self.state == State::Up
            && signal(child, "STOP")
        {
            self.state = State::Paused;
        }
    }

    pub(crate) fn resume(&mut self) {
        if let Some(child) = &self.child
            && self.state == State::Paused
        {
            signal(child, "CONT");
            self.state = State::Up;
        }
    }

    /// The exit status, if the process has ended without being killed.
    pub(crate) fn obituary(&mut self) -> Option<String> {
        if self.state != State::Up {
            return None;
        }
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        self.state = State::Down;
        Some(format!(
            "node {} has ended by itself: {status}\n{}",
            self.node,
            self.tail()
        ))
    }

    /// The last lines of its log.
    pub(crate) fn tail(&self) -> String {
        let text = fs::read_to_string(self.log()).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL)..].join("\n")
    }

    /// The disk is lost.
    pub(crate) fn wipe(&mut self) {
        remove(&self.data());
    }

    pub(crate) fn has_data_directory(&self) -> bool {
        self.data().exists()
    }

    /// The process is killed, and the folder of the keyspace with this number is lost, or those of all.
    pub(crate) fn lose_keyspaces(&mut self, number: Option<u64>) {
        if self.kill_member() {
            let all = self.data().join("keyspaces");
            remove(&number.map_or(all.clone(), |number| all.join(number.to_string())));
        }
    }

    /// The process is killed, and `keyspaces/` is away until [`Seat::mount`].
    pub(crate) fn unmount(&mut self) {
        if self.kill_member() {
            // A new member may have none yet.
            let _ = fs::rename(self.data().join("keyspaces"), self.data().join(UNMOUNTED));
        }
    }

    /// Puts back what was in `keyspaces/`, beside what the node has made there meanwhile.
    pub(crate) fn mount(&self) -> Result<(), String> {
        let (away, there) = (self.data().join(UNMOUNTED), self.data().join("keyspaces"));
        let failed = |error: std::io::Error| format!("cannot put back {}: {error}", away.display());
        for entry in fs::read_dir(&away).into_iter().flatten().flatten() {
            fs::create_dir_all(&there).map_err(failed)?;
            let place = there.join(entry.file_name());
            if !place.exists() {
                fs::rename(entry.path(), place).map_err(failed)?;
            }
        }
        remove(&away);
        Ok(())
    }

    /// Kills the process of a member, whatever it does; returns whether the seat has a member.
    fn kill_member(&mut self) -> bool {
        let is_member = State::MEMBERS.contains(&self.state);
        if is_member {
            self.kill();
        }
        is_member
    }

    /// Copies the disk of a node that is down, or restores the copy.
    pub(crate) fn copy_disk(&self, back: bool) -> Result<(), String> {
        let (data, copy) = (self.data(), self.settings.with_file_name(format!("copy-{}", self.node)));
        let (from, to) = if back { (&copy, &data) } else { (&data, &copy) };
        // A missing file need not be removed.
        let _ = fs::remove_dir_all(to);
        let done = std::process::Command::new("cp").arg("-a").arg(from).arg(to).status();
        match done {
            Ok(status) if status.success() => Ok(()),
            other => Err(format!("cannot copy {} to {}: {other:?}", from.display(), to.display())),
        }
    }

    /// Ends the process for good.
    pub(crate) fn end(&mut self) {
        let patience = Duration::from_secs(3);
        if let Some(child) = &mut self.child {
            drop(child.stdin.take());
            if self.state == State::Paused {
                let _ = child.kill();
            }
            let begun = Instant::now();
            while matches!(child.try_wait(), Ok(None)) && begun.elapsed() < patience {
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        self.kill();
    }
}

fn remove(folder: &Path) {
    let gone = fs::remove_dir_all(folder);
    assert!(
        gone.is_ok() || !folder.exists(),
        "cannot remove {}: {gone:?}",
        folder.display()
    );
}

/// Variables of this shell must not change the nodes' settings, and Ctrl-C must reach only this process.
pub(crate) fn own_environment(command: &mut std::process::Command) {
    use std::os::unix::process::CommandExt;
    command
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| !name.to_string_lossy().starts_with("SYNOD_")))
        .process_group(0);
}
