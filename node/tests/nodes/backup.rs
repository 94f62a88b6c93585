//! Backup and restore with real processes: a backup is saved under load and restored into another cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use proto::etcdserverpb::RangeRequest;

use crate::support::admin::{output_text, run_failing, run_ok};
use crate::support::{Cluster, Member, etcdctl, grpc, put, run_synod};

pub(crate) fn json_output(output: &Output) -> serde_json::Value {
    assert!(output.status.success(), "{}", output_text(output));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

/// Returns every key with its value, revisions and version as of `revision` (0 means the latest).
pub(crate) async fn keys(member: &Member, revision: i64) -> BTreeMap<Vec<u8>, (Vec<u8>, i64, i64, i64)> {
    let mut client = member.client().await.expect("it listens");
    let everything = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        ..RangeRequest::default()
    };
    let answer = client.range(everything).await.expect("a read").into_inner();
    let numbers = answer.kvs.into_iter().map(|kv| {
        let fields = (kv.value.to_vec(), kv.create_revision, kv.mod_revision, kv.version);
        (kv.key.to_vec(), fields)
    });
    numbers.collect()
}

/// Spawns a task that writes until `stop` is set.
fn load(member: &Member, stop: &Arc<AtomicBool>) -> tokio::task::JoinHandle<u64> {
    let (endpoint, stop) = (member.endpoint(), Arc::clone(stop));
    tokio::spawn(async move {
        let channel = grpc::connect(&endpoint).await;
        let mut client = proto::etcdserverpb::kv_client::KvClient::new(channel);
        let mut number = 0;
        while !stop.load(Ordering::SeqCst) {
            number += 1;
            let put = put(&format!("key {:03}", number % 500), &"x".repeat(number as usize % 3000));
            client.put(put).await.expect("a leader");
        }
        number
    })
}

async fn save_under_load(cluster: &Cluster, file: &Path) -> i64 {
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = cluster.members.iter().map(|member| load(member, &stop)).collect();
    let follower = (cluster.leader().await + 1) % 3;
    // Wait until there are keys to save.
    while keys(&cluster.members[follower], 0).await.len() < 500 {
        tokio::task::yield_now().await;
    }
    let endpoints = format!("127.0.0.1:1,127.0.0.1:{}", cluster.members[follower].clients);
    let path = file.to_str().expect("a plain path");
    let save = ["snapshot", "save", path, "--endpoints", &endpoints, "-o", "json"];
    let saved = tokio::task::block_in_place(|| run_synod(&save));
    stop.store(true, Ordering::SeqCst);
    for writer in writers {
        assert!(writer.await.expect("no panic") > 0);
    }
    let saved = json_output(&saved);
    let again = json_output(&run_synod(&["snapshot", "status", path, "-o", "json"]));
    assert_eq!(saved, again);
    assert_eq!((&saved["cluster"], &saved["keys"]), (&"test".into(), &500.into()));
    let refused = run_synod(&save);
    assert!(
        !refused.status.success() && output_text(&refused).contains("exists already"),
        "{}",
        output_text(&refused)
    );
    saved["revision"].as_i64().expect("a number")
}

/// Checks that `restore` rejects invalid files and the name of the original cluster.
fn check_restore_rejections(cluster: &Cluster, file: &Path) {
    let (single, namesake) = (
        Cluster::prepare_as("other", 1, "majority"),
        Cluster::prepare(1, "majority"),
    );
    let settings = single.members[0].settings().to_str().expect("a plain path");
    let bytes = std::fs::read(file).expect("it was saved");
    let bad = cluster.directory.path().join("bad.snap");
    let path = bad.to_str().expect("a plain path");
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    for (content, reason) in [
        (&bytes[..bytes.len() / 2], "is cut off"),
        (&flipped[..], "damaged"),
        (b"something else altogether", "is not a snapshot of a synod cluster"),
    ] {
        std::fs::write(&bad, content).expect("written");
        for arguments in [
            &["snapshot", "status", path][..],
            &["snapshot", "restore", path, "--settings", settings],
            &["bootstrap", "--from", path],
        ] {
            let refused = run_synod(arguments);
            assert!(
                !refused.status.success() && output_text(&refused).contains(reason),
                "{}",
                output_text(&refused)
            );
        }
    }
    assert!(
        !single.members[0].data().exists(),
        "an invalid backup creates no directory"
    );
    let path = file.to_str().expect("a plain path");
    let own = namesake.members[0].settings().to_str().expect("a plain path");
    let refused = run_synod(&["snapshot", "restore", path, "--settings", own]);
    assert!(
        output_text(&refused).contains("Give it another name"),
        "{}",
        output_text(&refused)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn backup_saved_under_load_restores_into_another_cluster() {
    let cluster = Cluster::start(3, "majority").await;
    let file = cluster.directory.path().join("backup.snap");
    let revision = save_under_load(&cluster, &file).await;
    let expected = keys(&cluster.members[0], revision).await;
    assert_eq!(expected.len(), 500);

    let mut other = Cluster::prepare_as("other", 3, "majority");
    check_restore_rejections(&cluster, &file);
    // Simulate an interrupted restore: no empty cluster may replace it, but the next restore does.
    for left in ["making/incoming", "state"] {
        std::fs::create_dir_all(other.members[0].data().join(left)).expect("a directory");
    }
    other.members.iter_mut().for_each(|member| member.start(false));
    let refusal = run_failing(&other, &["bootstrap"]).await;
    assert!(refusal.contains("interrupted restore"), "{refusal}");
    let path = file.to_str().expect("a plain path");
    run_ok(&other, &["bootstrap", "--from", path, "--keep-revisions"]).await;
    other.leader().await;
    for member in &other.members {
        assert_eq!(keys(member, revision).await, expected);
        let status = member.status().await.expect("it serves");
        assert_eq!(status.cluster, "other");
    }
    let mut client = other.members[2].client().await.expect("it listens");
    let header = client.put(put("new", "1")).await.expect("a leader").into_inner().header;
    assert_eq!(
        header.map(|header| header.revision),
        Some(revision + 1),
        "revisions continue after the backup's revision"
    );
}

/// `etcdctl` can save a backup too, because it only verifies the trailing checksum.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn etcdctl_saves_a_snapshot() {
    let cluster = Cluster::start(1, "majority").await;
    let mut client = cluster.members[0].client().await.expect("it listens");
    client.put(put("a", "1")).await.expect("a leader");
    let file = cluster.directory.path().join("by-etcdctl.snap");
    let path = file.to_str().expect("a plain path");
    let endpoint = format!("127.0.0.1:{}", cluster.members[0].clients);
    etcdctl(&endpoint, &["snapshot", "save", path]);
    let status = json_output(&run_synod(&["snapshot", "status", path, "-o", "json"]));
    assert_eq!((&status["keys"], &status["revision"]), (&1.into(), &2.into()));
}
