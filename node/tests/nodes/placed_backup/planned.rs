//! A move and a change of the backup URL leave every revision restorable.

use std::fs;
use std::time::Duration;

use archive::{Bucket, BucketOptions, History, Timestamp};

use super::{ACCEPT, Node};
use crate::support::Cluster;
use crate::support::admin::synod;

impl Node {
    /// Writes twice while the directory `new` cannot be created. The first write must then be restorable.
    async fn assert_backfilled(&self, previous: &str, new: &str) {
        let value = format!("written for {new}");
        let (first, second) = (self.write(&value).await, self.write(&value).await);
        fs::remove_file(self.archives.path().join(new)).expect("removed");
        self.await_archived("orders", new, second).await;
        let line = format!(
            "backup restore orders --revision {first} --out {new}.snap --previous-url {}",
            self.url(previous)
        );
        self.run_until_it_succeeds(&line).await;
        assert!(!self.has_marker(previous, &value).await);
    }

    pub(super) async fn run_until_it_succeeds(&self, line: &str) {
        let words: Vec<_> = line.split(' ').collect();
        let succeeds = async || {
            let output = synod(&self.cluster, &words).await;
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            output.status.success().then_some(())
        };
        self.cluster.until(line, succeeds).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writes_between_two_archives_are_restored_from_both() {
    let mut node = Node::start(true).await;
    for unavailable in ["by-setting", "by-placement"] {
        fs::write(node.archives.path().join(unavailable), "").expect("written");
    }
    node.run("keyspace create orders --home region-1").await;
    node.await_archived("orders", "cluster", node.write("first").await)
        .await;
    let setting = format!("backup.url={}", node.url("by-setting"));
    node.cluster.members[0].stop();
    node.cluster.members[0].set(&setting);
    node.cluster.members[0].start(false);
    node.assert_backfilled("cluster", "by-setting").await;

    let (last, url) = (node.write("last").await, node.url("by-placement"));
    node.run(&format!(
        "keyspace place orders --regions region-1 --backup-url {url} {ACCEPT}"
    ))
    .await;
    node.assert_backfilled("by-setting", "by-placement").await;
    node.run(&format!(
        "backup restore orders --revision {last} --out last.snap --url {}",
        node.url("by-setting")
    ))
    .await;
}

/// Starts `orders` in `eu`, with the URL `own` and a trimmed journal. Also returns its port in `us`.
async fn start_in_eu() -> (Node, u16) {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "us"], "majority");
    let ports = [0, 1].map(|index| {
        cluster.members[index].set("backup.interval=2s");
        cluster.members[index].set("limits.keep_slots=0");
        cluster.members[index].serve_keyspaces(["orders"])[0]
    });
    cluster.bootstrap().await;
    let archives = tempfile::tempdir().expect("a directory");
    let node = Node {
        cluster,
        archives,
        port: ports[0],
    };
    let options = format!("--system majority --backup-url {} {ACCEPT}", node.url("own"));
    node.run(&format!("keyspace create orders --home eu --regions eu {options}"))
        .await;
    node.await_archived("orders", "own", 1).await;
    let is_trimmed = async || {
        node.write(&"v".repeat(1 << 20)).await;
        node.status("orders").await.filter(|status| status.trimmed > 0)
    };
    node.cluster.until("a new replica needs a snapshot", is_trimmed).await;
    (node, ports[1])
}

async fn move_to_us(node: &Node, directory: &str) {
    let url = node.url(directory);
    node.run(&format!(
        "keyspace place orders --home us --regions us --system majority --backup-url {url} {ACCEPT}"
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_to_other_regions_and_another_url_leaves_no_gap() {
    let (mut node, port) = start_in_eu().await;
    node.await_archived("orders", "own", node.write("settled").await).await;
    // Only the journal in `eu` gets the next writes.
    let (own, away) = (node.archives.path().join("own"), node.archives.path().join("away"));
    fs::rename(&own, &away).expect("moved");
    while fs::write(&own, "").is_err() {
        // An upload has created the directory again, and may still write to it.
        let _ = fs::remove_dir_all(&own);
    }
    let revision = node.write("before").await;
    node.write("overwritten").await;
    move_to_us(&node, "new").await;
    node.port = port;
    node.write("after").await;
    let (new, previous) = (node.url("new"), node.url("away"));
    node.run_until_it_succeeds(&format!(
        "backup restore orders --revision {revision} --out x.snap --url {new} --previous-url {previous}"
    ))
    .await;
    let is_erased = async || {
        let text = node.run("keyspace list").await;
        (text.contains("placed in us") && !text.contains("NOT ERASED")).then_some(())
    };
    node.cluster.until("the move is complete", is_erased).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_that_only_the_previous_archive_has_is_restored_with_the_others() {
    let mut node = Node::start(true).await;
    node.run("keyspace create orders --home region-1").await;
    node.await_archived("orders", "cluster", node.write("first").await)
        .await;
    node.await_archived("default", "cluster", 1).await;
    // Times have a resolution of one second.
    let at = Timestamp::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    node.run("keyspace delete orders").await;
    let (new, previous) = (node.url("new"), node.url("cluster"));
    node.cluster.members[0].stop();
    node.cluster.members[0].set(&format!("backup.url={new}"));
    node.cluster.members[0].start(false);
    node.await_archived("default", "new", 1).await;
    let at = Timestamp(at.0 + 1000).to_string().replace(' ', "T");
    node.run_until_it_succeeds(&format!(
        "backup restore --all --at {at} --out all --previous-url {previous}"
    ))
    .await;
    node.run("snapshot status all/orders.snap").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_replaces_all_replicas_continues_the_archive_at_an_own_url() {
    let (mut node, port) = start_in_eu().await;
    node.write("before").await;
    move_to_us(&node, "own").await;
    node.port = port;
    let revision = node.write("after").await;
    let bucket = Bucket::open(&node.url("own").parse().expect("a URL"), &BucketOptions::default()).expect("a client");
    let find_windows = async || {
        let windows = History::list(&bucket)
            .await
            .ok()?
            .pop()?
            .timeline()
            .await
            .ok()?
            .windows();
        (windows.last()?.to.revision >= revision).then_some(windows)
    };
    let windows = node.cluster.until("the last write is archived", find_windows).await;
    assert_eq!(windows.len(), 1, "{windows:?}");
}
