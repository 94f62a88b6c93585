//! The in-memory disk: its files and directories, its capacity, and the effect of a crash.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::time::SystemTime;

use crate::faults::{FaultEffect, FaultInjector};
use crate::file::{File, SurvivingWrites, WriteOutcome};
use crate::names::{InodeNumber, Namespace, ROOT};
use crate::random::Random;

/// Error numbers of Linux.
pub(crate) const ENOENT: i32 = 2;
pub(crate) const EEXIST: i32 = 17;
pub(crate) const ENOTDIR: i32 = 20;
pub(crate) const EISDIR: i32 = 21;
pub(crate) const ENOSPC: i32 = 28;
pub(crate) const ENOTEMPTY: i32 = 39;

/// The result of an operation, with an error number on failure.
pub(crate) type FsResult<T> = Result<T, i32>;

/// A file or a directory.
pub(crate) struct Inode {
    /// The content of a file, or `None` for a directory.
    pub(crate) file: Option<File>,
    pub(crate) mode: u16,
    pub(crate) changed: SystemTime,
    /// The path at creation or at the last rename, against which fault rules are matched.
    path: String,
    open: u32,
}

/// The whole disk.
pub(crate) struct Disk {
    nodes: BTreeMap<InodeNumber, Inode>,
    names: Namespace,
    next: InodeNumber,
    /// The capacity in bytes.
    space: u64,
    pub(crate) faults: FaultInjector,
}

/// Which unsynced data a crash loses.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum CrashMode {
    /// All unsynced data is lost.
    Everything,
    /// Each file keeps a random prefix of its unsynced writes, and the next write may be torn. A random prefix of the
    /// unsynced directory changes survives. The field is the random seed.
    Tail(u64),
    /// A random subset of the unsynced pages survives, and a random prefix of the unsynced directory changes. The field
    /// is the random seed.
    Scattered(u64),
}

/// Counts of the unsynced data that a crash lost.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CrashLosses {
    pub(crate) writes: usize,
    pub(crate) torn: usize,
    pub(crate) bytes: usize,
    pub(crate) names: usize,
}

impl Disk {
    pub(crate) fn new(space: u64) -> Disk {
        let mut disk = Disk {
            nodes: BTreeMap::new(),
            names: Namespace::new(),
            next: ROOT,
            space,
            faults: FaultInjector::default(),
        };
        disk.add_node(None, 0o755, String::new());
        disk
    }

    pub(crate) fn node(&self, number: InodeNumber) -> FsResult<&Inode> {
        self.nodes.get(&number).ok_or(ENOENT)
    }

    pub(crate) fn find(&self, directory: InodeNumber, name: &OsStr) -> FsResult<InodeNumber> {
        self.names.find(directory, name).ok_or(ENOENT)
    }

    pub(crate) fn list(&self, directory: InodeNumber) -> FsResult<Vec<(InodeNumber, bool, &OsStr)>> {
        let names = self.names.list(directory).ok_or(ENOTDIR)?;
        let is_directory = |number| self.nodes.get(number).is_none_or(|node| node.file.is_none());
        Ok(names
            .iter()
            .map(|(name, number)| (*number, is_directory(number), name.as_os_str()))
            .collect())
    }

    pub(crate) fn path(&self, number: InodeNumber) -> String {
        self.nodes.get(&number).map_or(String::new(), |node| node.path.clone())
    }

    /// Returns the path of a directory entry, for matching fault rules.
    pub(crate) fn path_of(&self, directory: InodeNumber, name: &OsStr) -> String {
        let parent = self.path(directory);
        let slash = if parent.is_empty() { "" } else { "/" };
        format!("{parent}{slash}{}", name.to_string_lossy())
    }

    /// Looks up a file or directory by its path relative to the mount point.
    pub(crate) fn by_path(&self, path: &str) -> Option<InodeNumber> {
        path.split('/')
            .filter(|part| !part.is_empty())
            .try_fold(ROOT, |directory, name| self.names.find(directory, OsStr::new(name)))
    }

