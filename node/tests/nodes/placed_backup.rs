//! Continuous backup of placed keyspaces: what reaches which bucket, and how it is restored.

mod coverage;
mod omissions;
mod planned;
mod protection;

use std::path::{Path, PathBuf};

use archive::{ArchiveReader, Bucket, BucketOptions, Segment};
use proto::etcdserverpb::kv_client::KvClient;
use serde_json::{Value, json};
use status::NodeStatus;
use tempfile::TempDir;

use crate::support::admin::{run_failing, run_ok, synod};
use crate::support::{Cluster, grpc, put};

/// The risks of a keyspace on one node.
const ACCEPT: &str = "--accept-risk one-disk --accept-risk one-zone --accept-risk one-region";

/// A cluster of one node in `region-1`, and two directories for archives.
struct Node {
    cluster: Cluster,
    archives: TempDir,
    /// The client port of the keyspace `orders`.
    port: u16,
}

impl Node {
    /// Starts a cluster. With `has_url`, it archives to the directory `cluster`.
    async fn start(has_url: bool) -> Node {
        let archives = tempfile::tempdir().expect("a directory");
        let mut settings = "[backup]\ninterval = \"100ms\"\n".to_owned();
        if has_url {
            settings += &format!("url = \"file://{}/cluster\"\n", archives.path().display());
        }
        let mut cluster = Cluster::prepare_with(1, "majority", &[], &settings);
        let [port] = cluster.members[0].serve_keyspaces(["orders"]);
        cluster.bootstrap().await;
        Node {
            cluster,
            archives,
            port,
        }
    }

    fn url(&self, directory: &str) -> String {
        format!("file://{}/{directory}", self.archives.path().display())
    }

    async fn run(&self, line: &str) -> String {
        run_ok(&self.cluster, &line.split(' ').collect::<Vec<_>>()).await
    }

    async fn status(&self, name: &str) -> Option<NodeStatus> {
        let path = match name {
            "default" => "/v1/status".to_owned(),
            _ => format!("/keyspaces/{name}/v1/status"),
        };
        serde_json::from_str(&self.cluster.members[0].get(&path).await?).ok()
    }

    /// Writes a value to `orders`, and returns its revision.
    async fn write(&self, value: &str) -> i64 {
        let attempt = async || {
            let address = format!("http://127.0.0.1:{}", self.port);
            let channel = grpc::endpoint(&address).connect().await.ok()?;
            KvClient::new(channel)
                .put(put("key", value))
                .await
                .ok()?
                .into_inner()
                .header
        };
        self.cluster.until("a write succeeds", attempt).await.revision
    }

    async fn await_archived(&self, name: &str, directory: &str, revision: i64) {
        let is_archived = async || {
            let backup = self.status(name).await?.backup?;
            (backup.url == self.url(directory) && backup.archived_revision >= revision).then_some(())
        };
        self.cluster.until("the revision is archived", is_archived).await;
    }

    async fn await_gauge(&self, name: &str, value: u8) {
        let line = format!("{name}{{keyspace=\"orders\"}} {value}\n");
        let has_line = async || {
            self.cluster.members[0]
                .get("/metrics")
                .await?
                .contains(&line)
                .then_some(())
        };
        self.cluster.until(&line, has_line).await;
    }

    /// Returns the regions and the backup choice of a keyspace.
    async fn placement(&self, name: &str) -> Value {
        let text = self.cluster.members[0].get("/v1/keyspaces").await.expect("a list");
        let all: Vec<Value> = serde_json::from_str(&text).expect("JSON");
        let placement = &all.iter().find(|one| one["name"] == name).expect("listed")["placement"];
        json!([placement["regions"], placement["backup"]])
    }

    /// Returns whether any base or segment in an archive contains `marker`.
    async fn has_marker(&self, directory: &str, marker: &str) -> bool {
        let (url, marker) = (self.url(directory), marker.to_owned());
        let found = tokio::task::spawn_blocking(move || {
            let contains = |bytes: &Vec<u8>| bytes.windows(marker.len()).any(|part| part == marker.as_bytes());
            contents(&url).iter().any(contains)
        });
        found.await.expect("no panic")
    }
}

/// Returns the bases of an archive, and the commands in its segments, which are compressed.
fn contents(url: &str) -> Vec<Vec<u8>> {
    let bucket = Bucket::open(&url.parse().expect("a URL"), &BucketOptions::default());
    let reader = ArchiveReader::new(bucket.expect("a client")).expect("a runtime");
    let get = |key: String| reader.block_on(reader.bucket().get(&key)).expect("an object");
    let mut all = Vec::new();
    for history in reader.histories().expect("a listing") {
        let timeline = reader.block_on(history.timeline()).expect("a listing");
        all.extend(
            timeline
                .bases
                .iter()
                .map(|base| get(history.base_key(base.name)).to_vec()),
        );
        for stored in timeline.segments {
            let segment = Segment::decode(history.id(), stored.name, &get(history.segment_key(stored.name)));
            for entry in segment.expect("valid").entries {
                if let paxos::Value::Commands(batch) = entry.value {
                    all.extend(batch.iter().map(|command| command.payload.to_vec()));
                }
            }
        }
    }
    all
}

