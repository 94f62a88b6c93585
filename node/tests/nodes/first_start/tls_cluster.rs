//! A running cluster from `synod init --tls`: growth, renewal and expiry.

mod admin_access;
mod closed;
mod key_upgrade;
mod moves;
mod old_clients;
mod outdated_copy;
mod planning;
mod replacement;
mod rotation;
mod tenants;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use archive::Timestamp;
use client::connection::{Connector, TlsOptions};
use proto::etcdserverpb::kv_client::KvClient;
use quorum::NodeId;
use serde_json::json;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use transport::Identity;

use super::*;
use crate::support::certificates::{issue_for_seconds, issue_old_client};
use crate::support::put;

/// The directory `shop`, and what `init` has printed about each node.
struct Shop {
    dir: TempDir,
    nodes: Vec<Value>,
    initial_nodes: usize,
    runtime: Runtime,
    stop: Arc<AtomicBool>,
}

impl Shop {
    fn init(flags: &str, count: usize) -> Shop {
        Shop::init_with(&synod_binary(), flags, count)
    }

    fn init_with(binary: &Path, flags: &str, count: usize) -> Shop {
        let dir = tempfile::tempdir().expect("a directory");
        let nodes = format!(" --node {},eu", private_host()).repeat(count);
        let init = run_binary(
            binary,
            dir.path(),
            &format!("synod init shop {flags}{nodes} -o json"),
            0,
        );
        Shop::new(dir, &init.read("stdout"))
    }

    fn new(dir: TempDir, report: &str) -> Shop {
        let report: Value = serde_json::from_str(report).expect("JSON");
        let nodes = report["nodes"].as_array().expect("nodes").clone();
        Shop {
            dir,
            initial_nodes: nodes.len(),
            nodes,
            runtime: Runtime::new().expect("a runtime"),
            stop: Arc::default(),
        }
    }

    fn field(&self, index: usize, name: &str) -> &str {
        self.nodes[index][name].as_str().expect(name)
    }

    /// Returns the command that starts a node. The timeouts keep a busy machine from failing requests.
    fn command(&self, index: usize, flags: &str) -> String {
        let timing =
            "--set timing.election_timeout=4s --set timing.request_timeout=30s --set timing.slow_node_threshold=0";
        let mut command = self.field(index, "command").to_owned();
        // The initial members start unattended.
        if index < self.initial_nodes {
            command += &format!(" --bootstrap={}", Timestamp(Timestamp::now().0 + 3_600_000));
        }
        format!("{command} {timing}{flags}")
    }

    fn start(&self, index: usize, flags: &str) -> Process {
        Process::start(self.dir.path(), &self.command(index, flags))
    }

    fn run(&self, line: &str) -> String {
        run(self.dir.path(), line, 0).read("stdout")
    }

    fn connector(&self, index: usize) -> Connector {
        let endpoint = self.field(index, "client_endpoint");
        let trust = TlsOptions {
            cacert: Some(self.dir.path().join("shop/ca/ca.pem")),
            ..TlsOptions::default()
        };
        Connector::new(endpoint, &trust, TIMEOUT).expect("an endpoint")
    }

    /// Waits until a page of the admin port satisfies `is_expected`.
    fn await_page(&self, index: usize, path: &str, what: &str, is_expected: impl Fn(&str) -> bool) {
        let url = self.field(index, "admin_endpoint").to_owned() + path;
        until(what, || {
            let mut curl = std::process::Command::new("curl");
            curl.args([
                "--silent",
                "--fail",
                "--noproxy",
                "*",
                "--max-time",
                "10",
                "--cacert",
                "shop/ca/ca.pem",
                &url,
            ]);
            let output = curl.current_dir(self.dir.path()).output().expect("curl is installed");
            std::thread::sleep(Duration::from_millis(200));
            (output.status.success() && is_expected(&String::from_utf8_lossy(&output.stdout))).then_some(())
        });
    }

    fn await_verdict(&self, index: usize, what: &str, is_expected: impl Fn(&Value) -> bool) {
        self.await_page(index, "/v1/verdict", what, |text| {
            is_expected(&serde_json::from_str(text).expect("JSON"))
        });
    }

