//! `synod backup rollback`, restores under the name of a purged keyspace, and repeated restores.

mod files;
mod interruptions;
mod prefix;

use std::path::PathBuf;

use serde_json::{Value, json};

use super::{Node, etcdctl, try_etcdctl};
use crate::support::Cluster;
use crate::support::admin::run_failing;

impl Node {
    /// Starts a cluster with the keyspace `orders`, and without continuous backup.
    async fn start_without_archive() -> Node {
        let mut cluster = Cluster::prepare(1, "majority");
        let [orders, before] = cluster.members[0].serve_keyspaces(["orders", "before"]);
        cluster.bootstrap().await;
        let node = Node {
            cluster,
            orders,
            before,
        };
        node.run("keyspace create orders --home region-1").await;
        node
    }

    /// Creates `orders` with a backup URL of its own.
    async fn create_placed_orders(&self, url: &str) {
        let accept = "--accept-risk one-disk --accept-risk one-zone --accept-risk one-region";
        let create = format!("keyspace create orders --home region-1 --regions region-1 --backup-url {url} {accept}");
        self.run(&create).await;
        self.await_archived("orders", 1).await;
    }

    /// Runs the command that follows `introduction` in `text`.
    async fn run_printed(&self, text: &str, introduction: &str) -> String {
        let marker = format!("{introduction}: synod ");
        let command = text.lines().find_map(|line| Some(line.split_once(&marker)?.1));
        self.run(command.unwrap_or_else(|| panic!("{text}"))).await
    }
}

fn revision(port: u16) -> i64 {
    let response: Value = serde_json::from_str(&etcdctl(port, "get any -w json")).expect("JSON");
    response["header"]["revision"].as_i64().expect("a revision")
}

