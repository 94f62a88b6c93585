//! Splits a backup into copy steps, which restore it into a keyspace of a running cluster.

use std::collections::BTreeSet;
use std::path::Path;

use base::space::SizeEstimate;
use ring::digest::{SHA256, digest};
use storage::machine::auth::{Role, User};
use storage::machine::{StateRow, CopiedVersion, CopyStep, CopyTotals, CompactionFilter, ApplyProgress};
use storage::snapshot::{PIECE_BYTES, SnapshotError, SnapshotVerifier};
use storage::tables::TablesError;

use super::ArchiveError;
use super::convert::raised;
use super::file::Facts;
use super::saved::Saved;
use super::shown;

/// The bytes of a put besides its key and value, as counted for `limits.max_request_bytes`.
const PUT: usize = 16;
/// An upper bound on the bytes of the numbers and length fields of one item in a step.
const NUMBERS: usize = 64;

/// A fully verified backup, each of whose items fits into a log entry.
pub struct Steps {
    saved: Saved,
    facts: Facts,
    /// An ID that is derived from the file's content and the revision bump.
    pub source: u64,
    /// The totals of all steps.
    pub inventory: CopyTotals,
    /// The total size of all keys and values.
    pub raw_bytes: u64,
    /// The estimated size of the keys and values in a store, after compression.
    pub stored_bytes: u64,
    progress: ApplyProgress,
    /// The checksum of each piece, to detect that the file has changed since it was verified.
    pieces: Vec<[u8; 4]>,
    /// Approximate size of a step.
    step_bytes: usize,
}

/// The smallest part of a step.
enum Item {
    User(String, User),
    Role(String, Role),
    Lease(i64, i64),
    Version(CopiedVersion),
    /// Whether authentication is enabled, and the auth revision.
    Auth(bool, u64),
}

impl Steps {
    /// Verifies a snapshot or an etcd backup for a cluster whose requests have at most `largest` bytes. If `bump` is
    /// above 0, the revision is raised by it and the store is compacted at the new revision.
    pub fn check(file: &Path, bump: u64, largest: usize) -> Result<Steps, ArchiveError> {
        let saved = Saved::open(file, &std::env::temp_dir())?;
        let mut size = SizeEstimate::default();
        let (mut inventory, mut pieces) = (CopyTotals::default(), Vec::new());
        let (mut leases, mut last_key) = (BTreeSet::from([0]), Default::default());
        let (facts, progress) = read(&saved, bump, &mut |checksum, items, progress| {
            pieces.push(checksum);
            for item in items {
                item.fits(largest, file)?;
                match item {
                    Item::User(..) | Item::Role(..) => inventory.accounts += 1,
                    Item::Auth(enabled, revision) => {
                        (inventory.auth_enabled, inventory.auth_revision) = (enabled, revision)
                    }
                    Item::Lease(id, _) => inventory.leases += u64::from(leases.insert(id)),
                    Item::Version(version) => {
                        let is_orphan = version.key != last_key && !leases.contains(&version.lease());
                        if is_orphan || !version.is_possible(progress.revision.0) {
                            return Err(ArchiveError::ImpossibleVersion {
                                path: file.to_owned(),
                                key: shown(&version.key),
                            });
                        }
                        inventory.versions += 1;
                        size.add(&version.key);
                        size.add(version.put.as_ref().map_or(&[][..], |put| &put.value[..]));
                        last_key = version.key;
                    }
                }
            }
            Ok(())
        })?;
        let name = digest(&SHA256, format!("{} {bump}", facts.checksum).as_bytes());
        Ok(Steps {
            saved,
            source: u64::from_le_bytes(*name.as_ref().first_chunk().expect("a SHA-256 has 32 bytes")),
            facts,
            inventory,
            raw_bytes: size.raw(),
            stored_bytes: size.compressed(),
            progress,
            pieces,
            step_bytes: largest.min(PIECE_BYTES),
        })
    }

    /// Returns the first step.
    #[must_use]
    pub fn begin(&self) -> CopyStep {
        CopyStep::Begin {
            revision: self.progress.revision.0,
            compacted: self.progress.compacted,
        }
    }

    /// Reads the file again, and passes all remaining steps to `take` in order.
    pub fn rest<E: From<ArchiveError>>(&self, take: &mut dyn FnMut(CopyStep) -> Result<(), E>) -> Result<(), E> {
        let (mut pieces, mut filling) = (self.pieces.iter(), Filling::default());
        let bump = (self.progress.revision.0 - self.facts.revision).unsigned_abs();
        read(&self.saved, bump, &mut |checksum, items, _| {
            if pieces.next() != Some(&checksum) {
                return Err(E::from(ArchiveError::ChangedWhileReading(self.saved.path().to_owned())));
            }
            let mut full = items.into_iter().filter_map(|item| filling.push(item, self.step_bytes));
            full.try_for_each(&mut *take)
        })?;
        let mut last = filling.step.into_iter().chain([CopyStep::Open(self.inventory)]);
        last.try_for_each(take)
    }

    /// Returns the summary of the store after the restore.
    #[must_use]
    pub fn restored(self) -> Facts {
        Facts {
            revision: self.progress.revision.0,
            compacted: self.progress.compacted.max(0),
            ..self.facts
        }
    }
}

