//! Runs the commands with which `docs/operating/change-quorums.md` grows and moves a cluster, while clients write.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};

use client::connection::{Connector, TlsOptions};
use control::assessment::added_risks;
use proto::etcdserverpb::kv_client::KvClient;
use quorum::{Configuration, Proposal, Role, SystemSpec};
use serde_json::Value;
use settings::{document, genesis};
use tempfile::TempDir;
use tonic::Code;
use tonic::transport::Channel;

use crate::first_start::{Process, private_host, until};
use crate::support::admin::output_text;
use crate::support::lists::all_keys;
use crate::support::writer::{Writers, assert_all_present};
use crate::support::{TIMEOUT, synod_command};

const GUIDE: &str = include_str!("../../../docs/operating/change-quorums.md");

/// The guide's machines, in the order of their nodes.
const MACHINES: [&str; 10] = [
    "10.1.0.1", "10.2.0.1", "10.3.0.1", "10.1.0.2", "10.2.0.2", "10.3.0.2", "10.1.0.3", "10.2.0.3", "10.3.0.3",
    "10.1.0.4",
];
/// The index of the machine to which n4 moves.
const MOVED: usize = 9;
/// Each machine is ten ports of one loopback address, starting at this port.
const BASE_PORT: usize = 10_100;
/// The guide's client, admin and peer ports, in the order of their offsets.
const GUIDE_PORTS: [u16; 3] = [2379, 7480, 7400];
/// The keyspaces, with the offsets of their client ports.
const KEYSPACES: [(&str, usize); 3] = [("default", 0), ("orders", 3), ("users", 4)];
/// Leaves the CPUs to the nodes.
const WRITE_PAUSE: Duration = Duration::from_millis(50);

fn address(machine: usize, offset: usize) -> String {
    format!("{}:{}", private_host(), BASE_PORT + 10 * machine + offset)
}

