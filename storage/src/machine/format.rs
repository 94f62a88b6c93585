//! The formats of the state.

/// The first byte of the progress row. A build rejects a state whose format it does not know.
///
/// Format 1 has no compacted revision, format 2 no configurations and format 3 no sessions. All of them are read, and
/// upgraded with the next batch.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum StateFormat {
    /// Has keys, configurations and sessions.
    Basic = 4,
    /// Adds leases, users and alarms.
    Leases = 5,
    /// Adds keyspaces.
    Keyspaces = 6,
    /// Adds imports, maintenance permits, local reads and write limits.
    Imports = 7,
    /// Adds survival goals and placements.
    Goals = 8,
    /// Adds rollbacks, tombstones of keyspaces and access records.
    Rollbacks = 9,
    /// Adds policies and recoveries.
    Policies = 10,
}

impl StateFormat {
    /// The number of the newest format.
    pub(super) const NEWEST: u8 = StateFormat::Policies as u8;

    /// The format to which a state returns when it no longer uses a newer feature. A newer format does not show whether
    /// old versions of keys refer to leases, so no state returns to [`StateFormat::Basic`].
    pub(super) const AFTER_USE: StateFormat = StateFormat::Leases;

    /// Returns the oldest format to which a state with this progress row may return.
    pub(super) fn floor_after(progress_row: &[u8]) -> StateFormat {
        StateFormat::AFTER_USE.required_if(progress_row.first() > Some(&(StateFormat::Basic as u8)))
    }

    /// Returns this format if `condition` holds, and the oldest one otherwise.
    pub(super) fn required_if(self, condition: bool) -> StateFormat {
        if condition { self } else { StateFormat::Basic }
    }
}
