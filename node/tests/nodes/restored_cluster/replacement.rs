//! `synod bootstrap --from` replaces a lost cluster on its own machines, with the same name and CA (B15, B16).

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use serde_json::Value;

use crate::keyspaces::{get_with_retry, put_with_retry};
use crate::support::admin::{issue_certificate, run_failing, run_ok, run_until, words};
use crate::support::observe::eventually;
use crate::support::{Cluster, Member, grpc, put, synod_command};

/// A cluster, and the client ports of `default`, `orders` and `users` on its first node.
struct Shop {
    cluster: Cluster,
    ports: [u16; 3],
    /// The highest revision that a client has seen in each keyspace.
    seen: [i64; 3],
}

impl Shop {
    async fn start(count: u64, settings: &str) -> Shop {
        let mut cluster = Cluster::prepare_with(count, "majority", &[], settings);
        let [orders, users] = cluster.members[0].serve_keyspaces(["orders", "users"]);
        let ports = [cluster.members[0].clients, orders, users];
        cluster.bootstrap().await;
        let seen = [0; 3];
        let mut shop = Shop { cluster, ports, seen };
        for name in ["orders", "users"] {
            shop.run(&format!("keyspace create {name} --home region-1 --system majority"))
                .await;
        }
        shop.write("monday").await;
        shop
    }

    async fn run(&self, line: &str) -> String {
        run_ok(&self.cluster, &words(line)).await
    }

    async fn assert_refused(&self, line: &str, part: &str) {
        let refusal = run_failing(&self.cluster, &words(line)).await;
        assert!(refusal.contains(part), "{refusal}");
    }

    /// Writes to each keyspace, and checks that no revision is used twice.
    async fn write(&mut self, value: &str) {
        for (port, seen) in self.ports.into_iter().zip(&mut self.seen) {
            let revision = put_with_retry(&self.cluster, port, put("day", value)).await;
            assert!(revision > *seen, "revision {revision} follows {seen}");
            *seen = revision;
        }
    }

    async fn assert_value(&self, value: &str) {
        for port in self.ports {
            assert_eq!(get_with_retry(&self.cluster, port, "day").await, value);
        }
    }

    async fn save(&self, directory: &str) {
        fs::create_dir_all(self.cluster.directory.path().join(directory)).expect("created");
        self.run(&format!("snapshot save --all-keyspaces --out {directory}"))
            .await;
    }

    /// Replaces the disks of the first `count` nodes, and leaves the others stopped.
    fn lose_disks(&mut self, count: usize) {
        self.cluster.members.iter_mut().for_each(Member::kill);
        for member in &mut self.cluster.members[..count] {
            fs::remove_dir_all(member.data()).expect("it has run");
            member.start(false);
        }
    }

    /// Runs a command, and kills it at its first line with `part`. Returns whether it was killed.
    fn kill_at(&self, line: &str, part: &str) -> bool {
        let mut command = synod_command();
        let endpoint = format!("127.0.0.1:{}", self.cluster.members[0].http);
        command.args(words(line)).env("SYNOD_ENDPOINTS", endpoint);
        command.current_dir(self.cluster.directory.path()).stdout(Stdio::null());
        let mut child = command.stderr(Stdio::piped()).spawn().expect("it starts");
        let mut lines = BufReader::new(child.stderr.take().expect("a pipe")).lines();
        let is_found = lines.any(|line| line.expect("text").contains(part));
        child.kill().expect("it is a child");
        child.wait().expect("it is a child");
        is_found
    }