    /// Returns the size of all files.
    pub(crate) fn used(&self) -> u64 {
        self.nodes
            .values()
            .filter_map(|node| node.file.as_ref())
            .map(|file| file.size() as u64)
            .sum()
    }

    pub(crate) fn space(&self) -> u64 {
        self.space
    }

    pub(crate) fn set_space(&mut self, bytes: u64) {
        self.space = bytes;
    }

    pub(crate) fn make(
        &mut self,
        directory: InodeNumber,
        name: &OsStr,
        mode: u16,
        is_directory: bool,
    ) -> FsResult<InodeNumber> {
        if self.find(directory, name).is_ok() {
            return Err(EEXIST);
        }
        if self.used() >= self.space {
            return Err(ENOSPC);
        }
        let path = self.path_of(directory, name);
        let number = self.add_node((!is_directory).then(File::default), mode, path);
        if is_directory {
            self.names.add_directory(number);
        }
        self.names.set(&[(directory, name, Some(number))]);
        Ok(number)
    }

    /// Creates a hard link. Fault rules are still matched against the file's original path.
    pub(crate) fn link(&mut self, number: InodeNumber, directory: InodeNumber, name: &OsStr) -> FsResult<()> {
        if self.find(directory, name).is_ok() {
            return Err(EEXIST);
        }
        self.names.set(&[(directory, name, Some(number))]);
        Ok(())
    }

    /// Returns the number of hard links to a file.
    pub(crate) fn names_of(&self, number: InodeNumber) -> u32 {
        self.names.count(number) as u32
    }

    pub(crate) fn remove(&mut self, directory: InodeNumber, name: &OsStr, is_directory: bool) -> FsResult<()> {
        let number = self.find(directory, name)?;
        match (self.names.list(number), is_directory) {
            (Some(_), false) => return Err(EISDIR),
            (None, true) => return Err(ENOTDIR),
            (Some(names), true) if !names.is_empty() => return Err(ENOTEMPTY),
            _ => {}
        }
        self.names.set(&[(directory, name, None)]);
        Ok(())
    }

    pub(crate) fn rename(
        &mut self,
        from: (InodeNumber, &OsStr),
        to: (InodeNumber, &OsStr),
        exchange: bool,
    ) -> FsResult<()> {
        let number = self.find(from.0, from.1)?;
        let replaced = self.find(to.0, to.1).ok();
        let path = self.path_of(to.0, to.1);
        match (exchange, replaced) {
            (true, None) => return Err(ENOENT),
            (true, Some(other)) => {
                let other_path = self.path_of(from.0, from.1);
                self.set_path(other, &other_path);
                self.names
                    .set(&[(from.0, from.1, Some(other)), (to.0, to.1, Some(number))]);
            }
            (false, Some(other)) if self.names.list(other).is_some_and(|names| !names.is_empty()) => {
                return Err(ENOTEMPTY);
            }
            (false, _) => self.names.set(&[(from.0, from.1, None), (to.0, to.1, Some(number))]),
        }
        self.set_path(number, &path);
        Ok(())
    }

    /// Writes to a file. If there is not enough space, the write fails and leaves the file unchanged.
    pub(crate) fn write(&mut self, number: InodeNumber, offset: u64, data: &[u8]) -> FsResult<()> {
        let end = offset + data.len() as u64;
        let grows = end.saturating_sub(self.file(number)?.size() as u64);
        if grows > 0 && self.used() + grows > self.space {
            return Err(ENOSPC);
        }
        self.file(number)?.write(offset as usize, data);
        Ok(())
    }

    pub(crate) fn set_size(&mut self, number: InodeNumber, size: u64) -> FsResult<()> {
        let grows = size.saturating_sub(self.file(number)?.size() as u64);
        if grows > 0 && self.used() + grows > self.space {
            return Err(ENOSPC);
        }
        self.file(number)?.set_size(size as usize);
        Ok(())
    }

