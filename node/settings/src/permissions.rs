//! Restricts the permissions of a node's files to their owner, and to a group if the administrator has allowed that.
//!
//! A data directory or a backup contains every key and all password hashes. With the usual umask, every account on the
//! machine can read new files. The node therefore restricts the permissions of its directory and of all files that it
//! creates.
//!
//! The group keeps its access in two cases that indicate a deliberate choice: the directory is accessible to its group
//! but not to others, or it has the setgid bit, as a volume with `fsGroup` does.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use rustix::fs::Mode;
use storage::{DirectoryStatus, Store};

const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
/// The setgid bit: new files in such a directory belong to its group.
const SETGID: u32 = 0o2000;

/// The node's files in a data directory.
const NODE_FILES: [&str; 11] = [
    "journal",
    "state",
    "state.damaged",
    "state.diverged",
    "incoming",
    "making",
    "state.condemned",
    "journal.condemned",
    "founded.toml",
    "join.toml",
    "restored.toml",
];

/// Restricts the permissions of the data directory `dir` and its content, skipping files that this user does not own.
/// Also sets the umask accordingly. Must be called before any other thread starts.
pub fn restrict(dir: &Path) {
    extend_umask(restrict_directory(dir));
}

/// Restricts the directory and its content, and returns the permission bits that new files must not have.
fn restrict_directory(dir: &Path) -> u32 {
    let Ok(metadata) = fs::metadata(dir) else {
        return forbidden_bits_at(dir);
    };
    let forbidden = if is_shared(&metadata) { OTHERS } else { GROUP | OTHERS };
    // Leave a directory with unrelated content unchanged. The node will refuse to use it anyway.
    if Store::try_directory_status(dir).is_ok_and(|status| status != DirectoryStatus::Strangers) {
        remove_bits(dir, &metadata, forbidden);
        for name in NODE_FILES {
            restrict_recursively(&dir.join(name), forbidden);
        }
    }
    forbidden
}

/// Sets the umask of this process to suit new files at `place`. Must be called before any other thread starts.
pub fn restrict_new_files(place: &Path) {
    extend_umask(forbidden_bits_at(place));
}

/// Creates or truncates a file that only its owner may read. If the directory is deliberately shared with its group,
/// the group may read the file too.
pub fn create(path: &Path) -> std::io::Result<File> {
    let forbidden = forbidden_bits_at(path);
    let mut options = File::options();
    let file = options.write(true).create(true).truncate(true).mode(0o666 & !forbidden);
    let file = file.open(path)?;
    remove_bits(path, &file.metadata()?, forbidden);
    Ok(file)
}

/// Creates a directory and its missing parents, with the same access as [`create`] gives to a file.
pub fn create_directories(path: &Path) -> std::io::Result<()> {
    let mode = 0o777 & !forbidden_bits_at(path);
    DirBuilder::new().recursive(true).mode(mode).create(path)
}

/// Returns the permission bits that a new file at `place` must not have.
fn forbidden_bits_at(place: &Path) -> u32 {
    let directory = place.ancestors().skip(1).find_map(|directory| {
        let here = directory == Path::new("");
        fs::metadata(if here { Path::new(".") } else { directory }).ok()
    });
    let to_the_group = |directory: Metadata| directory.mode() & SETGID != 0 && directory.mode() & GROUP != 0;
    if directory.is_some_and(to_the_group) {
        OTHERS
    } else {
        GROUP | OTHERS
    }
}

/// Returns whether the directory is deliberately shared with its group.
fn is_shared(directory: &Metadata) -> bool {
    let mode = directory.mode();
    mode & GROUP != 0 && (mode & OTHERS == 0 || mode & SETGID != 0)
}

/// Adds these permission bits to the umask of the process.
fn extend_umask(bits: u32) {
    let present = rustix::process::umask(Mode::from_raw_mode(bits));
    rustix::process::umask(present | Mode::from_raw_mode(bits));
}

fn restrict_recursively(path: &Path, forbidden: u32) {
    // Symbolic links are not followed, because they may point out of the data directory.
    let Ok(metadata) = fs::symlink_metadata(path) else {
        return;
    };
    if metadata.is_symlink() {
        return;
    }
    remove_bits(path, &metadata, forbidden);
    if metadata.is_dir() {
        for file in fs::read_dir(path).into_iter().flatten().flatten() {
            restrict_recursively(&file.path(), forbidden);
        }
    }
}

/// Removes permission bits. Failure is ignored, because a volume may belong to root while its content belongs to the
/// node.
fn remove_bits(path: &Path, metadata: &Metadata, bits: u32) {
    let mode = metadata.mode() & 0o7777;
    if mode & bits != 0 {
        let _ = fs::set_permissions(path, Permissions::from_mode(mode & !bits));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).expect("it is there").mode() & 0o7777
    }

    /// Creates a data directory with the given mode, whose content has the default modes.
    fn directory(bits: u32) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join("journal")).expect("made");
        fs::write(dir.path().join("journal/000001.log"), "x").expect("written");
        for (name, bits) in [("journal", 0o755), ("journal/000001.log", 0o644), ("", bits)] {
            fs::set_permissions(dir.path().join(name), Permissions::from_mode(bits)).expect("the test owns the file");
        }
        dir
    }

    /// Does not test the umask, because changing it would affect the whole test process.
    #[test]
    fn access_for_all_is_removed_and_access_for_a_group_stays() {
        for (before, after, log) in [
            (0o755, 0o700, 0o600),
            (0o777, 0o700, 0o600),
            (0o700, 0o700, 0o600),
            (0o750, 0o750, 0o640),
            (0o2775, 0o2770, 0o640),
        ] {
            let dir = directory(before);
            restrict_directory(dir.path());
            let found = (mode(dir.path()), mode(&dir.path().join("journal/000001.log")));
            assert_eq!(found, (after, log), "{before:o}");
        }
        let strange = tempfile::tempdir().expect("a directory");
        fs::write(strange.path().join("letter"), "x").expect("written");
        fs::set_permissions(strange.path(), Permissions::from_mode(0o755)).expect("the test owns the file");
        restrict_directory(strange.path());
        assert_eq!(mode(strange.path()), 0o755, "it is not a data directory");
    }

    #[test]
    fn a_new_file_is_private_unless_its_directory_is_setgid() {
        for (directory, file) in [(0o755, 0o600), (0o750, 0o600), (0o2770, 0o640)] {
            let dir = tempfile::tempdir().expect("a directory");
            fs::set_permissions(dir.path(), Permissions::from_mode(directory)).expect("the test owns the file");
            let path = dir.path().join("backup");
            fs::write(&path, "an earlier one").expect("written");
            fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("the test owns the file");
            create(&path).expect("a writable directory");
            assert_eq!(mode(&path), file, "{directory:o}");
            assert_eq!(fs::read(&path).ok(), Some(Vec::new()));
        }
    }
}
