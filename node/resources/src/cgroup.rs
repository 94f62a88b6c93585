//! Finds the cgroups that limit this process. Supports cgroups v1 and v2.

use std::path::{Path, PathBuf};

/// The mount point of the cgroup file systems.
pub(crate) const ROOT: &str = "/sys/fs/cgroup";

/// The file that lists the cgroups of this process.
pub(crate) const MEMBERSHIP_FILE: &str = "/proc/self/cgroup";

/// Returns the directories of the process's cgroup for `controller`, and of all its parents. `membership` is the
/// content of [`MEMBERSHIP_FILE`]. Some directories may not exist, because a container may see its own cgroup as the
/// root, but the host's path in that file.
pub(crate) fn directories(root: &Path, membership: &str, controller: &str) -> Vec<PathBuf> {
    let mut directories = Vec::new();
    for line in membership.lines() {
        // The line of cgroup v2 names no controller.
        if let Some((names, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(":/"))
            && (names.is_empty() || names.split(',').any(|name| name == controller))
        {
            let own = root.join(names).join(path);
            let groups = own.ancestors().take_while(|group| group.starts_with(root));
            directories.extend(groups.map(Path::to_owned));
        }
    }
    directories
}
