//! The directory entries, with an undo log of the changes since the last sync.
//!
//! Directories behave as in a journalling file system. All changes to directory entries form one sequence, and syncing
//! a directory makes that sequence durable up to the directory's last change. Syncing a *file* makes its content
//! durable but not its directory entry, because POSIX guarantees no more than that.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};

/// The inode number of a file or directory.
pub(crate) type InodeNumber = u64;

/// The inode number of the root directory.
pub(crate) const ROOT: InodeNumber = 1;

/// All directories.
#[derive(Debug)]
pub(crate) struct Namespace {
    directories: BTreeMap<InodeNumber, BTreeMap<OsString, InodeNumber>>,
    unsynced: Vec<Vec<NameUndo>>,
}

/// The undo record of one directory entry.
#[derive(Debug)]
struct NameUndo {
    directory: InodeNumber,
    name: OsString,
    before: Option<InodeNumber>,
}

impl Namespace {
    pub(crate) fn new() -> Namespace {
        Namespace {
            directories: BTreeMap::from([(ROOT, BTreeMap::new())]),
            unsynced: Vec::new(),
        }
    }

    pub(crate) fn find(&self, directory: InodeNumber, name: &OsStr) -> Option<InodeNumber> {
        self.directories.get(&directory)?.get(name).copied()
    }

    pub(crate) fn list(&self, directory: InodeNumber) -> Option<&BTreeMap<OsString, InodeNumber>> {
        self.directories.get(&directory)
    }

    /// Returns the number of hard links to a file.
    pub(crate) fn count(&self, number: InodeNumber) -> usize {
        let named = self.directories.values().flat_map(BTreeMap::values);
        named.filter(|named| **named == number).count()
    }

    /// Returns the number of unsynced changes to directory entries.
    pub(crate) fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    /// Creates an empty directory that is not yet linked from any parent.
    pub(crate) fn add_directory(&mut self, directory: InodeNumber) {
        self.directories.insert(directory, BTreeMap::new());
    }

    /// Changes several directory entries atomically. `None` removes an entry.
    pub(crate) fn set(&mut self, changes: &[(InodeNumber, &OsStr, Option<InodeNumber>)]) {
        let mut entries = Vec::new();
        for (directory, name, after) in changes {
            entries.push(NameUndo {
                directory: *directory,
                name: (*name).to_owned(),
                before: self.find(*directory, name),
            });
            self.put(*directory, name, *after);
        }
        self.unsynced.push(entries);
    }

    /// Syncs a directory. This makes its last change durable, together with all earlier changes in any directory.
    pub(crate) fn sync(&mut self, directory: InodeNumber) {
        let touches = |entries: &Vec<NameUndo>| entries.iter().any(|entry| entry.directory == directory);
        let durable = self.unsynced.iter().rposition(touches).map_or(0, |last| last + 1);
        self.unsynced.drain(..durable);
    }

    /// Simulates a crash in which only the first `kept` unsynced changes survive.
    pub(crate) fn forget(&mut self, kept: usize) {
        while self.unsynced.len() > kept {
            let entries = self.unsynced.pop().unwrap_or_default();
            for entry in entries.into_iter().rev() {
                self.put(entry.directory, &entry.name, entry.before);
            }
        }
        self.unsynced.clear();
    }

    /// Returns the inodes that a directory entry refers to now, or could refer to again after a crash.
    pub(crate) fn reachable(&self) -> BTreeSet<InodeNumber> {
        let named = self
            .directories
            .values()
            .flat_map(|directory| directory.values().copied());
        let undone = self.unsynced.iter().flatten().filter_map(|entry| entry.before);
        named.chain(undone).chain([ROOT]).collect()
    }

    /// Drops the directories that are not in `reachable`.
    pub(crate) fn retain(&mut self, reachable: &BTreeSet<InodeNumber>) {
        self.directories.retain(|directory, _| reachable.contains(directory));
    }

    fn put(&mut self, directory: InodeNumber, name: &OsStr, number: Option<InodeNumber>) {
        if let Some(names) = self.directories.get_mut(&directory) {
            match number {
                Some(number) => names.insert(name.to_owned(), number),
                None => names.remove(name),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> &OsStr {
        OsStr::new(text)
    }

    #[test]
    fn a_name_that_was_not_synced_is_gone_after_a_crash() {
        let mut names = Namespace::new();
        names.set(&[(ROOT, name("a"), Some(2))]);
        names.sync(ROOT);
        names.set(&[(ROOT, name("b"), Some(3))]);
        names.set(&[(ROOT, name("a"), None)]);
        assert_eq!(names.reachable(), BTreeSet::from([ROOT, 2, 3]));
        names.forget(0);
        assert_eq!(
            (names.find(ROOT, name("a")), names.find(ROOT, name("b"))),
            (Some(2), None)
        );
    }

    #[test]
    fn a_rename_is_atomic() {
        let mut names = Namespace::new();
        names.set(&[(ROOT, name("old"), Some(2))]);
        names.set(&[(ROOT, name("CURRENT"), Some(3))]);
        names.sync(ROOT);
        let rename = [(ROOT, name("old"), None), (ROOT, name("CURRENT"), Some(2))];
        names.set(&rename);
        names.forget(0);
        assert_eq!(
            (names.find(ROOT, name("old")), names.find(ROOT, name("CURRENT"))),
            (Some(2), Some(3))
        );
        names.set(&rename);
        names.forget(1);
        assert_eq!(
            (names.find(ROOT, name("old")), names.find(ROOT, name("CURRENT"))),
            (None, Some(2))
        );
    }

    #[test]
    fn syncing_a_directory_makes_only_earlier_changes_durable() {
        let mut names = Namespace::new();
        names.add_directory(2);
        names.set(&[(ROOT, name("directory"), Some(2))]);
        names.set(&[(2, name("x"), Some(3))]);
        names.set(&[(ROOT, name("y"), Some(4))]);
        names.sync(2);
        names.forget(0);
        assert_eq!(names.find(ROOT, name("directory")), Some(2));
        assert_eq!((names.find(2, name("x")), names.find(ROOT, name("y"))), (Some(3), None));
    }
}