    /// Checks that each keyspace rejects a read, or has its data.
    async fn assert_nothing_is_partial(&self) {
        for port in self.ports {
            let request = RangeRequest {
                key: "day".into(),
                serializable: true,
                ..RangeRequest::default()
            };
            if let Ok(response) = KvClient::new(grpc::local_channel(port)).range(request).await {
                assert_eq!(response.into_inner().count, 1, "the port {port}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_is_finished_after_kills_and_a_repetition_keeps_later_writes() {
    let mut shop = Shop::start(3, "").await;
    shop.save("monday").await;
    shop.write("tuesday").await;
    shop.save("tuesday").await;
    shop.write("lost").await;
    shop.lose_disks(3);

    let line = "bootstrap --from monday";
    for part in [
        "the nodes are starting",
        "users is led from",
        "users is restored",
        "orders is led from",
    ] {
        assert!(shop.kill_at(line, part), "{part}");
        shop.assert_nothing_is_partial().await;
    }
    let users = put_with_retry(&shop.cluster, shop.ports[2], put("early", "kept")).await;
    assert!(users > shop.seen[2]);
    for member in &mut shop.cluster.members {
        member.kill();
        member.start(false);
    }
    shop.assert_refused("bootstrap", "repeat `synod bootstrap --from`")
        .await;
    shop.assert_refused("bootstrap --from tuesday", "another backup").await;
    shop.assert_nothing_is_partial().await;

    shop.run(line).await;
    shop.assert_value("monday").await;
    assert_eq!(get_with_retry(&shop.cluster, shop.ports[2], "early").await, "kept");
    shop.write("later").await;
    assert!(shop.run(line).await.contains("nothing has changed"));
    shop.assert_refused("bootstrap --from tuesday", "was not restored from this backup")
        .await;
    shop.assert_value("later").await;

    shop.lose_disks(3);
    shop.run("bootstrap --from tuesday").await;
    shop.assert_value("tuesday").await;
    shop.write("again").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_is_checked_before_the_cluster_is_created() {
    let mut shop = Shop::start(1, "").await;
    shop.save("backups").await;
    shop.assert_refused("bootstrap --from backups", "was not restored from this backup")
        .await;
    shop.run("keyspace create old --home region-1").await;
    shop.save("backups").await;
    shop.run("keyspace delete old").await;
    shop.save("backups").await;
    shop.lose_disks(1);

    let backups = shop.cluster.directory.path().join("backups");
    fs::write(backups.join("users/backup-29990101T000000Z.snap"), "text").expect("written");
    shop.assert_refused("bootstrap --from backups", "the backup of users cannot be used")
        .await;
    fs::remove_dir_all(backups.join("users")).expect("removed");
    shop.assert_refused("bootstrap --from backups", "--skip users").await;
    shop.assert_refused("bootstrap --from backups --at 1798280100", "continuous backup")
        .await;
    assert!(!shop.cluster.members[0].data().exists());

    let text = shop
        .run(&format!("bootstrap --from file://{} --skip users", backups.display()))
        .await;
    assert!(text.contains("old is left out"), "{text}");
    let list = shop.run("keyspace list").await;
    assert!(
        list.contains("orders") && !list.contains("users") && !list.contains("old"),
        "{list}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_is_restored_into_a_cluster_with_the_same_url() {
    let archive = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}", archive.path().display());
    let mut shop = Shop::start(1, &format!("[backup]\nurl = \"{url}\"\ninterval = \"100ms\"")).await;
    let await_archive = async |shop: &Shop| {
        for (name, seen) in ["default", "orders", "users"].into_iter().zip(shop.seen) {
            eventually(&shop.cluster, "the write is archived", async || {
                let status = shop.cluster.members[0]
                    .get(&format!("/keyspaces/{name}/v1/status"))
                    .await;
                let status: Value = serde_json::from_str(&status.unwrap_or_default()).unwrap_or_default();
                status["backup"]["archived_revision"].as_i64() >= Some(seen) && status["backup"]["last_base"].is_u64()
            })
            .await;
        }
    };
    await_archive(&shop).await;
    shop.lose_disks(1);

    let line = format!("bootstrap --from {url}");
    assert!(shop.kill_at(&line, "orders is restored"));
    shop.assert_nothing_is_partial().await;
    let refusal = "the cluster is being restored";
    run_until(
        &shop.cluster,
        &words("keyspace create users --home region-1 --dry-run"),
        refusal,
    )
    .await;
    shop.run(&line).await;
    shop.assert_value("monday").await;
    shop.write("later").await;
    await_archive(&shop).await;
    assert!(shop.run(&line).await.contains("nothing has changed"));
    shop.assert_value("later").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_new_cluster_admits_neither_a_leftover_node_nor_its_machine_until_it_is_allowed() {
    let mut shop = Shop::start(1, "[self_join]\nrole = \"learner\"").await;
    shop.run("member revoke 7").await;
    shop.save("backups").await;

    // This machine joins after the backup, which therefore cannot know whether it was removed.
    let cluster = &mut shop.cluster;
    issue_certificate(cluster, 2).await;
    let address = cluster.add_joining_node(2);
    let settings = fs::read_to_string(cluster.members[0].settings()).expect("they were written");
    let second = &mut cluster.members[1];
    second.configure(&settings[settings.find("[[member]]").expect("the members are listed")..]);
    second.arguments = ["--node=n2", "--set=cluster=test"].map(str::to_owned).into();
    second.set(&format!("self_join.address={address}"));
    second.start(false);
    assert_eq!(
        get_with_retry(cluster, cluster.members[1].clients, "day").await,
        "monday"
    );
    // A certificate has the time of its issue in whole seconds.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;

    shop.lose_disks(1);
    let first = format!("--endpoints 127.0.0.1:{}", shop.cluster.members[0].http);
    shop.run(&format!("bootstrap --from backups {first}")).await;
    shop.write("later").await;
    assert!(shop.run("member revoked").await.contains('7'));
    shop.cluster.members[1].start(false);
    let check = format!("status --check {first}");
    run_until(&shop.cluster, &words(&check), "another cluster with the same name").await;

    let second = &mut shop.cluster.members[1];
    second.kill();
    fs::remove_dir_all(second.data()).expect("it has run");
    second.start(false);
    let (code, reason) = second.await_exit().await;
    assert!(code == Some(1) && reason.contains("synod member allow 2"), "{reason}");
    shop.run("member allow 2").await;
    shop.cluster.members[1].start(false);
    let port = shop.cluster.members[1].clients;
    assert_eq!(get_with_retry(&shop.cluster, port, "day").await, "later");
}