/// A callback that receives the checksum and the items of each piece, and the progress of the restored store.
type TakePiece<'t, E> = dyn FnMut([u8; 4], Vec<Item>, ApplyProgress) -> Result<(), E> + 't;

/// Reads the items that a store keeps from the file when its revision is raised by `bump`.
fn read<E: From<ArchiveError>>(saved: &Saved, bump: u64, take: &mut TakePiece<'_, E>) -> Result<(Facts, ApplyProgress), E> {
    let (mut verifier, mut refusal, mut progress) = (SnapshotVerifier::new(), None, None);
    // A store that is compacted at its newest revision keeps only the newest versions.
    let mut leftovers = CompactionFilter::new(if bump > 0 { i64::MAX } else { -1 });
    let facts = saved.read(&mut |piece| {
        let mut items = Vec::new();
        verifier.take(piece, &mut |key, value| {
            if !leftovers.drops(key, value) {
                items.extend(StateRow::read(key, value)?.and_then(Item::of));
            }
            Ok(())
        })?;
        let header = verifier.header().expect("a piece was taken");
        let checksum = *piece.last_chunk().expect("a piece ends with its checksum");
        let raised = raised(header.progress, bump).map_err(E::from);
        let taken = raised.and_then(|raised| take(checksum, items, *progress.insert(raised)));
        taken.map_err(|error| {
            // The reader can only be stopped with its own error type, so the real error is kept aside.
            refusal = Some(error);
            SnapshotError::from(TablesError::Unwanted)
        })
    });
    let facts = facts.map_err(|error| refusal.unwrap_or_else(|| error.into()))?;
    Ok((facts, progress.expect("a checked file has a piece")))
}

impl Item {
    fn of(content: StateRow<'_>) -> Option<Item> {
        Some(match content {
            StateRow::Version { key, revision, put } => {
                Item::Version(CopiedVersion::new(key.into_owned().into(), revision, put))
            }
            StateRow::Lease { id, ttl } => Item::Lease(id, ttl),
            StateRow::Users { enabled, revision } => Item::Auth(enabled, revision),
            StateRow::User(name, user) => Item::User(name, user),
            StateRow::Role(name, role) => Item::Role(name, role),
            StateRow::Attached { .. } | StateRow::Alarms(_) => return None,
        })
    }

    /// Returns the total size of the item's keys, values and names.
    fn size(&self) -> usize {
        match self {
            Item::Version(version) => version.key.len() + version.put.as_ref().map_or(0, |put| put.value.len()),
            Item::User(name, user) => {
                name.len() + user.password.len() + user.roles.iter().map(|role| role.len() + 4).sum::<usize>()
            }
            Item::Role(name, role) => {
                let rights = role
                    .permissions
                    .keys()
                    .map(|keys| keys.key.len() + keys.range_end.len() + 8);
                name.len() + rights.sum::<usize>()
            }
            Item::Lease(..) | Item::Auth(..) => 0,
        }
    }

    /// Checks the item against the size limit of a put, which applies to everything that goes through the log.
    fn fits(&self, largest: usize, file: &Path) -> Result<(), ArchiveError> {
        let size = self.size() + PUT;
        let item = match self {
            _ if size <= largest => return Ok(()),
            Item::Version(version) => format!("the key {} in revision {}", shown(&version.key), version.revision),
            Item::User(name, _) => format!("the user {name}"),
            Item::Role(name, _) => format!("the role {name}"),
            Item::Lease(..) | Item::Auth(..) => return Ok(()),
        };
        Err(ArchiveError::ItemTooLarge {
            path: file.to_owned(),
            item,
            size,
            limit: largest,
        })
    }
}

/// Packs items into steps.
#[derive(Default)]
struct Filling {
    step: Option<CopyStep>,
    bytes: usize,
    /// The number of versions so far.
    versions: u64,
}

impl Filling {
    /// Adds an item. Returns the previous step if it is full or holds another kind of item.
    fn push(&mut self, item: Item, most: usize) -> Option<CopyStep> {
        let size = item.size() + NUMBERS;
        let belongs = match (&self.step, &item) {
            (_, Item::Auth(..)) => return None,
            (Some(CopyStep::Users { .. }), Item::User(..) | Item::Role(..))
            | (Some(CopyStep::Leases(_)), Item::Lease(..))
            | (Some(CopyStep::Page { .. }), Item::Version(_)) => self.bytes + size <= most,
            _ => false,
        };
        let full = self.step.take_if(|_| !belongs);
        self.bytes = size + if belongs { self.bytes } else { 0 };
        let step = self.step.get_or_insert_with(|| match item {
            Item::Version(_) => CopyStep::Page {
                after: self.versions,
                versions: Vec::new(),
            },
            Item::Lease(..) => CopyStep::Leases(Vec::new()),
            _ => CopyStep::Users {
                users: Vec::new(),
                roles: Vec::new(),
            },
        });
        match (step, item) {
            (CopyStep::Users { users, .. }, Item::User(name, user)) => users.push((name, user)),
            (CopyStep::Users { roles, .. }, Item::Role(name, role)) => roles.push((name, role)),
            (CopyStep::Leases(leases), Item::Lease(id, ttl)) => leases.push((id, ttl)),
            (CopyStep::Page { versions, .. }, Item::Version(version)) => {
                versions.push(version);
                self.versions += 1;
            }
            _ => unreachable!("the step is of the item's kind"),
        }
        full
    }
}
