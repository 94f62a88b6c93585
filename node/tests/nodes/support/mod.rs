//! A test cluster of real `synod` processes on loopback, with its own certificates and data directories.
#![allow(dead_code, reason = "each test uses its part")]

pub(crate) mod admin;
pub(crate) mod certificates;
pub(crate) mod lease_holder;
pub(crate) mod observe;
mod ports;
pub(crate) mod progress;
pub(crate) mod writer;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use cli::certs::CertificateAuthority;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use quorum::NodeId;
use relay::Relay;
use status::NodeStatus;
use tonic::transport::Channel;
use transport::Identity;

pub(crate) use ports::free_port;

/// Timeout for everything in these tests.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A node's process and its ports.
pub(crate) struct Member {
    pub(crate) node: u64,
    pub(crate) clients: u16,
    pub(crate) http: u16,
    pub(crate) peers: u16,
    /// Arguments of `synod start`.
    pub(crate) arguments: Vec<String>,
    /// Additional environment variables of the process.
    pub(crate) environment: Vec<(String, String)>,
    /// The binary to run: the current build of `synod`, unless a test sets another one.
    pub(crate) binary: PathBuf,
    /// Arguments of the shell's `ulimit` for the process.
    pub(crate) ulimit: Option<String>,
    settings: PathBuf,
    child: Option<Child>,
}

/// The processes of one cluster. Dropping it kills them.
pub(crate) struct Cluster {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) members: Vec<Member>,
}

impl Cluster {
    /// Starts `count` nodes, each in a region of its own, and waits until they have a leader.
    pub(crate) async fn start(count: u64, system: &str) -> Cluster {
        let mut cluster = Cluster::prepare(count, system);
        for index in 0..cluster.members.len() {
            cluster.members[index].start(true);
        }
        cluster.leader().await;
        cluster
    }

    /// Writes certificates and settings without starting any node.
    pub(crate) fn prepare(count: u64, system: &str) -> Cluster {
        Cluster::prepare_with(count, system, &[], "")
    }

    /// Prepares a cluster with the given name.
    pub(crate) fn prepare_as(name: &str, count: u64, system: &str) -> Cluster {
        Cluster::prepare_all(name, count, system, &[], "", &[])
    }

    /// Prepares a cluster with the given learners and additional settings.
    pub(crate) fn prepare_with(count: u64, system: &str, learners: &[u64], settings: &str) -> Cluster {
        Cluster::prepare_all("test", count, system, learners, settings, &[])
    }

    /// Prepares a cluster with one node for each entry of `regions`, each in a zone of its own.
    pub(crate) fn prepare_in_regions(regions: &[&str], system: &str) -> Cluster {
        Cluster::prepare_all("test", regions.len() as u64, system, &[], "", regions)
    }

