//! Nodes whose `backup.recipients` differ, as they do during a rollout.

use archive::Timeline;
use backup::encryption::KeyPair;

use super::cluster::Cluster;
use super::scenarios::{start_with, write_segments};
use super::store::URL;
use super::wait;
use crate::mutant::{ACTIVE, ArchiverMutant};

/// Starts a cluster whose follower has a new key.
async fn start_rollout(is_encrypted: bool) -> Cluster {
    let mut cluster = start_with(URL, is_encrypted, [0; 2]).await;
    (cluster.is_encrypted, cluster.recipient) = (true, KeyPair::generate().recipient);
    cluster.restart(1);
    wait(2).await;
    cluster
}

/// Returns whether all segments after the newest base have the leader's keys.
async fn has_only_new_keys(cluster: &Cluster) -> bool {
    let history = cluster.history();
    for segment in history.recent_timeline().await.unwrap().segments {
        let keys = history
            .newest_recipients(&Timeline::new(Vec::new(), vec![segment]))
            .await
            .unwrap();
        if keys != [Some(cluster.status().recipients)] {
            return false;
        }
    }
    true
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_uploads_nothing_with_a_retired_key_or_without_one() {
    for (is_encrypted, mutant) in [
        (false, None),
        (true, None),
        (true, Some(ArchiverMutant::RetiredKeyUsed)),
    ] {
        ACTIVE.set(mutant);
        let cluster = start_rollout(is_encrypted).await;
        cluster.log().is_leader_silent = true;
        cluster.fail_over();
        wait(5).await;
        for _ in 0..40 {
            cluster.write();
            tokio::time::sleep(std::time::Duration::from_millis(130)).await;
        }
        wait(5).await;
        assert_eq!(cluster.status().archived_revision, cluster.log().revision());
        assert_eq!(has_only_new_keys(&cluster).await, mutant.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_fetches_the_entries_of_a_follower_with_other_keys() {
    let cluster = start_rollout(true).await;
    cluster.fail_over();
    write_segments(&cluster, 3).await;
    cluster.write();
    let last = cluster.log().entries.len() as u64;
    cluster.log().trimmed[1] = last;
    wait(20).await;
    assert_eq!(cluster.status().archived_revision, cluster.log().revision());
    assert_eq!(cluster.leader().metrics.gaps.get(), 0);
    assert!(has_only_new_keys(&cluster).await);
}
