//! Mutants of the state machine: deliberate bugs that tests can enable. Each breaks one rule, and a checker must detect
//! it.

paxos::mutants! {
    StorageMutant:
    /// Watches skip the events that the change feed did not collect, instead of reading them from the tables.
    UnheardSkipped = "unheard-skipped", "W1";
    /// A lagging watch repeats the last revision of its previous chunk.
    PortionRepeated = "portion-repeated", "W1";
    /// A watch whose events did not fit into the mailbox is still treated as up to date, so those events are lost.
    RefusedForgotten = "refused-forgotten", "W1";
    /// A chunk of events ends in the middle of a revision.
    RevisionCut = "revision-cut", "W1";
    /// A watch that begins at a future revision also gets earlier events.
    FutureIgnored = "future-ignored", "W1";
    /// A history scan that drops events for lack of memory reports itself as complete.
    DroppedUntold = "dropped-untold", "W1";
    /// There is no check for a compaction during a read of the tables.
    CompactionMissed = "compaction-missed", "W2";
    /// Garbage collection also removes the deletions in the compacted revision itself.
    DeletionsSwept = "deletions-swept", "W2";
    /// A peer's snapshot is treated as if it had the deletions in its compacted revision.
    PeerTrusted = "peer-trusted", "W2";
    /// A progress notification has the store's revision, even if watches are lagging.
    ProgressHasty = "progress-hasty", "W3";
    /// Garbage collection does not wait for watches that need previous versions.
    SweepHasty = "sweep-hasty", "W4";
    /// A write takes effect even if its client has lost the permission.
    RightsOutlived = "rights-outlived", "U1";
    /// While authentication is enabled, a write without an auth revision takes effect.
    UnguardedHeeded = "unguarded-heeded", "U2";
    /// A comparison with a lease misses the keys that were attached in the same batch.
    AttachmentMissed = "attachment-missed", "U15";
    /// The readers' cache keeps a version after its key has changed.
    ChangeUnforgotten = "change-unforgotten", "D9";
    /// A member of a keyspace starts on any disk of its node.
    DiskForgotten = "disk-forgotten", "S1";
    /// A member whose directory is lost starts again with an empty one.
    FolderForgotten = "folder-forgotten", "S2";
    /// A node starts in a keyspace before it knows whether its disk is up to date.
    DiskUnproven = "disk-unproven", "S3";
    /// A keyspace follows an older configuration of the cluster than before.
    BehindFollowed = "behind-followed", "S4";
    /// A keyspace follows an older placement than before.
    PlacementOutdated = "placement-outdated", "S5";
    /// A placement counts as met under the configuration that was the newest when the log adopted it.
    PlacementUnfenced = "placement-unfenced", "S5";
    /// A change adds a member outside the placement.
    OutsiderAdded = "outsider-added", "S6";
    /// A replica stops as soon as the catalogue's newest configuration lacks it.
    StoppedUnretired = "stopped-unretired", "S7";
    /// A replica is erased as soon as the catalogue's newest configuration lacks it.
    ErasedUnretired = "erased-unretired", "S8";
    /// An import begins in a store that has data.
    DataOverwritten = "data-overwritten", "B1";
    /// A step of a different import takes effect.
    RivalHeeded = "rival-heeded", "B2";
    /// A step takes effect after the import is complete.
    LateHeeded = "late-heeded", "B2";
    /// A page takes effect although an earlier one is missing.
    GapTaken = "gap-taken", "B3";
    /// Versions that were already imported are added again.
    PageRetaken = "page-retaken", "B3";
    /// An import opens the store to clients although some data is missing.
    OpenedEarly = "opened-early", "B4";
    /// A client's command takes effect while an import is in progress.
    CopyWritten = "copy-written", "B5";
    /// A mirror accepts steps from a different source.
    StrangerFollowed = "stranger-followed", "B6";
    /// A step of a mirror takes effect after it is open.
    OpenReclaimed = "open-reclaimed", "B6";
    /// A step of a mirror takes effect after the mirror was abandoned.
    AbandonForgotten = "abandon-forgotten", "B6";
    /// A step of an earlier turn takes effect.
    TurnIgnored = "turn-ignored", "B6";
    /// A mirror applies changes that do not directly follow its current revision.
    RevisionMissed = "revision-missed", "B7";
    /// A mirror skips from any revision to any other.
    SkipUnguarded = "skip-unguarded", "B7";
    /// A change that does not follow the last version of its key is not treated as a difference.
    LossUnnoticed = "loss-unnoticed", "B7";
    /// A page takes effect although it was read at a different revision than the mirror's.
    PageOvertaken = "page-overtaken", "B8";
    /// A page takes effect although it is not the next of its round.
    RangeOmitted = "range-omitted", "B8";
    /// Keys with another fingerprint count as equal.
    DifferenceIgnored = "difference-ignored", "B8";
    /// A page adds a version that is not the newest of its key.
    PastRewritten = "past-rewritten", "B9";
    /// A mirror is compacted beyond the beginning of its last complete round.
    CompactedUnverified = "compacted-unverified", "B9";
    /// A mirror opens at a revision other than the source's last.
    OpenedBehind = "opened-behind", "B10";
    /// A mirror opens although its last round found differences.
    OpenedUncompared = "opened-uncompared", "B10";
    /// A mirror opens although the lease of a key is missing.
    OrphanOpened = "orphan-opened", "B10";
    /// A mirror serves the history from the time when it differed from its source.
    HistoryClaimed = "history-claimed", "B10";
    /// A cutover continues although the source has not confirmed its fence.
    FenceAssumed = "fence-assumed", "B11";
    /// A migration process removes its fence while the outcome of its `Open` is unknown.
    LiftedFirst = "lifted-first", "B11";
    /// A migration process removes all fences of its mirror, including those of later turns.
    FenceShared = "fence-shared", "B11";
    /// Nodes in maintenance count as available as long as the leader can reach them.
    LeavesIgnored = "leaves-ignored", "V2";
    /// Only the log of `default` is checked before a maintenance permit is granted.
    KeyspacesUnasked = "keyspaces-unasked", "V3";
    /// A permit takes effect although the list has changed since it was checked.
    VersionIgnored = "version-ignored", "V4";
    /// A node that has not stopped yet ends its permit.
    BackBeforeGone = "back-before-gone", "V5";
    /// A rollback switches although a page is missing.
    RollbackIncomplete = "rollback-incomplete", "B12";
    /// A rollback does not compact the store.
    RollbackUncompacted = "rollback-uncompacted", "B13";
    /// A snapshot includes the versions of a switch that is still being applied.
    PartialSwitchCopied = "partial-switch-copied", "B14";
    /// A rollback that may repeat an earlier one needs no further consent.
    RepetitionUnnoticed = "repetition-unnoticed", "B17";
    /// A rollback of a prefix changes a key that is attached to another lease.
    HeldKeyRolledBack = "held-key-rolled-back", "B18";
    /// A rollback of a prefix attaches a key to a later lease with the same ID.
    LaterLeaseTaken = "later-lease-taken", "B18";
    /// A rollback of a prefix changes a key that was written after it began.
    LaterWriteRolledBack = "later-write-rolled-back", "B19";
    /// A transaction of a prefix's rollback does not compare the revisions of its keys.
    StalePlanApplied = "stale-plan-applied", "B19";
    /// A purge takes effect although the keyspace was undeleted and deleted again.
    LaterDeletionPurged = "later-deletion-purged", "S9";
    /// The change index is used for revisions that an older build has applied.
    IndexGapIgnored = "index-gap-ignored", "C10";
    /// Scans keep skipping a range of deleted keys after a key was created in it.
    CreationSkipped = "creation-skipped", "D16";
    /// A command records a range of deleted keys as empty although its batch has created a key in it.
    PendingCreationSkipped = "pending-creation-skipped", "D16";
    /// A command skips a range of deleted keys although a rollback has just restored a key in it.
    RestoredKeySkipped = "restored-key-skipped", "D16";
    /// A backup contains the admin tokens.
    TokensBackedUp = "tokens-backed-up", "U6";
    /// Garbage collection does not wait for the deferred reads of a write.
    PinIgnored = "pin-ignored", "X5";
}

