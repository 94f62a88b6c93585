//! Writes sorted rows to SST files, which tables can ingest.

use std::path::{Path, PathBuf};

use rocksdb::{Error, Options, SstFileWriter};

use crate::step::{CrashPoint, reached};

/// The size after which a new file is started.
const MAX_SST_BYTES: u64 = 64 << 20;

/// A sequence of files with ascending keys.
pub(super) struct SstFiles<'o> {
    options: &'o Options,
    /// The path of the files without their number and extension.
    stem: PathBuf,
    pub(super) paths: Vec<PathBuf>,
    writer: Option<SstFileWriter<'o>>,
}

impl<'o> SstFiles<'o> {
    pub(super) fn new(options: &'o Options, dir: &Path, name: &str) -> SstFiles<'o> {
        SstFiles {
            options,
            stem: dir.join(name),
            paths: Vec::new(),
            writer: None,
        }
    }

    /// Adds the next row.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if self
            .writer
            .as_ref()
            .is_some_and(|writer| writer.file_size() >= MAX_SST_BYTES)
        {
            self.finish_file()?;
        }
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => {
                let path = self.stem.with_extension(format!("{:06}.sst", self.paths.len()));
                let writer = SstFileWriter::create(self.options);
                writer.open(&path)?;
                self.paths.push(path);
                self.writer.insert(writer)
            }
        };
        writer.put(key, value)
    }

    /// Completes the current file, if there is one.
    pub(super) fn finish_file(&mut self) -> Result<(), Error> {
        if let Some(mut writer) = self.writer.take() {
            writer.finish()?;
            reached(CrashPoint::RowsWritten);
        }
        Ok(())
    }
}
