//! Starts child processes that never outlive this process.
//!
//! A node stops when its standard input closes, which happens when this process exits. A paused node does not notice
//! that, so each node is started through `setpriv --pdeathsig KILL` if that tool exists. The kernel then kills the node
//! when the *thread* that started it exits. Therefore one long-lived thread starts all nodes.

use std::io;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

/// A handle to the thread that starts processes.
pub(crate) struct ProcessSpawner {
    requests: Option<SyncSender<SpawnRequest>>,
    thread: Option<JoinHandle<()>>,
    has_setpriv: bool,
}

struct SpawnRequest {
    command: Command,
    child: SyncSender<io::Result<Child>>,
}

impl ProcessSpawner {
    pub(crate) fn new() -> io::Result<ProcessSpawner> {
        let (requests, inbox) = sync_channel::<SpawnRequest>(1);
        let thread = thread::Builder::new().name("starter".to_owned()).spawn(move || {
            for mut order in inbox {
                // If the caller is gone, the child's handle is dropped, which closes its standard input.
                let _ = order.child.send(order.command.spawn());
            }
        })?;
        let has_setpriv = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "true"])
            .stderr(Stdio::null())
            .status()
            .is_ok_and(|status| status.success());
        Ok(ProcessSpawner {
            requests: Some(requests),
            thread: Some(thread),
            has_setpriv,
        })
    }

    /// Returns a command that runs this binary, through `setpriv` if that is available.
    pub(crate) fn command(&self, program: &std::path::Path) -> Command {
        if self.has_setpriv {
            let mut command = Command::new("setpriv");
            command.args(["--pdeathsig", "KILL"]).arg(program);
            command
        } else {
            Command::new(program)
        }
    }

    pub(crate) fn start(&self, command: Command) -> io::Result<Child> {
        let gone = || io::Error::other("the thread that starts processes has exited");
        let (child, started) = sync_channel(1);
        let requests = self.requests.as_ref().ok_or_else(gone)?;
        requests.send(SpawnRequest { command, child }).map_err(|_| gone())?;
        started.recv().map_err(|_| gone())?
    }
}

impl Drop for ProcessSpawner {
    fn drop(&mut self) {
        drop(self.requests.take());
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has already been printed.
            let _ = thread.join();
        }
    }
}

/// Sends a signal, named as for `kill -s`. Returns whether it was sent.
pub(crate) fn signal(child: &Child, name: &str) -> bool {
    let sent = Command::new("kill")
        .args(["-s", name, &child.id().to_string()])
        .status();
    sent.is_ok_and(|status| status.success())
}
