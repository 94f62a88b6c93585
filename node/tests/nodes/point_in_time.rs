//! `synod backup` against the archive of a real node.

mod rollback;

use std::path::Path;

use archive::Timestamp;
use serde_json::{Value, json};

use crate::support::Cluster;
use crate::support::admin::{run_failing, run_ok, run_until, synod, words};

/// A cluster of one node, and the client ports of the keyspaces `orders` and `before`.
struct Node {
    cluster: Cluster,
    orders: u16,
    before: u16,
}

impl Node {
    /// Starts a new cluster that archives to `archive`. All these clusters have the same name.
    async fn start(archive: &Path) -> Node {
        Node::start_with_interval(archive, "100ms").await
    }

    async fn start_with_interval(archive: &Path, interval: &str) -> Node {
        let settings = format!(
            "[backup]\nurl = \"file://{}\"\ninterval = \"{interval}\"\n",
            archive.display()
        );
        let mut cluster = Cluster::prepare_with(1, "majority", &[], &settings);
        let [orders, before] = cluster.members[0].serve_keyspaces(["orders", "before"]);
        cluster.bootstrap().await;
        let node = Node {
            cluster,
            orders,
            before,
        };
        node.await_archived("default", 1).await;
        node
    }

    /// Runs `synod` with the words of `line`.
    async fn run(&self, line: &str) -> String {
        run_ok(&self.cluster, &line.split(' ').collect::<Vec<_>>()).await
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} -o json")).await).expect("JSON")
    }

    async fn assert_refused(&self, line: &str, words: &str) {
        let text = run_failing(&self.cluster, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(text.contains(words), "{text}");
    }

    /// Waits until this node has archived `revision` of a keyspace and all its other changes.
    async fn await_archived(&self, name: &str, revision: i64) {
        let prefix = if name == "default" {
            String::new()
        } else {
            format!("/keyspaces/{name}")
        };
        let is_archived = async || {
            let text = self.cluster.members[0].get(&format!("{prefix}/v1/status")).await?;
            let backup = &serde_json::from_str::<Value>(&text).ok()?["backup"];
            (backup["archived_revision"].as_i64()? >= revision && backup["last_base"].is_u64()).then_some(())
        };
        self.cluster.until("the revision is archived", is_archived).await;
    }

    /// Creates `orders`, and waits until its archive has begun.
    async fn create_orders(&self) {
        self.run("keyspace create orders --home region-1").await;
        self.await_archived("orders", 1).await;
    }
}

/// Runs `etcdctl` with the words of `line`, and returns its output or its error.
fn try_etcdctl(port: u16, line: &str) -> Result<String, String> {
    let output = testkit::try_etcdctl(&format!("127.0.0.1:{port}"), &words(line))?;
    Ok(output.trim().to_owned())
}