fn grant_lease(port: u16) -> String {
    let granted = etcdctl(port, "lease grant 3600");
    granted.split(' ').nth(1).expect("an ID").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_of_default_keeps_users_and_keyspaces_and_can_be_undone() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    let port = node.cluster.members[0].clients;
    let lease = grant_lease(port);
    etcdctl(port, &format!("put key/1 good --lease {lease}"));
    etcdctl(port, &format!("lease revoke {lease}"));
    etcdctl(port, "put key/2 mistake");
    let later_lease = grant_lease(port);
    node.create_orders().await;
    etcdctl(port, "user add root:secret");
    etcdctl(port, "auth enable");
    node.await_archived("default", 4).await;
    let as_root = |line: &str| etcdctl(port, &format!("--user root:secret {line}"));

    node.assert_refused("backup rollback default --revision 2", "--yes")
        .await;
    node.assert_refused("backup rollback default --revision 9 --yes", "after the archive")
        .await;
    node.assert_refused("backup rollback bills --revision 2 --yes", "no keyspace bills")
        .await;
    let planned = node.run("backup rollback default --revision 2 --dry-run --yes").await;
    assert_eq!(as_root("get key --prefix"), "key/2\nmistake");

    let done = node.run_printed(&planned, "To roll back").await;
    assert_eq!(as_root("get key --prefix"), "key/1\ngood");
    assert!(as_root(&format!("lease timetolive {lease} --keys")).contains("[key/1]"));
    assert!(try_etcdctl(port, "get key/1").is_err(), "authentication stays enabled");
    let old = try_etcdctl(port, "--user root:secret get key/2 --rev 5");
    assert!(old.is_err_and(|error| error.contains("compacted")));
    etcdctl(node.orders, "put order/1 paid");
    assert!(
        node.run_printed(&planned, "To roll back")
            .await
            .contains("an earlier run")
    );

    assert!(!as_root("lease list").contains(&later_lease));
    node.run_printed(&done, "To return to it").await;
    assert!(as_root("lease list").contains(&later_lease));
    assert_eq!(as_root("get key --prefix"), "key/2\nmistake");
    assert_eq!(node.json("backup restore default --out end.snap").await["revision"], 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_would_exceed_the_quota_changes_nothing() {
    let archive = tempfile::tempdir().expect("a directory");
    let mut node = Node::start(archive.path()).await;
    let port = node.cluster.members[0].clients;
    etcdctl(port, "put key good");
    etcdctl(port, "put key mistake");
    node.await_archived("default", 3).await;
    let member = &mut node.cluster.members[0];
    member.stop();
    member.set("storage.quota_bytes=1");
    member.start(false);
    node.cluster.leader().await;
    node.assert_refused("backup rollback default --revision 2 --yes", "storage.quota_bytes")
        .await;
    assert_eq!(etcdctl(port, "get key"), "key\nmistake");
    assert!(
        node.run("backup rollback default --abort")
            .await
            .contains("no unfinished rollback")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_could_not_be_undone_needs_consent() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    let port = node.cluster.members[0].clients;
    for revision in 2..=4 {
        etcdctl(port, &format!("put key {revision}"));
        node.await_archived("default", revision).await;
    }
    let children = |dir: PathBuf| {
        std::fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let histories = children(archive.path().to_owned()).flat_map(children);
    for segment in histories.flat_map(|history| children(history.join("log"))) {
        if segment.to_string_lossy().contains("-3-2") {
            // The node cannot check an encrypted object without a recorded checksum, so it does not repair this.
            let replacement = archive.path().join("replacement");
            std::fs::write(&replacement, "age-encryption.org/v1\n").expect("written");
            std::fs::rename(replacement, segment).expect("replaced");
        }
    }
    let rollback = "backup rollback default --revision 2 --yes";
    node.assert_refused(rollback, "the replaced state cannot be restored")
        .await;
    assert_eq!(etcdctl(port, "get key"), "key\n4");
    node.run(&format!("{rollback} --no-undo")).await;
    assert_eq!(etcdctl(port, "get key"), "key\n2");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_of_a_purged_keyspace_keeps_its_placement_and_its_revisions() {
    let archive = tempfile::tempdir().expect("a directory");
    let own = tempfile::tempdir().expect("a directory");
    let (node, url) = (
        Node::start(archive.path()).await,
        format!("file://{}", own.path().display()),
    );
    node.create_placed_orders(&url).await;
    etcdctl(node.orders, "put key good");
    node.run("snapshot save good.snap --keyspace orders").await;
    for command in [
        "backup rollback orders --revision 2 --yes",
        "backup restore orders --revision 2 --keyspace orders",
        "snapshot restore good.snap --keyspace orders",
    ] {
        etcdctl(node.orders, "put key mistake");
        let served = revision(node.orders);
        node.await_archived("orders", served).await;
        if command.contains("restore") {
            node.run("keyspace delete orders").await;
            node.run("keyspace purge orders").await;
        }
        node.run(command).await;
        let restored = revision(node.orders);
        assert!(restored >= served + 2, "{command}: {restored} follows {served}");
        node.await_archived("orders", restored).await;
        node.run(command).await;
        assert_eq!(etcdctl(node.orders, "get key"), "key\ngood", "{command}");
        assert_eq!(revision(node.orders), restored, "{command}");
        let placement = &node.json("keyspace list").await[1]["placement"];
        assert_eq!(
            json!([placement["regions"], placement["backup"]]),
            json!([["region-1"], url]),
            "{command}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_directly_after_a_purge_has_the_last_write() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start_with_interval(archive.path(), "5s").await;
    node.create_orders().await;
    etcdctl(node.orders, "put last write");
    node.run("keyspace delete orders").await;
    node.run("keyspace purge orders").await;
    node.run("backup restore orders --latest --keyspace orders").await;
    assert_eq!(etcdctl(node.orders, "get last"), "last\nwrite");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_keyspace_is_not_restored_in_place_of_one_without_an_archive() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    node.create_orders().await;
    node.run("keyspace delete orders").await;
    node.run("keyspace purge orders").await;
    node.run("keyspace create orders --home region-1 --backup none").await;
    node.run("keyspace delete orders").await;
    node.run("keyspace purge orders").await;
    for point in ["--latest", "--revision 1"] {
        let restore = format!("backup restore orders {point} --keyspace orders");
        node.assert_refused(&restore, "lacks the last keyspace named orders")
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_does_not_skip_the_archive_of_a_deleted_keyspace_that_still_responds() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    node.create_orders().await;
    node.run("keyspace delete orders").await;
    node.run("keyspace purge orders").await;
    node.create_orders().await;
    node.run("keyspace delete orders").await;
    // A deleted keyspace responds only for a moment. An undeleted one has the same tombstone, and keeps responding.
    node.run("keyspace undelete orders").await;
    let restore = "backup restore orders --latest --keyspace orders";
    node.assert_refused(restore, "several keyspaces named orders").await;
    node.run("keyspace delete orders").await;
    node.run("keyspace purge orders").await;
    node.assert_refused(restore, "several keyspaces named orders").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_are_finished_by_their_printed_commands_although_leases_end() {
    let archive = tempfile::tempdir().expect("a directory");
    let own = tempfile::tempdir().expect("a directory");
    let old = Node::start(archive.path()).await;
    old.create_placed_orders(&format!("file://{}", own.path().display()))
        .await;
    let mut leases = Vec::new();
    for (name, port) in [("default", old.cluster.members[0].clients), ("orders", old.orders)] {
        let lease = grant_lease(port);
        etcdctl(port, &format!("put leader me --lease {lease}"));
        old.await_archived(name, 2).await;
        leases.push(lease);
    }
    drop(old);

    let new = Node::start(archive.path()).await;
    let all = "backup restore --all --bump-revision 1000 --mark-compacted";
    let unfinished = run_failing(&new.cluster, &all.split(' ').collect::<Vec<_>>()).await;
    new.run_printed(&unfinished, "orders still needs").await;
    assert_eq!(revision(new.orders), 1002);
    for (port, lease) in [new.cluster.members[0].clients, new.orders].into_iter().zip(leases) {
        etcdctl(port, &format!("lease revoke {lease}"));
    }
    new.run_printed(&unfinished, "orders still needs").await;
    new.await_archived("orders", 1003).await;
    new.run(all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_size_limit_and_the_ca_requirement_survive_a_rollback_and_the_loss_of_the_cluster() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    node.create_orders().await;
    etcdctl(node.orders, "put key good");
    etcdctl(node.orders, "put key mistake");
    node.run("keyspace limit orders --size-limit 1").await;
    node.run("keyspace client-ca orders --own-ca").await;
    node.await_archived("orders", 3).await;
    let rollback = "backup rollback orders --revision 2 --yes";
    node.assert_refused(rollback, "size limit").await;
    node.run("keyspace limit orders --size-limit 1GiB").await;
    node.run(rollback).await;
    node.await_archived("orders", 5).await;
    drop(node);

    let new = Node::start(archive.path()).await;
    new.run("backup restore orders --keyspace orders").await;
    let orders = &new.json("keyspace list").await[1];
    assert_eq!(orders["size_limit"], 1 << 30);
    assert_eq!(orders["client_ca_missing"], true);
    assert!(
        try_etcdctl(new.orders, "--command-timeout=1s get key").is_err(),
        "a port without TLS is closed too"
    );
}
