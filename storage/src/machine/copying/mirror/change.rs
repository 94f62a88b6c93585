//! The log entries of a mirror.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::super::super::auth::{Role, User};
use super::super::super::digest::Digest;
use super::super::super::view::KeyValueRef;
use super::super::{CopiedVersion, CopyTotals};

/// One step of a mirror, with the turn number of the migration process that sent it, and that process's last
/// observation of the source.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorChange {
    /// The sender's turn number, which acts as a fencing token. A claim carries the number of the turn that it
    /// replaces, or 0 if it is the first claim.
    pub turn: u64,
    /// The source as the sender last observed it.
    pub sighting: SourceObservation,
    /// The step.
    pub step: MirrorStep,
}

/// An observation of the source. It is only informational: no rule depends on it.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SourceObservation {
    /// The time on the sender's clock, in seconds since 1970.
    pub time: u64,
    /// The source's revision.
    pub revision: i64,
}

/// The description of a mirror's source, which the first claim sets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MirrorOrigin {
    /// The source's address, for display.
    pub address: String,
    /// A random number that distinguishes the turns of this mirror from those of other mirrors.
    pub mark: u32,
    /// Whether this is a trial, in which the mirror opens while the source still accepts writes.
    pub trial: bool,
}

/// The steps of a mirror.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MirrorStep {
    /// Makes the sender the only process that may send steps, by beginning the next turn. Also drops the imported users
    /// and leases. The first claim requires an empty store, which rejects clients from then on.
    Claim(MirrorOrigin),
    /// Only records the observation of the source.
    Report,
    /// Adds the source's next changes, in order.
    Changes {
        /// The last revision for which the mirror has all changes.
        after: i64,
        /// The number of changes of the next revision that the mirror already has.
        part: u64,
        /// The changes.
        versions: Vec<CopiedVersion>,
        /// Whether the last revision of these changes continues in the next step.
        more: bool,
    },
    /// Skips revisions whose changes the source no longer has, and begins a new round over all keys.
    Skip {
        /// The mirror's current revision.
        after: i64,
        /// The revision to skip to.
        revision: i64,
    },
    /// Makes the next key range of the round equal to the source's.
    Page(MirrorRange, Vec<CopiedVersion>),
    /// Marks the next key range of the round as equal to the source's, if the mirror's keys in that range have this
    /// [`Fingerprint`].
    Compare(MirrorRange, Fingerprint),
    /// Compacts the store at this revision.
    Compact(i64),
    /// Adds users and roles, each with its name.
    Users {
        /// The users in this step.
        users: Vec<(String, User)>,
        /// The roles in this step.
        roles: Vec<(String, Role)>,
    },
    /// Adds leases: the id, and the time to live in seconds.
    Leases(Vec<(i64, i64)>),
    /// Opens the mirror to clients.
    Open {
        /// The source's last revision.
        at: i64,
        /// The source's totals at that revision, counting one version for each key.
        inventory: CopyTotals,
    },
    /// Abandons the mirror permanently.
    Abandon,
}

/// A range of keys at one revision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorRange {
    /// The revision.
    pub at: i64,
    /// The first key of the range; empty for the start of the key space.
    pub first: Bytes,
    /// The exclusive end of the range, or `None` if it is unbounded.
    pub end: Option<Bytes>,
}

/// The number of keys in a range, and a hash of those keys with their metadata and values.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The number of keys.
    pub keys: u64,
    hash: u64,
}

impl Fingerprint {
    /// Computes the fingerprint of the keys in a page.
    #[must_use]
    pub fn of(versions: &[CopiedVersion]) -> Fingerprint {
        let mut fingerprint = Fingerprint::default();
        let found = versions.iter().filter_map(CopiedVersion::as_key_value);
        found.for_each(|found| fingerprint.add(found));
        fingerprint
    }

    pub(super) fn add(&mut self, found: KeyValueRef<'_>) {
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
pub enum MirrorRejection {
    /// The store already has data (B1).
    #[error("the keyspace has data")]
    NotEmpty,
    /// The store is not a mirror of this source (B6).
    #[error("the keyspace is a copy of a different source")]
    OtherSource,
    /// The mirror is already open to clients (B6).
    #[error("the keyspace is open")]
    Open,
    /// The mirror was abandoned (B6).
    #[error("the migration was abandoned")]
    Abandoned,
    /// The step does not belong to the current turn (B6).
    #[error("another command is running the migration now")]
    OtherTurn,
    /// The step does not match the mirror's revision or its position in the round (B7 to B10).
    #[error("the copy is at a different revision or key")]
    Misplaced,
    /// The fingerprints differ (B8).
    #[error("the keys differ")]
    Differs,
    /// A repair would add a version that is not newer than the key's history (B9).
    #[error("the source contradicts its own history")]
    Diverged,
    /// The last complete round did not find all keys equal (B10).
    #[error("the last comparison of all keys found differences")]
    Uncompared,
    /// The mirror's totals differ from the source's, or a key's lease is missing (B10).
    #[error("keys, leases, users or roles are missing")]
    Incomplete,
    /// The step contains invalid keys or leases.
    #[error("the step is malformed")]
    Malformed,
}
