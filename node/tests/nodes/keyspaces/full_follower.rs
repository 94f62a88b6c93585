//! One of three nodes has a full disk, and the others commit without it.

use base::space::resume_threshold;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::{AuthDisableRequest, DeleteRangeRequest, RangeRequest};
use quorum::NodeId;
use status::{Abstention, NodeStatus};
use storage::Store;
use tonic::{Code, Request};

use super::space::{RESERVE_BYTES, has_enough, leave_free, save, start};
use super::{get_with_retry, put_with_retry, retry_until_ok, value};
use crate::catch_up::{await_convergence, fill};
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::faulty_disk::FaultyDisk;
use crate::support::admin::{run_ok, run_until, words};
use crate::support::{Cluster, put};

/// The free space on the full disk.
const FREE_BYTES: u64 = RESERVE_BYTES - (1 << 20);

/// Fills the disk of the third node, and commits a write that it misses.
async fn fill_disk(cluster: &Cluster, disk: &mut FaultyDisk) {
    cluster.await_agreement().await;
    leave_free(disk, FREE_BYTES);
    miss_write(cluster).await;
}

/// Waits until the third node has found its disk full, and commits a write that it misses.
async fn miss_write(cluster: &Cluster) {
    let is_full = async || (!has_enough(&cluster.members[2]).await).then_some(());
    cluster.until("the disk is full", is_full).await;
    cluster.leader_among(&[0, 1]).await;
    let is_behind = async || {
        put_with_retry(cluster, cluster.members[0].clients, put("missed", "v")).await;
        let status = cluster.members[2].status().await?;
        (status.known_chosen > status.chosen).then_some(())
    };
    cluster.until("the full node is behind", is_behind).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_that_needs_a_missed_write_fails_with_the_cause_and_can_be_retried() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let cluster = start(3, &disk, "").await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    fill_disk(&cluster, &mut disk).await;
    let full = &cluster.members[2];
    let names_cause = async || {
        let error = value(full.clients, "missed").await.expect_err("the node is behind");
        error.message().contains("its disk is full").then_some(error)
    };
    let error = cluster.until("the error names the disk", names_cause).await;
    assert_eq!(error.code(), Code::Unavailable);
    let serializable = RangeRequest {
        key: "k".into(),
        serializable: true,
        ..RangeRequest::default()
    };
    let response = full.client().await.expect("it runs").range(serializable).await;
    assert_eq!(response.expect("a local read").into_inner().count, 1);

    leave_free(&mut disk, 1 << 30);
    assert_eq!(get_with_retry(&cluster, full.clients, "missed").await, "v");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_not_denied_because_of_an_auth_change_that_the_node_has_missed() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let cluster = start(3, &disk, "").await;
    let (healthy, full) = (&cluster.members[0], &cluster.members[2]);
    let token = enable_auth(full.channel()).await;
    leave_free(&mut disk, FREE_BYTES);
    let has_stopped_voting =
        async || (healthy.status().await?.abstention(NodeId(3)) == Some(Abstention::DiskFull)).then_some(());
    cluster.until("the disk is full", has_stopped_voting).await;
    retry_until_ok(&cluster, async || {
        let mut disable = Request::new(AuthDisableRequest {});
        disable.metadata_mut().insert("token", token.parse().expect("ASCII"));
        AuthClient::new(healthy.channel()).auth_disable(disable).await
    })
    .await;
    let is_retriable = async || {
        let error = value(full.clients, "k").await.expect_err("the node is behind");
        (error.code() == Code::Unavailable && error.message().contains("its disk is full")).then_some(())
    };
    cluster.until("the error names the disk", is_retriable).await;
}

