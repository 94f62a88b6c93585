//! One node: its settings, files and process.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use std::{fs, io};

use base::polling::SPEEDUP_VARIABLE;
use layout::{ClusterLayout, NodeLayout, Ports};
use rustix::process::{Pid, Signal, kill_process};

use crate::{Process, TIMEOUT, free_port, grpc, isolate_environment};

const LOG_TAIL_LINES: usize = 15;

/// Makes intervals of 5 to 15 s last 1 to 3 s.
const POLL_SPEEDUP: &str = "5";

/// A node's process and its ports. Dropping it kills the process.
pub struct Member {
    /// The node's number.
    pub node: u64,
    /// The client port.
    pub clients: u16,
    /// The admin port.
    pub http: u16,
    /// The peer port.
    pub peers: u16,
    /// Arguments of `synod start`.
    pub arguments: Vec<String>,
    /// Additional environment variables of the process.
    pub environment: Vec<(String, String)>,
    /// Whether the node polls more often than in production, which is the default. Timeouts are not affected.
    pub fast_polling: bool,
    /// The binary to run: the current build of `synod`, unless a test sets another one.
    pub binary: PathBuf,
    /// Arguments of the shell's `ulimit` for the process.
    pub ulimit: Option<String>,
    /// A file that the process sees as `/proc/meminfo`. This needs user namespaces, and replaces `ulimit`.
    pub meminfo: Option<PathBuf>,
    /// The process, from its start until it is stopped or killed.
    pub child: Option<Process>,
    settings: PathBuf,
}

impl Member {
    /// Writes a node's settings into `dir`.
    pub(crate) fn create(layout: &ClusterLayout, node: &NodeLayout, dir: &Path, binary: &Path) -> io::Result<Member> {
        let settings = dir.join(format!("n{}.toml", node.member.node));
        fs::write(&settings, layout.format_settings(node))?;
        let ports = Ports {
            clients: node.listen.clients.port(),
            http: node.listen.http.port(),
            peers: node.listen.peers.port(),
        };
        Ok(Member::with_settings(node.member.node.0, ports, settings, binary))
    }

    /// Describes a node whose settings file the caller writes.
    pub fn with_settings(node: u64, ports: Ports, settings: PathBuf, binary: &Path) -> Member {
        Member {
            node,
            clients: ports.clients,
            http: ports.http,
            peers: ports.peers,
            arguments: Vec::new(),
            environment: Vec::new(),
            fast_polling: true,
            binary: binary.to_owned(),
            ulimit: None,
            meminfo: None,
            child: None,
            settings,
        }
    }

    /// Returns the node's whole log.
    pub fn read_log(&self) -> String {
        fs::read_to_string(self.log()).unwrap_or_default()
    }

    /// Returns the last lines of the node's log.
    pub fn log_tail(&self) -> String {
        let log = self.read_log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }

    fn log(&self) -> PathBuf {
        self.settings.with_extension("log")
    }

    /// Returns the node's data directory.
    pub fn data(&self) -> PathBuf {
        self.settings.with_file_name(format!("data-{}", self.node))
    }

