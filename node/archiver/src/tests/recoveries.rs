//! The archive after a recovery from a lost quorum (H15, H16).

use std::collections::{BTreeMap, BTreeSet};

use archive::{History, Lineage, LineageState, RestoreError, Target};
use storage::machine::RecoveryCommand;

use super::cluster::{Cluster, restore};
use super::scenarios::{CHECK_SECONDS, start, write_segments};
use super::{KEEP, wait};
use crate::chain::Chain;
use crate::error::ArchiverError;
use crate::mutant::{ACTIVE, ArchiverMutant};

fn resume_with_loss(cluster: &Cluster) {
    let placements = BTreeMap::new();
    cluster
        .log()
        .propose(RecoveryCommand::PossibleLoss { placements }.encode());
    cluster.fail_over();
}

async fn replaced_ids(cluster: &Cluster) -> BTreeSet<u64> {
    let histories = History::list(&cluster.store.reliable_bucket()).await.unwrap();
    Lineage::read(&histories).await.unwrap().replaced()
}

#[tokio::test(start_paused = true)]
async fn the_chain_continues_if_nothing_is_lost() {
    let cluster = start().await;
    cluster.log().propose(RecoveryCommand::NoLoss.encode());
    cluster.fail_over();
    write_segments(&cluster, 3).await;
    cluster.assert_archived().await;
    assert_eq!(cluster.store.keys(".snap").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn each_possible_loss_begins_a_history_and_keeps_the_previous_one() {
    let (mut cluster, mut replaced) = (start().await, BTreeSet::new());
    for (recovery, lost) in [(0x10, 3), (0x20, 0)] {
        let (old, state) = (cluster.history(), cluster.restore(Target::Latest).unwrap());
        cluster.fence(recovery, lost);
        resume_with_loss(&cluster);
        write_segments(&cluster, 4).await;
        cluster.assert_archived().await;
        cluster.restart_all();
        write_segments(&cluster, 4).await;
        cluster.assert_archived().await;
        replaced.insert(old.id().cluster_id);
        assert_eq!(replaced_ids(&cluster).await, replaced);
        assert_eq!(restore(old, Target::Latest).unwrap(), state);
    }
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_side_uploads_and_deletes_only_in_the_replaced_history() {
    recover_beside_a_partitioned_side().await;
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "a restore could select the partitioned side")]
async fn the_mutant_that_ignores_the_recovery_is_detected() {
    ACTIVE.set(Some(ArchiverMutant::RecoveryIgnored));
    recover_beside_a_partitioned_side().await;
}

async fn recover_beside_a_partitioned_side() {
    let partitioned = start().await;
    let first_base = partitioned.store.keys(".snap").await.remove(0);
    let recovered = partitioned.start_copy(2, "production");
    recovered.fence(0x10, 0);
    resume_with_loss(&recovered);
    for _ in 0..3 {
        write_segments(&partitioned, 2).await;
        wait(KEEP.as_secs() + CHECK_SECONDS).await;
    }
    assert_eq!(
        replaced_ids(&recovered).await,
        BTreeSet::from([partitioned.history().id().cluster_id]),
        "a restore could select the partitioned side"
    );
    assert!(!partitioned.store.keys(".snap").await.contains(&first_base));
    partitioned.assert_archived().await;
    recovered.assert_archived().await;
}

#[tokio::test(start_paused = true)]
async fn the_side_that_outlives_an_abandoned_recovery_keeps_its_whole_window() {
    let original = start().await;
    let recovered = original.start_copy(2, "production");
    recovered.fence(0x10, 0);
    resume_with_loss(&recovered);
    write_segments(&recovered, 4).await;
    drop(recovered);

    write_segments(&original, 2).await;
    wait(KEEP.as_secs() + CHECK_SECONDS).await;
    original.assert_archived().await;
    assert_eq!(original.leader().metrics.gaps.get(), 0);
    let histories = History::list(&original.store.reliable_bucket()).await.unwrap();
    let states = Lineage::resolve(&histories, None).await.unwrap();
    assert_eq!(Vec::from_iter(states.into_values()), [LineageState::Undecided; 2]);
}

#[tokio::test(start_paused = true)]
async fn an_upload_in_progress_cannot_extend_the_replaced_history() {
    let cluster = start().await;
    let old = cluster.history();
    cluster.fence(0x10, 0);
    resume_with_loss(&cluster);
    let source = cluster.leader();
    let extended = Chain::default().extend(source, &old, source.replica.applied()).await;
    assert!(matches!(extended, Err(ArchiverError::Superseded)), "{extended:?}");
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_recovered_cluster_still_gets_its_own_history() {
    let original = start().await;
    original.fence(0x10, 0);
    resume_with_loss(&original);
    write_segments(&original, 4).await;
    let copy = original.start_copy(2, "production");
    wait(CHECK_SECONDS).await;
    assert!(copy.has_new_history());
    original.assert_archived().await;
    copy.assert_archived().await;
}

#[tokio::test(start_paused = true)]
async fn a_replay_crosses_the_jump_and_refuses_the_skipped_revisions() {
    let cluster = start().await;
    cluster.fence(0x10, 0);
    write_segments(&cluster, 3).await;
    let before = cluster.log().revision();
    let after = before + i64::from(RecoveryCommand::REVISION_JUMP);
    resume_with_loss(&cluster);
    write_segments(&cluster, 3).await;
    cluster.assert_archived().await;
    for revision in [before, after, after + 1] {
        assert_eq!(
            cluster.restore(Target::Revision(revision)).unwrap().0.revision.0,
            revision
        );
    }
    let skipped = cluster.restore(Target::Revision(before + 1));
    assert!(
        matches!(skipped, Err(RestoreError::SkippedRevision { reached, .. }) if reached == after),
        "{skipped:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_log_that_has_lost_nothing_keeps_its_window() {
    recover_other_keyspaces().await;
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "the window has restarted")]
async fn the_mutant_that_restarts_the_window_is_detected() {
    ACTIVE.set(Some(ArchiverMutant::WindowRestarted));
    recover_other_keyspaces().await;
}

async fn recover_other_keyspaces() {
    let (mut cluster, mut replaced) = (start().await, BTreeSet::new());
    let first = cluster.log().revision();
    let window_start = cluster.status().window_start;
    for recovery in [0x10, 0x20] {
        replaced.insert(cluster.history().id().cluster_id);
        // This write is not archived before the recovery.
        cluster.write();
        cluster.spare(recovery);
        write_segments(&cluster, 2).await;
        cluster.fail_over();
        cluster.restart_all();
        write_segments(&cluster, 2).await;
        cluster.assert_archived().await;
        assert_eq!(cluster.status().window_start, window_start, "the window has restarted");
        assert_eq!(replaced_ids(&cluster).await, replaced);
    }
    let last = cluster.log().revision();
    for revision in first..=last {
        cluster.restore(Target::Revision(revision)).unwrap();
    }
    let first_base = cluster.store.keys(".snap").await;
    assert_eq!(first_base.len(), 1);

    for _ in 0..3 {
        write_segments(&cluster, 2).await;
        wait(KEEP.as_secs() + CHECK_SECONDS).await;
    }
    assert!(!cluster.store.keys(".snap").await.contains(&first_base[0]));
    cluster.assert_archived().await;
}

#[tokio::test(start_paused = true)]
async fn a_spared_log_never_returns_to_the_directory_of_its_earlier_loss() {
    let cluster = start().await;
    cluster.spare(0x10);
    write_segments(&cluster, 3).await;
    cluster.fence(0x20, 2);
    resume_with_loss(&cluster);
    write_segments(&cluster, 3).await;
    let after_loss = cluster.history();
    cluster.spare(0x30);
    write_segments(&cluster, 3).await;
    cluster.assert_archived().await;
    assert_eq!(cluster.history().directory(), after_loss.id());
}

#[tokio::test(start_paused = true)]
async fn a_window_that_an_older_node_has_begun_is_continued() {
    let mut cluster = start().await;
    cluster.spare(0x10);
    write_segments(&cluster, 2).await;

    let continued = cluster.history();
    let own = History::new(continued.bucket().clone(), continued.id().clone());
    let link = format!("{}/{:020}.json", own.chain_directory(), 0);
    own.bucket().put(&link, "{}".into()).await.unwrap();
    cluster.restart_all();
    // The link names no writer, so the leader waits for one to answer its claim.
    wait(4 * CHECK_SECONDS).await;
    write_segments(&cluster, 3).await;
    cluster.assert_archived().await;
    assert_eq!(cluster.history().directory(), own.id());
}

#[tokio::test(start_paused = true)]
async fn a_log_that_may_have_lost_writes_leaves_its_directory_to_the_lost_side() {
    recover_with_possible_loss().await;
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "both sides use one directory")]
async fn the_mutant_that_continues_after_a_loss_is_detected() {
    ACTIVE.set(Some(ArchiverMutant::LossIgnored));
    recover_with_possible_loss().await;
}

async fn recover_with_possible_loss() {
    let cluster = start().await;
    cluster.fence(0x10, 0);
    resume_with_loss(&cluster);
    write_segments(&cluster, 3).await;
    let id = cluster.history().id().clone();
    let located = History::locate(cluster.store.reliable_bucket(), id.clone()).await;
    assert_eq!(located.unwrap().directory(), &id, "both sides use one directory");
}
