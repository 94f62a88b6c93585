//! Moves that replace all replicas: node 0 leaves, and node 1 starts from a snapshot.

use std::time::Duration;

use archive::{History, Target};
use base::random::Random;
use paxos::Slot;
use storage::machine::{Command, Put};
use tokio::time::timeout;

use super::cluster::{Cluster, restore};
use super::scenarios::{start, write_segments};
use super::wait;
use crate::mutant::{ACTIVE, ArchiverMutant};
use crate::source::timestamp;

/// Writes an entry that needs several responses.
fn write_large_value(cluster: &Cluster) {
    let mut random = Random::new(1);
    let value = (0..100_000)
        .flat_map(|_| random.below(u64::MAX).to_le_bytes())
        .collect();
    cluster.log().propose(
        Command::Put(Put {
            key: "large".into(),
            value,
            ..Put::default()
        })
        .encode(),
    );
}

#[tokio::test(start_paused = true)]
async fn a_move_with_a_new_url_leaves_no_gap_although_only_the_new_region_uses_that_url() {
    for (mutant, restarts) in [
        (None, false),
        (None, true),
        (Some(ArchiverMutant::NothingRelayed), false),
    ] {
        ACTIVE.set(mutant);
        let mut cluster = start().await;
        let (previous, last_before) = (cluster.history(), cluster.log().revision());
        cluster.store = cluster.store.another("s3://another");
        cluster.begin_move().await;
        write_segments(&cluster, 2).await;
        let (time, revision) = (timestamp(cluster.store.clock.now()), cluster.log().revision());
        wait(1).await;
        write_large_value(&cluster);
        if restarts {
            cluster.restart(0);
        }
        write_segments(&cluster, 2).await;
        cluster.transfer_after_snapshot();
        cluster.stop(0).await;
        wait(5).await;
        cluster.assert_archived().await;
        assert_eq!(cluster.store.state().clients, [1].into());
        assert_eq!(
            restore(previous.clone(), Target::Latest).unwrap().0.revision.0,
            last_before
        );
        let both = cluster.store.reliable_bucket().with_previous(previous.bucket().clone());
        let target = if restarts {
            Target::Revision(revision)
        } else {
            Target::Time(time)
        };
        let restored = restore(History::new(both, previous.id().clone()), target);
        assert_eq!(
            restored.ok().map(|state| state.0.revision.0),
            mutant.is_none().then_some(revision)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_outside_the_placement_gets_no_entries() {
    let mut cluster = start().await;
    for is_outside in [false, true] {
        if is_outside {
            cluster.begin_move().await;
            wait(2).await;
        }
        assert_eq!(cluster.leader().discover_peers().await.len(), 1);
        assert_eq!(
            cluster.leader().fetch_page(Slot(1), Slot(2)).await.is_none(),
            is_outside
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_the_leaving_replica_leaves_no_gap() {
    for mutant in [None, Some(ArchiverMutant::NothingRelayed)] {
        ACTIVE.set(mutant);
        let mut cluster = start().await;
        cluster.begin_move().await;
        cluster.restart(0);
        write_segments(&cluster, 3).await;
        cluster.transfer_after_snapshot();
        cluster.stop(0).await;
        wait(60).await;
        cluster.assert_archived().await;
        assert_eq!(cluster.intact_timeline().await.windows().len() == 1, mutant.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leaving_replica_waits_for_a_slow_bucket() {
    for restarts in [false, true] {
        let mut cluster = start().await;
        cluster.log().has_relay = restarts;
        cluster.begin_move().await;
        // Node 0 must then download the last segment before it uploads, which takes 40 s.
        cluster.fail_over();
        write_segments(&cluster, 2).await;
        if restarts {
            cluster.restart(0);
        }
        cluster.store.state().is_slow = true;
        cluster.write();
        let last = cluster.log().entries.len() as u64;
        cluster.log().trimmed[1] = last;
        let begun = tokio::time::Instant::now();
        cluster.stop(0).await;
        assert!(begun.elapsed() > Duration::from_secs(30));
        wait(100).await;
        cluster.assert_archived().await;
        assert_eq!(cluster.leader().metrics.gaps.get(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leaving_replica_does_not_wait_for_a_bucket_that_fails_or_hangs() {
    for (has_new_url, hangs) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut cluster = start().await;
        if has_new_url {
            cluster.store = cluster.store.another("s3://another");
        }
        cluster.store.state().is_down = true;
        cluster.store.state().hangs = hangs;
        cluster.begin_move().await;
        cluster.write();
        cluster.transfer_after_snapshot();
        timeout(Duration::from_secs(if hangs { 120 } else { 30 }), cluster.stop(0))
            .await
            .unwrap();
    }
}
