//! Mutants for rules of the state machine: a test can break each rule, and a checker must detect it.

paxos::mutants! {
    Slip:
    /// Events that were not collected are skipped.
    UnheardSkipped = "unheard-skipped", "W1";
    /// A watch that is behind repeats the last revision of its previous portion.
    PortionRepeated = "portion-repeated", "W1";
    /// A watch that did not get into the mailbox stays among the live ones.
    RefusedForgotten = "refused-forgotten", "W1";
    /// A portion ends in the middle of a revision.
    RevisionCut = "revision-cut", "W1";
    /// A watch that begins at a future revision also gets earlier events.
    FutureIgnored = "future-ignored", "W1";
    /// A pass that drops events without room reports itself as complete.
    DroppedUntold = "dropped-untold", "W1";
    /// There is no check for a compaction during a read of the tables.
    CompactionMissed = "compaction-missed", "W2";
    /// The deletions of the compacted revision itself are swept, too.
    DeletionsSwept = "deletions-swept", "W2";
    /// A peer's snapshot is treated as if it had those deletions.
    PeerTrusted = "peer-trusted", "W2";
    /// A progress notification has the store's revision, even if watches are behind.
    ProgressHasty = "progress-hasty", "W3";
    /// Sweeps do not wait for watches that need previous versions.
    SweepHasty = "sweep-hasty", "W4";
    /// A write takes effect even if its client has lost the right.
    RightsOutlived = "rights-outlived", "U1";
    /// While users are switched on, a write that names no revision of them takes effect.
    UnguardedHeeded = "unguarded-heeded", "U2";
    /// The readers' cache keeps a version after its key has changed.
    ChangeUnforgotten = "change-unforgotten", "D9";
    /// A member of a keyspace starts on any disk of its node.
    DiskForgotten = "disk-forgotten", "S1";
    /// A member whose folder is lost begins anew.
    FolderForgotten = "folder-forgotten", "S2";
    /// A node begins in a keyspace before it knows whether its disk is whole.
    DiskUnproven = "disk-unproven", "S3";
    /// A keyspace follows an older configuration of the cluster than before.
    BehindFollowed = "behind-followed", "S4";
    /// A copy begins in a store that has data.
    DataOverwritten = "data-overwritten", "B1";
    /// A step of another copy takes effect.
    RivalHeeded = "rival-heeded", "B2";
    /// A step takes effect after the copy is open.
    LateHeeded = "late-heeded", "B2";
    /// A page takes effect although an earlier one is missing.
    GapTaken = "gap-taken", "B3";
    /// Versions that are copied already are taken again.
    PageRetaken = "page-retaken", "B3";
    /// A copy opens although a part is missing.
    OpenedEarly = "opened-early", "B4";
    /// A client's command takes effect in a copy that is not open.
    CopyWritten = "copy-written", "B5";
    /// A mirror takes the steps of another original.
    StrangerFollowed = "stranger-followed", "B6";
    /// A step of a mirror takes effect after it is open.
    OpenReclaimed = "open-reclaimed", "B6";
    /// A step of a mirror takes effect after it was given up.
    AbandonForgotten = "abandon-forgotten", "B6";
    /// A step of an earlier turn takes effect.
    TurnIgnored = "turn-ignored", "B6";
    /// Changes take effect although they are not the next ones.
    RevisionMissed = "revision-missed", "B7";
    /// A mirror skips from any revision to any other.
    SkipUnguarded = "skip-unguarded", "B7";
    /// A change that does not follow from the last version of its key raises no doubt.
    LossUnnoticed = "loss-unnoticed", "B7";
    /// A page of any revision takes effect.
    PageOvertaken = "page-overtaken", "B8";
    /// A page takes effect although it is not the next of its round.
    RangeOmitted = "range-omitted", "B8";
    /// Keys with another fingerprint count as equal.
    DifferenceIgnored = "difference-ignored", "B8";
    /// A page adds a version that is not the newest of its key.
    PastRewritten = "past-rewritten", "B9";
    /// A mirror is compacted beyond the beginning of its last complete round.
    CompactedUnverified = "compacted-unverified", "B9";
    /// A mirror opens at another revision than the original's last.
    OpenedBehind = "opened-behind", "B10";
    /// A mirror opens although its last round was not equal.
    OpenedUncompared = "opened-uncompared", "B10";
    /// A mirror opens although the lease of a key is missing.
    OrphanOpened = "orphan-opened", "B10";
    /// A mirror keeps the history from the time when it was not equal.
    HistoryClaimed = "history-claimed", "B10";
    /// A switch goes on although the original has not confirmed its fence.
    FenceAssumed = "fence-assumed", "B11";
    /// A command removes its fence while the outcome of its `Open` is unknown.
    LiftedFirst = "lifted-first", "B11";
    /// A command removes every fence of its mirror.
    FenceShared = "fence-shared", "B11";
    /// Nodes on leave count as there, as long as the leader hears them.
    LeavesIgnored = "leaves-ignored", "V2";
    /// Only the log of `default` is asked for leave.
    KeyspacesUnasked = "keyspaces-unasked", "V3";
    /// A leave takes effect under another list than the one that was judged.
    VersionIgnored = "version-ignored", "V4";
    /// A node that has not stopped yet ends its leave.
    BackBeforeGone = "back-before-gone", "V5";
}

pub(in crate::machine) use mutated as slips;

/// A mutant, a test that it must fail, and a part of the message of the assertion that must catch it.
#[cfg(test)]
pub(crate) type Kill<M> = (M, fn(), &'static str);

/// Checks that each case holds, and that its mutant makes it fail in the expected way.
#[cfg(test)]
pub(in crate::machine) fn assert_killed(cases: &[Kill<Slip>]) {
    assert_killed_with(cases, set, hits);
}

/// [`assert_killed`] for any list of mutants, given its switch and its counter.
#[cfg(test)]
pub(crate) fn assert_killed_with<M: Copy + std::fmt::Debug>(cases: &[Kill<M>], set: fn(Option<M>), hits: fn() -> u64) {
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

/// The message with which `case` panics, if it does.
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
        let case: fn() = || assert!(!slips(Slip::GapTaken), "a gap is taken");
        let verdict = |mutant, expected| panic_message(move || assert_killed(&[(mutant, case, expected)]));
        assert_eq!(verdict(Slip::GapTaken, "a gap"), None);
        assert!(verdict(Slip::GapTaken, "another assertion").is_some());
        assert!(verdict(Slip::GapTaken, "").is_some());
        assert!(verdict(Slip::LateHeeded, "a gap").is_some());
    }
}
