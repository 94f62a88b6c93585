//! Planned operations leave every revision and every time restorable.

use std::time::Duration;

use archive::{History, RestoreError, Target};

use super::cluster::{Cluster, restore};
use super::scenarios::{start, write_segments};
use super::wait;
use crate::mutant::{ACTIVE, ArchiverMutant};
use crate::source::timestamp;

#[tokio::test(start_paused = true)]
async fn a_leader_that_starts_from_a_snapshot_leaves_no_gap_even_during_an_outage() {
    for (outage_seconds, has_relay) in [(0, false), (100, false), (100, true)] {
        let cluster = start().await;
        cluster.log().has_relay = has_relay;
        cluster.store.state().is_down = true;
        cluster.write();
        cluster.transfer_after_snapshot();
        cluster.write();
        wait(outage_seconds).await;
        cluster.store.state().is_down = false;
        wait(30).await;
        cluster.assert_archived().await;
        assert_eq!(cluster.store.keys(".snap").await.len(), 1);
        assert_eq!(cluster.leader().metrics.gaps.get(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_shows_its_lag_and_then_leaves_a_gap_if_no_member_has_the_entries() {
    let cluster = start().await;
    cluster.write();
    cluster.trim();
    wait(30).await;
    assert!(cluster.status().lag_seconds > 20.0);
    wait(30).await;
    cluster.assert_archived().await;
    assert_eq!(cluster.leader().metrics.gaps.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_times_around_a_restart_or_a_transfer_of_an_idle_keyspace_can_be_restored() {
    let events: [fn(&mut Cluster); 3] = [
        Cluster::restart_all,
        |cluster| cluster.fail_over(),
        |cluster| {
            cluster.restart(1);
            cluster.fail_over();
        },
    ];
    for event in events {
        let mut cluster = start().await;
        wait(10).await;
        let (before, revision) = (cluster.store.clock.now(), cluster.log().revision());
        wait(10).await;
        event(&mut cluster);
        wait(10).await;
        let after = cluster.store.clock.now();
        wait(10).await;
        write_segments(&cluster, 1).await;
        for time in [before, after] {
            assert_eq!(
                cluster.restore(Target::Time(timestamp(time))).unwrap().0.revision.0,
                revision
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_changes_before_the_first_base_at_a_new_url_are_restored_with_the_previous_archive() {
    for (mutant, has_snapshot, restarts) in [
        (None, false, false),
        (None, true, false),
        (None, false, true),
        (Some(ArchiverMutant::NothingBackfilled), false, false),
    ] {
        ACTIVE.set(mutant);
        let mut cluster = start().await;
        cluster.log().has_relay = false;
        let previous = cluster.history();
        cluster.store = cluster.store.another("s3://another");
        cluster.store.state().is_down = true;
        cluster.restart_all();
        write_segments(&cluster, 2).await;
        let (time, revision) = (timestamp(cluster.store.clock.now()), cluster.log().revision());
        wait(1).await;
        write_segments(&cluster, 2).await;
        if has_snapshot {
            cluster.transfer_after_snapshot();
        }
        cluster.store.state().is_down = false;
        if restarts {
            while cluster.status().last_base.is_none() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            cluster.restart_all();
        }
        wait(30).await;
        cluster.assert_archived().await;
        let both = cluster
            .history()
            .bucket()
            .clone()
            .with_previous(previous.bucket().clone());
        // A restart loses the times of the entries.
        for target in [Target::Revision(revision)]
            .into_iter()
            .chain((!restarts).then_some(Target::Time(time)))
        {
            let restored = restore(History::new(both.clone(), previous.id().clone()), target);
            assert_eq!(
                restored.ok().map(|state| state.0.revision.0),
                mutant.is_none().then_some(revision)
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_previous_archive_with_another_history_is_not_restored() {
    let original = start().await;
    let mut copy = original.start_copy(0, "staging");
    copy.store = original.store.another("s3://another");
    copy.store.state().is_down = true;
    copy.restart_all();
    write_segments(&copy, 3).await;
    let revision = copy.log().revision();
    (0..9).for_each(|_| original.write());
    copy.trim();
    copy.store.state().is_down = false;
    wait(30).await;
    let both = copy
        .history()
        .bucket()
        .clone()
        .with_previous(original.store.reliable_bucket());
    let both = History::new(both, copy.history().id().clone());
    let refusal = restore(both.clone(), Target::Revision(revision - 1));
    assert!(matches!(refusal, Err(RestoreError::UnrelatedPrevious)), "{refusal:?}");
    assert_eq!(restore(both, Target::Latest).unwrap().0.revision.0, revision);
}

#[tokio::test(start_paused = true)]
async fn an_error_names_the_url_that_has_the_object() {
    let mut cluster = start().await;
    let (previous, revision) = (cluster.store.clone(), cluster.log().revision());
    cluster.store = previous.another("s3://another");
    cluster.restart_all();
    cluster.write();
    wait(10).await;
    let key = previous.keys(".snap").await.remove(0);
    previous.damage(&key).await;
    let both = cluster
        .store
        .reliable_bucket()
        .with_previous(previous.reliable_bucket());
    let error = restore(
        History::new(both, cluster.history().id().clone()),
        Target::Revision(revision),
    )
    .unwrap_err();
    assert_eq!(error.unusable_object(), Some(&*format!("{}/{key}", previous.url)));
}