    /// Returns whether the process was started and has not exited.
    pub fn is_alive(&mut self) -> bool {
        self.child
            .as_mut()
            .is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Returns the URL of the client port.
    pub fn endpoint(&self) -> String {
        grpc::local_url(self.clients)
    }

    /// Returns the path of the node's settings file.
    pub fn settings(&self) -> &Path {
        &self.settings
    }

    /// Rewrites the settings file. Like all changes of settings, this takes effect at the next start.
    pub fn edit_settings(&self, edit: impl FnOnce(String) -> String) {
        let settings = fs::read_to_string(&self.settings).expect("they were written");
        fs::write(&self.settings, edit(settings)).expect("written");
    }

    /// Appends tables to the settings file.
    pub fn configure(&self, tables: &str) {
        self.edit_settings(|settings| format!("{settings}\n{tables}\n"));
    }

    /// Overrides a setting, given as `key=value`, on the command line.
    pub fn set(&mut self, setting: &str) {
        self.arguments.extend(["--set", setting].map(str::to_owned));
    }

    /// Makes the node connect to a peer at this port, instead of at the peer's address.
    pub fn dial(&self, peer: u64, port: u16) {
        self.configure(&format!("[[dial]]\nnode = {peer}\naddress = \"127.0.0.1:{port}\""));
    }

    /// Adds the table `client_tls` or `http_tls`, with the node's own certificate and `more` settings.
    pub fn enable_tls(&self, table: &str, more: &str) {
        let files = format!("certs/node-{}", self.node);
        self.configure(&format!(
            "[{table}]\ncert_file = \"{files}.pem\"\nkey_file = \"{files}.key\"\n{more}"
        ));
    }

    /// Gives each of these keyspaces a client port of its own, and returns the ports.
    pub fn serve_keyspaces<const N: usize>(&mut self, names: [&str; N]) -> [u16; N] {
        let ports = names.map(|name| (name, free_port()));
        let listeners = ports.map(|(name, port)| format!("{name}=127.0.0.1:{port}"));
        self.set(&format!("listen.keyspaces={}", listeners.join(",")));
        ports.map(|(_, port)| port)
    }

    /// Makes the node run a released binary.
    pub fn use_release(&mut self, binary: impl Into<PathBuf>) {
        self.binary = binary.into();
        // Some releases reject unknown variables.
        self.fast_polling = false;
    }

    /// Starts the process. Set `bootstrap` for the first start of an initial member.
    pub fn start(&mut self, bootstrap: bool) {
        self.try_start(bootstrap).expect("the binary starts");
    }

    /// Like [`Member::start`], but returns an error instead of panicking.
    pub fn try_start(&mut self, bootstrap: bool) -> io::Result<()> {
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log())?;
        let program = self.ulimit.as_ref().map_or(&*self.binary, |_| Path::new("sh"));
        let program = self.meminfo.as_ref().map_or(program, |_| Path::new("unshare"));
        self.child = Some(Process::spawn(program, |command| {
            if let Some(meminfo) = &self.meminfo {
                let script = "mount --bind \"$0\" /proc/meminfo && exec \"$@\"";
                command.args(["--map-root-user", "--mount", "sh", "-c", script]);
                command.arg(meminfo).arg(&self.binary);
            } else if let Some(limit) = &self.ulimit {
                // No script file: a concurrent fork could inherit it while it is open for writing, and it would not be
                // executable then.
                let script = format!("ulimit {limit} && exec \"$0\" \"$@\"");
                command.args(["-c", &script]).arg(&self.binary);
            }
            isolate_environment(command)
                .args(["start", "--exit-with-stdin", "--settings"])
                .arg(&self.settings)
                .args(&self.arguments)
                .args(bootstrap.then_some("--bootstrap"))
                .envs(self.fast_polling.then_some((SPEEDUP_VARIABLE, POLL_SPEEDUP)))
                .envs(self.environment.clone())
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(log)
        })?);
        Ok(())
    }

    /// Starts the process with a join document from `synod member`, which is in the directory of its settings.
    pub fn join(&mut self, document: &str) {
        let document = self.settings.with_file_name(document).display().to_string();
        self.arguments.extend(["--join".to_owned(), document]);
        self.start(false);
    }

    /// Returns the id of the running process.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("it was started").id()
    }

    /// Sends the process a signal.
    pub fn signal(&self, signal: Signal) {
        assert!(self.try_signal(signal), "node {} is not running", self.node);
    }

    /// Sends a signal if there is a process, and returns whether it was sent.
    pub fn try_signal(&self, signal: Signal) -> bool {
        let pid = self.child.as_deref().map(Pid::from_child);
        pid.is_some_and(|pid| kill_process(pid, signal).is_ok())
    }

    /// Kills the process with SIGKILL, and waits for its exit.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Stops the process cleanly, with all its data on disk.
    pub fn stop(&mut self) {
        let mut child = self.child.take().expect("it was started");
        drop(child.stdin.take());
        let status = child.wait().expect("it ends");
        assert!(status.success(), "node {} did not stop cleanly: {status}", self.node);
    }

    /// Returns whether the process was started, and has not been stopped or killed.
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Waits until the process exits. Returns its exit code and the last line of its error message.
    pub async fn await_exit(&mut self) -> (Option<i32>, String) {
        let begin = Instant::now();
        loop {
            let child = self.child.as_mut().expect("it was started");
            if let Some(status) = child.try_wait().expect("a child") {
                self.child = None;
                let log = self.read_log();
                // Other threads may log after the message. Their lines begin with a timestamp.
                let mut lines = log.lines().filter(|line| !line.contains(r#""message":"audit""#));
                let message = lines
                    .clone()
                    .rfind(|line| !line.starts_with(|first: char| first.is_ascii_digit()));
                let message = message.filter(|_| status.code().is_some_and(|code| code != 0));
                return (
                    status.code(),
                    message.or(lines.next_back()).unwrap_or_default().to_owned(),
                );
            }
            assert!(
                begin.elapsed() < TIMEOUT,
                "node {} is still running after {TIMEOUT:?}\n{}",
                self.node,
                self.read_log()
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}
