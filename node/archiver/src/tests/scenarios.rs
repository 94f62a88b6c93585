//! One fault at a time, with the times and costs that the manual states.

use std::time::Duration;

use archive::{RestoreError, Target};
use storage::machine::{RollbackCommand, RollbackStep};

use super::cluster::Cluster;
use super::store::{DIRECTORY_URL, FaultyStore, URL};
use super::{KEEP, MONTH_SECONDS, wait};
use crate::mutant::{ACTIVE, ArchiverMutant};
use crate::source::timestamp;

/// One check, and the rounds that act on it.
pub(super) const CHECK_SECONDS: u64 = 25;

pub(super) async fn write_segments(cluster: &Cluster, count: usize) {
    for _ in 0..count {
        cluster.write();
        wait(2).await;
    }
}

pub(super) async fn start() -> Cluster {
    start_with(URL, false, [0; 2]).await
}

pub(super) async fn start_with(url: &'static str, is_encrypted: bool, clock_errors: [i64; 2]) -> Cluster {
    let cluster = Cluster::start(FaultyStore::new(0, url), is_encrypted, clock_errors);
    wait(2).await;
    write_segments(&cluster, 4).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn lost_objects_are_reported_and_replaced_in_an_idle_keyspace() {
    for part in ["", ".snap", "log/00000000000000000003", "log/00000000000000000005"] {
        let cluster = start().await;
        cluster.store.lose(&cluster.store.keys(part).await).await;
        wait(CHECK_SECONDS).await;
        cluster.assert_archived().await;
        assert_eq!(cluster.leader().metrics.gaps.get(), 1, "{part}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_keyspace_needs_few_requests() {
    let cluster = start().await;
    wait(4 * KEEP.as_secs()).await;
    cluster.store.state().requests = 0;
    cluster.store.state().requests_of_second = 0;
    cluster.store.state().listings = 0;
    cluster.store.state().downloads = 0;
    wait(KEEP.as_secs()).await;
    let state = cluster.store.state();
    // The follower checks its access twice, with at most four requests.
    assert!((1..=8).contains(&state.requests_of_second), "{state:?}");
    let of_leader = state.requests - state.requests_of_second;
    assert!(
        state.listings <= 3
            && state.downloads <= 5
            && of_leader - state.listings - state.downloads <= 7 * KEEP.as_secs() / 20,
        "{state:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_copy_with_another_backup_url_does_not_take_the_archive_of_an_idle_original() {
    let original = start().await;
    let copy = original.start_copy(0, "staging");
    write_segments(&copy, 50).await;
    assert_separated(&original, &copy).await;
}

async fn assert_separated(first: &Cluster, second: &Cluster) {
    assert!(!first.has_new_history() && second.has_new_history());
    assert!(first.history().is_forked().await.unwrap() && !second.history().is_forked().await.unwrap());
    first.assert_archived().await;
    second.assert_archived().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_original_gets_a_new_archive_if_a_fresh_copy_uploads_first() {
    let original = start().await;
    let copy = original.start_copy(0, "production");
    write_segments(&copy, 1).await;
    wait(CHECK_SECONDS).await;
    assert_separated(&copy, &original).await;
    assert_eq!(original.leader().metrics.gaps.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_own_url_is_continued_without_a_gap_after_backup_url_has_changed() {
    let cluster = start().await.start_copy(0, "another");
    write_segments(&cluster, 45).await;
    cluster.assert_archived().await;
    assert_eq!(cluster.store.keys(".snap").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn of_two_equal_clusters_only_the_first_to_write_continues() {
    for ignores_conditions in [false, true] {
        let original = start().await;
        original.store.state().ignores_conditions = ignores_conditions;
        let copy = original.start_copy(0, "production");
        wait(2).await;
        write_segments(&original, 1).await;
        write_segments(&copy, 3).await;
        assert_separated(&original, &copy).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_clock_deletes_nothing_and_restarts_do_not_prevent_retention() {
    // In a directory, the time between the last listing and a restart does not count.
    for (url, restarts) in [(URL, 6), (DIRECTORY_URL, 8)] {
        let mut cluster = start_with(url, false, [0; 2]).await;
        wait(KEEP.as_secs()).await;
        write_segments(&cluster, 2).await;
        let bases = cluster.store.keys(".snap").await;
        assert_eq!(bases.len(), 2);
        cluster.log().clock_errors = [MONTH_SECONDS; 2];
        for _ in 0..4 {
            wait(CHECK_SECONDS).await;
            cluster.restart_all();
        }
        assert_eq!(cluster.store.keys(".snap").await, bases);
        cluster.log().clock_errors = [0; 2];
        for _ in 0..restarts {
            cluster.restart_all();
            wait(CHECK_SECONDS).await;
        }
        assert_eq!(cluster.store.keys(".snap").await, bases[1..]);
        assert!(cluster.store.keys("chain/").await.len() <= 2);
        cluster.assert_archived().await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_times_during_a_clock_jump_or_before_a_restart_are_refused() {
    let mut cluster = start().await;
    let write_around = async |cluster: &Cluster| {
        write_segments(cluster, 2).await;
        let (time, revision) = (timestamp(cluster.store.clock.now()), cluster.log().revision());
        wait(1).await;
        write_segments(cluster, 1).await;
        (Target::Time(time), revision)
    };
    let before = write_around(&cluster).await;
    cluster.log().clock_errors = [-10; 2];
    let jumped = write_around(&cluster).await;
    cluster.log().clock_errors = [0; 2];
    let between = write_around(&cluster).await;
    cluster.store.state().fault_percent = 100;
    let outage = write_around(&cluster).await;
    cluster.restart_all();
    cluster.store.state().fault_percent = 0;
    let after = write_around(&cluster).await;
    for (target, revision) in [before, between, after] {
        assert_eq!(cluster.restore(target).unwrap().0.revision.0, revision);
    }
    for (target, _) in [jumped, outage] {
        let refusal = cluster.restore(target);
        assert!(matches!(refusal, Err(RestoreError::Undated { .. })), "{refusal:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_listing_only_delays_a_new_leader() {
    let mut cluster = start().await;
    cluster.store.state().listing_delay = Duration::from_secs(10);
    cluster.restart_all();
    write_segments(&cluster, 60).await;
    cluster.store.state().listing_delay = Duration::ZERO;
    cluster.assert_archived().await;
}

#[tokio::test(start_paused = true)]
async fn an_archive_without_links_is_continued_without_a_gap_but_not_by_a_copy() {
    let original = start().await;
    let mut upgraded = original.start_copy(0, "production");
    drop(original);
    upgraded.store.lose(&upgraded.store.keys("chain/").await).await;
    let copy = upgraded.start_copy(3, "production");
    write_segments(&copy, 10).await;
    upgraded.restart_all();
    write_segments(&upgraded, 2).await;
    assert_separated(&upgraded, &copy).await;
    assert_eq!(upgraded.history().bases().await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_truncated_base_is_replaced_and_does_not_expire_the_previous_one() {
    let events: [fn(&mut Cluster); 3] = [|_| {}, Cluster::restart_all, |cluster| cluster.fail_over()];
    for event in events {
        let mut cluster = start().await;
        wait(KEEP.as_secs()).await;
        write_segments(&cluster, 2).await;
        let history = cluster.history();
        let bases = history.bases().await.unwrap();
        wait(KEEP.as_secs() / 2).await;
        let (bucket, key) = (history.bucket(), history.base_key(bases[1].name));
        bucket
            .put(&key, bucket.get(&key).await.unwrap().slice(..20))
            .await
            .unwrap();
        event(&mut cluster);
        wait(CHECK_SECONDS).await;
        assert_eq!(history.bases().await.unwrap().len(), 3);
        assert_eq!(cluster.leader().metrics.gaps.get(), 1);
        // Now the truncated base is older than `backup.keep`, but its replacement is not.
        wait(KEEP.as_secs() - 2 * CHECK_SECONDS).await;
        cluster.restore(Target::Slot(bases[1].name.slot)).unwrap();
        wait(2 * KEEP.as_secs()).await;
        cluster.assert_archived().await;
        for part in [".snap", "sizes/"] {
            assert_eq!(cluster.store.keys(part).await.len(), 1, "{part}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_entry_that_completes_a_rollback_is_archived() {
    let cluster = start().await;
    let before = cluster.log().revision();
    for step in [RollbackStep::Begin { floor: 1 }, RollbackStep::Commit { pages: 0 }] {
        let (number, source) = (1, 1);
        cluster.log().propose(RollbackCommand { number, source, step }.encode());
    }
    wait(3).await;
    cluster.fail_over();
    wait(3).await;
    assert_eq!(cluster.log().revision(), before + 2);
    cluster.assert_archived().await;
    let refusal = cluster.restore(Target::Revision(before + 1));
    assert!(
        matches!(refusal, Err(RestoreError::SkippedRevision { reached, .. }) if reached == before + 2),
        "{refusal:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn times_are_refused_if_other_clocks_contradict_the_uploader_from_the_start() {
    for (url, clock_errors, is_confirmed) in [
        (URL, [0, 6], true),
        (URL, [6, 0], false),
        (URL, [-6, -6], false),
        (DIRECTORY_URL, [0, 0], true),
        (DIRECTORY_URL, [-6, 0], false),
    ] {
        let cluster = start_with(url, false, clock_errors).await;
        let (time, revision) = (timestamp(cluster.store.clock.now()), cluster.log().revision());
        wait(1).await;
        write_segments(&cluster, 5).await;
        match cluster.restore(Target::Time(time)) {
            Ok(state) if is_confirmed => assert_eq!(state.0.revision.0, revision),
            Err(RestoreError::ClockSkew { .. }) if !is_confirmed => {}
            other => panic!("{url}, {clock_errors:?}: {other:?}"),
        }
        assert_eq!(cluster.status().clock_error.is_none(), is_confirmed);
        cluster.assert_archived().await;
    }
}

#[tokio::test(start_paused = true)]
async fn times_from_before_a_correction_of_the_clock_are_refused_although_they_are_uploaded_after_it() {
    let cluster = start_with(URL, false, [-6, 0]).await;
    cluster.store.state().fault_percent = 100;
    write_segments(&cluster, 20).await;
    let time = timestamp(cluster.store.clock.now());
    write_segments(&cluster, 10).await;
    cluster.log().clock_errors = [0; 2];
    wait(400).await;
    cluster.store.state().fault_percent = 0;
    write_segments(&cluster, 30).await;
    let refusal = cluster.restore(Target::Time(time));
    assert!(matches!(refusal, Err(RestoreError::ClockSkew { .. })), "{refusal:?}");
    let recent = timestamp(cluster.store.clock.now()).minus(Duration::from_secs(3));
    assert_eq!(
        cluster.restore(Target::Time(recent)).unwrap().0.revision.0,
        cluster.log().revision() - 1
    );
}

#[tokio::test(start_paused = true)]
async fn damage_that_keeps_the_size_is_reported_and_repaired_also_by_a_new_process() {
    for (part, is_encrypted) in [(".snap", false), (".snap", true), ("/log/", false), ("/log/", true)] {
        let mut cluster = start_with(URL, is_encrypted, [0; 2]).await;
        wait(2 * CHECK_SECONDS).await;
        assert_eq!(cluster.store.keys(".damaged").await, []);
        // Damaged key IDs look like a change of the keys, so the base is replaced before it is read back.
        let key_id_lines = if is_encrypted { 2 } else { 0 };
        cluster
            .store
            .damage_after(&cluster.store.keys(part).await[0], key_id_lines)
            .await;
        cluster.restart_all();
        wait(CHECK_SECONDS).await;
        cluster.assert_archived().await;
        assert_eq!(cluster.leader().metrics.gaps.get(), 1, "{part}");
        wait(2 * KEEP.as_secs()).await;
        for part in [
            "/log/",
            ".damaged",
            "clocks/00000000000000000001",
            "checksums/00000000000000000002",
        ] {
            assert_eq!(cluster.store.keys(part).await, []);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_recipients_adds_nothing_to_an_encrypted_archive() {
    for mutant in [None, Some(ArchiverMutant::PlaintextUploaded)] {
        ACTIVE.set(mutant);
        let mut cluster = start_with(URL, true, [0; 2]).await;
        let before = cluster.intact_timeline().await;
        cluster.is_encrypted = false;
        cluster.restart_all();
        // The follower tries to upload, too.
        cluster.log().is_leader_silent = true;
        write_segments(&cluster, 5).await;
        assert_eq!(cluster.intact_timeline().await == before, mutant.is_none());
        let is_reported = cluster
            .status()
            .error
            .is_some_and(|error| error.contains("backup.recipients"));
        assert_eq!(is_reported, mutant.is_none());
    }
}
