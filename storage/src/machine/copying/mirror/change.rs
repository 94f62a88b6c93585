//! The log entries of a mirror.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::super::super::auth::{Role, User};
use super::super::super::digest::Digest;
use super::super::super::view::Found;
use super::super::{CopiedVersion, Inventory};

/// One step of a mirror, with what its sender knows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorChange {
    /// The sender's turn; in a claim, the turn that it ends, or 0 in the first.
    pub turn: u64,
    /// The original, as the sender saw it last.
    pub sighting: Sighting,
    /// The step.
    pub step: MirrorStep,
}

/// The original at one moment. No rule depends on it.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Sighting {
    /// By the sender's clock, in seconds since 1970.
    pub time: u64,
    /// The original's revision.
    pub revision: i64,
}

/// What the first claim says about a mirror.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The original's address, for people.
    pub address: String,
    /// Drawn at random: tells the turns of this mirror from those of others.
    pub mark: u32,
    /// The mirror opens while the original still takes writes.
    pub trial: bool,
}

/// The steps of a mirror.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MirrorStep {
    /// Begins the next turn, without users and leases. The first claim closes an empty store to clients.
    Claim(Origin),
    /// Only tells the sighting.
    Report,
    /// Adds the next changes of the original, in their order.
    Changes {
        /// The last revision that the mirror has in full.
        after: i64,
        /// The number of changes that it has of the next one.
        part: u64,
        /// The changes.
        versions: Vec<CopiedVersion>,
        /// Their last revision continues in the next step.
        more: bool,
    },
    /// Passes over revisions whose changes are not to be had, and begins a new round.
    Skip {
        /// The present revision.
        after: i64,
        /// The next one.
        revision: i64,
    },
    /// Makes the next keys of the round equal to the original's.
    Page(Extent, Vec<CopiedVersion>),
    /// Passes the next keys of the round, if they have this [`Fingerprint`].
    Compare(Extent, Fingerprint),
    /// Compacts the store at this revision.
    Compact(i64),
    /// Adds users and roles, each with its name.
    Users {
        /// Some of the users.
        users: Vec<(String, User)>,
        /// Some of the roles.
        roles: Vec<(String, Role)>,
    },
    /// Adds leases: the id, and the time to live in seconds.
    Leases(Vec<(i64, i64)>),
    /// Shows the mirror to clients.
    Open {
        /// The original's last revision.
        at: i64,
        /// What it has there, with one version for each key.
        inventory: Inventory,
    },
    /// Ends the mirror for good.
    Abandon,
}

/// A range of keys at one revision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Extent {
    /// The revision.
    pub at: i64,
    /// The beginning; empty: before all keys.
    pub first: Bytes,
    /// The first key behind it; `None`: there is no end.
    pub end: Option<Bytes>,
}

/// The number of some keys, and a hash of them with their numbers and values.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The number of keys.
    pub keys: u64,
    hash: u64,
}

impl Fingerprint {
    /// Of the keys of a page.
    #[must_use]
    pub fn of(versions: &[CopiedVersion]) -> Fingerprint {
        let mut fingerprint = Fingerprint::default();
        let found = versions.iter().filter_map(CopiedVersion::found);
        found.for_each(|found| fingerprint.add(found));
        fingerprint
    }

    pub(super) fn add(&mut self, found: Found<'_>) {
        let mut digest = Digest(self.hash);
        digest.bytes(found.key);
        for number in [found.mod_revision, found.create_revision, found.version, found.lease] {
            digest.number(number.cast_unsigned());
        }
        digest.bytes(found.value);
        (self.keys, self.hash) = (self.keys + 1, digest.0);
    }
}

/// Why a step of a mirror had no effect.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Error, Serialize, Deserialize)]
pub enum Objection {
    /// B1.
    #[error("the keyspace has data")]
    NotEmpty,
    /// B6.
    #[error("the keyspace is the copy of something else")]
    OtherSource,
    /// B6.
    #[error("the keyspace is open")]
    Open,
    /// B6.
    #[error("the move was given up")]
    Abandoned,
    /// B6.
    #[error("another command has taken over")]
    OtherTurn,
    /// B7, B8, B9, B10.
    #[error("the copy is at another revision or key")]
    Misplaced,
    /// B8.
    #[error("the keys differ")]
    Differs,
    /// B9.
    #[error("the original contradicts its own history")]
    Diverged,
    /// B10.
    #[error("the last comparison of all keys was not equal")]
    Uncompared,
    /// B10.
    #[error("keys, leases, users or roles are missing")]
    Incomplete,
    /// No store has such keys or leases.
    #[error("the step is malformed")]
    Malformed,
}
