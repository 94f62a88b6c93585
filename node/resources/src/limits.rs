//! The operating system's limits on open files and threads for this process.
//!
//! If a database cannot open a file, the whole node exits, with all its keyspaces. Nothing else
//! limits the number of keyspaces and client connections, so each new one is checked here, and must leave a reserve for
//! storage and peers. At the limit, a new keyspace is not opened, and a new connection waits.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use base::failure::FatalError;
use base::reserved_thread::ReservedThread;
use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit, getuid};

use crate::cgroup;
use crate::client_memory::CLIENT_MEMORY;

/// The maximum number of keyspaces that are opened concurrently. Opening one temporarily needs many files and threads.
pub const MAX_CONCURRENT_OPENS: usize = 4;
/// The number of files that a keyspace keeps open, excluding SST and blob files.
const KEYSPACE_FILES: usize = 16;
/// The number of SST files that even a small keyspace gains before RocksDB merges them: 8 in its state, and 4 in its
/// journal.
const UNMERGED_TABLE_FILES: usize = 12;
/// The number of threads per keyspace, including its readers.
const KEYSPACE_THREADS: usize = 32;
/// The minimum number of free threads for a node to start. With fewer, RocksDB would abort the process without a
/// message.
const MIN_START_THREADS: usize = 24;
/// The reserve for short-lived threads: readers, logins, snapshots and compactions.
const SPARE_THREADS: usize = 96;
/// The threads that every running keyspace has: the journal's writer, the applier and the watch dispatcher.
const PERMANENT_THREADS: usize = 3;
/// A probe starts this many extra threads, so that the next keyspaces need none. Probing for each keyspace would cost
/// it 0.2 MiB of memory.
const PROBE_MARGIN: usize = 16 * PERMANENT_THREADS;
/// What an administrator can do about a thread that does not start.
pub const THREAD_LIMIT_ADVICE: &str = "Raise the limit (TasksMax of systemd, podPidsLimit of Kubernetes, ulimit -u)";
/// The number of connections that each port may take from the reserve, so that administrators can reach a node whose
/// clients have used up all other file descriptors.
const RESERVED_CONNECTIONS: usize = 8;
/// How long the count of open files is cached, because counting is slow in a process with many files.
const FILE_COUNT_TTL: Duration = Duration::from_secs(1);
/// A keyspace is admitted on the cached count only if that leaves this many files to spare.
const FILE_COUNT_MARGIN: usize = 1024;

/// The number of open connections over all ports.
static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);
static OTHER_FILES: Mutex<OtherFiles> = Mutex::new(OtherFiles {
    counted: None,
    reserved: 0,
});
static RESERVATION_ENDED: Condvar = Condvar::new();

/// A guard that counts a connection as an open file until it is dropped.
pub struct ConnectionGuard(());

impl ConnectionGuard {
    /// Counts a new connection until it is dropped.
    pub fn register() -> ConnectionGuard {
        CONNECTIONS.fetch_add(1, Ordering::Relaxed);
        ConnectionGuard(())
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        CONNECTIONS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A guard that counts the files of a keyspace as open while it is being opened, so that clients cannot take them.
#[derive(Debug)]
pub struct FileReservation(usize);

impl FileReservation {
    fn acquire(files: usize) -> Result<FileReservation, ResourceLimitError> {
        let mut others = OTHER_FILES.lock();
        while let Err(error) = others.check_room(files) {
            if others.reserved == 0 {
                return Err(error);
            }
            RESERVATION_ENDED.wait(&mut others);
        }
        others.reserved += files;
        Ok(FileReservation(files))
    }
}

impl Drop for FileReservation {
    fn drop(&mut self) {
        let mut others = OTHER_FILES.lock();
        others.reserved -= self.0;
        // Counting again for each keyspace would make a start take quadratic time.
        if let Some((count, _)) = &mut others.counted {
            *count += self.0;
        }
        RESERVATION_ENDED.notify_all();
    }
}

/// Returns whether a port that already has `connections` open connections may accept another one.
pub fn can_accept_connection(connections: usize) -> bool {
    let files = OTHER_FILES.lock().usage(FILE_COUNT_TTL);
    let reserve = if connections < RESERVED_CONNECTIONS {
        files.reserve() / 2
    } else {
        files.reserve()
    };
    files.free() > reserve
}

/// Returns whether idle connections should be closed, to free files or memory. That begins well before they keep
/// clients or keyspaces out.
pub fn are_connections_scarce() -> bool {
    let files = OTHER_FILES.lock().usage(FILE_COUNT_TTL);
    files.free() < files.limit / 4 || CLIENT_MEMORY.is_scarce()
}

/// A limit of the operating system that leaves no room for another keyspace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResourceLimitError {
    /// Too few file descriptors are left.
    #[error(
        "the node may open {limit} files and has {open} open, but needs {needed} more for its keyspaces and reserves. \
         Raise the hard limit (LimitNOFILE of systemd, ulimit -Hn) and restart the node"
    )]
    OpenFiles {
        /// The limit on open files.
        limit: usize,
        /// The number of open files.
        open: usize,
        /// The number of files that must be free.
        needed: usize,
    },
    /// Too few threads can be started.
    #[error("the node may start {free} more threads, which is too few for another keyspace. {THREAD_LIMIT_ADVICE}")]
    Threads {
        /// The number of threads that can still be started.
        free: usize,
    },
}

