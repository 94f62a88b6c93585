//! The log entries that import another store into this one. Identifiers call such an import a *copy*.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::super::auth::{Role, User};
use super::super::metadata_cache::KeyMetadata;
use super::super::record::VersionRecord;
use super::super::state_row::KeyVersion;
use super::super::view::KeyValueRef;
use super::mirror::{MirrorChange, MirrorStep};

/// One step of an import.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyChange {
    /// Identifies the source store. Two sources with the same number have the same content.
    pub source: u64,
    /// The step.
    pub step: CopyStep,
}

/// The steps of an import, in the order in which they are sent. Each step may be sent more than once.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CopyStep {
    /// Begins the import. The store must be empty, and rejects clients until the import is complete.
    Begin {
        /// The source's revision.
        revision: i64,
        /// The source's compacted revision.
        compacted: i64,
    },
    /// Adds users and roles, each with its name.
    Users {
        /// The users in this step.
        users: Vec<(String, User)>,
        /// The roles in this step.
        roles: Vec<(String, Role)>,
    },
    /// Adds leases: the id, and the time to live in seconds.
    Leases(Vec<(i64, i64)>),
    /// Adds versions of keys, sorted by key, and for each key from new to old.
    Page {
        /// The number of versions before this page.
        after: u64,
        /// The versions in this page.
        versions: Vec<CopiedVersion>,
    },
    /// Completes the import, and opens the store to clients.
    Open(CopyTotals),
    /// A step of a mirror, which is used instead of the other steps if the source is a live store.
    Mirror(Box<MirrorChange>),
}

/// A version of a key, with the revisions that it has in the source.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopiedVersion {
    /// The key.
    pub key: Bytes,
    /// The revision of the change.
    pub revision: i64,
    /// `None` for a deletion.
    pub put: Option<CopiedPut>,
}

/// The data of a copied version that is not a deletion.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopiedPut {
    /// The revision in which the key was created.
    pub create_revision: i64,
    /// The number of puts since the key was created, starting at 1.
    pub version: i64,
    /// The lease that the key is attached to, or 0.
    pub lease: i64,
    /// The value.
    pub value: Bytes,
}

/// The totals that a complete import must have, and the source's authentication status.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CopyTotals {
    /// The number of versions of keys.
    pub versions: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users and roles together.
    pub accounts: u64,
    /// Whether authentication is enabled.
    pub auth_enabled: bool,
    /// The auth revision.
    pub auth_revision: u64,
}

impl CopyStep {
    /// Returns whether the step may add data. Claiming or abandoning a mirror does not, so that it works during a
    /// `NOSPACE` alarm.
    pub(in crate::machine) fn adds_data(&self) -> bool {
        !matches!(self, CopyStep::Mirror(change) if matches!(change.step, MirrorStep::Claim(_) | MirrorStep::Abandon))
    }

    /// Returns the size of the encoded step, in bytes.
    pub(in crate::machine) fn size(&self) -> usize {
        postcard::serialized_size(self).expect("counting bytes does not fail")
    }
}

impl CopiedVersion {
    /// Creates a version from a [row](super::super::StateRow::Version) of the source.
    #[must_use]
    pub fn new(key: Bytes, revision: i64, put: Option<KeyVersion<'_>>) -> CopiedVersion {
        let put = put.map(|put| CopiedPut {
            create_revision: put.create_revision,
            version: put.version,
            lease: put.lease,
            value: Bytes::copy_from_slice(put.value),
        });
        CopiedVersion { key, revision, put }
    }

    /// Returns whether this version is plausible for a store whose current revision is `newest`.
    #[must_use]
    pub fn is_possible(&self, newest: i64) -> bool {
        let is_sound = |put: &CopiedPut| put.version >= 1 && (1..=self.revision).contains(&put.create_revision);
        !self.key.is_empty() && (2..=newest).contains(&self.revision) && self.put.as_ref().is_none_or(is_sound)
    }

    /// Returns the lease that the key is attached to, or 0.
    #[must_use]
    pub fn lease(&self) -> i64 {
        self.put.as_ref().map_or(0, |put| put.lease)
    }

    pub(super) fn head(&self) -> Option<KeyMetadata> {
        self.as_key_value().map(KeyMetadata::from)
    }

    pub(super) fn as_key_value(&self) -> Option<KeyValueRef<'_>> {
        self.put.as_ref().map(|put| KeyValueRef {
            key: &self.key,
            mod_revision: self.revision,
            create_revision: put.create_revision,
            version: put.version,
            lease: put.lease,
            value: &put.value,
        })
    }

    pub(in crate::machine) fn record(&self) -> VersionRecord<'_> {
        self.put
            .as_ref()
            .map_or(VersionRecord::Deleted, |put| VersionRecord::Put {
                create_revision: put.create_revision,
                version: put.version,
                lease: put.lease,
                value: &put.value,
            })
    }
}
