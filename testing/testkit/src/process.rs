//! Starts child processes that never outlive this process.
//!
//! A node stops when its standard input closes, which happens when this process exits. A paused node does not notice
//! that, so each node is started through `setpriv --pdeathsig KILL` if that tool exists. The kernel then kills the node
//! when the *thread* that started it exits. Therefore one long-lived thread starts all nodes.

use std::ffi::OsStr;
use std::ops::{Deref, DerefMut};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::{env, io, thread};

type SpawnRequest = (Command, SyncSender<io::Result<Process>>);

static SPAWNER: LazyLock<SyncSender<SpawnRequest>> = LazyLock::new(|| {
    let (requests, inbox) = sync_channel::<SpawnRequest>(1);
    thread::spawn(move || {
        for (mut command, reply) in inbox {
            // If the caller is gone, the process is dropped, which kills it.
            let _ = reply.send(command.spawn().map(Process));
        }
    });
    requests
});

static HAS_SETPRIV: LazyLock<bool> = LazyLock::new(|| {
    let output = Command::new("setpriv").args(["--pdeathsig", "KILL", "true"]).output();
    output.is_ok_and(|output| output.status.success())
});

/// A child process, which is killed when this is dropped.
pub struct Process(Child);

impl Process {
    /// Starts `program`, after `configure` has added its arguments, environment and streams.
    pub fn spawn(
        program: impl AsRef<OsStr>,
        configure: impl FnOnce(&mut Command) -> &mut Command,
    ) -> io::Result<Process> {
        let mut command = Command::new(&program);
        if *HAS_SETPRIV {
            command = Command::new("setpriv");
            command.args(["--pdeathsig", "KILL"]).arg(program);
        }
        configure(&mut command);
        let (reply, started) = sync_channel(1);
        SPAWNER.send((command, reply)).expect("the thread never exits");
        started.recv().expect("the thread replies")
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Isolates a child process from this one. Removes the `SYNOD_` environment variables, which would change a node's
/// settings, and puts the child in a new process group, so that Ctrl-C does not reach it.
pub fn isolate_environment(command: &mut Command) -> &mut Command {
    let kept = env::vars_os().filter(|(name, _)| !name.to_string_lossy().starts_with("SYNOD_"));
    command.env_clear().envs(kept).process_group(0)
}

/// Returns the `synod` that cargo built for the running test, also if the test was started without cargo.
pub fn synod_binary() -> PathBuf {
    let nearest = || {
        let test = env::current_exe().ok()?;
        test.ancestors()
            .map(|dir| dir.join("synod"))
            .find(|file| file.is_file())
    };
    let binary = env::var_os("CARGO_BIN_EXE_synod").map(PathBuf::from).or_else(nearest);
    binary.expect("cargo builds synod for its tests")
}