/// Returns the directories of the keyspace `name` in an archive.
fn directories(archive: &Path, name: &str) -> Vec<PathBuf> {
    let children = |path: &Path| std::fs::read_dir(path).into_iter().flatten().flatten();
    let all = children(archive).flat_map(|cluster| children(&cluster.path()));
    let own = all.filter(|entry| entry.file_name().to_string_lossy().starts_with(name));
    own.map(|entry| entry.path()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_after_a_placement_never_reach_the_clusters_bucket() {
    let mut node = Node::start(true).await;
    let (own, place) = (
        node.url("own"),
        format!("keyspace place orders --regions region-1 {ACCEPT}"),
    );
    // The name of a temporary directory is random.
    let marker = format!("marker{}", node.archives.path().file_name().expect("a name").display());
    node.run("keyspace create orders --home region-1").await;
    node.await_archived("orders", "cluster", 1).await;
    node.run(&format!("{place} --backup cluster")).await;
    node.await_archived("orders", "cluster", node.write("unrestricted").await)
        .await;
    node.await_gauge("synod_backup_placed_in_cluster_bucket", 1).await;
    assert!(
        node.run("backup list")
            .await
            .contains("but archived to the cluster's bucket")
    );

    node.run(&format!("{place} --backup none")).await;
    node.write(&marker).await;
    node.await_gauge("synod_backup_excluded", 1).await;
    assert!(node.run("backup list").await.contains("orders IS NOT ARCHIVED"));
    // The state was never flushed, so it starts without the placement.
    node.cluster.members[0].kill();
    node.cluster.members[0].start(false);
    node.write(&marker).await;
    node.cluster.leader().await;

    node.run(&format!("{place} --backup-url {own}")).await;
    node.await_archived("orders", "own", node.write(&marker).await).await;
    node.await_gauge("synod_backup_excluded", 0).await;
    assert!(
        node.run("backup list")
            .await
            .contains(&format!("orders is now archived to {own}"))
    );
    assert!(node.run("backup verify").await.contains(&own));
    // The copy is created with the placement, so not even its descriptor may reach the cluster's bucket.
    node.run("backup restore orders --keyspace copy").await;
    assert_eq!(node.placement("copy").await, json!([["region-1"], own]));
    node.await_archived("copy", "own", 5).await;
    node.write(&format!("last {marker}")).await;
    node.cluster.members[0].stop();
    assert!(node.has_marker("own", &format!("last {marker}")).await);
    assert!(node.has_marker("own", "unrestricted").await, "the first base has it");
    assert!(node.has_marker("cluster", "unrestricted").await);
    assert!(!node.has_marker("cluster", &marker).await);
    assert!(directories(&node.archives.path().join("cluster"), "copy").is_empty());

    let line = format!("backup restore --all --out all --url {}", node.url("cluster"));
    let text = node.run(&line).await;
    assert!(
        text.contains(&format!("synod backup restore orders --url {own}")),
        "{text}"
    );
    assert!(!node.cluster.directory.path().join("all/orders.snap").exists());
    node.assert_move_is_reported_without_cluster().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_own_url_works_without_a_url_of_the_cluster() {
    let mut node = Node::start(false).await;
    let own = node.url("own");
    let create = format!("keyspace create orders --home region-1 --regions region-1 --backup-url {own} {ACCEPT}");
    node.run(&create).await;
    node.await_archived("orders", "own", node.write("first").await).await;
    assert_eq!(node.status("default").await.expect("a status").backup, None);
    node.await_gauge("synod_backup_lag_seconds", 0).await;
    let refused = ["backup", "restore", "orders", "--keyspace", "copy", "--regions", "mars"];
    assert!(
        run_failing(&node.cluster, &refused)
            .await
            .contains("no member is in the region")
    );
    node.run("backup restore orders --keyspace copy").await;
    node.await_archived("copy", "own", 2).await;

    // The leader of `orders` removes the archive of a purged keyspace at its URL.
    node.cluster.members[0].stop();
    node.cluster.members[0].set("backup.keep=1s");
    node.cluster.members[0].start(false);
    node.cluster.leader().await;
    node.run("keyspace delete copy").await;
    node.run("keyspace purge copy").await;
    let descriptor = directories(&node.archives.path().join("own"), "copy")[0].join("keyspace.json");
    let is_removed = async || (!descriptor.exists()).then_some(());
    node.cluster.until("the archive is removed", is_removed).await;

    node.cluster.members[0].stop();
    let restore = [
        "backup",
        "restore",
        "orders",
        "--out",
        "orders.snap",
        "--url",
        &own,
        "-o",
        "json",
    ];
    let restored: Value = serde_json::from_slice(&synod(&node.cluster, &restore).await.stdout).expect("JSON");
    assert_eq!(
        (&restored["revision"], &restored["regions"]),
        (&json!(2), &json!(["region-1"]))
    );
}
