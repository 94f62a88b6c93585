//! Kills rollbacks before each of their requests, in a cluster with TLS, an admin token, passwords and two keyspaces.

use std::process::{Output, Stdio};

use layout::certs::CertificateAuthority;
use quorum::NodeId;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use transport::Identity;

use crate::support::admin::{output_text, words};
use crate::support::{Cluster, synod_command, try_etcdctl};

const GOOD: &str = "a/1 good b/1 good";

/// A cluster of one node without an archive, and the client port of its keyspace `orders`.
struct SecureNode {
    cluster: Cluster,
    orders: u16,
}

impl SecureNode {
    async fn start() -> SecureNode {
        let mut cluster = Cluster::prepare_with(1, "majority", &[], "[admin]\ntoken_file = \"token\"\n");
        let (directory, member) = (cluster.directory.path(), &mut cluster.members[0]);
        std::fs::write(directory.join("token"), "the-token-of-this-test").expect("written");
        std::fs::write(directory.join("password"), "secret").expect("written");
        let certs = directory.join("certs");
        let identity = Identity::new("test", NodeId(1), "region-1").expect("a name");
        let authority = CertificateAuthority::load(&certs, "test").expect("it was written");
        let issued = authority.issue(&identity, &["127.0.0.1".to_owned()], 30);
        issued.expect("issued").write(&certs, &identity, true).expect("written");
        member.enable_tls("client_tls", "");
        member.enable_tls("http_tls", "");
        let [orders] = member.serve_keyspaces(["orders"]);
        member.start(true);

        let node = SecureNode { cluster, orders };
        let create = "keyspace create orders --home region-1 --root-password-file password";
        let try_create = async || node.try_run(create).await.status.success().then_some(());
        node.cluster.until("orders is created", try_create).await;
        node.etcdctl("put a/1 good");
        node.etcdctl("put b/1 good");
        node
    }

    fn command(&self, line: &str, port: u16) -> Command {
        let mut command = Command::from(synod_command());
        command
            .args(words(line))
            .args(words("--cacert certs/ca.pem --token-file token"))
            .env("SYNOD_ENDPOINTS", format!("https://127.0.0.1:{port}"))
            .env("TMPDIR", self.cluster.directory.path())
            .current_dir(self.cluster.directory.path())
            .kill_on_drop(true);
        command
    }

    async fn try_run(&self, line: &str) -> Output {
        let output = self.command(line, self.cluster.members[0].http).output().await;
        output.expect("the binary runs")
    }

    async fn run(&self, line: &str) {
        let output = self.try_run(line).await;
        assert!(output.status.success(), "{line}: {}", output_text(&output));
    }

    /// Runs a command, and kills it when it opens its connection with this number. Returns `false` if it has fewer.
    async fn run_killed(&self, line: &str, number: usize) -> bool {
        let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut command = self.command(line, proxy.local_addr().expect("an address").port());
        let mut child = command.stdout(Stdio::null()).spawn().expect("the binary runs");
        for index in 0.. {
            let (mut caller, _) = tokio::select! {
                accepted = proxy.accept() => accepted.expect("a connection"),
                status = child.wait() => {
                    assert!(status.expect("a child").success(), "{line}");
                    return false;
                }
            };
            if index == number {
                child.kill().await.expect("a child");
                break;
            }
            let node = TcpStream::connect(("127.0.0.1", self.cluster.members[0].http)).await;
            let mut node = node.expect("it listens");
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut caller, &mut node).await });
        }
        true
    }

    fn etcdctl(&self, line: &str) -> String {
        let ca = self.cluster.directory.path().join("certs/ca.pem").display().to_string();
        let arguments = [&["--cacert", &ca, "--user", "root:secret"], &words(line)[..]].concat();
        try_etcdctl(&format!("https://127.0.0.1:{}", self.orders), &arguments).expect(line)
    }

    fn content(&self) -> String {
        self.etcdctl("get --from-key a").trim().replace('\n', " ")
    }

    /// Writes a key, and returns its revision.
    fn put(&self, key_and_value: &str) -> i64 {
        let response: Value =
            serde_json::from_str(&self.etcdctl(&format!("put {key_and_value} -w json"))).expect("JSON");
        response["header"]["revision"].as_i64().expect("a revision")
    }

    /// Returns whether a rollback has saved this revision.
    fn has_saved(&self, revision: i64) -> bool {
        let files = std::fs::read_dir(self.cluster.directory.path()).expect("a directory");
        let is_saved = |name: &String| name.starts_with("orders-before-rollback-") && name.ends_with(".snap");
        let mut saved = files
            .flatten()
            .filter(|file| is_saved(&file.file_name().display().to_string()));
        saved.any(|file| backup::inspect(&file.path()).expect("a valid file").revision == revision)
    }
}

/// Kills and repeats a rollback at each step, and returns the states that the kills have left, each once.
async fn kill_at_each_step(flags: &str) -> Vec<String> {
    let (node, mut states) = (SecureNode::start().await, Vec::new());
    for step in 0.. {
        node.run(&format!("snapshot save {step}.snap --keyspace orders")).await;
        node.put("a/1 wrong");
        let served = node.put("b/1 wrong");
        let rollback = format!("backup rollback orders --from {step}.snap --yes{flags}");
        let is_killed = node.run_killed(&rollback, step).await;
        states.push(node.content());

        node.run(&rollback).await;
        assert_eq!(node.content(), GOOD, "step {step}");
        assert!(node.has_saved(served), "step {step}");
        // A switch takes two revisions, and so do two prefixes.
        assert_eq!(node.put("a/1 later"), served + 3, "step {step}");

        let repeated = node.try_run(&rollback).await;
        assert!(output_text(&repeated).contains("--again="), "step {step}: {repeated:?}");
        assert_eq!(node.put("a/1 good"), served + 4, "step {step}");
        if !is_killed {
            break;
        }
    }
    states.sort();
    states.dedup();
    states
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_to_a_file_is_atomic_and_switches_once_wherever_it_is_killed() {
    assert_eq!(kill_at_each_step("").await, [GOOD, "a/1 wrong b/1 wrong"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_rollback_writes_each_key_once_wherever_it_is_killed() {
    let states = kill_at_each_step(" --prefix a/ --prefix b/").await;
    assert_eq!(states, [GOOD, "a/1 good b/1 wrong", "a/1 wrong b/1 wrong"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_prefix_rollback_keeps_the_writes_since_its_first_run() {
    let node = SecureNode::start().await;
    node.run("snapshot save good.snap --keyspace orders").await;
    node.etcdctl("del --from-key a");
    let rollback = "backup rollback orders --from good.snap --prefix a/ --prefix b/ --delete-newer --yes";
    let mut step = 0;
    while node.content().is_empty() {
        assert!(node.run_killed(rollback, step).await);
        step += 1;
    }

    assert_eq!(node.content(), "a/1 good");
    node.etcdctl("del a/1");
    node.put("a/2 later");
    node.run(rollback).await;
    assert_eq!(node.content(), "a/2 later b/1 good");
}
