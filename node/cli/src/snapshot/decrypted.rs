//! Reads an encrypted backup file through a temporary plaintext copy, because a restore reads its file several times.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result};
use backup::encryption::{DecryptError, PREFIX_BYTES, decrypt, is_encrypted};

use crate::encryption::IdentityFlags;
use crate::work_directory::work_directory;

/// Calls `read` with `path`, or with a decrypted copy if the file is encrypted.
pub(super) fn with_plaintext<T>(
    path: &Path,
    flags: &IdentityFlags,
    read: impl FnOnce(&Path) -> Result<T>,
) -> Result<T> {
    let mut start = Vec::new();
    let mut read_start = || File::open(path)?.take(PREFIX_BYTES).read_to_end(&mut start);
    // `read` explains what is wrong with a file that cannot be read.
    if !path.is_file() || read_start().is_err() || !is_encrypted(&start) {
        return read(path);
    }
    let (identities, dir) = (flags.load()?, work_directory(None)?);
    let copy = dir.path().join("decrypted");
    let write_copy = || -> Result<()> {
        let file = File::open(path)?;
        let mut plaintext = decrypt(&file, identities)?;
        settings::reserve::for_directory(dir.path()).check(file.metadata()?.len())?;
        std::io::copy(&mut plaintext, &mut settings::permissions::create(&copy)?).map_err(DecryptError::from)?;
        Ok(())
    };
    write_copy().with_context(|| format!("cannot decrypt {}", path.display()))?;
    read(&copy).with_context(|| path.display().to_string())
}