/// Returns the commands of the guide's example, with this test's addresses.
fn guide_commands() -> Vec<String> {
    let section = GUIDE
        .split("\n## ")
        .find(|section| section.starts_with("Grow and move a cluster\n"))
        .expect("the example");
    let mut text = String::from_iter(section.split("```").skip(1).step_by(2)).replace("\\\n", "");
    for (machine, host) in MACHINES.iter().enumerate() {
        for (offset, port) in GUIDE_PORTS.iter().enumerate() {
            text = text.replace(&format!("{host}:{port}"), &address(machine, offset));
        }
        text = text.replace(host, &private_host());
    }
    text.lines()
        .filter(|line| !line.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Splits a command line at the spaces outside single quotes.
fn words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').zip([false, true].into_iter().cycle());
    let words = parts.flat_map(|(part, is_quoted)| {
        if is_quoted {
            vec![part]
        } else {
            part.split_whitespace().collect()
        }
    });
    words.collect()
}

/// The administrator's shell, and the nodes that it has started.
struct Administrator {
    /// The start command and the process of each node, by number.
    nodes: BTreeMap<usize, (String, Process)>,
    dir: TempDir,
    variables: BTreeMap<String, String>,
}

impl Administrator {
    fn output(&self, line: &str) -> Output {
        let mut command = synod_command();
        command
            .args(&words(line)[1..])
            .envs(&self.variables)
            .current_dir(self.dir.path());
        let changes = ["member promote", "member remove", "member update", "quorum apply"];
        if changes.iter().any(|change| line.contains(change)) {
            command.args(["--wait=3m", "--timeout=20s"]);
        }
        command.output().expect("the binary runs")
    }

    fn run(&self, line: &str) -> String {
        let output = self.output(line);
        assert!(output.status.success(), "{line}\n{}", output_text(&output));
        String::from_utf8(output.stdout).expect("text")
    }

    fn assert_rejected(&self, line: &str, advice: &str) {
        let output = self.output(line);
        let text = output_text(&output);
        assert!(
            output.status.code() == Some(1) && text.contains(advice),
            "{line}\n{text}"
        );
    }

    fn export(&mut self, assignments: &str) {
        for assignment in assignments
            .replace("$PWD", &self.dir.path().to_string_lossy())
            .split(' ')
        {
            let (name, value) = assignment.split_once('=').expect("an assignment");
            self.variables.insert(name.to_owned(), value.to_owned());
        }
    }

    /// Runs `synod init`, and starts the nodes that it has written.
    fn init(&mut self, line: &str) {
        let ports = if self.nodes.is_empty() {
            // On loopback, TLS is not the default.
            format!("--base-port {BASE_PORT} --tls")
        } else {
            String::new()
        };
        let report: Value = serde_json::from_str(&self.run(&format!("{line} {ports} -o json"))).expect("JSON");
        for node in report["nodes"].as_array().expect("nodes") {
            let machine = self.nodes.len();
            assert_eq!(node["client_endpoint"], format!("https://{}", address(machine, 0)));
            self.start(machine + 1, machine, node["command"].as_str().expect("a command"));
        }
    }

    /// The timeouts keep a busy machine from causing elections.
    fn start(&mut self, node: usize, machine: usize, command: &str) {
        let keyspaces = KEYSPACES[1..]
            .iter()
            .map(|(name, offset)| format!("{name}={}", address(machine, *offset)));
        let settings = [
            format!("listen.clients={}", address(machine, 0)),
            format!("listen.http={}", address(machine, 1)),
            format!("listen.peers={}", address(machine, 2)),
            format!("listen.keyspaces={}", Vec::from_iter(keyspaces).join(",")),
            "storage.reserve_bytes=16MiB".to_owned(),
            "timing.election_timeout=4s".to_owned(),
            "timing.slow_node_threshold=0".to_owned(),
        ];
        let process = Process::start(
            self.dir.path(),
            &format!("{command} --set {}", settings.join(" --set ")),
        );
        self.nodes.insert(node, (command.to_owned(), process));
    }

    fn await_members(&self) {
        until("the cluster works, and all nodes have joined", || {
            let list: Value = serde_json::from_slice(&self.output("synod member list -o json").stdout).ok()?;
            let is_complete = list["members"].as_array()?.len() == self.nodes.len();
            (is_complete && self.output("synod status --check").status.success()).then_some(())
        });
    }

    /// Destroys the nodes that a command has reported as no longer needed.
    fn destroy_released(&mut self, output: &str) {
        for node in 1..MACHINES.len() {
            if output.contains(&format!("node {node} (n{node}) may be switched off")) {
                drop(self.nodes.remove(&node));
                fs::remove_dir_all(self.dir.path().join(format!("shop/n{node}/data"))).expect("it has data");
            }
        }
    }

    /// Returns a keyspace's exported configuration, after checking that applying the file changes nothing.
    fn configuration(&self, keyspace: &str) -> Configuration {
        let file = self.run(&format!(
            "synod quorum show --export --keyspace {keyspace} --timeout 20s"
        ));
        fs::write(self.dir.path().join("cluster.toml"), &file).expect("written");
        let applied = self.run(&format!("synod quorum apply cluster.toml --keyspace {keyspace}"));
        assert!(applied.contains("is that configuration already"), "{applied}");
        genesis::check(&document::parse("cluster.toml", &file).0).expect("safe")
    }
}

fn channel(dir: &Path, machine: usize, offset: usize) -> Channel {
    let trust = TlsOptions {
        cacert: Some(dir.join("shop/ca/ca.pem")),
        ..TlsOptions::default()
    };
    let connector = Connector::new(&format!("https://{}", address(machine, offset)), &trust, TIMEOUT);
    connector.and_then(|connector| connector.channel()).expect("a channel")
}

/// Returns all keys with their values and revisions. Repeats the read while the node has no leader.
async fn read_all(channel: Channel) -> Vec<(Vec<u8>, Vec<u8>, i64)> {
    let (mut client, begin) = (KvClient::new(channel), Instant::now());
    loop {
        match client.range(all_keys()).await {
            Ok(response) => {
                let pairs = response.into_inner().kvs.into_iter();
                return pairs
                    .map(|pair| (pair.key.to_vec(), pair.value.to_vec(), pair.mod_revision))
                    .collect();
            }
            Err(status) => assert!(
                status.code() == Code::Unavailable && begin.elapsed() < TIMEOUT,
                "{status:?}"
            ),
        }
        tokio::time::sleep(WRITE_PAUSE).await;
    }
}

fn await_writes(writers: &[Writers]) {
    for writer in writers {
        let before = writer.written();
        until("writes continue", || (writer.written() > before + 2).then_some(()));
    }
}

/// Asserts that each risk which the guide accepts for this keyspace is one that its final configuration has.
fn assert_has_accepted_risks(commands: &[String], keyspace: &str, configuration: &Configuration) {
    let majority = Configuration::new(Proposal {
        system: SystemSpec::Majority,
        ..configuration.proposal().clone()
    });
    let risks = added_risks(&majority.expect("safe"), configuration, &[]);
    for line in commands {
        let words = words(line);
        let values = |flag| words.windows(2).filter(move |pair| pair[0] == flag).map(|pair| pair[1]);
        if values("--keyspace").next().unwrap_or("default") == keyspace {
            for accepted in values("--accept-risk") {
                assert!(
                    risks.iter().any(|added| added.risk.name() == accepted),
                    "{line}: {risks:?}"
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_guide_grows_and_moves_a_tls_cluster_without_losing_a_write() {
    let mut admin = Administrator {
        nodes: BTreeMap::new(),
        dir: tempfile::tempdir().expect("a directory"),
        variables: BTreeMap::new(),
    };
    let dir = &admin.dir.path().to_owned();
    let (commands, mut writers) = (guide_commands(), Vec::new());
    for line in &commands {
        println!("{line}");
        if let Some(assignments) = line.strip_prefix("export ") {
            admin.export(assignments);
            continue;
        } else if line.starts_with("synod init") {
            admin.init(line);
            continue;
        } else if line == "synod bootstrap" {
            admin.run(line);
            continue;
        }
        admin.await_members();
        if line == "synod member promote n4 n5 n6" {
            admin.assert_rejected("synod member promote n4", line);
            admin.assert_rejected("synod quorum apply --system grid", &format!("{line} --system grid"));
        } else if line.starts_with("synod member update n4") {
            let (command, process) = admin.nodes.remove(&4).expect("it runs");
            drop(process);
            admin.start(4, MOVED, &command);
            let list = format!("synod member list --endpoints https://{}", address(MOVED, 1));
            until("n4 runs again", || admin.output(&list).status.success().then_some(()));
        }
        let output = admin.run(line);
        admin.destroy_released(&output);
        if line.starts_with("synod keyspace create users") {
            writers.extend(KEYSPACES.map(|(_, offset)| {
                let channels = (0..MACHINES.len()).map(|machine| channel(dir, machine, offset));
                Writers::start_with(channels.collect(), 1, 0, WRITE_PAUSE)
            }));
        }
        await_writes(&writers);
    }

    assert!(admin.nodes.keys().copied().eq(4..=9), "n1 to n3 may be switched off");
    assert_eq!(writers.len(), KEYSPACES.len());
    let systems = ["grid regions rows/each-row", "counts 5/2", "counts 4/3"];
    for (((keyspace, offset), system), writer) in KEYSPACES.into_iter().zip(systems).zip(writers) {
        let acknowledged = writer.stop().await;
        let configuration = admin.configuration(keyspace);
        let members = configuration.members();
        assert_eq!(configuration.spec().to_string(), system);
        assert!(
            members
                .iter()
                .map(|it| (it.node.0, it.role))
                .eq((4..=9).map(|node| (node, Role::Voter))),
            "{members:?}"
        );
        assert_eq!(members[0].address, address(MOVED, 2));
        assert_has_accepted_risks(&commands, keyspace, &configuration);
        for (machine, host) in MACHINES.iter().enumerate().skip(4) {
            let content = read_all(channel(dir, machine, offset)).await;
            assert_all_present(&acknowledged, &content, &format!("{keyspace} on {host}"));
        }
    }
}