fn etcdctl(port: u16, line: &str) -> String {
    try_etcdctl(port, line).unwrap_or_else(|error| panic!("etcdctl {line}: {error}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_is_undone_with_revisions_leases_and_users() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    node.create_orders().await;
    etcdctl(node.orders, "user add root:secret");
    etcdctl(node.orders, "auth enable");
    let as_root = |port, line: &str| etcdctl(port, &format!("--user root:secret {line}"));
    let granted = as_root(node.orders, "lease grant 3600");
    let lease = granted.split(' ').nth(1).expect("an ID");
    as_root(node.orders, "put order/1 open");
    as_root(node.orders, &format!("put order/1 paid --lease {lease}"));
    node.await_archived("orders", 3).await;
    let time = Timestamp::now();
    as_root(node.orders, "del order --prefix");
    node.await_archived("orders", 4).await;

    node.assert_refused("backup restore orders --keyspace orders", "orders is not empty")
        .await;
    node.assert_refused(
        "backup restore orders --revision 5 --keyspace before",
        "after the archive",
    )
    .await;
    node.assert_refused(
        "backup restore orders --at 2020-01-01T00:00Z --keyspace before",
        "before the archive",
    )
    .await;
    node.assert_refused("backup restore order --keyspace before", "orders of test")
        .await;
    let zoneless = synod(
        &node.cluster,
        &["backup", "restore", "orders", "--at", "2026-12-26 10:15", "--out", "f"],
    )
    .await;
    assert!(zoneless.status.code() == Some(2) && String::from_utf8_lossy(&zoneless.stderr).contains("ambiguous"));
    assert_eq!(
        node.json("keyspace list").await.as_array().map(Vec::len),
        Some(2),
        "nothing has changed"
    );

    let restored = node
        .json(&format!(
            "backup restore orders --at {time} --keyspace before --keep-revisions"
        ))
        .await;
    assert_eq!((&restored["revision"], &restored["keys"]), (&json!(3), &json!(1)));
    assert_eq!(as_root(node.before, "get order/1"), "order/1\npaid");
    assert_eq!(as_root(node.before, "get order/1 --rev 2"), "order/1\nopen");
    assert!(as_root(node.before, &format!("lease timetolive {lease} --keys")).contains("[order/1]"));
    assert!(
        try_etcdctl(node.before, "get order/1").is_err(),
        "authentication is enabled"
    );
    let again = node
        .json(&format!(
            "backup restore orders --slot {} --keyspace before --keep-revisions",
            restored["slot"]
        ))
        .await;
    assert_eq!(again["checksum"], restored["checksum"]);

    let listed = &node.json("backup list orders").await[0];
    assert_eq!(listed["windows"][0]["to"]["revision"], 4);
    assert!(listed["lag_seconds"].is_number(), "{listed}");
    assert_eq!(node.json("backup verify orders").await[0]["replayed_revision"], 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_after_the_archive_is_restored_only_if_the_leader_confirms_an_idle_keyspace() {
    let archive = tempfile::tempdir().expect("a directory");
    let mut node = Node::start(archive.path()).await;
    node.create_orders().await;
    etcdctl(node.orders, "put order/1 paid");
    node.await_archived("orders", 2).await;
    let time = Timestamp::now();
    let restore = format!("backup restore orders --at {time} --out idle.snap -o json");
    run_until(&node.cluster, &words(&restore), r#""revision": 2"#).await;
    let restore_all = format!("backup restore --all --at {time} --out all");
    run_until(&node.cluster, &words(&restore_all), "orders.snap, with revision 2").await;
    let rollback = format!("backup rollback orders --at {time} --dry-run");
    run_until(&node.cluster, &words(&rollback), "returns to revision 2").await;
    node.assert_refused(
        "backup restore orders --at 2200-01-01T00:00Z --out f",
        "after the archive",
    )
    .await;

    node.cluster.members[0].kill();
    let restore = format!(
        "backup restore orders --at {} --out f --settings n1.toml",
        Timestamp::now()
    );
    node.assert_refused(&restore, "after the archive").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_after_the_archive_includes_a_change_of_users_that_awaits_its_upload() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start_with_interval(archive.path(), "5s").await;
    node.create_orders().await;
    etcdctl(node.orders, "put order/1 paid");
    node.await_archived("orders", 2).await;
    etcdctl(node.orders, "user add alice --no-password");
    // A restore may lack the changes of the second before its time.
    let read_uptime = async || Some(node.cluster.members[0].status().await?.uptime_seconds);
    let changed = read_uptime().await.expect("it runs");
    let is_later = async || read_uptime().await.filter(|uptime| *uptime > changed + 1);
    node.cluster.until("the change has its time", is_later).await;
    let restore = format!(
        "backup restore orders --at {} --keyspace before --keep-revisions -o json",
        Timestamp::now()
    );
    run_until(&node.cluster, &words(&restore), r#""revision": 2"#).await;
    let list_users = async || try_etcdctl(node.before, "user list").ok();
    assert_eq!(node.cluster.until("the keyspace is served", list_users).await, "alice");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_cluster_is_restored_from_its_archive_alone() {
    let archive = tempfile::tempdir().expect("a directory");
    let mut old = Node::start(archive.path()).await;
    old.create_orders().await;
    old.run("keyspace delete orders").await;
    old.run("keyspace purge orders").await;
    old.create_orders().await;
    old.run("keyspace limit orders --writes 500").await;
    old.run("keyspace reads orders --local-reads").await;
    etcdctl(old.orders, "put order/1 paid");
    etcdctl(old.cluster.members[0].clients, "put greeting hello");
    old.await_archived("orders", 2).await;
    old.await_archived("default", 2).await;
    old.cluster.members[0].kill();
    old.assert_refused("backup list", "--url").await;
    old.assert_refused(
        "backup restore orders --out f --settings n1.toml",
        "several keyspaces named orders",
    )
    .await;
    old.run("backup restore --all --out files --settings n1.toml").await;
    assert_eq!(old.json("snapshot status files/orders.snap").await["keys"], 1);
    drop(old);

    let new = Node::start(archive.path()).await;
    new.assert_refused("backup restore default --out f", "several keyspaces named default")
        .await;
    new.run("backup restore --all --bump-revision 1000 --mark-compacted")
        .await;
    assert_eq!(etcdctl(new.orders, "get order/1"), "order/1\npaid");
    assert_eq!(
        etcdctl(new.cluster.members[0].clients, "get greeting"),
        "greeting\nhello"
    );
    run_until(&new.cluster, &["keyspace", "list"], "local reads").await;
    let orders = &new.json("keyspace list").await[1];
    let found = ["name", "home", "write_limit", "read_everywhere", "revision"].map(|field| &orders[field]);
    assert_eq!(json!(found), json!(["orders", "region-1", 500, true, 1002]));

    etcdctl(new.cluster.members[0].clients, "put greeting again");
    // The command's first check reads the revision from the node's status, which is published periodically.
    run_until(&new.cluster, &["keyspace", "list", "-o", "json"], r#""revision": 1003"#).await;
    new.assert_refused("backup restore --all --keep-revisions", "default is not empty")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_early_point_gets_the_later_protection_and_a_new_revision_in_another_cluster() {
    let archive = tempfile::tempdir().expect("a directory");
    let mut old = Node::start(archive.path()).await;
    old.create_orders().await;
    etcdctl(old.orders, "put order/1 open");
    etcdctl(old.orders, "put order/1 paid");
    etcdctl(old.orders, "user add root:secret");
    etcdctl(old.orders, "auth enable");
    etcdctl(old.orders, "--user root:secret put order/2 open");
    old.run("keyspace client-ca orders --own-ca").await;
    // A node uploads its last entries while it stops.
    old.cluster.members[0].stop();

    let new = Node::start(archive.path()).await;
    std::fs::write(new.cluster.directory.path().join("password"), "new").expect("written");
    let restore = "backup restore orders --revision 2 --keyspace";
    new.assert_refused(&format!("{restore} before"), "orders requires a login")
        .await;

    let flags = "--root-password-file password --shared-ca";
    let restored = new.json(&format!("{restore} before {flags}")).await;
    assert!(restored["compacted"].as_i64() > Some(4), "{restored}");
    assert_eq!(etcdctl(new.before, "--user root:new get order/1"), "order/1\nopen");
    try_etcdctl(new.before, "get order/1").expect_err("authentication is enabled");

    new.run(&format!("{restore} orders --no-auth")).await;
    assert_eq!(new.json("keyspace list").await[2]["own_client_ca"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_are_saved_to_and_restored_from_urls() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    let (url, port) = (
        format!("file://{}/saved", archive.path().display()),
        node.cluster.members[0].clients,
    );
    let save = format!("snapshot save {url}/monday.snap --endpoints 127.0.0.1:{port}");
    node.run(&save).await;
    node.assert_refused(&save, "already exists").await;
    for value in ["first", "second"] {
        etcdctl(port, &format!("put key {value}"));
        node.run(&format!("snapshot save --all-keyspaces --out {url} --keep 1"))
            .await;
    }
    let kept = std::fs::read_dir(archive.path().join("saved/default")).expect("a directory");
    assert_eq!(kept.count(), 1);
    assert_eq!(
        node.json(&format!("snapshot status {url}/monday.snap")).await["revision"],
        1
    );
    node.assert_refused(&format!("snapshot status {url}/friday.snap"), "neither a backup nor")
        .await;
    node.run(&format!("snapshot restore {url}/default --keyspace before"))
        .await;
    assert_eq!(etcdctl(node.before, "get key"), "key\nsecond");
}
