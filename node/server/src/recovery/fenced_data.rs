//! Lists and deletes the data that this node has set aside when it was [fenced](super::fenced).

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use control::recovery::RecoveryRecord;
use control::verdict::FencedData;
use settings::keyspace::{KEYSPACES_DIR, KeyspaceRecord};
use storage::Store;
use storage::files::optional;

use crate::recovery_state::load_json;

/// The number of hexadecimal digits in the ID of a recovery.
const ID_DIGITS: usize = 16;

/// Describes the fenced data in a data directory.
pub(super) fn list(data_dir: &Path) -> io::Result<FencedData> {
    let mut data = FencedData::default();
    for (name, dir) in find_directories(data_dir)? {
        let record: Option<RecoveryRecord> = load_json(&dir, RecoveryRecord::FILE_NAME).ok().flatten();
        let own: Option<RecoveryRecord> = load_json(&dir, RecoveryRecord::OWN_FILE_NAME).ok().flatten();
        data.may_have_lost_writes |= record.as_ref().is_none_or(|record| {
            let is_later = |id| own.as_ref().is_none_or(|own| !own.generation.contains(id));
            record.lossy.iter().any(is_later) || record.logs.values().any(|log| log.verdict.risk().is_some())
        });
        for replica in entries(&dir.join(KEYSPACES_DIR))?.iter().filter(|path| path.is_dir()) {
            let number = replica.file_name().and_then(|name| name.to_str()?.parse().ok());
            let keyspace = number.and_then(|number| KeyspaceRecord::find(&dir, number));
            // A keyspace that the recovery has no verdict for may have been purged because this was its last replica.
            let mut judged = record.iter().flat_map(|record| record.logs.values());
            data.may_have_lost_writes |= keyspace.as_ref().is_none_or(|keyspace| {
                !judged.any(|log| (log.keyspace.number, &*log.keyspace.name) == (keyspace.number(), keyspace.name()))
            });
            match keyspace {
                Some(keyspace) => _ = data.keyspaces.insert(keyspace.name().to_owned()),
                None => data.has_unknown_keyspaces = true,
            }
        }
        data.bytes += Store::directory_bytes(&dir)?;
        data.directories.insert(name);
    }
    Ok(data)
}

/// Durably deletes the fenced directories with these names. After an error, [`list`] still finds what is left.
pub(super) fn delete(data_dir: &Path, names: &BTreeSet<String>) -> io::Result<()> {
    for (_, dir) in find_directories(data_dir)?
        .iter()
        .filter(|(name, _)| names.contains(name))
    {
        Store::delete_data(dir, RecoveryRecord::FILE_NAME)?;
    }
    Ok(())
}

/// Returns the fenced directories, even renamed ones, but no others that an administrator has put beside them.
fn find_directories(data_dir: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut found = Vec::new();
    for dir in entries(&data_dir.join(Store::FENCED_DIR))?
        .into_iter()
        .filter(|path| path.is_dir())
    {
        let name = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let id = name.trim_end_matches("-again");
        let has_id = id.len() == ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit());
        if dir.join(RecoveryRecord::FILE_NAME).exists() || (has_id && Store::directory_bytes(&dir)? > 0) {
            found.push((name, dir));
        }
    }
    Ok(found)
}

fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = optional(fs::read_dir(dir))?.into_iter().flatten();
    entries.map(|entry| Ok(entry?.path())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_copy_is_listed_and_deleted_and_other_directories_stay() {
        let data_dir = tempfile::tempdir().unwrap();
        let fenced = data_dir.path().join(Store::FENCED_DIR);
        for dir in [
            "0123456789abcdef-again/keyspaces/1",
            "0123456789abcdef-export",
            "../state",
        ] {
            fs::create_dir_all(fenced.join(dir)).unwrap();
            fs::write(fenced.join(dir).join("file"), "data").unwrap();
        }
        fs::create_dir(fenced.join("0123456789abcdef-again/keyspaces/1/lost+found")).unwrap();
        let data = list(data_dir.path()).unwrap();
        assert_eq!(
            (data.bytes, data.has_unknown_keyspaces, data.may_have_lost_writes),
            (4, true, true)
        );
        let others = ["0123456789abcdef-export", "../state"].map(str::to_owned);
        delete(
            data_dir.path(),
            &data.directories.into_iter().chain(others.clone()).collect(),
        )
        .unwrap();
        assert_eq!(list(data_dir.path()).unwrap(), FencedData::default());
        assert!(others.iter().all(|dir| fenced.join(dir).join("file").exists()));
    }
}
