//! Deliberate bugs, each of which disables a rule of the archiver. The seeded test must detect them.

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
