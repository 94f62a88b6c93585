//! The disk reserve for commands that write large files without a node's settings: `snapshot save`, `snapshot convert`
//! and `recover`.
//!
//! Such a command must not fill the disk of a running node. On any other disk it may use all the space.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use base::space::{DiskReserve, nearest_existing};

use super::{DEFAULT_RESERVE_BYTES, parse_bytes};

/// The environment variable for `storage.reserve_bytes`.
pub const VARIABLE: &str = "SYNOD_STORAGE_RESERVE_BYTES";

/// Returns the reserve for `dir`. It is the value of [`VARIABLE`] if that is set. Otherwise it is the default reserve
/// if a running node has its data on the same file system, and zero if not.
///
/// An invalid value is treated as the default.
#[must_use]
pub fn for_directory(dir: &Path) -> DiskReserve {
    let bytes = match std::env::var(VARIABLE) {
        Ok(text) => parse_bytes(&text).unwrap_or(DEFAULT_RESERVE_BYTES),
        Err(_) if hosts_node(dir) => DEFAULT_RESERVE_BYTES,
        Err(_) => 0,
    };
    DiskReserve::new(dir, bytes as u64)
}

/// Returns whether a node is running on the file system of `dir`. A node is recognized by the locks on its databases:
/// another process of this binary holds a lock on that file system.
fn hosts_node(dir: &Path) -> bool {
    let (Ok(found), Ok(locks)) = (fs::metadata(nearest_existing(dir)), fs::read_to_string("/proc/locks")) else {
        return false;
    };
    let (major, minor) = (rustix::fs::major(found.dev()), rustix::fs::minor(found.dev()));
    let name = |process: &str| fs::read(format!("/proc/{process}/comm")).ok();
    let (own_id, own_name) = (std::process::id().to_string(), name("self"));
    let device = format!("{major:02x}:{minor:02x}:");
    locks
        .lines()
        .any(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, _, _, _, holder, file, ..] => file.starts_with(&device) && holder != own_id && name(holder) == own_name,
            _ => false,
        })
}
