//! Buckets with lifecycle rules, retention policies and disabled encryption keys.

use std::time::Duration;

use archive::{History, RestoreError, Target};

use super::cluster::restore;
use super::scenarios::{CHECK_SECONDS, start, start_with, write_segments};
use super::store::URL;
use super::{KEEP, wait};

#[tokio::test(start_paused = true)]
async fn an_idle_keyspace_gets_one_new_base_and_no_gap_when_its_objects_become_cold() {
    for (part, bases) in [("", 2), (".snap", 2), ("/log/", 2), (".descriptor", 2), (".json", 1)] {
        let cluster = start().await;
        cluster.store.state().is_immutable = true;
        let keys = cluster.store.keys(part).await;
        cluster.store.state().cold.extend(keys);
        wait(3 * CHECK_SECONDS).await;
        cluster.assert_archived().await;
        let revision = cluster.log().revision();
        cluster.restore(Target::Revision(revision)).unwrap();
        write_segments(&cluster, 1).await;
        cluster.assert_archived().await;
        assert_eq!(cluster.store.keys(".snap").await.len(), bases, "{part}");
        assert_eq!(cluster.leader().metrics.gaps.get(), 0, "{part}");
        wait(2 * KEEP.as_secs()).await;
        for kind in [".snap", ".descriptor"] {
            assert_eq!(cluster.store.keys(kind).await.len(), 1, "{part}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_cluster_gets_past_an_archive_of_which_it_can_read_nothing() {
    for is_cold in [true, false] {
        let mut cluster = start().await;
        let keys = cluster.store.keys("").await;
        if is_cold {
            cluster.store.state().cold.extend(keys);
            assert!(matches!(
                cluster.restore(Target::Latest),
                Err(RestoreError::UnreadableObject { .. })
            ));
        } else {
            cluster.store.state().refused.extend(keys);
        }
        cluster.restart_all();
        wait(6 * CHECK_SECONDS).await;
        cluster.assert_archived().await;
        assert!(!cluster.has_new_history());
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_permission_to_read_is_reported_and_causes_no_base() {
    let cluster = start().await;
    cluster.store.state().refuses_reads = true;
    wait(3 * CHECK_SECONDS).await;
    assert!(cluster.status().error.unwrap().contains("Access is denied"));
    cluster.store.state().refuses_reads = false;
    wait(CHECK_SECONDS).await;
    cluster.assert_archived().await;
    assert_eq!(cluster.store.keys(".snap").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_cold_encrypted_archive_gets_no_plaintext() {
    let mut cluster = start_with(URL, true, [0; 2]).await;
    let keys = cluster.store.keys("").await;
    cluster.store.state().cold.extend(keys);
    cluster.is_encrypted = false;
    cluster.restart_all();
    wait(6 * CHECK_SECONDS).await;
    assert!(cluster.status().error.unwrap().contains("backup.recipients"));
    assert_eq!(cluster.store.keys(".snap").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn lost_and_truncated_descriptors_are_written_again() {
    for (part, is_lost) in [
        ("keyspace.json", true),
        ("keyspace.json", false),
        (".descriptor", true),
        (".descriptor", false),
    ] {
        let cluster = start().await;
        let (bucket, keys) = (cluster.store.reliable_bucket(), cluster.store.keys(part).await);
        let intact = bucket.get(keys[0].as_ref()).await.unwrap();
        bucket.put(keys[0].as_ref(), intact.slice(..0)).await.unwrap();
        if is_lost {
            cluster.store.lose(&keys).await;
        }
        cluster.assert_archived().await;
        wait(CHECK_SECONDS).await;
        assert_eq!(bucket.get(keys[0].as_ref()).await.unwrap(), intact);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_last_segment_that_cannot_be_replaced_does_not_stop_the_archive() {
    let cluster = start().await;
    cluster.store.state().is_immutable = true;
    cluster
        .store
        .damage(cluster.store.keys("/log/").await.last().unwrap())
        .await;
    wait(3 * CHECK_SECONDS).await;
    cluster.assert_archived().await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_avoids_a_base_that_the_store_refuses() {
    let cluster = start().await;
    wait(KEEP.as_secs()).await;
    write_segments(&cluster, 2).await;
    let second = cluster.store.keys(".snap").await.remove(1);
    cluster.store.state().refused.insert(second);
    cluster.assert_archived().await;
}

#[tokio::test(start_paused = true)]
async fn an_object_whose_download_hangs_does_not_stop_the_archive() {
    for part in [".snap", ".descriptor", "/log/", "/chain/", "keyspace.json"] {
        let mut cluster = start().await;
        let key = cluster.store.keys(part).await.pop().unwrap();
        cluster.store.state().hanging.insert(key);
        cluster.store.state().is_immutable = true;
        cluster.restart_all();
        cluster.write();
        wait(20 * CHECK_SECONDS).await;
        write_segments(&cluster, 2).await;
        cluster.assert_archived().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_avoids_an_object_whose_download_hangs() {
    let cluster = start().await;
    wait(KEEP.as_secs()).await;
    write_segments(&cluster, 2).await;
    for part in [".snap", ".descriptor"] {
        let second = cluster.store.keys(part).await.remove(1);
        cluster.store.state().hanging.insert(second);
    }
    // All other responses are ready at once.
    let bucket = cluster
        .store
        .reliable_bucket()
        .with_stall_timeout(Duration::from_millis(100));
    let restored = restore(History::new(bucket, cluster.history().id().clone()), Target::Latest);
    assert_eq!(restored.unwrap().0.revision.0, cluster.log().revision());
}