    fn prepare_all(
        name: &str,
        count: u64,
        system: &str,
        learners: &[u64],
        settings: &str,
        regions: &[&str],
    ) -> Cluster {
        let more = settings;
        let directory = tempfile::tempdir().expect("a temporary directory");
        let ca = CertificateAuthority::create(name, 30).expect("a CA");
        let certificates = directory.path().join("certs");
        let files = ca.write(&certificates, false).expect("written");
        let mut members = Vec::new();
        let mut tables = String::new();
        for node in 1..=count {
            let (region, zone) = match regions.get(node as usize - 1) {
                Some(region) => ((*region).to_owned(), format!("zone = \"zone-{node}\"\n")),
                None => (format!("region-{node}"), String::new()),
            };
            let identity = Identity::new(name, NodeId(node), &region).expect("a name");
            ca.issue(&identity, &[], 30)
                .expect("issued")
                .write(&certificates, &identity, false)
                .expect("written");
            let (clients, http, peers) = (free_port(), free_port(), free_port());
            tables += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\n{zone}address = \"127.0.0.1:{peers}\"\n\
                 client_url = \"http://127.0.0.1:{clients}\"\n{}\n",
                if learners.contains(&node) {
                    "role = \"learner\"\n"
                } else {
                    ""
                }
            );
            let settings = directory.path().join(format!("n{node}.toml"));
            members.push(Member {
                node,
                clients,
                http,
                peers,
                arguments: Vec::new(),
                environment: Vec::new(),
                binary: env!("CARGO_BIN_EXE_synod").into(),
                ulimit: None,
                settings,
                child: None,
            });
        }
        for member in &members {
            let node = member.node;
            let text = format!(
                "cluster = \"{name}\"\nnode = {node}\ndata_dir = \"data-{node}\"\nsystem = \"{system}\"\n\n\
                 [listen]\npeers = \"127.0.0.1:{}\"\nclients = \"127.0.0.1:{}\"\nhttp = \"127.0.0.1:{}\"\n\n\
                 [certificates]\nauthority = \"{}\"\ncertificate = \"certs/node-{node}.pem\"\nkey = \"certs/node-{node}.key\"\n\n\
                 {more}\n\n{tables}",
                member.peers,
                member.clients,
                member.http,
                files.certificate.display(),
            );
            std::fs::write(&member.settings, text).expect("written");
        }
        Cluster { directory, members }
    }

    /// Adds a node that is not an initial member and has no member list in its settings, without starting it. Returns
    /// its peer address.
    pub(crate) fn add_joining_node(&mut self, node: u64) -> String {
        let (clients, http, peers) = (free_port(), free_port(), free_port());
        let settings = self.directory.path().join(format!("n{node}.toml"));
        let text = format!(
            "data_dir = \"data-{node}\"\n\n\
             [listen]\npeers = \"127.0.0.1:{peers}\"\nclients = \"127.0.0.1:{clients}\"\nhttp = \"127.0.0.1:{http}\"\n\n\
             [certificates]\nauthority = \"certs/ca.pem\"\ncertificate = \"certs/node-{node}.pem\"\nkey = \"certs/node-{node}.key\"\n"
        );
        std::fs::write(&settings, text).expect("written");
        self.members.push(Member {
            node,
            clients,
            http,
            peers,
            arguments: Vec::new(),
            environment: Vec::new(),
            binary: env!("CARGO_BIN_EXE_synod").into(),
            ulimit: None,
            settings,
            child: None,
        });
        format!("127.0.0.1:{peers}")
    }

    /// Routes the traffic between the cluster's nodes and `more` through a relay that adds latency. Must be called
    /// before any node starts. The links work until the returned relay is dropped.
    pub(crate) fn add_latency(&self, more: &[&Member], round_trip: impl Fn(u64, u64) -> Duration) -> Relay {
        let relay = Relay::start().expect("a relay");
        let all = || self.members.iter().chain(more.iter().copied());
        for from in all() {
            for to in all().filter(|to| to.node != from.node) {
                let target = SocketAddr::from((Ipv4Addr::LOCALHOST, to.peers));
                let address = relay
                    .link(
                        NodeId(from.node),
                        NodeId(to.node),
                        target,
                        round_trip(from.node, to.node),
                    )
                    .expect("a link");
                from.configure(&format!("\n[[dial]]\nnode = {}\naddress = \"{address}\"\n", to.node));
            }
        }
        relay
    }

    /// Waits until all nodes have applied the same slots, and returns their common content.
    pub(crate) async fn await_agreement(&self) -> Vec<(Vec<u8>, Vec<u8>, i64)> {
        let begin = Instant::now();
        loop {
            let mut applied = Vec::new();
            for member in &self.members {
                applied.extend(member.status().await.map(|status| (status.applied, status.lag())));
            }
            let equal = applied.len() == self.members.len() && applied.iter().all(|one| *one == (applied[0].0, 0));
            let mut differences = Vec::new();
            if equal && let Some(first) = self.members[0].content().await {
                for member in &self.members[1..] {
                    let Some(other) = member.content().await else {
                        differences.push(format!("node {} does not serve reads", member.node));
                        continue;
                    };
                    if other != first {
                        let pair = first.iter().zip(&other).find(|(one, another)| one != another);
                        differences.push(format!("{pair:?}, {} keys and {}", first.len(), other.len()));
                    }
                }
                if differences.is_empty() {
                    return first;
                }
            }
            // The last write may arrive between these reads, so retry. A real difference would persist.
            assert!(
                begin.elapsed() < TIMEOUT,
                "no agreement within {TIMEOUT:?}: applied and lag {applied:?}, differences {differences:?}; logs:\n{}",
                self.logs()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the end of each node's log, for the message of a failing test.
    pub(crate) fn logs(&self) -> String {
        let mut text = String::new();
        for member in &self.members {
            let log = std::fs::read_to_string(member.log()).unwrap_or_default();
            let tail: Vec<&str> = log.lines().rev().take(15).collect();
            text += &format!("--- node {}\n", member.node);
            for line in tail.into_iter().rev() {
                text += line;
                text.push('\n');
            }
        }
        text
    }
}

impl Member {
    /// Returns the node's whole log.
    pub(crate) fn read_log(&self) -> String {
        std::fs::read_to_string(self.log()).unwrap_or_default()
    }

    fn log(&self) -> PathBuf {
        self.settings.with_extension("log")
    }

    /// Returns the node's data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.settings.with_file_name(format!("data-{}", self.node))
    }

    /// Returns whether the process was started and has not exited.
    pub(crate) fn is_alive(&mut self) -> bool {
        self.child
            .as_mut()
            .is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.clients)
    }

    /// Returns the path of the node's settings file.
    pub(crate) fn settings(&self) -> &std::path::Path {
        &self.settings
    }

    /// Appends to the node's settings. Must be called before the process starts.
    pub(crate) fn configure(&self, text: &str) {
        let settings = std::fs::read_to_string(&self.settings).expect("they were written");
        std::fs::write(&self.settings, settings + text).expect("written");
    }

    /// Starts the process. Set `bootstrap` for the first start of an initial member.
    pub(crate) fn start(&mut self, bootstrap: bool) {
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log())
            .expect("a log file");
        let mut command = Command::new(&self.binary);
        if let Some(limit) = &self.ulimit {
            // No script file: a concurrent fork could inherit it while it is open for writing, and it would not be executable then.
            command = Command::new("sh");
            command
                .args(["-c", &format!("ulimit {limit} && exec \"$0\" \"$@\"")])
                .arg(&self.binary);
        }
        command
            .arg("start")
            .arg("--settings")
            .arg(&self.settings)
            .arg("--exit-with-stdin")
            .args(&self.arguments)
            .envs(self.environment.clone());
        if bootstrap {
            command.arg("--bootstrap");
        }
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("the binary starts");
        self.child = Some(child);
    }

    /// Starts the process with a join document from `synod member`, which is in the directory of its settings.
    pub(crate) fn join(&mut self, document: &str) {
        let document = self.settings.with_file_name(document).display().to_string();
        self.arguments.extend(["--join".to_owned(), document]);
        self.start(false);
    }

    /// Returns the id of the running process.
    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().expect("it was started").id()
    }

    /// Sends the process a signal.
    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        let child = self.child.as_ref().expect("it was started");
        let process = rustix::process::Pid::from_child(child);
        rustix::process::kill_process(process, signal).expect("it runs");
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("it was running");
            child.wait().expect("it ends");
        }
    }

    /// Stops the process cleanly, with all its data on disk.
    pub(crate) fn stop(&mut self) {
        let mut child = self.child.take().expect("it was started");
        drop(child.stdin.take());
        let status = child.wait().expect("it ends");
        assert!(status.success(), "node {} did not stop cleanly: {status}", self.node);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Waits until the process exits. Returns its exit code and the last line of its error message.
    pub(crate) async fn await_exit(&mut self) -> (Option<i32>, String) {
        let begin = Instant::now();
        loop {
            let child = self.child.as_mut().expect("it was started");
            if let Some(status) = child.try_wait().expect("a child") {
                self.child = None;
                let log = std::fs::read_to_string(self.log()).unwrap_or_default();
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

    /// Returns all keys in the node's local state, each with its value and mod revision.
    pub(crate) async fn content(&self) -> Option<Vec<(Vec<u8>, Vec<u8>, i64)>> {
        let mut client = self.client().await?.max_decoding_message_size(1 << 30);
        let everything = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            serializable: true,
            ..RangeRequest::default()
        };
        let kvs = client.range(everything).await.ok()?.into_inner().kvs;
        Some(
            kvs.into_iter()
                .map(|kv| (kv.key.to_vec(), kv.value.to_vec(), kv.mod_revision))
                .collect(),
        )
    }

    /// Returns the node's `/v1/status`, if it responds.
    pub(crate) async fn status(&self) -> Option<NodeStatus> {
        let text = self.get("/v1/status").await?;
        serde_json::from_str(&text).ok()
    }

    /// Returns the body of the response to a GET request.
    pub(crate) async fn get(&self, path: &str) -> Option<String> {
        self.http_request(&format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
        ))
        .await
    }

    /// Returns the body of the response to a POST request with a JSON body.
    pub(crate) async fn post(&self, path: &str, json: &str) -> Option<String> {
        let length = json.len();
        self.http_request(&format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\
             Connection: close\r\n\r\n{json}"
        ))
        .await
    }

    async fn http_request(&self, request: &str) -> Option<String> {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", self.http)).await.ok()?;
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.ok()?;
        answer.split_once("\r\n\r\n").map(|(_, body)| body.to_owned())
    }

    pub(crate) async fn client(&self) -> Option<KvClient<Channel>> {
        let endpoint = Channel::from_shared(self.endpoint())
            .expect("a URL")
            .connect_timeout(Duration::from_millis(500));
        endpoint.connect().await.ok().map(KvClient::new)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.kill();
        }
    }
}

/// Returns a put request for a text key and value.
pub(crate) fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    }
}

/// Reads all keys that begin with `prefix`, linearizably.
pub(crate) async fn read_prefix(client: &mut KvClient<Channel>, prefix: &str) -> RangeResponse {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("a prefix") += 1;
    let request = RangeRequest {
        key: prefix.to_owned().into(),
        range_end: end.into(),
        ..RangeRequest::default()
    };
    client.range(request).await.expect("a read").into_inner()
}