/// Checks that the process can hold one more keyspace beside `existing` ones, also when all have gained SST files, and
/// when a restart opens several at once.
///
/// # Errors
/// Returns [`ResourceLimitError::OpenFiles`] or [`ResourceLimitError::Threads`] for the limit that is too low.
pub fn check_new_keyspace(existing: usize) -> Result<(), ResourceLimitError> {
    let growth = (existing + 1) * UNMERGED_TABLE_FILES;
    OTHER_FILES
        .lock()
        .check_room(MAX_CONCURRENT_OPENS * KEYSPACE_FILES + growth)?;
    check_thread_limit(MAX_CONCURRENT_OPENS)
}

/// Reserves the files for one of `opening` keyspaces that are being opened, which has `table_files` SST and blob
/// files. The caller keeps the reservation until the keyspace is open.
///
/// Reservations are estimates. So near the limit, this blocks until the other keyspaces are open and can be counted.
///
/// # Errors
/// Returns [`ResourceLimitError::OpenFiles`] or [`ResourceLimitError::Threads`] for the limit that is too low.
pub fn reserve_keyspace_files(opening: usize, table_files: usize) -> Result<FileReservation, ResourceLimitError> {
    let reservation = FileReservation::acquire(KEYSPACE_FILES + table_files)?;
    check_thread_limit(opening)?;
    Ok(reservation)
}

fn check_thread_limit(keyspaces: usize) -> Result<(), ResourceLimitError> {
    let visible = free_threads().filter(|free| *free < keyspaces * KEYSPACE_THREADS + SPARE_THREADS);
    match visible.or_else(|| probe_thread_limit(keyspaces * PERMANENT_THREADS + MIN_START_THREADS)) {
        Some(free) => Err(ResourceLimitError::Threads { free }),
        None => Ok(()),
    }
}

/// Checks that the node can start the threads of its first log.
///
/// # Errors
/// Returns [`FatalError`] if the thread limit is too low.
pub fn check_start_limits() -> Result<(), FatalError> {
    match probe_thread_limit(MIN_START_THREADS) {
        Some(free) => Err(FatalError(format!(
            "the node may start {free} more threads, and needs about {}. {THREAD_LIMIT_ADVICE}",
            KEYSPACE_THREADS + SPARE_THREADS
        ))),
        None => Ok(()),
    }
}

/// Starts threads and stops them again. If fewer than `needed` start, returns how many did. This finds the limits
/// that the process cannot read: a container does not see the cgroup of its pod.
fn probe_thread_limit(needed: usize) -> Option<usize> {
    // The most threads that the process has had during a probe. Concurrent probes would count each other's threads.
    static REACHED: Mutex<usize> = Mutex::new(0);
    let mut reached = REACHED.lock();
    let count_threads = || fs::read_dir("/proc/self/task").map_or(0, Iterator::count);
    if count_threads() + needed <= *reached {
        return None;
    }
    let attempts = 0..needed + PROBE_MARGIN;
    let threads: Vec<ReservedThread> = attempts.map_while(|_| ReservedThread::start("probe").ok()).collect();
    *reached = count_threads();
    let stopping: Vec<_> = threads.into_iter().map(|thread| thread.run(|| ())).collect();
    let started = stopping.into_iter().filter_map(|thread| thread.join().ok()).count();
    (started < needed).then_some(started)
}

/// The files that are not connections.
struct OtherFiles {
    /// The number of those that are open and not reserved, and when they were counted.
    counted: Option<(usize, Instant)>,
    /// The sum of all [`FileReservation`]s.
    reserved: usize,
}

impl OtherFiles {
    /// Returns the usage of the whole process, from a count that is younger than `max_age`.
    fn usage(&mut self, max_age: Duration) -> FileUsage {
        let connections = CONNECTIONS.load(Ordering::Relaxed);
        let limit = limit_of(Resource::Nofile).unwrap_or(usize::MAX);
        let counted = match self.counted {
            Some((count, at)) if at.elapsed() < max_age => count,
            previous => {
                let present = count_open_files(limit).saturating_sub(connections);
                // It is unknown how many of the reserved files are already open, so the count may only rise.
                let count = match previous {
                    Some((count, _)) if self.reserved > 0 => count.max(present.saturating_sub(self.reserved)),
                    _ => present,
                };
                self.counted.insert((count, Instant::now())).0
            }
        };
        let open = counted + self.reserved + connections;
        FileUsage { limit, open }
    }

