//! Conversion between snapshots and etcd backups.

use std::io::{self, ErrorKind, Write};
use std::path::Path;

use etcd_backup::{Backup, ChecksumMode, EtcdBackupError};
use storage::machine::{ApplyProgress, BootstrapOptions, KeyspacePolicy, progress_row};
use storage::snapshot::{SnapshotBuilder, SnapshotChunk, SnapshotHeader};
use storage::tables::TablesError;

use super::BackupFileError;
use super::encoder::Encoder;
use super::export::{EtcdBackupSummary, Exporter};
use super::file::{BackupSummary, is_snapshot, read, scan};
use super::import::EtcdImport;
use super::partial_file::{PartialFile, directory};
use super::restore::check_bump;
use super::seal;

/// The approximate amount of memory for sorting rows. Rows that do not fit are sorted on disk, next to the output file.
pub(super) const SORT_MEMORY_BYTES: usize = 64 << 20;

/// A progress callback. It receives the name of the current stage, the amount done and the approximate total.
pub type ProgressCallback<'t> = dyn FnMut(&'static str, u64, u64) + 't;

/// The target format.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ConvertTarget {
    /// A Synod snapshot.
    Synod,
    /// An etcd backup, as `etcdctl snapshot save` writes it.
    Etcd,
}

/// The options of a conversion.
#[derive(Copy, Clone, Debug)]
pub struct ConvertOptions {
    /// The format of the output.
    pub target: ConvertTarget,
    /// The amount to add to the revision. If it is above 0, no watch can begin below the new revision.
    pub bump: u64,
    /// Whether an etcd backup with a missing or wrong checksum is accepted.
    pub skip_checksum: bool,
}

/// A summary of the output file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConvertSummary {
    /// The output is a Synod snapshot.
    Snapshot(BackupSummary),
    /// The output is an etcd backup.
    Backup(EtcdBackupSummary),
}

/// Converts the file `from` to the file `into`, which appears only once it is verified and durable. `notes` receives a
/// message for each kind of data that is not converted.
pub fn convert(
    from: &Path,
    into: &Path,
    conversion: ConvertOptions,
    notes: &mut Vec<String>,
    on_progress: &mut ProgressCallback<'_>,
) -> Result<ConvertSummary, BackupFileError> {
    let part = PartialFile::temporary_path(into).canonicalize();
    if part.is_ok_and(|part| from.canonicalize().is_ok_and(|from| from == part)) {
        return Err(BackupFileError::WouldOverwriteInput {
            from: from.to_owned(),
            into: into.to_owned(),
        });
    }
    let bump = conversion.bump;
    match (is_snapshot(from)?, conversion.target) {
        (false, ConvertTarget::Synod) => {
            let sum = if conversion.skip_checksum {
                ChecksumMode::Skipped
            } else {
                ChecksumMode::Checked
            };
            from_etcd(from, into, bump, sum, notes, on_progress).map(ConvertSummary::Snapshot)
        }
        (true, ConvertTarget::Etcd) => to_etcd(from, into, bump, notes, on_progress).map(ConvertSummary::Backup),
        (true, ConvertTarget::Synod) if bump > 0 => {
            bump_snapshot(from, into, bump, on_progress).map(ConvertSummary::Snapshot)
        }
        (true, ConvertTarget::Synod) => Err(BackupFileError::AlreadySnapshot(from.to_owned())),
        (false, ConvertTarget::Etcd) => Err(BackupFileError::NotSnapshot(from.to_owned())),
    }
}

/// Returns `progress` with its revision raised by `bump`.
pub(super) fn bumped_progress(progress: ApplyProgress, bump: u64) -> Result<ApplyProgress, BackupFileError> {
    let bump = check_bump(progress.revision.0, bump)?;
    Ok(progress.raised(bump).expect("the bump was checked"))
}

fn from_etcd(
    from: &Path,
    into: &Path,
    bump: u64,
    sum: ChecksumMode,
    notes: &mut Vec<String>,
    on_progress: &mut ProgressCallback<'_>,
) -> Result<BackupSummary, BackupFileError> {
    let failed = |fault: EtcdBackupError| match fault {
        EtcdBackupError::Io(error) => conversion_error(from, into, error),
        fault => BackupFileError::etcd_backup(from)(fault),
    };
    let (part, mut file) = PartialFile::create(into)?;
    let backup = Backup::open(from, sum, &mut |read, all| on_progress("checking", read, all)).map_err(failed)?;
    let import = EtcdImport::from_backup(&backup, part.reserve(), bump, on_progress).map_err(failed)?;
    let mut encoder = Encoder::default();
    import
        .chunks(on_progress, &mut |chunk| {
            Ok(file.write_all(&encoder.chunk(&chunk.payload))?)
        })
        .and_then(|()| Ok(file.write_all(&encoder.finish())?))
        .map_err(failed)?;
    part.sync(file)?;
    let facts = read(part.path(), &mut |_| Ok(()))?;
    part.commit()?;
    if import.alarms > 0 {
        notes.push(alarms_note(import.alarms));
    }
    if import.orphaned_keys > 0 {
        notes.push(format!(
            "{} keys refer to a lease that does not exist, and are converted without a lease",
            import.orphaned_keys
        ));
    }
    Ok(facts)
}

