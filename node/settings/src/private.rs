//! Permissions of a node's files: readable for the owner, and for a group if the operator has allowed it.
//!
//! A data folder and a backup hold every key and the hashes of all passwords. By default, every account of the machine can read new files.
//! So the node restricts the permissions of its folder and of all files that it creates.
//!
//! A folder that is open to its group but not to others was configured so, and so was one that gives new files to its group, such as a
//! volume with `fsGroup`. There the group keeps its access.

use std::fs::{self, File, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use rustix::fs::Mode;
use storage::{Content, Store};

const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
/// New files in a folder belong to its group.
const TO_THE_GROUP: u32 = 0o2000;

/// The node's files in a data folder.
const OWN: [&str; 10] = [
    "journal",
    "state",
    "state.damaged",
    "incoming",
    "making",
    "state.condemned",
    "journal.condemned",
    "founded.toml",
    "join.toml",
    "restored.toml",
];

/// Restricts the permissions of the data folder `dir` and its content, as far as they belong to this user, and of all new files of this
/// process. Must be called before there are other threads.
pub fn close(dir: &Path) {
    withhold(close_folder(dir));
}

/// Returns the permission bits that new files there will not have.
fn close_folder(dir: &Path) -> u32 {
    let Ok(metadata) = fs::metadata(dir) else {
        return closed_at(dir);
    };
    let closed = if is_shared(&metadata) { OTHERS } else { GROUP | OTHERS };
    // A folder with other content will be refused, so its permissions must not change.
    if Store::found(dir) != Content::Strangers {
        take_away(dir, &metadata, closed);
        for name in OWN {
            close_all(&dir.join(name), closed);
        }
    }
    closed
}

/// Restricts the permissions of all new files of this process, at `place` or elsewhere. Must be called before there are other threads.
pub fn close_new(place: &Path) {
    withhold(closed_at(place));
}

/// Creates or truncates a file that only its owner may read, and its group if the folder allows it.
///
/// # Errors
/// The system's error.
pub fn create(path: &Path) -> std::io::Result<File> {
    let closed = closed_at(path);
    let mut options = File::options();
    let file = options.write(true).create(true).truncate(true).mode(0o666 & !closed);
    let file = file.open(path)?;
    take_away(path, &file.metadata()?, closed);
    Ok(file)
}

/// The permission bits that a new file at `place` must not have.
fn closed_at(place: &Path) -> u32 {
    let folder = place.ancestors().skip(1).find_map(|folder| {
        let here = folder == Path::new("");
        fs::metadata(if here { Path::new(".") } else { folder }).ok()
    });
    let to_the_group = |folder: Metadata| folder.mode() & TO_THE_GROUP != 0 && folder.mode() & GROUP != 0;
    if folder.is_some_and(to_the_group) {
        OTHERS
    } else {
        GROUP | OTHERS
    }
}

/// Whether the folder is configured for access by its group.
fn is_shared(folder: &Metadata) -> bool {
    let mode = folder.mode();
    mode & GROUP != 0 && (mode & OTHERS == 0 || mode & TO_THE_GROUP != 0)
}

/// New files of this process will not have these permissions.
fn withhold(rights: u32) {
    let present = rustix::process::umask(Mode::from_raw_mode(rights));
    rustix::process::umask(present | Mode::from_raw_mode(rights));
}

fn close_all(path: &Path, closed: u32) {
    // A link may point out of the node's folder.
    let Ok(metadata) = fs::symlink_metadata(path) else {
        return;
    };
    if metadata.is_symlink() {
        return;
    }
    take_away(path, &metadata, closed);
    if metadata.is_dir() {
        for file in fs::read_dir(path).into_iter().flatten().flatten() {
            close_all(&file.path(), closed);
        }
    }
}

/// Removes permissions, if this user may do that: a volume may belong to root, and its content to the node.
fn take_away(path: &Path, metadata: &Metadata, rights: u32) {
    let mode = metadata.mode() & 0o7777;
    if mode & rights != 0 {
        let _ = fs::set_permissions(path, Permissions::from_mode(mode & !rights));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).expect("it is there").mode() & 0o7777
    }

    /// A data folder with these permissions, and default ones for its content.
    fn folder(rights: u32) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a folder");
        fs::create_dir(dir.path().join("journal")).expect("made");
        fs::write(dir.path().join("journal/000001.log"), "x").expect("written");
        for (name, rights) in [("journal", 0o755), ("journal/000001.log", 0o644), ("", rights)] {
            fs::set_permissions(dir.path().join(name), Permissions::from_mode(rights)).expect("it is mine");
        }
        dir
    }

    /// Without the umask, which would affect the whole process.
    #[test]
    fn access_for_all_is_removed_and_access_for_a_group_stays() {
        for (before, after, log) in [
            (0o755, 0o700, 0o600),
            (0o777, 0o700, 0o600),
            (0o700, 0o700, 0o600),
            (0o750, 0o750, 0o640),
            (0o2775, 0o2770, 0o640),
        ] {
            let dir = folder(before);
            close_folder(dir.path());
            let found = (mode(dir.path()), mode(&dir.path().join("journal/000001.log")));
            assert_eq!(found, (after, log), "{before:o}");
        }
        let strange = tempfile::tempdir().expect("a folder");
        fs::write(strange.path().join("letter"), "x").expect("written");
        fs::set_permissions(strange.path(), Permissions::from_mode(0o755)).expect("it is mine");
        close_folder(strange.path());
        assert_eq!(mode(strange.path()), 0o755, "it is no node's");
    }

    #[test]
    fn a_new_file_is_closed_unless_its_folder_is_a_groups() {
        for (folder, file) in [(0o755, 0o600), (0o750, 0o600), (0o2770, 0o640)] {
            let dir = tempfile::tempdir().expect("a folder");
            fs::set_permissions(dir.path(), Permissions::from_mode(folder)).expect("it is mine");
            let path = dir.path().join("backup");
            fs::write(&path, "an earlier one").expect("written");
            fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("it is mine");
            create(&path).expect("a writable folder");
            assert_eq!(mode(&path), file, "{folder:o}");
            assert_eq!(fs::read(&path).ok(), Some(Vec::new()));
        }
    }
}
