//! Conversion between snapshots and etcd backups.

use std::io::{self, ErrorKind, Write};
use std::path::Path;

use etcd_backup::{Backup, EtcdBackupError, ChecksumMode};
use storage::machine::{BootstrapOptions, ApplyProgress};
use storage::snapshot::{SnapshotBuilder, SnapshotHeader, Piece};
use storage::tables::TablesError;

use super::ArchiveError;
use super::encoder::Encoder;
use super::export::{BackupFacts, Exporter};
use super::file::{Facts, is_snapshot, read, scan};
use super::import::Import;
use super::part::{Part, folder};
use super::restore::rise;
use super::seal;

/// The approximate memory for sorting rows. Rows beyond it are sorted on disk, next to the output file.
pub(super) const MEMORY: usize = 64 << 20;

/// A progress callback. It receives the name of the current stage, the amount done and the approximate total.
pub type Tell<'t> = dyn FnMut(&'static str, u64, u64) + 't;

/// The target format.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Target {
    /// A Synod snapshot.
    Synod,
    /// An etcd backup, as `etcdctl snapshot save` writes it.
    Etcd,
}

/// The options of a conversion.
#[derive(Copy, Clone, Debug)]
pub struct Conversion {
    /// The format of the output.
    pub target: Target,
    /// The amount to add to the revision. If it is above 0, the store is also compacted at the new revision.
    pub bump: u64,
    /// Whether an etcd backup with a missing or wrong checksum is accepted.
    pub skip_sum: bool,
}

/// A summary of the output file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Converted {
    /// The output is a Synod snapshot.
    Snapshot(Facts),
    /// The output is an etcd backup.
    Backup(BackupFacts),
}

/// Converts the file `from` to the file `into`, which appears only once it is verified and durable. `notes` receives a
/// message for each kind of data that is not converted.
pub fn convert(
    from: &Path,
    into: &Path,
    conversion: Conversion,
    notes: &mut Vec<String>,
    tell: &mut Tell<'_>,
) -> Result<Converted, ArchiveError> {
    let part = Part::of(into).canonicalize();
    if part.is_ok_and(|part| from.canonicalize().is_ok_and(|from| from == part)) {
        return Err(ArchiveError::WouldOverwriteInput {
            from: from.to_owned(),
            into: into.to_owned(),
        });
    }
    let bump = conversion.bump;
    match (is_snapshot(from)?, conversion.target) {
        (false, Target::Synod) => {
            let sum = if conversion.skip_sum {
                ChecksumMode::Skipped
            } else {
                ChecksumMode::Checked
            };
            from_etcd(from, into, bump, sum, notes, tell).map(Converted::Snapshot)
        }
        (true, Target::Etcd) => to_etcd(from, into, bump, notes, tell).map(Converted::Backup),
        (true, Target::Synod) if bump > 0 => raise(from, into, bump, tell).map(Converted::Snapshot),
        (true, Target::Synod) => Err(ArchiveError::AlreadySnapshot(from.to_owned())),
        (false, Target::Etcd) => Err(ArchiveError::NotSnapshot(from.to_owned())),
    }
}

/// Returns `progress` with its revision raised by `bump`.
pub(super) fn raised(progress: ApplyProgress, bump: u64) -> Result<ApplyProgress, ArchiveError> {
    let bump = rise(progress.revision.0, bump)?;
    Ok(progress.raised(bump).expect("the bump was checked"))
}

fn from_etcd(
    from: &Path,
    into: &Path,
    bump: u64,
    sum: ChecksumMode,
    notes: &mut Vec<String>,
    tell: &mut Tell<'_>,
) -> Result<Facts, ArchiveError> {
    let failed = |fault: EtcdBackupError| match fault {
        EtcdBackupError::Io(error) => disk(from, into, error),
        fault => ArchiveError::etcd_backup(from)(fault),
    };
    let (part, mut file) = Part::create(into)?;
    let backup = Backup::open(from, sum, &mut |read, all| tell("checking", read, all)).map_err(failed)?;
    let import = Import::gather(&backup, part.reserve(), bump, tell).map_err(failed)?;
    let mut encoder = Encoder::default();
    import
        .pieces(tell, &mut |piece| Ok(file.write_all(&encoder.piece(&piece.payload))?))
        .and_then(|()| Ok(file.write_all(&encoder.finish())?))
        .map_err(failed)?;
    part.sync(file)?;
    let facts = read(part.path(), &mut |_| Ok(()))?;
    part.keep()?;
    if import.alarms > 0 {
        notes.push(alarms(import.alarms));
    }
    if import.released > 0 {
        notes.push(format!(
            "{} keys refer to a lease that does not exist, and are converted without a lease",
            import.released
        ));
    }
    Ok(facts)
}

