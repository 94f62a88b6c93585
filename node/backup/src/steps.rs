//! Splits a backup into a series of `CopyStep`s. Proposing them to the log of a keyspace restores the backup in a
//! running cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base::space::CompressedSizeEstimator;
use ring::digest::{SHA256, digest};
use storage::machine::auth::{ROOT, Role, User};
use storage::machine::{
    AccessRecords, ApplyProgress, CompactionFilter, CopiedVersion, CopyProgress, CopyStep, CopyTotals, KeyspacePolicy,
    Keyspaces, PlacementRule, StateRow,
};
use storage::snapshot::{CHUNK_BYTES, SnapshotError, SnapshotVerifier};
use storage::tables::TablesError;

use super::BackupFileError;
use super::backup_file::BackupFile;
use super::convert::bumped_progress;
use super::file::BackupSummary;
use super::quote_key;
use super::restore::check_bump;

/// The size of a put in addition to its key and value, as counted for `limits.max_request_bytes`.
const PUT_OVERHEAD_BYTES: usize = 16;
/// An upper bound on the encoding overhead of one item in a step, which consists of its integers and length fields.
const ITEM_OVERHEAD_BYTES: usize = 64;

/// A backup that is ready to be restored: it has been fully verified, and each of its items fits into a log entry.
pub struct RestoreSteps {
    saved: BackupFile,
    facts: BackupSummary,
    /// An ID that is derived from the file's content, the revision bump, and whether a login is added.
    pub source: u64,
    /// The numbers of versions, leases, users and roles in all steps combined.
    pub inventory: CopyTotals,
    /// The total size of all keys and values.
    pub raw_bytes: u64,
    /// The estimated size of the keys and values in a store, after compression.
    pub stored_bytes: u64,
    /// What the file contains, but no step restores.
    pub omitted: OmittedSettings,
    progress: ApplyProgress,
    /// The checksum of each chunk, to detect that the file has changed since it was verified.
    chunks: Vec<[u8; 4]>,
    /// Approximate size of a step.
    step_bytes: usize,
    /// Whether the file has the user `root`.
    has_root: bool,
    /// The user `root` that is added to the file's users, or replaces one of them.
    added_root: Option<User>,
}

/// The settings in a backup that belong to the saved cluster.
#[derive(Default)]
pub struct OmittedSettings {
    /// In a backup of `default`, the nodes that were removed or revoked. No backup has tokens (U6).
    pub access: AccessRecords,
    /// In a backup of `default`, the other keyspaces that were not deleted, each with the ID of its log.
    pub keyspaces: BTreeMap<String, u64>,
    /// The regions and the backup choice, if the keyspace was placed.
    pub placement: Option<PlacementRule>,
    /// The maximum number of writes per second.
    pub write_limit: Option<u32>,
    /// Whether local reads were enabled.
    pub local_reads: bool,
    /// The size limit, and the requirement of an own client CA.
    pub policy: KeyspacePolicy,
    /// In a backup of `default`, the random ID of its history, or 0 if it had none yet.
    pub history_id: u64,
}

impl OmittedSettings {
    pub(super) fn add_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), TablesError> {
        self.policy = KeyspacePolicy::from_row(key, value)?.unwrap_or(self.policy);
        if let Some(records) = AccessRecords::from_row(key, value) {
            self.access = records;
        }
        if let Some((keyspaces, placement)) = Keyspaces::from_row(key, value) {
            self.placement = placement.map(|placed| placed.rule.clone());
            let served = keyspaces.catalogue.values().filter(|row| row.deleted.is_none());
            self.keyspaces = served.map(|row| (row.name.clone(), row.id)).collect();
            self.history_id = keyspaces.followed;
            self.write_limit = keyspaces.write_limit.map(u32::from);
            self.local_reads = keyspaces.reads.write_within().is_some();
        }
        Ok(())
    }
}

