//! Bulk writes stop before they reach any disk's reserve, and a cluster with full disks can still free space.

use std::path::Path;

use admin_api::import::{PATH, StepRequest};
use futures_util::future::join_all;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, RequestOp, SnapshotRequest, TxnRequest,
};
use storage::machine::{CopyChange, CopyStep};
use tonic::{Code, Status};

use super::restore::refused;
use super::{client, get_with_retry, put_at, put_with_retry, retry_until_ok, value};
use crate::catch_up::{SETTINGS, await_convergence, await_trimmed, fill};
use crate::faulty_disk::FaultyDisk;
use crate::support::admin::{run_ok, run_until, words};
use crate::support::{Cluster, Member, put, synod_command};

/// The reserve of a node on a small disk. Bulk writes stop 8 MiB above it.
pub(super) const RESERVE_BYTES: u64 = 64 << 20;

/// Prepares `count` nodes, of which the last has its data on `disk`.
fn prepare(count: u64, disk: &FaultyDisk, settings: &str) -> Cluster {
    let mut cluster = Cluster::prepare_with(count, "majority", &[], settings);
    let data = disk.directory().join("data").display().to_string();
    let reserve = format!("storage.reserve_bytes={RESERVE_BYTES}");
    let last = cluster.members.last_mut().expect("there are members");
    last.arguments = ["--data-dir", &data, "--set", &reserve].map(str::to_owned).into();
    cluster
}

pub(super) async fn start(count: u64, disk: &FaultyDisk, settings: &str) -> Cluster {
    let mut cluster = prepare(count, disk, settings);
    cluster.bootstrap().await;
    cluster
}

pub(super) fn leave_free(disk: &mut FaultyDisk, bytes: u64) {
    let used = FaultyDisk::count(&disk.order("count"), "used");
    disk.order(&format!("space {}", used + bytes));
}

/// Waits until the first node knows that the last has less headroom than this.
async fn await_headroom_below(cluster: &Cluster, bytes: u64) {
    retry_until_ok(cluster, async || {
        let status = cluster.members[0].status().await.unwrap_or_default();
        match status.members.last().and_then(|member| member.headroom_bytes) {
            Some(headroom) if headroom < bytes => Ok(()),
            other => Err(Status::unavailable(format!("the headroom is {other:?}"))),
        }
    })
    .await;
}

pub(super) async fn save(cluster: &Cluster, mebibytes: u64) {
    fill(cluster, 0, mebibytes).await;
    let port = cluster.members[0].clients;
    run_ok(
        cluster,
        &words(&format!("snapshot save full.snap --endpoints 127.0.0.1:{port}")),
    )
    .await;
}

pub(super) async fn has_enough(member: &Member) -> bool {
    member.status().await.expect("it runs").disk.enough
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_that_does_not_fit_on_another_members_disk_is_refused_and_so_are_its_pages() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let cluster = start(2, &disk, "").await;
    save(&cluster, 4).await;
    cluster.await_agreement().await;
    leave_free(&mut disk, RESERVE_BYTES + (8 << 20));
    await_headroom_below(&cluster, 1 << 20).await;

    refused(&cluster, "snapshot restore full.snap --keyspace orders", "n2 has").await;
    refused(
        &cluster,
        "keyspace create orders --home region-1 --accept-risk one-region",
        "n2 has",
    )
    .await;
    assert!(!run_ok(&cluster, &["keyspace", "list"]).await.contains("orders"));
    // The node checks each page, whichever command sends it.
    let step = CopyStep::Page {
        after: 0,
        versions: Vec::new(),
    };
    let page = serde_json::to_string(&StepRequest::of(CopyChange { source: 1, step })).expect("JSON");
    let answer = cluster.members[0].post(PATH, &page).await.expect("an answer");
    assert!(answer.contains("n2 has") && answer.contains("purge"), "{answer}");
    let mut maintenance = MaintenanceClient::new(cluster.members[1].channel());
    let refusal = maintenance
        .defragment(DefragmentRequest {})
        .await
        .expect_err("no space");
    assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");
    put_with_retry(&cluster, cluster.members[1].clients, put("k", "v")).await;

    leave_free(&mut disk, 1 << 30);
    let restore = words("snapshot restore full.snap --keyspace orders --accept-risk one-region");
    run_until(&cluster, &restore, "is restored, and serves").await;
}

