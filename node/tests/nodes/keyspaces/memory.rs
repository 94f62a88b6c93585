//! The memory budget that all keyspaces share, and the disk space of an empty keyspace.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use status::MemoryStatus;
use tonic::Status;

use super::{add_keyspace_listeners, put_with_retry, retry_until_ok};
use crate::support::admin::{run_ok, words};
use crate::support::{Cluster, put};

/// Returns the disk space of a directory, including space that is preallocated beyond the end of a file.
fn allocated_bytes(path: &Path) -> u64 {
    let own = path.metadata().map_or(0, |found| found.blocks() * 512);
    let entries = path.read_dir().into_iter().flatten().flatten();
    own + entries.map(|entry| allocated_bytes(&entry.path())).sum::<u64>()
}

async fn await_memory(cluster: &Cluster, is_done: impl Fn(&MemoryStatus) -> bool) -> MemoryStatus {
    retry_until_ok(cluster, async || {
        let memory = cluster.members[0].status().await.and_then(|status| status.memory);
        memory
            .filter(&is_done)
            .ok_or_else(|| Status::unavailable(format!("{memory:?}")))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_takes_little_disk_space_and_counts_against_the_budget_until_it_is_purged() {
    let mut cluster = Cluster::prepare(1, "majority");
    let port = add_keyspace_listeners(&mut cluster.members[0]);
    cluster.set("limits.memory_budget=200MiB");
    cluster.bootstrap().await;
    let create = words("keyspace create orders --home region-1 --accept-risk one-region");
    run_ok(&cluster, &create).await;
    put_with_retry(&cluster, port, put("k", "v")).await;
    let disk = allocated_bytes(&cluster.members[0].data().join("keyspaces"));
    assert!((1..1 << 20).contains(&disk), "{disk} bytes");

    put_with_retry(&cluster, port, put("large", &"v".repeat(1 << 20))).await;
    let used = await_memory(&cluster, |memory| memory.log_cache_bytes > 1 << 20).await;
    assert_eq!(used.budget_bytes, 200 << 20);
    assert!(
        used.key_cache_bytes > 0 && used.used_bytes > used.overhead_bytes,
        "{used:?}"
    );
    let table = run_ok(&cluster, &["status"]).await;
    assert!(table.contains("/200 MiB"), "{table}");
    let metrics = cluster.members[0].get("/metrics").await.expect("a page");
    for series in [
        "synod_memory_budget_bytes 209715200",
        "synod_memory_used_bytes{kind=\"block_cache\"}",
    ] {
        assert!(metrics.contains(series), "{series} is not in\n{metrics}");
    }

    run_ok(&cluster, &words("keyspace delete orders")).await;
    run_ok(&cluster, &words("keyspace purge orders")).await;
    await_memory(&cluster, |memory| {
        memory.log_cache_bytes < 1 << 20 && memory.overhead_bytes < used.overhead_bytes
    })
    .await;
}