    pub(crate) fn set_mode(&mut self, number: InodeNumber, mode: u16) {
        if let Some(node) = self.nodes.get_mut(&number) {
            node.mode = mode;
        }
    }

    pub(crate) fn sync(&mut self, number: InodeNumber) -> FsResult<()> {
        let node = self.nodes.get_mut(&number).ok_or(ENOENT)?;
        match &mut node.file {
            Some(file) => file.sync(),
            None => {
                self.names.sync(number);
                self.drop_unreachable();
            }
        }
        Ok(())
    }

    pub(crate) fn opened(&mut self, number: InodeNumber) {
        if let Some(node) = self.nodes.get_mut(&number) {
            node.open += 1;
        }
    }

    pub(crate) fn closed(&mut self, number: InodeNumber) {
        if let Some(node) = self.nodes.get_mut(&number) {
            node.open = node.open.saturating_sub(1);
        }
        self.drop_unreachable();
    }

    pub(crate) fn flip(&mut self, path: &str, offset: usize, bit: u8) -> bool {
        let number = self.by_path(path);
        let file = number.and_then(|number| self.nodes.get_mut(&number)?.file.as_mut());
        file.is_some_and(|file| file.flip(offset, bit))
    }

    /// Simulates a restart after a power failure: drops the unsynced data that `crash` selects. Faults stay active.
    pub(crate) fn forget(&mut self, crash: CrashMode) -> CrashLosses {
        let mut random = match crash {
            CrashMode::Everything => Random(0),
            CrashMode::Tail(seed) | CrashMode::Scattered(seed) => Random(seed),
        };
        let names = self.names.unsynced();
        let kept = match crash {
            CrashMode::Everything => 0,
            CrashMode::Tail(_) | CrashMode::Scattered(_) => random.below(names + 1),
        };
        self.names.forget(kept);
        let mut losses = CrashLosses {
            names: names - kept,
            ..CrashLosses::default()
        };
        for node in self.nodes.values_mut() {
            node.open = 0;
            let Some(file) = &mut node.file else { continue };
            if let CrashMode::Scattered(_) = crash {
                let (pages, bytes) = file.scatter(&mut random);
                losses.writes += pages;
                losses.bytes += bytes;
            } else {
                let kept = surviving_writes(&file.unsynced(), crash, &mut random, &mut losses);
                file.forget(&kept);
            }
        }
        self.drop_unreachable();
        losses
    }

    fn file(&mut self, number: InodeNumber) -> FsResult<&mut File> {
        let node = self.nodes.get_mut(&number).ok_or(ENOENT)?;
        node.changed = SystemTime::now();
        node.file.as_mut().ok_or(EISDIR)
    }

    fn set_path(&mut self, number: InodeNumber, path: &str) {
        if let Some(node) = self.nodes.get_mut(&number) {
            node.path = path.to_owned();
        }
        let inside: Vec<_> = self.names.list(number).map_or(Vec::new(), |names| {
            names.iter().map(|(name, number)| (name.clone(), *number)).collect()
        });
        for (name, number) in inside {
            self.set_path(number, &format!("{path}/{}", name.to_string_lossy()));
        }
    }

    fn add_node(&mut self, file: Option<File>, mode: u16, path: String) -> InodeNumber {
        let number = self.next;
        self.next += 1;
        let node = Inode {
            file,
            mode,
            changed: SystemTime::now(),
            path,
            open: 0,
        };
        self.nodes.insert(number, node);
        number
    }

    /// Drops the files that are neither open nor linked from a directory, unless a crash could restore a link to them.
    fn drop_unreachable(&mut self) {
        let reachable = self.names.reachable();
        self.nodes
            .retain(|number, node| node.open > 0 || reachable.contains(number));
        self.names.retain(&reachable);
    }
}

