//! Deliberate bugs in the search, to verify that the checker's own tests detect them.

/// A deliberate bug in the search.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(super) enum SearchMutant {
    /// An operation may come before one that had ended when it was called.
    IgnoreRealTime,
    /// Replies are not compared with the model.
    IgnoreReplies,
    /// The cache of visited nodes stores the placed operations but not the state.
    ForgetState,
    /// The cache of visited nodes stores the state but not the placed operations.
    ForgetPlaced,
    /// The search never backtracks.
    NeverBacktrack,
    /// Backtracking does not restore the state.
    KeepState,
    /// Every operation that fits is placed without trying alternatives, including writes.
    PlaceWritesAtOnce,
    /// A write with an unknown outcome is assumed not to have happened.
    DropUnknown,
    /// A write with an unknown outcome is assumed to have happened.
    DemandUnknown,
    /// A write with an unknown outcome that would have no effect now is placed now, and never tried later.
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