/// One item of a step. An item is never split across steps.
enum StepItem {
    User(String, User),
    Role(String, Role),
    Lease(i64, i64),
    Version(CopiedVersion),
    /// Whether authentication is enabled, and the auth revision.
    Auth(bool, u64),
}

impl RestoreSteps {
    /// Verifies a snapshot or an etcd backup for a cluster whose requests have at most `largest` bytes. If `bump` is
    /// above 0, the revision is raised by it and no watch can begin below the new revision.
    pub fn check(file: &Path, bump: u64, largest: usize) -> Result<RestoreSteps, BackupFileError> {
        let saved = BackupFile::open(file, &std::env::temp_dir())?;
        let mut size = CompressedSizeEstimator::default();
        let (mut inventory, mut chunks) = (CopyTotals::default(), Vec::new());
        let (mut leases, mut last_key) = (BTreeSet::from([0]), Default::default());
        let mut has_root = false;
        let (facts, progress, omitted) = read(&saved, bump, &mut |checksum, items, progress| {
            chunks.push(checksum);
            for item in items {
                item.check_size(largest, file)?;
                has_root |= matches!(&item, StepItem::User(name, _) if name == ROOT);
                match item {
                    StepItem::User(..) | StepItem::Role(..) => inventory.accounts += 1,
                    StepItem::Auth(enabled, revision) => {
                        (inventory.auth_enabled, inventory.auth_revision) = (enabled, revision)
                    }
                    StepItem::Lease(id, _) => inventory.leases += u64::from(leases.insert(id)),
                    StepItem::Version(version) => {
                        let is_orphan = version.key != last_key && !leases.contains(&version.lease());
                        if is_orphan || !version.is_possible(progress.revision.0) {
                            return Err(BackupFileError::ImpossibleVersion {
                                path: file.to_owned(),
                                key: quote_key(&version.key),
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
        Ok(RestoreSteps {
            saved,
            source: derive_source(&facts, bump, false),
            facts,
            inventory,
            raw_bytes: size.raw(),
            stored_bytes: size.compressed(),
            omitted,
            progress,
            chunks,
            step_bytes: largest.min(CHUNK_BYTES),
            has_root,
            added_root: None,
        })
    }

    /// Replaces the bump without reading the file again.
    ///
    /// # Panics
    /// Panics if only one of the two bumps is 0, because the steps then have other versions.
    pub fn set_bump(&mut self, bump: u64) -> Result<(), BackupFileError> {
        assert_eq!(bump > 0, self.bump() > 0, "{bump} replaces the bump {}", self.bump());
        if bump > 0 {
            let revision = self.facts.revision + check_bump(self.facts.revision, bump)?;
            (self.progress.revision.0, self.progress.compacted) = (revision, revision - 1);
            self.source = derive_source(&self.facts, bump, self.added_root.is_some());
        }
        Ok(())
    }

    /// Returns the bump of `import` if that has begun with the same file and login, and with a bump above 0.
    #[must_use]
    pub fn find_bump(&self, import: &CopyProgress) -> Option<u64> {
        let bump = u64::try_from(import.revision - self.facts.revision).ok()?;
        let source = derive_source(&self.facts, bump, self.added_root.is_some());
        (bump > 0 && source == import.source).then_some(bump)
    }

    /// Enables authentication, and gives the user `root` this password. Does nothing if the file has it enabled.
    pub fn require_login(&mut self, password_hash: &str) {
        if self.inventory.auth_enabled {
            return;
        }
        self.inventory.auth_enabled = true;
        self.inventory.accounts += u64::from(!self.has_root);
        self.added_root = Some(User {
            password: password_hash.to_owned(),
            since: 0,
            roles: [ROOT.to_owned()].into(),
        });
        // A command without the password must not finish this restore.
        self.source = derive_source(&self.facts, self.bump(), true);
    }

    fn bump(&self) -> u64 {
        (self.progress.revision.0 - self.facts.revision).unsigned_abs()
    }

    /// Returns the summary of the file.
    #[must_use]
    pub fn file_summary(&self) -> &BackupSummary {
        &self.facts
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
    pub fn for_each_remaining<E: From<BackupFileError>>(
        &self,
        take: &mut dyn FnMut(CopyStep) -> Result<(), E>,
    ) -> Result<(), E> {
        let (mut chunks, mut filling) = (self.chunks.iter(), StepBuilder::default());
        read(&self.saved, self.bump(), &mut |checksum, items, _| {
            if chunks.next() != Some(&checksum) {
                return Err(E::from(BackupFileError::ChangedWhileReading(
                    self.saved.path().to_owned(),
                )));
            }
            // A concurrent run must not bring back the password of the file.
            let is_replaced =
                |item: &StepItem| self.added_root.is_some() && matches!(item, StepItem::User(name, _) if name == ROOT);
            let kept = items.into_iter().filter(|item| !is_replaced(item));
            let mut full = kept.filter_map(|item| filling.push(item, self.step_bytes));
            full.try_for_each(&mut *take)
        })?;
        let login = self.added_root.clone().map(|root| CopyStep::Users {
            users: vec![(ROOT.to_owned(), root)],
            roles: Vec::new(),
        });
        let mut last = filling
            .step
            .into_iter()
            .chain(login)
            .chain([CopyStep::Open(self.inventory)]);
        last.try_for_each(take)
    }

    /// Returns the summary of the store after the restore.
    #[must_use]
    pub fn into_summary(self) -> BackupSummary {
        BackupSummary {
            revision: self.progress.revision.0,
            compacted: self.progress.compacted.max(0),
            ..self.facts
        }
    }
}

fn derive_source(facts: &BackupSummary, bump: u64, adds_login: bool) -> u64 {
    let variant = if adds_login { " login" } else { "" };
    let name = digest(&SHA256, format!("{} {bump}{variant}", facts.checksum).as_bytes());
    u64::from_le_bytes(*name.as_ref().first_chunk().expect("a SHA-256 has 32 bytes"))
}

/// A callback that receives the checksum and the items of each chunk, and the progress of the restored store.
type ChunkCallback<'t, E> = dyn FnMut([u8; 4], Vec<StepItem>, ApplyProgress) -> Result<(), E> + 't;

/// Reads the file, and passes its items to `take`. If `bump` is above 0, the store will be compacted below its new
/// revision, so the versions that this compaction would remove are skipped. Also returns the omitted settings.
fn read<E: From<BackupFileError>>(
    saved: &BackupFile,
    bump: u64,
    take: &mut ChunkCallback<'_, E>,
) -> Result<(BackupSummary, ApplyProgress, OmittedSettings), E> {
    let (mut verifier, mut callback_error, mut progress) = (SnapshotVerifier::new(), None, None);
    // A store that is compacted at its newest revision keeps only the newest versions.
    let mut leftovers = CompactionFilter::new(if bump > 0 { i64::MAX } else { -1 });
    let mut omitted = OmittedSettings::default();
    let facts = saved.read(&mut |chunk| {
        let mut items = Vec::new();
        verifier.take(chunk, &mut |key, value| {
            omitted.add_row(key, value)?;
            if !leftovers.drops(key, value) {
                items.extend(StateRow::read(key, value)?.and_then(StepItem::of));
            }
            Ok(())
        })?;
        let header = verifier.header().expect("a piece was taken");
        let checksum = *chunk.last_chunk().expect("a piece ends with its checksum");
        let raised = bumped_progress(header.progress, bump).map_err(E::from);
        let taken = raised.and_then(|raised| take(checksum, items, *progress.insert(raised)));
        taken.map_err(|error| {
            // The reader can only be stopped with its own error type, so the real error is kept aside.
            callback_error = Some(error);
            SnapshotError::from(TablesError::Unwanted)
        })
    });
    let facts = facts.map_err(|error| callback_error.unwrap_or_else(|| error.into()))?;
    Ok((facts, progress.expect("a checked file has a piece"), omitted))
}

impl StepItem {
    fn of(content: StateRow<'_>) -> Option<StepItem> {
        Some(match content {
            StateRow::Version { key, revision, put } => {
                StepItem::Version(CopiedVersion::new(key.into_owned().into(), revision, put))
            }
            StateRow::Lease { id, ttl } => StepItem::Lease(id, ttl),
            StateRow::Users { enabled, revision } => StepItem::Auth(enabled, revision),
            StateRow::User(name, user) => StepItem::User(name, user),
            StateRow::Role(name, role) => StepItem::Role(name, role),
            StateRow::Attached { .. } | StateRow::Alarms(_) => return None,
        })
    }

    /// Returns the total size of the item's keys, values and names.
    fn size(&self) -> usize {
        match self {
            StepItem::Version(version) => version.key.len() + version.put.as_ref().map_or(0, |put| put.value.len()),
            StepItem::User(name, user) => {
                name.len() + user.password.len() + user.roles.iter().map(|role| role.len() + 4).sum::<usize>()
            }
            StepItem::Role(name, role) => {
                let permissions = role
                    .permissions
                    .keys()
                    .map(|keys| keys.key.len() + keys.range_end.len() + 8);
                name.len() + permissions.sum::<usize>()
            }
            StepItem::Lease(..) | StepItem::Auth(..) => 0,
        }
    }

    /// Checks the item against the size limit of a put, which applies to everything that goes through the log.
    fn check_size(&self, largest: usize, file: &Path) -> Result<(), BackupFileError> {
        let size = self.size() + PUT_OVERHEAD_BYTES;
        let item = match self {
            _ if size <= largest => return Ok(()),
            StepItem::Version(version) => {
                format!("the key {} in revision {}", quote_key(&version.key), version.revision)
            }
            StepItem::User(name, _) => format!("the user {name}"),
            StepItem::Role(name, _) => format!("the role {name}"),
            StepItem::Lease(..) | StepItem::Auth(..) => return Ok(()),
        };
        Err(BackupFileError::ItemTooLarge {
            path: file.to_owned(),
            item,
            size,
            limit: largest,
        })
    }
}

/// Packs items into steps.
#[derive(Default)]
struct StepBuilder {
    step: Option<CopyStep>,
    bytes: usize,
    /// The number of versions so far.
    versions: u64,
}

impl StepBuilder {
    /// Adds an item to the current step. If the step is full or contains another kind of item, starts a new step and
    /// returns the finished one.
    fn push(&mut self, item: StepItem, most: usize) -> Option<CopyStep> {
        let size = item.size() + ITEM_OVERHEAD_BYTES;
        let belongs = match (&self.step, &item) {
            (_, StepItem::Auth(..)) => return None,
            (Some(CopyStep::Users { .. }), StepItem::User(..) | StepItem::Role(..))
            | (Some(CopyStep::Leases(_)), StepItem::Lease(..))
            | (Some(CopyStep::Page { .. }), StepItem::Version(_)) => self.bytes + size <= most,
            _ => false,
        };
        let full = self.step.take_if(|_| !belongs);
        self.bytes = size + if belongs { self.bytes } else { 0 };
        let step = self.step.get_or_insert_with(|| match item {
            StepItem::Version(_) => CopyStep::Page {
                after: self.versions,
                versions: Vec::new(),
            },
            StepItem::Lease(..) => CopyStep::Leases(Vec::new()),
            _ => CopyStep::Users {
                users: Vec::new(),
                roles: Vec::new(),
            },
        });
        match (step, item) {
            (CopyStep::Users { users, .. }, StepItem::User(name, user)) => users.push((name, user)),
            (CopyStep::Users { roles, .. }, StepItem::Role(name, role)) => roles.push((name, role)),
            (CopyStep::Leases(leases), StepItem::Lease(id, ttl)) => leases.push((id, ttl)),
            (CopyStep::Page { versions, .. }, StepItem::Version(version)) => {
                versions.push(version);
                self.versions += 1;
            }
            _ => unreachable!("the step is of the item's kind"),
        }
        full
    }
}