/// Returns the effect of a crash on a file's unsynced writes.
fn surviving_writes(
    unsynced: &[usize],
    crash: CrashMode,
    random: &mut Random,
    losses: &mut CrashLosses,
) -> SurvivingWrites {
    let all = unsynced.len();
    let kept = match crash {
        CrashMode::Everything | CrashMode::Scattered(_) => SurvivingWrites::Nothing,
        CrashMode::Tail(_) => {
            let whole = random.below(all + 1);
            let outcome = |(index, length): (usize, &usize)| match index {
                _ if index < whole => WriteOutcome::Complete,
                _ if index == whole && random.below(2) == 0 => WriteOutcome::Torn(random.below(*length + 1)),
                _ => WriteOutcome::Lost,
            };
            SurvivingWrites::Each(unsynced.iter().enumerate().map(outcome).collect())
        }
    };
    for (index, length) in unsynced.iter().enumerate() {
        match &kept {
            SurvivingWrites::Each(outcomes) if outcomes[index] == WriteOutcome::Complete => {}
            SurvivingWrites::Each(outcomes) if outcomes[index] != WriteOutcome::Lost => losses.torn += 1,
            _ => {
                losses.writes += 1;
                losses.bytes += length;
            }
        }
    }
    kept
}

/// Decides how an operation proceeds under a fault. Returns `Ok(true)` if it must be executed, `Ok(false)` if it must
/// only report success, or the error with which it must fail.
pub(crate) fn should_execute(effect: Option<FaultEffect>) -> FsResult<bool> {
    match effect {
        Some(FaultEffect::Fail(error)) => Err(error),
        Some(FaultEffect::Lie) => Ok(false),
        Some(FaultEffect::Delay(_)) | None => Ok(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> &OsStr {
        OsStr::new(text)
    }

    #[test]
    fn only_synced_data_survives_a_crash() {
        let mut disk = Disk::new(1 << 20);
        let directory = disk.make(ROOT, name("journal"), 0o755, true).expect("made");
        let log = disk.make(directory, name("1.log"), 0o644, false).expect("made");
        disk.sync(ROOT).expect("synced");
        disk.sync(directory).expect("synced");
        disk.write(log, 0, b"kept").expect("written");
        disk.sync(log).expect("synced");
        disk.write(log, 4, b" lost").expect("written");
        disk.make(directory, name("2.log"), 0o644, false).expect("made");
        let losses = disk.forget(CrashMode::Everything);
        assert_eq!((losses.writes, losses.bytes, losses.names), (1, 5, 1));
        assert_eq!(disk.by_path("journal/2.log"), None);
        let log = disk.by_path("journal/1.log").expect("it is there");
        assert_eq!(
            disk.node(log).expect("a file").file.as_ref().expect("a file").bytes(),
            b"kept"
        );
    }

    #[test]
    fn a_full_disk_takes_nothing_more_until_something_is_removed() {
        let mut disk = Disk::new(10);
        let file = disk.make(ROOT, name("a"), 0o644, false).expect("made");
        disk.write(file, 0, b"12345678").expect("it fits");
        assert_eq!(disk.write(file, 8, b"901"), Err(ENOSPC));
        disk.write(file, 0, b"overwrite").expect("it fits");
        assert_eq!(disk.used(), 9);
        disk.remove(ROOT, name("a"), false).expect("removed");
        disk.sync(ROOT).expect("synced");
        assert_eq!(disk.used(), 0, "a file without a name is gone once that is synced");
    }

    #[test]
    fn exchanged_directories_take_their_paths_along() {
        let mut disk = Disk::new(1 << 20);
        let state = disk.make(ROOT, name("state"), 0o755, true).expect("made");
        let incoming = disk.make(ROOT, name("incoming"), 0o755, true).expect("made");
        let file = disk.make(incoming, name("x"), 0o644, false).expect("made");
        disk.rename((ROOT, name("incoming")), (ROOT, name("state")), true)
            .expect("exchanged");
        assert_eq!(disk.by_path("state"), Some(incoming));
        assert_eq!(disk.by_path("incoming"), Some(state));
        assert_eq!(disk.path(file), "state/x");
    }
}
