//! Bugs that have no mutant, because another test covers them.

/// A possible bug that has no mutant.
#[derive(Debug)]
pub struct BugWithoutMutant {
    /// A short description of the bug.
    pub what: &'static str,
    /// The test that detects the bug.
    pub why: &'static str,
}

const fn missing(what: &'static str, why: &'static str) -> BugWithoutMutant {
    BugWithoutMutant { what, why }
}

/// All bugs that have no mutant.
pub const BUGS_WITHOUT_MUTANTS: &[BugWithoutMutant] = &[
    missing(
        "a failed sync is ignored or retried",
        "the journal's own tests in `storage`",
    ),
    missing(
        "recovery cuts off at the first bad record",
        "the journal's own tests in `storage`",
    ),
    missing(
        "a snapshot lacks the finished commands",
        "tests of `storage` repeat a command after a snapshot",
    ),
    missing(
        "an old snapshot is installed over a newer state",
        "a script of the core shows that it is rejected; it would be safe, because a start trusts only the disk",
    ),
    missing(
        "a value is damaged in transit",
        "frames and records carry checksums: tests of `node` and `storage`",
    ),
    missing(
        "a waiting lock is not authorized again (U13)",
        "tests of `node` revoke a permission during the wait",
    ),
];
