//! The log entries of a copy.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::super::auth::{Role, User};
use super::super::contents::Version;
use super::super::heads::Head;
use super::super::record::Record;
use super::super::view::Found;
use super::mirror::{MirrorChange, MirrorStep};

/// One step of a copy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyChange {
    /// Names the original. Equal numbers mean equal content.
    pub source: u64,
    /// The step.
    pub step: CopyStep,
}

/// The steps of a copy, in the order in which they are sent. Each may be repeated.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CopyStep {
    /// Closes an empty store to clients.
    Begin {
        /// The original's revision.
        revision: i64,
        /// Its compacted revision.
        compacted: i64,
    },
    /// Adds users and roles, each with its name.
    Users {
        /// Some of the users.
        users: Vec<(String, User)>,
        /// Some of the roles.
        roles: Vec<(String, Role)>,
    },
    /// Adds leases: the id, and the time to live in seconds.
    Leases(Vec<(i64, i64)>),
    /// Adds versions of keys, in the order of the keys, and for each key from new to old.
    Page {
        /// The number of versions before this page.
        after: u64,
        /// The next ones.
        versions: Vec<CopiedVersion>,
    },
    /// Shows the copy to clients.
    Open(Inventory),
    /// Instead of all those, if the original is a live store.
    Mirror(Box<MirrorChange>),
}

/// A version of a key, with the numbers that the original has given it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopiedVersion {
    /// The key.
    pub key: Bytes,
    /// The revision of the change.
    pub revision: i64,
    /// `None` for a deletion.
    pub put: Option<CopiedPut>,
}

/// A key that exists.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopiedPut {
    /// Its create revision.
    pub create_revision: i64,
    /// The number of its versions since then, from 1.
    pub version: i64,
    /// Its lease, or 0.
    pub lease: i64,
    /// Its value.
    pub value: Bytes,
}

/// What a complete copy has.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// The number of versions of keys.
    pub versions: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users and roles together.
    pub accounts: u64,
    /// Whether users are switched on.
    pub auth_enabled: bool,
    /// The number of changes of users and roles.
    pub auth_revision: u64,
}

impl CopyStep {
    /// Whether it may add data. A mirror can be given up without room.
    pub(in crate::machine) fn adds(&self) -> bool {
        !matches!(self, CopyStep::Mirror(change) if matches!(change.step, MirrorStep::Claim(_) | MirrorStep::Abandon))
    }

    /// Bytes of its encoding.
    pub(in crate::machine) fn size(&self) -> usize {
        postcard::experimental::serialized_size(self).expect("counting bytes does not fail")
    }
}

impl CopiedVersion {
    /// The version in a [row](super::super::Content::Version) of the original.
    #[must_use]
    pub fn new(key: Bytes, revision: i64, put: Option<Version<'_>>) -> CopiedVersion {
        let put = put.map(|put| CopiedPut {
            create_revision: put.create_revision,
            version: put.version,
            lease: put.lease,
            value: Bytes::copy_from_slice(put.value),
        });
        CopiedVersion { key, revision, put }
    }

    /// Whether a store at revision `newest` can have it.
    #[must_use]
    pub fn is_possible(&self, newest: i64) -> bool {
        let is_sound = |put: &CopiedPut| put.version >= 1 && (1..=self.revision).contains(&put.create_revision);
        !self.key.is_empty() && (2..=newest).contains(&self.revision) && self.put.as_ref().is_none_or(is_sound)
    }

    /// Its lease, or 0.
    #[must_use]
    pub fn lease(&self) -> i64 {
        self.put.as_ref().map_or(0, |put| put.lease)
    }

    pub(super) fn head(&self) -> Option<Head> {
        self.put.as_ref().map(|put| Head {
            create_revision: put.create_revision,
            version: put.version,
            lease: put.lease,
        })
    }

    pub(super) fn found(&self) -> Option<Found<'_>> {
        self.put.as_ref().map(|put| Found {
            key: &self.key,
            mod_revision: self.revision,
            create_revision: put.create_revision,
            version: put.version,
            lease: put.lease,
            value: &put.value,
        })
    }

    pub(super) fn record(&self) -> Record<'_> {
        self.put.as_ref().map_or(Record::Deleted, |put| Record::Put {
            create_revision: put.create_revision,
            version: put.version,
            lease: put.lease,
            value: &put.value,
        })
    }
}
