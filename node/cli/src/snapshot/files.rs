//! Reads and saves backup files for other commands than `synod snapshot`.

use std::path::{Path, PathBuf};

use admin_api::BACKUP_PATH;
use anyhow::Result;
use backup::BackupSummary;
use client::admin_http::{self, AdminCredentials};
use settings::recipients::Recipients;

use super::bucket::{LocalCopy, parse_url};
use super::decrypted::with_plaintext;
use super::download::{Destination, Origin, try_endpoints};
use super::save::READ_TIMEOUT;
use super::{PickBackup, resolve_with};
use crate::bucket_flags::BucketFlags;

/// Calls `read` with a local plaintext of the backup at a path or URL, or of the one that `pick` chooses in that
/// directory. The second argument is the path or URL of that very backup.
pub(crate) fn with_backup<T>(
    path: &Path,
    flags: &BucketFlags,
    pick: PickBackup,
    read: impl FnOnce(&Path, PathBuf) -> T,
) -> Result<T> {
    let Some(url) = parse_url(path)? else {
        let file = resolve_with(path, pick)?;
        return with_plaintext(&file, &flags.identities, |plain| Ok(read(plain, file.clone())));
    };
    let copy = LocalCopy::download(&url, flags, pick)?;
    let name = copy.path.file_name().filter(|name| path.file_name() != Some(name));
    let exact = name.map_or_else(|| path.to_owned(), |name| path.join(name));
    with_plaintext(&copy.path, &flags.identities, |plain| Ok(read(plain, exact)))
}

/// Saves a keyspace as a new file, from the first of its admin endpoints that has a quorum.
pub(crate) fn save_keyspace(
    endpoints: &[String],
    credentials: &AdminCredentials,
    file: &Path,
    recipients: &Recipients,
) -> Result<BackupSummary> {
    let destination = Destination::File(file.to_owned());
    let saved = try_endpoints(endpoints, &destination, recipients, |endpoint, download| {
        admin_http::download(endpoint, BACKUP_PATH, credentials, READ_TIMEOUT, |_, bytes| {
            Ok(download.writer(Origin::Current(None))?.write(bytes)?)
        })
    });
    Ok(saved?.summary)
}
