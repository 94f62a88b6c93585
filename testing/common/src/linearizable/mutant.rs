//! Deliberate bugs in the search, to verify that the checker's own tests detect them.

/// A deliberate bug in the search.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(super) enum SearchMutant {
    /// An operation may be ordered before another operation that had already ended when the first was called.
    IgnoreRealTime,
    /// Replies are not compared with the model.
    IgnoreReplies,
    /// The cache of visited search states records the placed operations but not the key's state.
    ForgetState,
    /// The cache of visited search states records the key's state but not the placed operations.
    ForgetPlaced,
    /// The search never backtracks.
    NeverBacktrack,
    /// Backtracking does not restore the state.
    KeepState,
    /// Every operation whose reply matches the current state is placed without trying alternatives, even if it is a
    /// write.
    PlaceWritesAtOnce,
    /// A write with an unknown outcome is assumed not to have happened.
    DropUnknown,
    /// A write with an unknown outcome is assumed to have happened.
    DemandUnknown,
    /// A write with an unknown outcome is placed as soon as it would have no effect, and is never tried at a later
    /// position.
    PlaceUnknownAtOnce,
}

#[cfg(test)]
thread_local! {
    static FLAW: std::cell::Cell<Option<SearchMutant>> = const { std::cell::Cell::new(None) };
}

/// Enables this mutant for all searches on the current thread.
#[cfg(test)]
pub(super) fn set(flaw: Option<SearchMutant>) {
    FLAW.set(flaw);
}

/// Returns whether this mutant is enabled.
#[cfg(test)]
pub(super) fn is_enabled(flaw: SearchMutant) -> bool {
    FLAW.get() == Some(flaw)
}

/// Returns false: mutants exist only in tests.
#[cfg(not(test))]
pub(super) const fn is_enabled(_: SearchMutant) -> bool {
    false
}