    /// Checks that keyspaces can open this many more files.
    fn check_room(&mut self, files: usize) -> Result<(), ResourceLimitError> {
        let cached = self.usage(FILE_COUNT_TTL);
        // Require twice the reserve: once for storage, and the same number of files again for client connections.
        let needed = files + 2 * cached.reserve();
        if cached.free() >= needed + FILE_COUNT_MARGIN {
            return Ok(());
        }
        match self.usage(Duration::ZERO) {
            present if present.free() >= needed => Ok(()),
            FileUsage { limit, open } => Err(ResourceLimitError::OpenFiles { limit, open, needed }),
        }
    }
}

struct FileUsage {
    limit: usize,
    open: usize,
}

impl FileUsage {
    fn free(&self) -> usize {
        self.limit.saturating_sub(self.open)
    }

    /// Returns the number of file descriptors reserved for flushes, compactions, snapshots and backups.
    fn reserve(&self) -> usize {
        (self.limit / 12).min(1024)
    }
}

/// Returns the number of open files of this process, or 0 if it is unknown.
fn count_open_files(limit: usize) -> usize {
    match fs::read_dir("/proc/self/fd") {
        Ok(entries) => entries.count(),
        // Counting needs a file descriptor itself.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => limit,
        Err(_) => 0,
    }
}

/// Returns the number of threads of this process, or 0 if it is unknown.
fn count_threads() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let threads = status.lines().find_map(|line| line.strip_prefix("Threads:"));
    threads.and_then(|threads| threads.trim().parse().ok()).unwrap_or(0)
}

fn limit_of(resource: Resource) -> Option<usize> {
    getrlimit(resource).current.and_then(|limit| limit.try_into().ok())
}

/// Returns how many more threads the process can start under its lowest limit, or `None` if there is no limit. The
/// result may be too high, because the per-user limit also counts other processes, which are not visible here.
fn free_threads() -> Option<usize> {
    let of_user = limit_of(Resource::Nproc).filter(|_| !getuid().is_root());
    let of_user = of_user.map(|limit| limit.saturating_sub(count_threads()));
    let groups = fs::read_to_string(cgroup::MEMBERSHIP_FILE).unwrap_or_default();
    let of_groups = free_in_cgroups(Path::new(cgroup::ROOT), &groups);
    of_user.into_iter().chain(of_groups).min()
}

/// Returns how many more tasks the process's cgroups and their parents allow. Supports cgroups v1 and v2.
fn free_in_cgroups(root: &Path, groups: &str) -> Option<usize> {
    let free = |group: &Path| {
        // In a cgroup without a limit, `pids.max` contains the word "max", which does not parse.
        let number = |file| fs::read_to_string(group.join(file)).ok()?.trim().parse::<usize>().ok();
        Some(number("pids.max")?.saturating_sub(number("pids.current")?))
    };
    let groups = cgroup::directories(root, groups, "pids");
    groups.iter().filter_map(|group| free(group)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_file() -> fs::File {
        fs::File::open("/dev/null").expect("a file descriptor is free")
    }

    #[test]
    fn clients_and_other_keyspaces_cannot_take_the_files_of_an_opening_keyspace() {
        let usage = || OTHER_FILES.lock().usage(Duration::ZERO);
        let before = usage();
        let table_files = before.free() - 2 * before.reserve() - 2 * KEYSPACE_FILES;
        let reservation = reserve_keyspace_files(1, table_files).expect("the files fit");
        let second = check_new_keyspace(1);
        assert!(
            matches!(second, Err(ResourceLimitError::OpenFiles { .. })),
            "{second:?}"
        );

        let reserved = usage().open;
        let keyspace: Vec<fs::File> = (0..KEYSPACE_FILES).map(|_| open_file()).collect();
        assert_eq!(usage().open, reserved, "reserved files count once");

        let mut clients = Vec::new();
        while can_accept_connection(clients.len()) {
            clients.push((open_file(), ConnectionGuard::register()));
            assert!(clients.len() + table_files + before.reserve() < before.free());
        }
        drop((keyspace, clients));

        let waiting = std::thread::spawn(move || reserve_keyspace_files(2, table_files));
        drop(reservation);
        let result = waiting.join().expect("it does not panic");
        assert!(result.is_ok(), "the unused files are free again: {result:?}");
    }

    #[test]
    fn the_cgroup_with_the_lowest_limit_decides() {
        let root = tempfile::tempdir().expect("a directory");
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
        let free = |groups| free_in_cgroups(root.path(), groups);
        assert_eq!(free("0::/pods/synod\n"), Some(10));
        assert_eq!(free("0::/free\n"), None);
        assert_eq!(free("8:pids:/old\n4:memory:/pods\n0::/\n"), Some(50));
        assert_eq!(free(""), None);
    }
}