fn to_etcd(
    from: &Path,
    into: &Path,
    bump: u64,
    notes: &mut Vec<String>,
    tell: &mut Tell<'_>,
) -> Result<BackupFacts, ArchiveError> {
    let failed = |error: io::Error| disk(from, into, error);
    let (part, mut file) = Part::create(into)?;
    // The sorted rows and the output exist at the same time, and each is about as large as the source.
    part.require(length(from) + length(from) / 2)?;
    let mut exporter = Exporter::new(folder(into), MEMORY).keeping(part.reserve());
    let (_, header) = scan(from, &mut told(from, "reading", tell), &mut |key, value| {
        exporter.row(key, value)
    })?;
    let raised_alarms = exporter.alarms;
    let (laid, facts) = exporter.finish(raised(header.progress, bump)?).map_err(failed)?;
    part.require(laid.len())?;
    let mut counting = Counting {
        file: &mut file,
        written: 0,
        len: laid.len(),
        tell: &mut *tell,
    };
    laid.write(&mut counting).map_err(failed)?;
    part.sync(file)?;
    let checked = Backup::open(part.path(), ChecksumMode::Checked, &mut |read, all| tell("checking", read, all));
    checked.map_err(ArchiveError::etcd_backup(part.path()))?;
    part.keep()?;
    if raised_alarms > 0 {
        notes.push(alarms(raised_alarms));
    }
    Ok(facts)
}

/// Copies a snapshot and raises its revision.
fn raise(from: &Path, into: &Path, bump: u64, tell: &mut Tell<'_>) -> Result<Facts, ArchiveError> {
    let (part, mut file) = Part::create(into)?;
    part.require(length(from))?;
    let (facts, header) = scan(from, &mut told(from, "checking", tell), &mut |_, _| Ok(()))?;
    let progress = raised(header.progress, bump)?;
    let founding = BootstrapOptions {
        bump: progress.revision.0 - header.progress.revision.0,
        seal,
    };
    let (mut composer, mut encoder) = (SnapshotBuilder::new(&SnapshotHeader { progress, ..header }), Encoder::default());
    let mut write = |piece: Piece| {
        let written = file.write_all(&encoder.piece(&piece.payload));
        written.map_err(|error| TablesError::Engine {
            place: into.display().to_string(),
            verb: "written",
            reason: error.to_string(),
        })
    };
    let (again, _) = scan(from, &mut told(from, "writing", tell), &mut |key, value| {
        let row = founding.row(key, value)?;
        row.and_then(|value| composer.push(key, &value))
            .map_or(Ok(()), &mut write)
    })?;
    if again != facts {
        return Err(ArchiveError::ChangedWhileReading(from.to_owned()));
    }
    write(composer.finish())?;
    let end = file.write_all(&encoder.finish());
    end.map_err(|error| disk(from, into, error))?;
    part.sync(file)?;
    let facts = read(part.path(), &mut |_| Ok(()))?;
    part.keep()?;
    Ok(facts)
}

/// Returns a callback that reports the progress of reading a snapshot.
fn told<'t>(
    from: &Path,
    stage: &'static str,
    tell: &'t mut Tell<'_>,
) -> impl FnMut(&[u8]) -> Result<(), storage::snapshot::SnapshotError> + 't {
    let len = length(from);
    let mut bytes = 0;
    move |piece| {
        bytes += piece.len() as u64;
        tell(stage, bytes, len);
        Ok(())
    }
}

fn length(file: &Path) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

fn alarms(count: usize) -> String {
    format!("{count} alarms were active, and are not converted")
}

fn disk(from: &Path, into: &Path, cause: io::Error) -> ArchiveError {
    let from = from.to_owned();
    if cause.kind() == ErrorKind::StorageFull {
        let cause = Box::new(ArchiveError::write(into, cause));
        return ArchiveError::ConversionDiskFull { from, cause };
    }
    let into = into.to_owned();
    ArchiveError::ConversionIo { from, into, cause }
}

/// A writer that reports its progress.
struct Counting<'c, 't, W> {
    file: &'c mut W,
    written: u64,
    len: u64,
    tell: &'c mut Tell<'t>,
}

impl<W: Write> Write for Counting<'_, '_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.written += written as u64;
        (self.tell)("writing", self.written, self.len);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