    fn await_voters(&self, index: usize, count: usize) {
        self.await_verdict(index, "all nodes vote", |verdict| {
            verdict["state"] == "working" && verdict["keyspaces"][0]["voting"].as_array().map(Vec::len) == Some(count)
        });
        self.await_page(index, "/readyz", "the node is ready", |_| true);
    }

    /// Waits until exactly these kinds of certificates are due.
    fn await_expiring(&self, index: usize, kinds: &[&str]) {
        self.await_verdict(index, &format!("{kinds:?} expire"), |verdict| {
            let all = verdict["expiring_certificates"].as_array().expect("a list");
            all.iter()
                .filter_map(|one| one["kind"].as_str())
                .eq(kinds.iter().copied())
        });
    }

    /// Writes without retries, in turn over a lasting connection and a new one. Returns the number of rounds so far.
    fn start_writer(&self, index: usize) -> (JoinHandle<()>, Arc<AtomicU64>) {
        let (connector, stop) = (self.connector(index), self.stop.clone());
        let rounds = Arc::new(AtomicU64::new(0));
        let counter = rounds.clone();
        let task = self.runtime.spawn(async move {
            let connect = || KvClient::new(connector.channel().expect("a channel"));
            let mut lasting = connect();
            while !stop.load(Ordering::Relaxed) {
                lasting.put(put("k", "v")).await.expect("no request fails");
                connect().put(put("k", "v")).await.expect("no new client fails");
                counter.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
        (task, rounds)
    }

    /// Checks that the clients still make progress, and that none of their requests has failed.
    fn stop_clients(&self, clients: impl IntoIterator<Item = (JoinHandle<()>, Arc<AtomicU64>)>) {
        let clients = Vec::from_iter(clients);
        for (task, rounds) in &clients {
            let before = rounds.load(Ordering::Relaxed);
            until("the clients continue", || {
                (task.is_finished() || rounds.load(Ordering::Relaxed) > before + 5).then_some(())
            });
        }
        self.stop.store(true, Ordering::Relaxed);
        for (task, _) in clients {
            self.runtime.block_on(task).expect("no request has failed");
        }
    }
}

#[test]
fn a_tls_cluster_is_created_grown_and_renewed_without_a_failed_request() {
    let mut shop = Shop::init("--tls --base-port 9800", 3);
    let mut processes = Vec::from_iter((0..3).map(|index| shop.start(index, "")));
    (0..3).for_each(|index| shop.await_voters(index, 3));
    shop.await_page(0, "/v1/cluster", "the console reads the other nodes", |text| {
        let view: Value = serde_json::from_str(text).expect("JSON");
        (0..3).all(|index| !view["members"][index]["page"].is_null())
    });
    let mut writers = Vec::from_iter((0..3).map(|index| shop.start_writer(index)));

    let added = run_json(
        shop.dir.path(),
        &format!("synod init shop --add-node {},eu", private_host()),
        0,
    );
    shop.nodes.push(added["nodes"][0].clone());
    processes.push(shop.start(3, ""));
    shop.await_voters(3, 4);
    writers.push(shop.start_writer(3));

    // A short lifetime shows when every port of every node has loaded its new certificate.
    shop.run("synod certs renew --dir shop --days 10");
    shop.await_verdict(0, "all certificates are renewed", |verdict| {
        (0..3).all(|kind| verdict["expiring_certificates"][kind]["nodes"] == json!(["n1", "n2", "n3", "n4"]))
    });
    let access = format!(
        "--endpoints {} --cacert shop/ca/ca.pem",
        shop.field(3, "admin_endpoint")
    );
    let status = shop.run(&format!("synod status {access} --timeout 20s"));
    assert!(
        status.contains("the peer certificate expires in 9 days") && !status.contains("WARNING"),
        "{status}"
    );
    shop.run("synod certs renew --dir shop --ca");
    shop.await_expiring(0, &[]);
    shop.stop_clients(writers);
}

#[test]
fn running_nodes_recover_when_their_expired_certificates_are_renewed() {
    let shop = Shop::init("--base-port 9860", 2);
    let root = shop.dir.path().join("shop");
    for node in [1, 2] {
        let identity = Identity::new("shop", NodeId(node), "eu").expect("valid");
        let files = issue_for_seconds(&root.join("ca"), &identity, 12);
        for (file, name) in [(files.certificate, "node.pem"), (files.key, "node.key")] {
            fs::rename(file, root.join(format!("n{node}/certificates/{name}"))).expect("moved");
        }
    }
    // Without self-join, the nodes start even if the certificates expire before they have met.
    let _processes = [0, 1].map(|index| shop.start(index, " --set self_join.role=none"));
    shop.await_verdict(0, "the cluster stops", |verdict| {
        verdict["state"] == "stopped" && verdict["expiring_certificates"][0]["level"] == "expired"
    });
    shop.run("synod certs renew --dir shop");
    shop.await_voters(0, 2);
    shop.await_expiring(0, &[]);
}

#[test]
fn expiry_is_reported_everywhere_until_renewals_follow_a_schedule() {
    let shop = Shop::init("--tls --base-port 9890", 1);
    let (renew, check) = (
        "synod certs renew --dir shop --days 1",
        "synod settings check shop/n1/synod.toml",
    );
    shop.run(renew);
    assert!(shop.run(check).contains("WARNING: the peer certificate expires in"));
    let node = shop.start(0, "");
    shop.await_expiring(0, &["node", "client_tls", "http_tls"]);
    assert!(node.read("stderr").contains("certificate must be renewed"));
    let await_level = |level: u8| {
        let line = format!("synod_tls_certificate_expiry_level{{cert=\"node\"}} {level}");
        shop.await_page(0, "/metrics", &line, |text| text.contains(&line));
    };
    await_level(2);

    drop(node);
    shop.run(renew);
    assert!(!shop.run(check).contains("WARNING"));
    let _node = shop.start(0, "");
    await_level(0);
    shop.await_expiring(0, &[]);
}

#[test]
fn the_verdict_covers_clients_their_cas_and_a_plaintext_url() {
    let shop = Shop::init("--base-port 9900", 1);
    let dir = shop.dir.path();
    shop.run("synod certs ca --dir clients --cluster apps --days 9");
    fs::create_dir(dir.join("tenants")).expect("created");
    fs::copy(dir.join("clients/ca.pem"), dir.join("tenants/orders.pem")).expect("copied");
    issue_old_client(&dir.join("clients"), "app", 9);
    let settings = [
        "cert_file=shop/n1/certificates/node.pem",
        "key_file=shop/n1/certificates/node.key",
        "trusted_ca_file=clients/ca.pem",
        "keyspace_ca_dir=tenants",
    ];
    let _node = shop.start(
        0,
        &settings.map(|setting| format!(" --set client_tls.{setting}")).concat(),
    );
    let url = format!("https://{}", shop.field(0, "client_endpoint"));
    let connect = || {
        let files = [
            ("cacert", "shop/ca/ca.pem"),
            ("cert", "clients/client-app.pem"),
            ("key", "clients/client-app.key"),
        ];
        let [ca, certificate, key] = files.map(|(flag, file)| format!("--{flag}={}", dir.join(file).display()));
        etcdctl_with_retry(&url, &[&ca, &certificate, &key, "put", "k", "v"]);
    };
    connect();
    shop.await_expiring(0, &["client_tls_ca", "keyspace_ca", "client"]);
    shop.run("synod certs client --dir clients --cluster apps --name app --force");
    connect();
    shop.await_expiring(0, &["client_tls_ca", "keyspace_ca"]);

    let access = format!("--endpoints {}", shop.field(0, "admin_endpoint"));
    let remedy = format!("synod member update n1 --client-url {url}");
    until("status names the remedy", || {
        shop.run(&format!("synod status {access} --timeout 20s"))
            .contains(&remedy)
            .then_some(())
    });
    shop.run(&format!("{remedy} {access} --token-file shop/admin.token"));
    shop.await_verdict(0, "the URL matches", |verdict| verdict["url_mismatches"] == json!([]));
}
