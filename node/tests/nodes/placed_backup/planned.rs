//! A move and a change of the backup URL leave every revision restorable.

use std::fs;

use archive::{Bucket, BucketOptions, History};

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
            "backup restore orders --revision {first} --to {new}.snap --previous-url {}",
            self.url(previous)
        );
        let words: Vec<_> = line.split(' ').collect();
        let is_restored = async || synod(&self.cluster, &words).await.status.success().then_some(());
        self.cluster.until("the revision is restored", is_restored).await;
        assert!(!self.has_marker(previous, &value).await);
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
        "backup restore orders --revision {last} --to last.snap --url {}",
        node.url("by-setting")
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_replaces_all_replicas_continues_the_archive_at_an_own_url() {
    let mut cluster = Cluster::prepare_in_regions(&["eu", "us"], "majority");
    let ports = [0, 1].map(|index| {
        cluster.members[index].set("backup.interval=2s");
        cluster.members[index].set("limits.keep_slots=0");
        cluster.members[index].serve_keyspaces(["orders"])[0]
    });
    cluster.bootstrap().await;
    let archives = tempfile::tempdir().expect("a directory");
    let mut node = Node {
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
    node.write("before").await;
    node.run(&format!("keyspace place orders --home us --regions us {options}"))
        .await;
    node.port = ports[1];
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