/// Purges a keyspace of 16 MiB while the third node's disk is full, and waits until that node has erased it.
/// `free_bytes` returns the free space to leave, given the size of the keyspace's directory.
async fn purge_on_full_disk(disk: &mut FaultyDisk, free_bytes: fn(u64) -> u64) -> Cluster {
    let cluster = start(3, disk, "").await;
    save(&cluster, 16).await;
    run_ok(&cluster, &words("snapshot restore full.snap --keyspace orders")).await;
    run_ok(&cluster, &words("keyspace create kept --home region-1")).await;
    let keyspaces = disk.directory().join("data/keyspaces");
    let has_joined = async || keyspaces.join("2.toml").exists().then_some(());
    cluster.until("the node has joined both keyspaces", has_joined).await;
    let has_data = async || {
        let page = cluster.members[2].get("/keyspaces/orders/v1/status").await?;
        let status: NodeStatus = serde_json::from_str(&page).ok()?;
        (status.store_bytes >= 15 << 20).then_some(())
    };
    cluster.until("the node has the restored data", has_data).await;
    cluster.await_agreement().await;
    // The journal has a second copy of the data until the node trims it, which can happen at any time.
    let size = || Store::directory_bytes(&keyspaces.join("1")).ok();
    let is_set = (0..100).filter_map(|_| size()).any(|bytes| {
        leave_free(disk, free_bytes(bytes));
        size() == Some(bytes)
    });
    assert!(is_set, "the size of the directory keeps changing");
    miss_write(&cluster).await;

    run_until(&cluster, &["keyspace", "delete", "orders"], "is deleted;").await;
    run_until(&cluster, &["keyspace", "purge", "orders"], "is purged").await;
    let is_erased = async || (!keyspaces.join("1").exists()).then_some(());
    cluster.until("the directory is erased", is_erased).await;
    let is_logged = async || {
        let log = cluster.members[2].read_log();
        log.contains("keyspace that is purged").then_some(())
    };
    cluster.until("the erasure is logged", is_logged).await;
    assert!(keyspaces.join("2").exists());
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_frees_the_disk_of_a_node_that_cannot_apply_it() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    // The node resumes once all but 4 MiB of the directory are gone, which trimming alone does not achieve.
    let free_bytes = |size| resume_threshold(RESERVE_BYTES) + (4 << 20) - size;
    let cluster = purge_on_full_disk(&mut disk, free_bytes).await;
    put_with_retry(&cluster, cluster.members[2].clients, put("k", "v")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_frees_space_on_a_node_that_has_used_most_of_its_reserve() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let cluster = purge_on_full_disk(&mut disk, |_| RESERVE_BYTES / 4).await;
    let full = &cluster.members[2];
    let has_freed = async || (full.status().await?.disk.free_bytes >= RESERVE_BYTES / 4 + (12 << 20)).then_some(());
    cluster.until("the space of the keyspace is free", has_freed).await;
    // The state and the journal of the keyspace are smaller than the missing part of the reserve.
    assert!(!has_enough(full).await);

    leave_free(&mut disk, 1 << 30);
    put_with_retry(&cluster, full.clients, put("k", "v")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_backlog_takes_at_most_half_of_the_reserve() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cluster = start(3, &disk, "").await;
    fill_disk(&cluster, &mut disk).await;
    let used = |disk: &mut FaultyDisk| FaultyDisk::count(&disk.order("count"), "used");
    let before = used(&mut disk);
    fill(&cluster, 0, 80).await;
    cluster.members[1].stop();
    let is_limited = async || {
        let log = cluster.members[2].read_log();
        log.contains("catch-up is limited by disk space").then_some(())
    };
    cluster.until("the catch-up is limited", is_limited).await;
    // A clean stop finishes all writes, and flushes the state.
    cluster.members[2].stop();
    let taken = used(&mut disk) - before;
    assert!((4 << 20..=RESERVE_BYTES / 2).contains(&taken), "{taken} bytes");

    leave_free(&mut disk, 1 << 30);
    cluster.members[1].start(false);
    cluster.members[2].start(false);
    await_convergence(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_that_fits_in_half_of_the_reserve_is_fetched_and_keys_can_be_deleted() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cluster = start(3, &disk, "").await;
    fill_disk(&cluster, &mut disk).await;
    fill(&cluster, 0, 18).await;
    cluster.members[1].stop();
    let mut client = cluster.members[2].client().await.expect("it runs");
    let delete = DeleteRangeRequest {
        key: "missed".into(),
        ..DeleteRangeRequest::default()
    };
    retry_until_ok(&cluster, async || client.delete_range(delete.clone()).await).await;
    assert!(!has_enough(&cluster.members[2]).await);
}
