//! S9: the automatic purge of a deleted keyspace.

use tonic::Status;

use super::{keyspace_status, retry_until_ok};
use crate::support::Cluster;
use crate::support::admin::run_ok;

/// Computes CRC-32C bit by bit, independently of the server.
fn checksum(text: &str) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    !text
        .bytes()
        .fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(byte), shift))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_grace_period_of_a_deleted_keyspace_continues_after_a_restart() {
    let mut cluster = Cluster::prepare(3, "majority");
    cluster.bootstrap().await;
    for name in ["old", "recent"] {
        run_ok(&cluster, &["keyspace", "create", name, "--home", "region-1"]).await;
        run_ok(&cluster, &["keyspace", "delete", name]).await;
    }
    let file = cluster.members[2].data().join("DELETIONS");
    let saved = retry_until_ok(&cluster, async || {
        let text = std::fs::read_to_string(&file)?;
        (text.lines().count() == 3)
            .then_some(text)
            .ok_or(Status::unavailable("not saved yet"))
    })
    .await;

    cluster.members[2].stop();
    let lines: Vec<&str> = saved.lines().collect();
    let (deletion, _) = lines[0].rsplit_once(' ').expect("the age comes last");
    let aged = format!("{deletion} {}\n{}\n", 24 * 3600 - 1, lines[1]);
    std::fs::write(&file, format!("{aged}crc32c {:08x}\n", checksum(&aged))).expect("it is writable");
    cluster.members[2].start(false);

    let exists = |path: &str| cluster.members.iter().any(|member| member.data().join(path).exists());
    retry_until_ok(&cluster, async || {
        (!exists("keyspaces/1"))
            .then_some(())
            .ok_or(Status::unavailable("not erased yet"))
    })
    .await;
    assert!(exists("keyspaces/2") && keyspace_status(&cluster, "recent").await.deleted.is_some());
}
