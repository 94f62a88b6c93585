//! Rollbacks to backup files, and of keyspaces without an archive.

use super::super::{Node, etcdctl};
use super::revision;
use crate::released::open_as;
use crate::support::Cluster;
use crate::support::admin::{run_ok, words};

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_returns_to_the_newest_backup_of_a_directory_more_than_once() {
    let node = Node::start_without_archive().await;
    std::fs::create_dir(node.cluster.directory.path().join("backups")).expect("a new directory");
    for value in ["first", "second"] {
        etcdctl(node.orders, &format!("put key {value}"));
        node.run("snapshot save --all-keyspaces --out backups").await;
        etcdctl(node.orders, "put key mistake");
        let served = revision(node.orders);
        node.run("backup rollback orders --from backups/orders --yes").await;
        assert_eq!(etcdctl(node.orders, "get key"), format!("key\n{value}"));
        assert_eq!(revision(node.orders), served + 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_archive_the_replaced_state_is_saved_first() {
    let node = Node::start_without_archive().await;
    etcdctl(node.orders, "put key good");
    node.run("snapshot save good.snap --keyspace orders").await;
    etcdctl(node.orders, "put key valuable");

    let rollback = "backup rollback orders --from good.snap --yes";
    node.assert_refused(&format!("{rollback} --save-dir missing"), "nothing is changed")
        .await;
    node.assert_refused(&format!("{rollback} --url file:///archive"), "give one of them")
        .await;
    assert_eq!(etcdctl(node.orders, "get key"), "key\nvaluable");

    let done = node.run(rollback).await;
    assert_eq!(etcdctl(node.orders, "get key"), "key\ngood");
    node.run_printed(&done, "To return to it").await;
    assert_eq!(etcdctl(node.orders, "get key"), "key\nvaluable");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_backup_at_a_url_is_rolled_back_to_and_the_replaced_state_is_encrypted() {
    let node = Node::start_without_archive().await;
    let url = format!("file://{}/saved", node.cluster.directory.path().display());
    let key = node.run("backup keygen --out backup.key").await;
    let recipient = format!("--recipient {}", key.trim());
    etcdctl(node.orders, "put key good");
    node.run(&format!("snapshot save --keyspace orders --out {url} {recipient}"))
        .await;
    etcdctl(node.orders, "put key mistake");

    let rollback = format!("backup rollback orders --from {url} --identity backup.key {recipient} --yes");
    let planned = node.run(&format!("{rollback} --dry-run")).await;
    assert!(planned.contains(&format!("--from {url}/backup-")), "{planned}");
    let done = node.run_printed(&planned, "To roll back").await;
    assert_eq!(etcdctl(node.orders, "get key"), "key\ngood");

    let saved = done.lines().find_map(|line| line.split_once(" is saved as "));
    let saved = std::fs::read(node.cluster.directory.path().join(saved.expect("a file").1));
    assert!(saved.expect("it exists").starts_with(b"age-encryption.org"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archived_keyspace_returns_to_a_file_and_keeps_the_replaced_state_in_its_archive() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    let port = node.cluster.members[0].clients;
    etcdctl(port, "put key good");
    node.run("snapshot save good.snap --keyspace default").await;
    etcdctl(port, "put key valuable");

    let done = node.run("backup rollback default --from good.snap --yes").await;
    assert!(done.contains("is archived as revision 3"), "{done}");
    assert_eq!(etcdctl(port, "get key"), "key\ngood");
    node.run_printed(&done, "To return to it").await;
    assert_eq!(etcdctl(port, "get key"), "key\nvaluable");

    node.run("keyspace create orders --home region-1 --backup none").await;
    node.run("snapshot save empty.snap --keyspace orders").await;
    etcdctl(node.orders, "put key valuable");
    let done = node.run("backup rollback orders --from empty.snap --yes").await;
    assert!(done.contains("revision 2 of orders is saved as"), "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_another_store_needs_a_flag_whatever_the_names_are() {
    let (node, namesake) = (Node::start_without_archive().await, Node::start_without_archive().await);
    let ports = |node: &Node| [node.cluster.members[0].clients, node.orders];
    let directory = node.cluster.directory.path().display();
    for (index, name) in ["default", "orders"].into_iter().enumerate() {
        let (port, other) = (ports(&node)[index], ports(&namesake)[index]);
        etcdctl(port, "put key own");
        node.run(&format!("snapshot save own-{name}.snap --keyspace {name}"))
            .await;
        etcdctl(other, "put key foreign");
        let save = format!("snapshot save {directory}/{name}.snap --keyspace {name}");
        namesake.run(&save).await;

        let rollback = format!("backup rollback {name} --from {name}.snap --yes");
        node.assert_refused(&rollback, "--other-store").await;
        node.assert_refused(&format!("{rollback} --prefix key"), "--other-store")
            .await;
        assert_eq!(etcdctl(port, "get key"), "key\nown");

        node.run(&format!("{rollback} --other-store")).await;
        assert_eq!(etcdctl(port, "get key"), "key\nforeign");
        assert!(
            revision(port) > 1_000_000_000,
            "that store's clients may have seen more"
        );
        etcdctl(port, "put key later");
        node.assert_refused(&format!("{rollback} --other-store"), "--again=1")
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finished_rollback_is_repeated_only_on_request() {
    let node = Node::start_without_archive().await;
    for value in ["older", "good"] {
        etcdctl(node.orders, &format!("put key {value}"));
        node.run(&format!("snapshot save {value}.snap --keyspace orders")).await;
    }
    etcdctl(node.orders, "put key mistake");
    let rollback = "backup rollback orders --from good.snap --yes";
    node.run(rollback).await;
    let switched = revision(node.orders);
    node.run(rollback).await;
    assert_eq!(revision(node.orders), switched);

    etcdctl(node.orders, "put key later");
    // A relative time selects another state each time, like the second command.
    for line in [rollback, "backup rollback orders --from older.snap --yes"] {
        node.assert_refused(line, "--again=1").await;
    }
    assert_eq!(etcdctl(node.orders, "get key"), "key\nlater");

    let again = format!("{rollback} --again=1");
    node.run(&again).await;
    assert_eq!(etcdctl(node.orders, "get key"), "key\ngood");
    etcdctl(node.orders, "put key latest");
    node.assert_refused(&again, "--again=2").await;
    node.run(&format!("{rollback} --again")).await;
    assert_eq!(etcdctl(node.orders, "get key"), "key\ngood");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_cluster_returns_to_the_backups_of_earlier_releases() {
    let (cluster, released) = open_as("eb716fb0", Cluster::prepare_as("kept", 3, "majority"));
    let port = cluster.members[cluster.leader().await].clients;
    etcdctl(port, "put mistake here");
    let own = format!("backup rollback default --from {}/s.snap --yes", released.display());
    run_ok(&cluster, &words(&own)).await;
    assert_eq!(etcdctl(port, "get mistake"), "");

    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/nodes/released/orders-0.8.0.snap");
    let other = words("backup rollback default --prefix order/ --other-store --again --yes --from");
    run_ok(&cluster, &[&other[..], &[file]].concat()).await;
    assert_eq!(etcdctl(port, "get --prefix order/"), "order/1\npaid\norder/2\nopen");
}