fn to_etcd(
    from: &Path,
    into: &Path,
    bump: u64,
    notes: &mut Vec<String>,
    on_progress: &mut ProgressCallback<'_>,
) -> Result<EtcdBackupSummary, BackupFileError> {
    let failed = |error: io::Error| conversion_error(from, into, error);
    let (part, mut file) = PartialFile::create(into)?;
    // The sorted rows and the output exist at the same time, and each is about as large as the source.
    part.require_space(length(from) + length(from) / 2)?;
    let mut exporter = Exporter::new(directory(into), SORT_MEMORY_BYTES).with_reserve(part.reserve());
    let (_, header) = scan(
        from,
        &mut progress_reporter(from, "reading", on_progress),
        &mut |key, value| exporter.row(key, value),
    )?;
    let raised_alarms = exporter.alarms;
    let mut progress = bumped_progress(header.progress, bump)?;
    // etcd lets a watch begin at the compacted revision of a backup.
    progress.compacted += i64::from(bump > 0);
    let (laid, facts) = exporter.finish(progress).map_err(failed)?;
    part.require_space(laid.len())?;
    let mut counting = ProgressWriter {
        file: &mut file,
        written: 0,
        len: laid.len(),
        on_progress: &mut *on_progress,
    };
    laid.write(&mut counting).map_err(failed)?;
    part.sync(file)?;
    let checked = Backup::open(part.path(), ChecksumMode::Checked, &mut |read, all| {
        on_progress("checking", read, all)
    });
    checked.map_err(BackupFileError::etcd_backup(part.path()))?;
    part.commit()?;
    if raised_alarms > 0 {
        notes.push(alarms_note(raised_alarms));
    }
    Ok(facts)
}

/// Copies a snapshot and raises its revision.
fn bump_snapshot(
    from: &Path,
    into: &Path,
    bump: u64,
    on_progress: &mut ProgressCallback<'_>,
) -> Result<BackupSummary, BackupFileError> {
    let (part, mut file) = PartialFile::create(into)?;
    part.require_space(length(from))?;
    let (facts, header) = scan(
        from,
        &mut progress_reporter(from, "checking", on_progress),
        &mut |_, _| Ok(()),
    )?;
    let progress = bumped_progress(header.progress, bump)?;
    let bootstrap_options = BootstrapOptions {
        bump: progress.revision.0 - header.progress.revision.0,
        seal,
    };
    let mut added = bootstrap_options
        .added_progress(header.progress)
        .map(|added| progress_row(added, true));
    let (mut composer, mut encoder) = (
        SnapshotBuilder::new(&SnapshotHeader { progress, ..header }),
        Encoder::default(),
    );
    let mut write = |chunk: SnapshotChunk| {
        let written = file.write_all(&encoder.chunk(&chunk.payload));
        written.map_err(|error| TablesError::Engine {
            place: into.display().to_string(),
            verb: "written",
            reason: error.to_string(),
        })
    };
    let (again, _) = scan(
        from,
        &mut progress_reporter(from, "writing", on_progress),
        &mut |key, value| {
            // Only a state without rows lacks its progress row.
            added = None;
            let row = match KeyspacePolicy::from_row(key, value)? {
                // U11: the result may be restored into any keyspace, so it keeps the whole policy.
                Some(_) => Some(value.into()),
                None => bootstrap_options.row(key, value)?,
            };
            row.and_then(|value| composer.push(key, &value))
                .map_or(Ok(()), &mut write)
        },
    )?;
    if again != facts {
        return Err(BackupFileError::ChangedWhileReading(from.to_owned()));
    }
    added
        .and_then(|(key, row)| composer.push(&key, &row))
        .map_or(Ok(()), &mut write)?;
    write(composer.finish())?;
    let end = file.write_all(&encoder.finish());
    end.map_err(|error| conversion_error(from, into, error))?;
    part.sync(file)?;
    let facts = read(part.path(), &mut |_| Ok(()))?;
    part.commit()?;
    Ok(facts)
}

/// Returns a callback that reports the progress of reading a snapshot.
fn progress_reporter<'t>(
    from: &Path,
    stage: &'static str,
    on_progress: &'t mut ProgressCallback<'_>,
) -> impl FnMut(&[u8]) -> Result<(), storage::snapshot::SnapshotError> + 't {
    let len = length(from);
    let mut bytes = 0;
    move |chunk| {
        bytes += chunk.len() as u64;
        on_progress(stage, bytes, len);
        Ok(())
    }
}

fn length(file: &Path) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

fn alarms_note(count: usize) -> String {
    format!("{count} alarms were active, and are not converted")
}

fn conversion_error(from: &Path, into: &Path, cause: io::Error) -> BackupFileError {
    let from = from.to_owned();
    if cause.kind() == ErrorKind::StorageFull {
        let cause = Box::new(BackupFileError::write(into, cause));
        return BackupFileError::ConversionDiskFull { from, cause };
    }
    let into = into.to_owned();
    BackupFileError::ConversionIo { from, into, cause }
}

/// A writer that reports its progress.
struct ProgressWriter<'c, 't, W> {
    file: &'c mut W,
    written: u64,
    len: u64,
    on_progress: &'c mut ProgressCallback<'t>,
}

impl<W: Write> Write for ProgressWriter<'_, '_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.written += written as u64;
        (self.on_progress)("writing", self.written, self.len);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
