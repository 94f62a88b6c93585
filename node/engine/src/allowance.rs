//! The open files and threads that the system allows this process.
//!
//! A database that cannot open a file or start a thread ends the node, with all its keyspaces. So the parts whose number has no bound ask
//! here first, and leave a reserve for the disks and the peers: a keyspace is not opened, and a connection waits.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::failure::Failure;
use rustix::process::{Resource, getrlimit, getuid};

/// Keyspaces that are opened at the same time: each needs many files and threads meanwhile.
pub const OPENED_AT_ONCE: usize = 4;
/// Open files of a keyspace, without the sorted files of its state.
const KEYSPACE_FILES: usize = 16;
/// Threads of a keyspace, with those that RocksDB starts while it opens one.
const KEYSPACE_THREADS: usize = 32;
/// With fewer free threads no node starts, and RocksDB would abort the process without a message.
const START_THREADS: usize = 24;
/// Threads that come and go: readers, logins, snapshots, compactions.
const SPARE_THREADS: usize = 96;
/// Connections that a port may take from the reserve, so that operators reach a node whose clients have all others.
const FEW: usize = 8;
/// How long a count of the open files is used: counting takes long in a process with many.
const FRESH: Duration = Duration::from_secs(1);

/// The connections of all ports.
static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);
/// The other open files, and the time of their count.
static OTHERS: Mutex<Option<(usize, Instant)>> = Mutex::new(None);

/// A connection, which counts as an open file until this is dropped.
pub struct OpenFile(());

impl OpenFile {
    /// Counts a new connection until it is dropped.
    pub fn count() -> OpenFile {
        CONNECTIONS.fetch_add(1, Ordering::Relaxed);
        OpenFile(())
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        CONNECTIONS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Whether a port that has so many `connections` may accept another.
pub fn admits_connection(connections: usize) -> bool {
    let files = Files::counted_within(FRESH);
    let reserve = if connections < FEW {
        files.reserve() / 2
    } else {
        files.reserve()
    };
    files.free() > reserve
}

/// A limit of the operating system that leaves no room for another keyspace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResourceLimitError {
    /// Too few file descriptors are left.
    #[error(
        "the node may open {limit} files and has {open} open, which leaves too few for another keyspace. Raise the hard limit \
         (LimitNOFILE of systemd, ulimit -Hn) and restart the node"
    )]
    OpenFiles {
        /// The limit on open files.
        limit: usize,
        /// The number of open files.
        open: usize,
    },
    /// Too few threads can be started.
    #[error(
        "the node may start {free} more threads, which is too few for another keyspace. Raise the limit \
         (TasksMax of systemd, podPidsLimit of Kubernetes, ulimit -u)"
    )]
    Threads {
        /// The number of threads that can still be started.
        free: usize,
    },
}

/// Checks that the process can open `keyspaces` more keyspaces, whose states consist of `files` files in total.
///
/// # Errors
/// Returns [`ResourceLimitError::OpenFiles`] or [`ResourceLimitError::Threads`] for the limit that is too low.
pub fn admits_keyspaces(keyspaces: usize, files: usize) -> Result<(), ResourceLimitError> {
    let present = Files::counted_within(Duration::ZERO);
    // The reserve counts twice, so that the same number of files is left for client connections.
    if present.free() < keyspaces * KEYSPACE_FILES + files + 2 * present.reserve() {
        let Files { limit, open } = present;
        return Err(ResourceLimitError::OpenFiles { limit, open });
    }
    match free_threads() {
        Some(free) if free < keyspaces * KEYSPACE_THREADS + SPARE_THREADS => Err(ResourceLimitError::Threads { free }),
        _ => Ok(()),
    }
}

/// Whether the node may start the threads of its first log.
///
/// # Errors
/// The limit is too low.
pub fn admits_start() -> Result<(), Failure> {
    match free_threads() {
        Some(free) if free < START_THREADS => Err(Failure(format!(
            "the node may start {free} more threads, and needs about {}. Raise the limit (TasksMax of systemd, podPidsLimit of \
             Kubernetes, ulimit -u)",
            KEYSPACE_THREADS + SPARE_THREADS
        ))),
        _ => Ok(()),
    }
}

struct Files {
    limit: usize,
    open: usize,
}

impl Files {
    fn counted_within(age: Duration) -> Files {
        let mut others = OTHERS.lock().unwrap_or_else(PoisonError::into_inner);
        let connections = CONNECTIONS.load(Ordering::Relaxed);
        let limit = limit_of(Resource::Nofile).unwrap_or(usize::MAX);
        let others = match *others {
            Some((count, at)) if at.elapsed() < age => count,
            _ => {
                let count = entries(Path::new("/proc/self/fd")).saturating_sub(connections);
                others.insert((count, Instant::now())).0
            }
        };
        let open = others + connections;
        Files { limit, open }
    }

    fn free(&self) -> usize {
        self.limit.saturating_sub(self.open)
    }

    /// For the files that flushes, compactions, snapshots and backups open.
    fn reserve(&self) -> usize {
        (self.limit / 12).min(1024)
    }
}

/// The number of entries of a folder; 0 if it cannot be read.
pub fn entries(folder: &Path) -> usize {
    fs::read_dir(folder).map_or(0, Iterator::count)
}

fn limit_of(resource: Resource) -> Option<usize> {
    getrlimit(resource).current.and_then(|limit| limit.try_into().ok())
}

/// By the lowest limit, if there is one. That of the user counts other processes too, which are not seen from here.
fn free_threads() -> Option<usize> {
    let of_user = limit_of(Resource::Nproc).filter(|_| !getuid().is_root());
    let of_user = of_user.map(|limit| limit.saturating_sub(entries(Path::new("/proc/self/task"))));
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_groups = free_in_groups(Path::new("/sys/fs/cgroup"), &groups);
    of_user.into_iter().chain(of_groups).min()
}

/// The tasks that the control `groups` of a process and their parents still allow, in either version of control groups.
fn free_in_groups(root: &Path, groups: &str) -> Option<usize> {
    let folder = |line: &str| {
        let (controller, path) = line.split_once(':')?.1.split_once(":/")?;
        matches!(controller, "" | "pids").then(|| root.join(controller).join(path))
    };
    let free = |group: &Path| {
        // A group without a limit has the word "max".
        let number = |file| fs::read_to_string(group.join(file)).ok()?.trim().parse::<usize>().ok();
        Some(number("pids.max")?.saturating_sub(number("pids.current")?))
    };
    let least = |own: std::path::PathBuf| {
        let groups = own.ancestors().take_while(|group| group.starts_with(root));
        groups.filter_map(free).min()
    };
    groups.lines().filter_map(folder).filter_map(least).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_with_the_least_room_decides() {
        let root = tempfile::tempdir().expect("a folder");
        for (group, most, present) in [
            ("pods", "1000", "990"),
            ("pods/synod", "500", "100"),
            ("free", "max", "7"),
            ("pids/old", "64", "14"),
        ] {
            let group = root.path().join(group);
            fs::create_dir_all(&group).expect("it is writable");
            fs::write(group.join("pids.max"), format!("{most}\n")).expect("written");
            fs::write(group.join("pids.current"), format!("{present}\n")).expect("written");
        }
        let free = |groups| free_in_groups(root.path(), groups);
        assert_eq!(free("0::/pods/synod\n"), Some(10));
        assert_eq!(free("0::/free\n"), None);
        assert_eq!(free("8:pids:/old\n4:memory:/pods\n0::/\n"), Some(50));
        assert_eq!(free(""), None);
    }
}
