//! Deleting keys on a full disk with a small reserve does not stop the node.

use std::hash::{BuildHasher, RandomState};

use futures_util::future::join_all;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};

use super::space::{has_enough, leave_free};
use super::{client, get_with_retry, put_with_retry, retry_until_ok};
use crate::catch_up::SETTINGS;
use crate::faulty_disk::FaultyDisk;
use crate::support::admin::run_ok;
use crate::support::{Cluster, put};

fn prepare(disk: &FaultyDisk) -> Cluster {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], SETTINGS);
    let data = disk.directory().join("data").display().to_string();
    cluster.members[0].arguments = vec!["--data-dir".to_owned(), data];
    cluster.members[0].set("storage.reserve_bytes=4MiB");
    // When the last files are freed depends on the periodic tasks, so they keep their production intervals.
    cluster.members[0].fast_polling = false;
    // A compaction that has timed out cannot be repeated.
    cluster.set("timing.request_timeout=60s");
    cluster
}

/// Stores random values under `a` and, two fifths of them, under `b`.
async fn store_values(cluster: &Cluster, port: u16, transactions: usize, puts: usize, value_bytes: usize) {
    let mut client = client(port).await.expect("it runs");
    let random = RandomState::new();
    let pool: Vec<u8> = (0..1 << 17).flat_map(|at| random.hash_one(at).to_le_bytes()).collect();
    let mut values = pool.chunks_exact(value_bytes).cycle().enumerate();
    for _ in 0..transactions {
        let success = values.by_ref().take(puts).map(|(number, value)| RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                value: value.to_vec().into(),
                ..put(&format!("{}{number:06}", if number % 5 < 2 { 'b' } else { 'a' }), "")
            })),
        });
        let txn = TxnRequest {
            success: success.collect(),
            ..TxnRequest::default()
        };
        retry_until_ok(cluster, async || client.txn(txn.clone()).await).await;
    }
}

/// Starts a node, stores values, and then fills its disk.
async fn start_full(disk: &mut FaultyDisk, transactions: usize, puts: usize, value_bytes: usize) -> Cluster {
    let mut cluster = prepare(disk);
    cluster.bootstrap().await;
    store_values(&cluster, cluster.members[0].clients, transactions, puts, value_bytes).await;
    restart(&mut cluster).await;
    // The state collects only the files that the journal no longer needs.
    cluster
        .await_status(0, "the journal is trimmed", |status| {
            status.trimmed >= transactions as u64 * 3 / 4
        })
        .await;
    restart(&mut cluster).await;
    fill(&cluster, disk).await;
    cluster
}

async fn fill(cluster: &Cluster, disk: &mut FaultyDisk) {
    let is_full = async || {
        // The node may still be deleting files.
        leave_free(disk, 3900 << 10);
        (!has_enough(&cluster.members[0]).await).then_some(())
    };
    cluster.until("the disk is full", is_full).await;
}

/// Restarts the node, which flushes its state and must exit without an error.
async fn restart(cluster: &mut Cluster) {
    cluster.members[0].stop();
    cluster.members[0].start(false);
    cluster.leader().await;
}

/// Deletes all keys below `end`, and waits until their versions are removed.
async fn delete_and_compact(cluster: &Cluster, port: u16, end: &'static str) {
    let mut client = client(port).await.expect("it runs");
    let delete = DeleteRangeRequest {
        key: "a".into(),
        range_end: end.into(),
        ..DeleteRangeRequest::default()
    };
    let deleted = retry_until_ok(cluster, async || client.delete_range(delete.clone()).await).await;
    let revision = deleted.into_inner().header.expect("a header").revision;
    retry_until_ok(cluster, async || {
        client
            .compact(CompactionRequest {
                revision,
                physical: true,
            })
            .await
    })
    .await;
}

async fn clean_up(transactions: usize, puts: usize, value_bytes: usize) {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let mut cluster = start_full(&mut disk, transactions, puts, value_bytes).await;
    // The remaining keys do not fit into the free space.
    delete_and_compact(&cluster, cluster.members[0].clients, "b").await;
    restart(&mut cluster).await;
    delete_and_compact(&cluster, cluster.members[0].clients, "c").await;
    cluster
        .await_status(0, "the files are freed", |status| status.disk.free_bytes > 8 << 20)
        .await;
    put_with_retry(&cluster, cluster.members[0].clients, put("k", "v")).await;
    assert!(!cluster.members[0].read_log().contains("fatal state error"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_are_moved_only_if_they_fit() {
    clean_up(48, 10, 100_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_values_are_compacted_only_if_they_fit() {
    clean_up(250, 120, 380).await;
}

/// Returns the size of the SST files of a keyspace's state.
fn table_bytes(disk: &FaultyDisk, keyspace: usize) -> u64 {
    let files = std::fs::read_dir(disk.directory().join(format!("data/keyspaces/{keyspace}/state"))).expect("a state");
    let tables = files
        .flatten()
        .filter(|file| file.path().extension().is_some_and(|it| it == "sst"));
    tables.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keyspaces_whose_compactions_do_not_fit_together_take_turns() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let (mut cluster, names) = (prepare(&disk), ["one", "two", "three"]);
    let ports = cluster.members[0].serve_keyspaces(names);
    cluster.bootstrap().await;
    for (name, port) in names.into_iter().zip(ports) {
        run_ok(&cluster, &["keyspace", "create", name, "--home", "region-1"]).await;
        store_values(&cluster, port, 80, 120, 380).await;
    }
    restart(&mut cluster).await;
    for port in ports {
        get_with_retry(&cluster, port, "k").await;
    }
    fill(&cluster, &mut disk).await;
    // Each keyspace keeps 1.5 of its 3.8 MB.
    join_all(ports.map(|port| delete_and_compact(&cluster, port, "b"))).await;
    let have_shrunk = async || {
        (1..=3)
            .all(|keyspace| table_bytes(&disk, keyspace) < 2 << 20)
            .then_some(())
    };
    cluster.until("the files are freed", have_shrunk).await;
    for port in ports {
        put_with_retry(&cluster, port, put("k", "v")).await;
    }
    assert!(!cluster.members[0].read_log().contains("fatal state error"));
}
