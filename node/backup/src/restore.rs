//! Restores a file to the data directory of the only member of a new cluster.

use std::path::Path;

use base::space::{CompressedSizeEstimator, DiskReserve};
use paxos::{ClusterId, Slot};
use settings::Settings;
use storage::journal::Identity;
use storage::machine::{BootstrapOptions, StateRow};
use storage::snapshot::{RocksSink, RocksSinkOptions, SnapshotStager, SnapshotVerifier};
use storage::tables::{StateSettings, TablesError};
use storage::{DirectoryStatus, Store};

use super::BackupFileError;
use super::backup_file::BackupFile;
use super::file::BackupSummary;
use super::seal;
use super::steps::OmittedSettings;

/// The highest revision after a restore. Higher revisions are reserved for later writes.
const MAX_RESTORED_REVISION: i64 = i64::MAX / 2;

/// Creates the data directory of the node with these `settings` from a snapshot or an etcd backup. The file's state
/// becomes the applied state, nothing is promised, and the journal begins after that state. If `bump` is above 0, the
/// revision is raised by it and the store is compacted below the new revision.
///
/// `decide` sees the verified file, and whether it requires a login, before anything is written. It returns the `bump`,
/// or rejects the restore.
///
/// The cluster must be a new one, because nodes of the old one may still run and have newer data than the file.
///
/// A failed restore never leaves behind a directory on which a node could start, unless the directory was already
/// usable before.
pub fn restore<E: From<BackupFileError>>(
    file: &Path,
    settings: &Settings,
    decide: impl FnOnce(&BackupSummary, &OmittedSettings, bool) -> Result<u64, E>,
    identity: &Identity,
) -> Result<BackupSummary, E> {
    let dir = &settings.data_dir;
    let store_error = |cause| BackupFileError::CreateStore {
        dir: dir.clone(),
        cause: Box::new(cause),
    };
    if Store::try_directory_status(dir).map_err(store_error)? == DirectoryStatus::Something {
        return Err(BackupFileError::DirectoryNotEmpty(dir.clone()).into());
    }
    // The whole file is checked before anything is written.
    let reserve = DiskReserve::new(dir, settings.reserve_bytes);
    let saved = BackupFile::open_with(file, &reserve)?;
    let mut size = CompressedSizeEstimator::default();
    let (mut verifier, mut omitted) = (SnapshotVerifier::new(), OmittedSettings::default());
    let mut requires_login = false;
    let facts = saved.read(&mut |chunk| {
        size.add(chunk);
        verifier.take(chunk, &mut |key, value| {
            requires_login |= matches!(StateRow::read(key, value)?, Some(StateRow::Users { enabled: true, .. }));
            omitted.add_row(key, value)
        })?;
        Ok(())
    })?;
    if facts.cluster == settings.cluster {
        return Err(BackupFileError::SameClusterName(facts.cluster).into());
    }
    let bump = check_bump(facts.revision, decide(&facts, &omitted, requires_login)?)?;
    let (stored, quota) = (size.compressed(), settings.quota_bytes);
    if (1..stored).contains(&quota) {
        return Err(BackupFileError::QuotaTooSmall { stored, quota }.into());
    }
    reserve.check(stored).map_err(BackupFileError::RestoreDiskFull)?;
    // The state is staged inside the data directory, because that directory may be a mount point. A node refuses to
    // start on the files of an interrupted restore, and the next restore replaces them.
    let made = Store::create_with(dir, identity, |making| {
        stage(&saved, making, identity, &facts, bump, &reserve).map_err(|error| error.to_string())
    });
    made.map_err(store_error)?;
    settings
        .save_initial_configuration()
        .map_err(BackupFileError::io(dir))?;
    let revision = facts.revision + bump;
    Ok(BackupSummary {
        revision,
        compacted: if bump > 0 { revision - 1 } else { facts.compacted },
        ..facts
    })
}

/// Checks that `revision` can be raised by `bump`, and returns `bump` as an `i64`.
pub(super) fn check_bump(revision: i64, bump: u64) -> Result<i64, BackupFileError> {
    let most = MAX_RESTORED_REVISION - revision;
    let bump = i64::try_from(bump).ok().filter(|bump| *bump <= most);
    bump.ok_or(BackupFileError::BumpTooLarge {
        revision,
        max_bump: most,
    })
}

/// Stages the state in the directory `making`, as if a peer had sent it.
fn stage(
    saved: &BackupFile,
    making: &Path,
    identity: &Identity,
    facts: &BackupSummary,
    bump: i64,
    reserve: &DiskReserve,
) -> Result<(), BackupFileError> {
    let options = RocksSinkOptions::new(StateSettings::default());
    let sink = RocksSink::begin(making, identity, &options)?;
    let sink = sink.for_bootstrap(BootstrapOptions { bump, seal });
    let mut staging = SnapshotStager::new(ClusterId(facts.cluster_id), Slot(facts.slot), sink);
    let mut no_space = None;
    let again = saved.read(&mut |chunk| {
        if let Err(error) = reserve.check(chunk.len() as u64) {
            no_space = Some(error);
            return Err(TablesError::Unwanted.into());
        }
        staging.take(chunk).map(|_| ())
    });
    let again = again.map_err(|error| no_space.map_or(error, BackupFileError::RestoreDiskFull))?;
    if again != *facts {
        return Err(BackupFileError::ChangedWhileReading(saved.path().to_owned()));
    }
    staging.finish()?;
    Ok(())
}
