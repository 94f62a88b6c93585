//! Saves a member's state to a file.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use bytes::Bytes;
use crc32c::Crc32cWriter;
use settings::recipients::Recipients;
use storage::machine::LiveKeyCount;

use super::BackupFileError;
use super::decoder::{DecodeError, Decoder};
use super::encryption::Encryptor;
use super::file::{BackupSummary, facts};
use super::partial_file::{PartialFile, PartialFileWriter};

/// Saves a snapshot from any source. `fetch` downloads the snapshot, and passes its bytes to the callback that it
/// receives.
pub fn save_from<E: From<BackupFileError>>(
    path: &Path,
    fetch: impl FnOnce(&mut dyn FnMut(&[u8]) -> Result<(), E>) -> Result<(), E>,
) -> Result<BackupSummary, E> {
    let mut writer = BackupWriter::create(path, &Recipients::default())?;
    fetch(&mut |bytes| Ok(writer.write(bytes)?))?;
    Ok(writer.commit()?)
}

/// Verifies a snapshot on its way to a file, because an encrypted file cannot be decoded afterwards.
pub struct BackupWriter {
    part: PartialFile,
    file: Crc32cWriter<BufWriter<PartialFileWriter>>,
    decoder: Decoder,
    keys: LiveKeyCount,
    bytes: u64,
    encryptor: Encryptor,
}

impl BackupWriter {
    /// Starts a backup file, which is encrypted if there are recipients. No plaintext then reaches the disk.
    pub fn create(path: &Path, recipients: &Recipients) -> Result<BackupWriter, BackupFileError> {
        let (part, file) = PartialFile::create(path)?;
        Ok(BackupWriter {
            part,
            file: Crc32cWriter::new(file),
            decoder: Decoder::default(),
            keys: LiveKeyCount::default(),
            bytes: 0,
            encryptor: Encryptor::new(recipients),
        })
    }

    /// Fails unless the disk has space for this many more bytes.
    pub fn require_space(&self, bytes: u64) -> Result<(), BackupFileError> {
        self.part.require_space(bytes)
    }

    /// Verifies and appends the next bytes of the snapshot.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), BackupFileError> {
        let mut count = |key: &[u8], value: &[u8]| {
            self.keys.row(key, value);
            Ok(())
        };
        self.decoder
            .feed(bytes, &mut |_| Ok(()), &mut count)
            .map_err(invalid(self.part.path()))?;
        self.bytes += bytes.len() as u64;
        let stored = self.encryptor.update(Bytes::copy_from_slice(bytes));
        self.file
            .write_all(&stored)
            .map_err(|error| self.part.write_error(error))
    }

    /// Verifies the whole file, and makes it durable under its final name.
    pub fn commit(self) -> Result<BackupSummary, BackupFileError> {
        let BackupWriter { part, mut file, .. } = self;
        let summary = self.decoder.finish().map_err(invalid(part.path()))?;
        file.write_all(&self.encryptor.finish())
            .map_err(|error| part.write_error(error))?;
        let checksum = file.crc32c();
        part.sync(file.into_inner())?;
        read_back(part.path(), checksum).map_err(BackupFileError::io(part.path()))?;
        part.commit()?;
        Ok(facts(&summary, self.keys.keys(), self.bytes))
    }
}

fn read_back(path: &Path, checksum: u32) -> io::Result<()> {
    let mut stored = Crc32cWriter::new(io::sink());
    io::copy(&mut File::open(path)?, &mut stored)?;
    if stored.crc32c() != checksum {
        return Err(io::Error::other(
            "the file differs from what was written to it: check the disk",
        ));
    }
    Ok(())
}

fn invalid(path: &Path) -> impl Fn(DecodeError) -> BackupFileError {
    move |cause| BackupFileError::InvalidSnapshot {
        path: path.to_owned(),
        cause,
    }
}