/// A mutant, a test that must fail when the mutant is enabled, and a fragment of the expected failure message.
#[cfg(test)]
pub(crate) type MutantTestCase<M> = (M, fn(), &'static str);

/// Checks that each test passes without its mutant, and fails in the expected way with it.
#[cfg(test)]
pub(in crate::machine) fn assert_killed(cases: &[MutantTestCase<StorageMutant>]) {
    assert_killed_with(cases, set, hits);
}

/// Like [`assert_killed`], for any list of mutants, given the functions that activate a mutant and count its hits.
#[cfg(test)]
pub(crate) fn assert_killed_with<M: Copy + std::fmt::Debug>(
    cases: &[MutantTestCase<M>],
    set: fn(Option<M>),
    hits: fn() -> u64,
) {
    let mut errors = Vec::new();
    for &(mutant, case, expected) in cases {
        assert!(!expected.is_empty(), "{mutant:?} has no expected failure");
        case();
        set(Some(mutant));
        let (failure, hits) = (panic_message(case), hits());
        set(None);
        match failure {
            None => errors.push(format!("{mutant:?} survives")),
            Some(message) if hits == 0 => errors.push(format!("{mutant:?} never ran, and its test fails: {message}")),
            Some(message) if !message.contains(expected) => {
                errors.push(format!(
                    "{mutant:?} must fail with {expected:?}, but fails with: {message}"
                ));
            }
            Some(_) => {}
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

/// Returns the message with which `case` panics, if it does.
#[cfg(test)]
pub(crate) fn panic_message(case: impl FnOnce() + std::panic::UnwindSafe) -> Option<String> {
    let payload = std::panic::catch_unwind(case).err()?;
    let literal = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    Some(
        literal
            .or_else(|| payload.downcast_ref::<String>().cloned())
            .unwrap_or_default(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_expected_failure_kills_a_mutant() {
        let case: fn() = || assert!(!mutated(StorageMutant::GapTaken), "a gap is taken");
        let verdict = |mutant, expected| panic_message(move || assert_killed(&[(mutant, case, expected)]));
        assert_eq!(verdict(StorageMutant::GapTaken, "a gap"), None);
        assert!(verdict(StorageMutant::GapTaken, "another assertion").is_some());
        assert!(verdict(StorageMutant::GapTaken, "").is_some());
        assert!(verdict(StorageMutant::LateHeeded, "a gap").is_some());
    }
}
