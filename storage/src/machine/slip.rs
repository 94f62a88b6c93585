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
}

pub(in crate::machine) use mutated as slips;
