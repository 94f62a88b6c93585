//! Writes the snapshot that a node sends to a file, whose name may depend on what the node says about the snapshot.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow};
use backup::{BackupDirectory, BackupFileError, BackupSummary, BackupWriter, StoreId};
use settings::recipients::Recipients;
use time::OffsetDateTime;

/// Where a backup is written.
pub(super) enum Destination {
    File(PathBuf),
    Directory(BackupDirectory),
}

/// What is known about a snapshot before its first byte.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    /// A quorum has confirmed the state. The node may have named its store.
    Current(Option<StoreId>),
    /// It is the local state of a node.
    Stale,
}

/// A verified and durable backup file.
pub(super) struct SavedBackup {
    pub(super) file: PathBuf,
    pub(super) summary: BackupSummary,
    pub(super) origin: Origin,
    pub(super) endpoint: String,
}

/// A function that downloads a backup.
pub(super) type FetchBackup<'f> = dyn Fn(&Destination) -> Result<SavedBackup> + 'f;

/// A download from one endpoint. Its file appears only if [`Download::finish`] succeeds.
pub(super) struct Download<'d> {
    endpoint: &'d str,
    destination: &'d Destination,
    recipients: &'d Recipients,
    begun: Option<(BackupWriter, PathBuf, Origin)>,
}

impl Download<'_> {
    /// Returns the writer of the file, which the first call creates.
    pub(super) fn writer(&mut self, origin: Origin) -> Result<&mut BackupWriter, BackupFileError> {
        let begun = match self.begun.take() {
            Some(begun) => begun,
            None => {
                let file = self.destination.path_for(origin)?;
                (BackupWriter::create(&file, self.recipients)?, file, origin)
            }
        };
        Ok(&mut self.begun.insert(begun).0)
    }

    fn finish(self) -> Result<SavedBackup> {
        let endpoint = self.endpoint.to_owned();
        let (writer, file, origin) = self.begun.with_context(|| format!("{endpoint} sent no snapshot"))?;
        Ok(SavedBackup {
            file,
            summary: writer.commit()?,
            origin,
            endpoint,
        })
    }
}

impl Destination {
    fn path_for(&self, origin: Origin) -> Result<PathBuf, BackupFileError> {
        let now = OffsetDateTime::now_utc();
        match (self, origin) {
            (Destination::File(file), _) => Ok(file.clone()),
            (Destination::Directory(backups), Origin::Current(store)) => backups.next_path(now, store),
            (Destination::Directory(backups), Origin::Stale) => Ok(backups.stale_path(now)),
        }
    }
}

/// Saves from the first endpoint that works. Stops at an error that would recur with every endpoint.
pub(super) fn try_endpoints(
    endpoints: &[String],
    destination: &Destination,
    recipients: &Recipients,
    receive: impl Fn(&str, &mut Download<'_>) -> Result<()>,
) -> Result<SavedBackup> {
    if let Destination::File(file) = destination {
        // A bad path is reported before any node is asked.
        drop(BackupWriter::create(file, recipients)?);
    }

    let mut reasons = Vec::new();
    for endpoint in endpoints {
        let mut download = Download {
            endpoint,
            destination,
            recipients,
            begun: None,
        };
        let error = match receive(endpoint, &mut download).and_then(|()| download.finish()) {
            Ok(saved) => return Ok(saved),
            Err(error) if is_output_error(&error) => return Err(error),
            Err(error) => error,
        };
        reasons.push(match error.downcast_ref() {
            Some(BackupFileError::InvalidSnapshot { cause, .. }) => {
                format!("{endpoint} sent an invalid snapshot: {cause}")
            }
            _ => format!("{error:#}"),
        });
    }
    Err(anyhow!(reasons.join("; ")))
}

/// Returns whether the output file alone causes an error. A full disk does not count, because the required space
/// depends on the endpoint's estimate.
pub(super) fn is_output_error(error: &anyhow::Error) -> bool {
    use BackupFileError::{AlreadyExists, Io, StdoutUnsupported};
    matches!(
        error.downcast_ref(),
        Some(AlreadyExists(_) | Io { .. } | StdoutUnsupported)
    )
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn an_error_of_the_output_file_is_reported_once_and_that_of_an_endpoint_for_each() {
        let directory = tempfile::tempdir().expect("a directory");
        let count = |file: &Path, words: &str| {
            let (endpoints, file) = (["a", "b"].map(str::to_owned), Destination::File(file.to_owned()));
            let saved = try_endpoints(&endpoints, &file, &Recipients::default(), |_, download| {
                Ok(download
                    .writer(Origin::Stale)?
                    .write(b"this is not a snapshot of any version")?)
            });
            let error = saved.err().expect("nothing valid to save");
            format!("{error:#}").matches(words).count()
        };
        assert_eq!(count(directory.path(), "exists already"), 1);
        assert_eq!(count(&directory.path().join("missing/new.snap"), "new.snap"), 1);
        assert_eq!(count(Path::new("-"), "standard output"), 1);
        assert_eq!(count(&directory.path().join("new.snap"), "invalid snapshot"), 2);
    }
}
