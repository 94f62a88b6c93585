//! Detects that the share of a `file://` URL is not mounted.
//!
//! Its mount point is then an ordinary directory, and a backup would go to the local disk without any error.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// A line of `/etc/fstab` or `/proc/self/mounts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mount {
    point: PathBuf,
    file_system: String,
}

/// Compares the mount of a directory with `/etc/fstab`, and with the mount that the directory was on before.
pub(super) struct MountCheck {
    directory: PathBuf,
    /// The file that keeps `known` across restarts.
    record: Option<PathBuf>,
    known: Mutex<Option<Mount>>,
}

/// Reads a file that may be missing, or hidden from this process. Other errors must not pass the check (C12).
fn read_or_empty(path: &Path) -> io::Result<String> {
    match storage::files::optional(fs::read(path)) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(String::new()),
        Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
    }
}

impl MountCheck {
    pub(super) fn new(directory: PathBuf, state_dir: Option<&Path>) -> MountCheck {
        let hash = crc32c::crc32c(directory.as_os_str().as_encoded_bytes());
        let record = state_dir.map(|dir| dir.join(format!("backup-mount-{hash:08x}.json")));
        MountCheck {
            directory,
            record,
            known: Mutex::default(),
        }
    }

    /// Fails if the directory's share is not mounted.
    pub(super) fn run(&self) -> io::Result<()> {
        // This comes first, because it triggers an automount.
        let is_empty = !fs::read_dir(&self.directory).is_ok_and(|mut entries| entries.next().is_some());
        let read = |path| read_or_empty(Path::new(path));
        self.compare(is_empty, &read("/etc/fstab")?, &read("/proc/self/mounts")?)
    }

    fn compare(&self, is_empty: bool, fstab: &str, mounted: &str) -> io::Result<()> {
        let path = resolve(&self.directory);
        let mounted = mounts_above(&path, mounted);
        let Some(current) = mounted.last() else {
            // The system has no /proc.
            return Ok(());
        };
        let is_mounted = |wanted: &Mount| {
            // systemd's ReadWritePaths turns an unused mount point into a mount of the parent's file system.
            let is_bind = ["none", "bind"].contains(&wanted.file_system.as_str());
            let is_listed = mounted.iter().any(|mount| mount.point == wanted.point);
            (is_bind && is_listed) || !shares_device_with_parent(&wanted.point)
        };
        if let Some(wanted) = mounts_above(&path, fstab).pop().filter(|wanted| !is_mounted(wanted)) {
            let point = wanted.point.display();
            return Err(io::Error::other(format!(
                "{point} is in /etc/fstab, but it is not mounted: mount it"
            )));
        }
        let mut known = self.known.lock();
        if let (None, Some(record)) = (&*known, &self.record) {
            *known = serde_json::from_str(&read_or_empty(record)?).ok();
        }
        let is_gone = |known: &&Mount| known.point.parent().is_some() && !mounted.contains(known);
        // If the directory has content, the archive has moved together with it.
        if let Some(Mount { point, file_system }) = known.as_ref().filter(is_gone).filter(|_| is_empty) {
            return Err(io::Error::other(format!(
                "{} ({file_system}) is not mounted any more: mount it. If you removed it on purpose, create any file in {}",
                point.display(),
                self.directory.display()
            )));
        }
        if known.as_ref() != Some(current) {
            *known = Some(current.clone());
            if let Some(record) = &self.record {
                // A full data disk must not stop the backup. The next start writes the record again.
                let _ = fs::write(record, serde_json::to_vec(current)?);
            }
        }
        Ok(())
    }
}

/// Resolves the symbolic links in the part of `path` that exists.
fn resolve(path: &Path) -> PathBuf {
    let resolve_at = |start: &Path| Some(start.canonicalize().ok()?.join(path.strip_prefix(start).ok()?));
    path.ancestors().find_map(resolve_at).unwrap_or_else(|| path.to_owned())
}

/// Also returns `true` if `path` is missing.
fn shares_device_with_parent(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    let is_shared = |parent| device(path).is_none_or(|own| Some(own) == device(parent));
    path.parent().is_some_and(is_shared)
}

/// Returns the mounts in a table that contain `path`, outermost first.
fn mounts_above(path: &Path, table: &str) -> Vec<Mount> {
    let parse = |line: &str| {
        let mut fields = line.split_whitespace().take_while(|field| !field.starts_with('#'));
        let point = PathBuf::from(fields.nth(1)?.replace("\\040", " "));
        let file_system = fields.next()?.to_owned();
        // An automounter stays in the table while its share is absent.
        (path.starts_with(&point) && file_system != "autofs").then_some(Mount { point, file_system })
    };
    let mut mounts: Vec<Mount> = table.lines().filter_map(parse).collect();
    mounts.sort_by_key(|mount| mount.point.components().count());
    mounts
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "/dev/sda1 / ext4 rw 0 0\n";

    #[test]
    fn a_share_in_fstab_must_be_mounted() {
        let dir = tempfile::tempdir().unwrap();
        let parent = dir.path().canonicalize().unwrap();
        fs::create_dir(parent.join("my share")).unwrap();
        let check = MountCheck::new(parent.join("my share/synod"), None);
        let line = format!("nas:/x {}/my\\040share nfs rw 0 0\n", parent.display());
        let error = check.compare(false, &format!("{ROOT}{line}"), ROOT).unwrap_err();
        assert!(error.to_string().contains("my share is in /etc/fstab"), "{error}");
        check
            .compare(true, &format!("{ROOT}#{line}nas:/y /other nfs rw"), ROOT)
            .unwrap();
        let mounted = MountCheck::new("/proc/synod".into(), None);
        mounted.compare(true, "proc /proc proc rw", ROOT).unwrap();
    }

    #[test]
    fn a_share_that_was_mounted_must_stay_mounted_also_after_a_restart() {
        let state = tempfile::tempdir().unwrap();
        let start = || MountCheck::new("/share/synod".into(), Some(state.path()));
        let (check, mounted) = (start(), format!("{ROOT}nas:/x /share nfs4 rw 0 0"));
        check.compare(true, "", &mounted).unwrap();
        for check in [check, start()] {
            for table in [ROOT.to_owned(), format!("{ROOT}/dev/sda1 /share ext4 rw 0 0")] {
                let error = check.compare(true, "", &table).unwrap_err();
                assert!(error.to_string().contains("/share (nfs4) is not mounted"), "{error}");
            }
            check.compare(true, "", &mounted).unwrap();
        }
        start().compare(false, "", ROOT).unwrap();
        start().compare(true, "", ROOT).unwrap();
    }
}
