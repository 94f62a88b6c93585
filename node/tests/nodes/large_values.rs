//! A value restored from a backup may exceed the size limits of client requests and of peer messages.

use std::path::Path;

use backup::Encoder;
use paxos::{ClusterId, Slot};
use proto::etcdserverpb::RangeRequest;
use quorum::Epoch;
use storage::machine::{ApplyProgress, KeyVersion, Revision, StateRow, progress_row};
use storage::snapshot::{SnapshotBuilder, SnapshotHeader, SnapshotOrigin};
use transport::frames::MAX_FRAME;

use crate::catch_up::await_convergence;
use crate::restored_cluster::{bootstrap_from, restore_and_grow};
use crate::support::admin::{output_text, run_ok, synod};
use crate::support::{Cluster, Member};

/// Writes a backup whose only key, `large`, has this value.
fn write_backup(path: &Path, value: &[u8]) {
    let progress = ApplyProgress {
        applied: Slot(1),
        revision: Revision(2),
        digest: 0,
        compacted: -1,
    };
    let origin = SnapshotOrigin {
        cluster: "other".to_owned(),
        cluster_id: ClusterId(1),
        epoch: Epoch(1),
    };
    let version = StateRow::Version {
        key: b"large"[..].into(),
        revision: 2,
        put: Some(KeyVersion {
            create_revision: 2,
            version: 1,
            lease: 0,
            value,
        }),
    };
    let mut composer = SnapshotBuilder::new(&SnapshotHeader {
        origin,
        progress,
        estimated_rows: 2,
    });
    let rows = [version.row(Slot(1)).expect("a row"), progress_row(progress, true)];
    let mut chunks: Vec<_> = rows
        .iter()
        .filter_map(|(key, value)| composer.push(key, value))
        .collect();
    chunks.push(composer.finish());
    let mut encoder = Encoder::default();
    let mut parts: Vec<_> = chunks.iter().map(|chunk| encoder.chunk(&chunk.payload)).collect();
    parts.push(encoder.finish());
    std::fs::write(path, parts.concat()).expect("written");
}

async fn read_value(member: &Member) -> Vec<u8> {
    let client = member.client().await.expect("it listens");
    let request = RangeRequest {
        key: "large".into(),
        ..RangeRequest::default()
    };
    let answer = client.max_decoding_message_size(usize::MAX).range(request).await;
    answer.expect("a read").into_inner().kvs[0].value.to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bootstrap_restores_a_value_above_the_request_limit() {
    let mut cluster = Cluster::prepare(3, "majority");
    let value = base::random::Random::new(1).bytes(11 << 20);
    let file = cluster.directory.path().join("large.snap");
    write_backup(&file, &value);
    bootstrap_from(&mut cluster, &file, &[]).await;
    await_convergence(&cluster).await;
    for member in &cluster.members {
        assert!(read_value(member).await == value);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_value_reaches_every_member_or_the_error_names_its_key() {
    let value: Vec<u8> = (0..MAX_FRAME + 1).map(|at| (at % 251) as u8).collect();
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("large.snap");
    write_backup(&file, &value);
    let mut cluster = restore_and_grow(&file).await;
    std::fs::copy(file, cluster.directory.path().join("large.snap")).expect("copied");
    let victim = (cluster.leader().await + 1) % 3;
    await_convergence(&cluster).await;
    cluster.members[victim].kill();
    std::fs::remove_dir_all(cluster.members[victim].data().join("state")).expect("the directory");
    cluster.members[victim].start(false);
    await_convergence(&cluster).await;
    assert!(read_value(&cluster.members[victim]).await == value);

    let refused = synod(&cluster, &["snapshot", "restore", "large.snap", "--keyspace", "orders"]).await;
    let reason = output_text(&refused);
    assert!(
        !refused.status.success() && reason.contains("the key \"large\" in revision 2 is too large"),
        "{reason}"
    );
    assert!(!run_ok(&cluster, &["keyspace", "list"]).await.contains("orders"));
}
