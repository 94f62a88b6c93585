//! Deliberate bugs, each of which disables a rule of the archiver. The tests must detect them.

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum ArchiverMutant {
    /// H1: a node appends to a link of any history.
    ForeignLinkAccepted,
    /// H2: the leader trusts its memory.
    BucketNotChecked,
    /// H3: retention believes the node's wall clock.
    WallClockTrusted,
    /// H4: no mark says that its entries have no time.
    MarksNeverLate,
    /// H3: the times of files count as a second clock.
    DirectoryClockTrusted,
    /// H5: times that other clocks contradict are not marked.
    ClockSkewIgnored,
    /// H6: the content of objects is never read back.
    ContentNotChecked,
    /// H7: a cluster whose archive another has extended stays without one.
    HistoryIdKept,
    /// H8: a node without `backup.recipients` adds plaintext to an encrypted archive.
    PlaintextUploaded,
    /// H8: a node that does not lead uploads with other keys than the leader.
    RetiredKeyUsed,
    /// H9: an object that exists counts as readable.
    ColdObjectsIgnored,
    /// H10: the upload of a segment fails if an earlier attempt has stored it.
    UploadNotRepeatable,
    /// H11: a download has a fixed time limit.
    FixedTimeout,
    /// H12: a leader that lacks entries leaves a gap at once.
    EntriesNotAwaited,
    /// H13: a new archive gets no entries from before its first base.
    NothingBackfilled,
    /// H14: an uploader reads only its own journal.
    NothingRelayed,
    /// H15: a recovery that may lose writes keeps the history ID.
    RecoveryIgnored,
    /// H16: a log that has lost nothing begins a new window.
    WindowRestarted,
    /// H16: a log that may have lost writes continues its directory.
    LossIgnored,
}

#[cfg(test)]
thread_local! {
    pub(super) static ACTIVE: std::cell::Cell<Option<ArchiverMutant>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub(super) fn mutated(mutant: ArchiverMutant) -> bool {
    ACTIVE.get() == Some(mutant)
}

#[cfg(not(test))]
pub(super) const fn mutated(_: ArchiverMutant) -> bool {
    false
}