/// Runs `synod` in the cluster's directory with this reserve, and checks that it fails for lack of space without
/// creating `target`.
fn assert_fails_for_space(cluster: &Cluster, reserve: &str, line: &str, target: &str) {
    let dir: &Path = cluster.directory.path();
    let mut command = synod_command();
    command.env("SYNOD_STORAGE_RESERVE_BYTES", reserve).current_dir(dir);
    let output = command.args(words(line)).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && text.contains("not enough space"),
        "{line}: {text}"
    );
    let mut names = std::fs::read_dir(dir).expect("a directory").flatten();
    assert!(
        names.all(|entry| !entry.file_name().to_string_lossy().starts_with(target)),
        "{line}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_write_files_keep_the_reserve_and_restores_keep_the_quota() {
    let mut cluster = Cluster::start(1, "majority").await;
    save(&cluster, 2).await;
    let other = Cluster::prepare_as("other", 1, "majority");
    let (settings, port) = (other.members[0].settings().display(), cluster.members[0].clients);
    let restore = format!("snapshot restore full.snap --settings {settings} --data-dir result");
    if cluster.members[0].status().await.expect("it runs").disk.free_bytes < 1024 << 30 {
        for line in [
            &format!("snapshot save result --endpoints 127.0.0.1:{port}"),
            "snapshot convert full.snap result --to etcd",
            "snapshot convert full.snap result --bump-revision 5",
            &restore,
        ] {
            assert_fails_for_space(&cluster, "1024GiB", line, "result");
        }
    }

    other.members[0].configure("\n[storage]\nquota_bytes = \"1MiB\"\n");
    refused(&cluster, &restore, "storage.quota_bytes").await;
    cluster.members[0].stop();
    cluster.members[0].configure("\n[storage]\nquota_bytes = \"1MiB\"\n");
    cluster.members[0].start(false);
    cluster.leader().await;
    refused(
        &cluster,
        "snapshot restore full.snap --keyspace orders",
        "storage.quota_bytes",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_does_not_fit_is_dropped_above_the_reserve() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cluster = start(3, &disk, SETTINGS).await;
    cluster.await_agreement().await;
    cluster.members[2].stop();
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    fill(&cluster, 0, 24).await;
    // Wait until the third node can no longer catch up from any journal.
    for index in [0, 1] {
        retry_until_ok(&cluster, async || match cluster.members[index].status().await {
            Some(status) if status.trimmed > 10 => Ok(()),
            _ => Err(Status::unavailable("the journal is not trimmed")),
        })
        .await;
    }
    leave_free(&mut disk, RESERVE_BYTES + (20 << 20));
    cluster.members[2].start(false);
    let problem = retry_until_ok(&cluster, async || {
        let problem = cluster.members[2]
            .status()
            .await
            .and_then(|status| status.snapshot_trouble);
        let problem = problem.filter(|problem| problem.contains("too little free space"));
        problem.ok_or_else(|| Status::unavailable("no attempt has failed for lack of space"))
    })
    .await;
    assert!(problem.contains("above the reserve"), "{problem}");
    assert!(has_enough(&cluster.members[2]).await);
}

/// All values are in the newest value log file. The journal's last slots refer to it, and are too small for an ordinary trim.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_and_compacting_the_newest_values_frees_a_full_disk() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let cluster = start(1, &disk, "[limits]\nkeep_bytes = \"1MiB\"").await;
    let member = &cluster.members[0];
    fill(&cluster, 0, 24).await;
    let is_trimmed = async || {
        let status = member.status().await?;
        (status.flushed == status.applied && status.trimmed > 0).then_some(())
    };
    cluster.until("the journal is trimmed", is_trimmed).await;
    leave_free(&mut disk, RESERVE_BYTES - (1 << 20));
    let is_full = async || (!has_enough(member).await).then_some(());
    cluster.until("the disk is full", is_full).await;

    let mut client = member.client().await.expect("it runs");
    let delete = DeleteRangeRequest {
        key: "fill/".into(),
        range_end: "fill0".into(),
        ..DeleteRangeRequest::default()
    };
    let deleted = retry_until_ok(&cluster, async || client.delete_range(delete.clone()).await).await;
    let compaction = CompactionRequest {
        revision: deleted.into_inner().header.expect("a header").revision,
        physical: true,
    };
    client.compact(compaction).await.expect("a compaction");
    let has_space = async || {
        // Unlike a real file system, this disk counts a deleted file until its directory is synced.
        for name in ["data/journal", "data/state"] {
            let directory = std::fs::File::open(disk.directory().join(name)).expect("a directory");
            directory.sync_all().expect("synced");
        }
        has_enough(member).await.then_some(())
    };
    cluster.until("the disk has space again", has_space).await;
    put_with_retry(&cluster, member.clients, put("after", "v")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_is_deleted_and_purged_on_a_full_disk_that_the_quorum_needs() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let cluster = start(2, &disk, "").await;
    let (roomy, full) = (&cluster.members[0], &cluster.members[1]);
    save(&cluster, 12).await;
    run_ok(
        &cluster,
        &words("snapshot restore full.snap --keyspace orders --accept-risk one-region"),
    )
    .await;
    leave_free(&mut disk, RESERVE_BYTES - (1 << 20));
    for port in [roomy.clients, full.clients] {
        retry_until_ok(&cluster, async || match put_at(port, put("k", "v")).await {
            Err(refusal) if refusal.code() == Code::ResourceExhausted => Ok(()),
            other => Err(Status::unavailable(format!("{other:?}"))),
        })
        .await;
    }
    let line = "WRITES DO NOT WORK (the disks are full); a new leader can be elected; DISK FULL on n2; 2 of 2 keyspaces \
                have stopped: the disks are full\n";
    for (command, expected) in [
        ("status", line),
        ("quorum show", "(the disks are full); a new leader can be elected"),
        (
            "keyspace list",
            "the disks are full: see synod status --keyspace orders",
        ),
    ] {
        retry_until_ok(&cluster, async || {
            let text = run_ok(&cluster, &words(command)).await;
            let is_right = text.contains(expected) && !text.contains("no quorum") && !text.contains("NO LEADER");
            is_right.then_some(()).ok_or_else(|| Status::unavailable(text))
        })
        .await;
    }
    run_until(&cluster, &["keyspace", "delete", "orders"], "is deleted;").await;
    run_until(&cluster, &["keyspace", "purge", "orders"], "is purged").await;
    for port in [roomy.clients, full.clients] {
        put_with_retry(&cluster, port, put("k", "v")).await;
    }
    assert!(has_enough(full).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_nearly_full_disk_stops_keeping_the_log_for_a_member_that_is_down() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cluster = start(3, &disk, "").await;
    cluster.await_agreement().await;
    cluster.members[0].stop();
    put_with_retry(&cluster, cluster.members[1].clients, put("k", "v")).await;
    // A branch that is not taken grows the log, but not the store.
    let request = Some(Request::RequestPut(put("k", &"v".repeat(256 << 10))));
    let txn = TxnRequest {
        failure: vec![RequestOp { request }],
        ..TxnRequest::default()
    };
    let mut client = cluster.members[2].client().await.expect("it runs");
    for _ in 0..112 {
        retry_until_ok(&cluster, async || client.txn(txn.clone()).await).await;
    }
    // The restart flushes the state, so that only the stopped member needs the log.
    cluster.members[2].stop();
    cluster.members[2].start(false);
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
    assert_eq!(cluster.members[2].status().await.expect("it runs").trimmed, 0);

    leave_free(&mut disk, RESERVE_BYTES - (8 << 20));
    await_trimmed(&cluster, &[2]).await;
    assert_eq!(cluster.members[1].status().await.expect("it runs").trimmed, 0);
    assert!(cluster.members[2].read_log().contains("disk is nearly full"));

    leave_free(&mut disk, 1 << 30);
    cluster.members[0].start(false);
    await_convergence(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_without_the_space_to_open_does_not_fill_the_disk() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cluster = prepare(1, &disk, "");
    let [port] = cluster.members[0].serve_keyspaces(["orders"]);
    cluster.bootstrap().await;
    let create = words("keyspace create orders --home region-1 --accept-risk one-region");
    run_ok(&cluster, &create).await;
    put_with_retry(&cluster, port, put("k", "v")).await;
    // Only small commands go to the write-ahead log, which the next start must flush.
    let (kv, small) = (client(port).await.expect("it runs"), "v".repeat(250));
    let writers = (0..32).map(async |_| {
        for _ in 0..150 {
            retry_until_ok(&cluster, async || kv.clone().put(put("small", &small)).await).await;
        }
    });
    join_all(writers).await;
    cluster.members[0].kill();

    leave_free(&mut disk, 768 << 10);
    disk.order("fail write keyspaces/1/journal 0 * 28");
    cluster.members[0].start(false);
    retry_until_ok(&cluster, async || match value(port, "k").await {
        Err(refusal) if refusal.message().contains("opens as soon as the disk has the space") => Ok(()),
        other => Err(Status::unavailable(format!("{other:?}"))),
    })
    .await;
    let attempted_writes = FaultyDisk::count(&disk.order("count"), "struck");
    assert_eq!(attempted_writes, 0);

    disk.order("heal");
    leave_free(&mut disk, 1 << 30);
    assert_eq!(get_with_retry(&cluster, port, "small").await, small);
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_cancels_a_snapshot_download_whose_client_has_stopped_reading() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let cluster = start(1, &disk, "").await;
    fill(&cluster, 0, 16).await;
    let mut request = tonic::Request::new(SnapshotRequest {});
    request.metadata_mut().insert(backup::FORMAT_HEADER, 1.into());
    let download = MaintenanceClient::new(cluster.members[0].channel())
        .snapshot(request)
        .await;
    let mut download = download.expect("a snapshot").into_inner();
    leave_free(&mut disk, RESERVE_BYTES - (1 << 20));
    retry_until_ok(&cluster, async || {
        let is_cancelled = cluster.members[0].read_log().contains("cancelled a snapshot download");
        is_cancelled.then_some(()).ok_or(Status::unavailable("not cancelled"))
    })
    .await;
    let error = loop {
        match download.message().await {
            Ok(message) => assert!(message.is_some(), "a truncated stream ends without an error"),
            Err(error) => break error,
        }
    };
    assert_eq!(error.code(), Code::DeadlineExceeded, "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puts_do_not_use_the_reserve_of_a_node_that_only_elections_need() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let cluster = start(3, &disk, "").await;
    run_ok(
        &cluster,
        &[
            "quorum",
            "apply",
            "--system",
            "counts 3/2",
            "--accept-risk",
            "one-node-stops",
        ],
    )
    .await;
    run_ok(&cluster, &words("keyspace move default --home region-3")).await;
    let (full, port) = (&cluster.members[2], cluster.members[0].clients);
    let await_leader = async |leaders: &[u64]| {
        retry_until_ok(&cluster, async || {
            match full.status().await.unwrap_or_default().leader {
                Some(leader) if leaders.contains(&leader.0) => Ok(()),
                other => Err(Status::unavailable(format!("the leader is {other:?}"))),
            }
        })
        .await;
    };
    await_leader(&[3]).await;

    leave_free(&mut disk, RESERVE_BYTES - (1 << 20));
    await_leader(&[1, 2]).await;
    retry_until_ok(&cluster, async || {
        put_with_retry(&cluster, port, put("k", "v")).await;
        let status = full.status().await.unwrap_or_default();
        let has_stopped = status.known_chosen > status.chosen + 10;
        has_stopped
            .then_some(())
            .ok_or(Status::unavailable("the full node stores the puts"))
    })
    .await;
}
