//! Finds out how much memory this process may use, and how much it uses.

use std::fs::read_to_string;
use std::path::Path;

use crate::cgroup;

/// Returns the lowest memory limit of the process's cgroup and its parents, or the physical memory if that is less.
/// Returns `None` if neither can be read.
pub fn read_limit() -> Option<u64> {
    let file = |path| read_to_string(path).unwrap_or_default();
    lowest(
        Path::new(cgroup::ROOT),
        &file(cgroup::MEMBERSHIP_FILE),
        &file("/proc/meminfo"),
    )
}

fn lowest(root: &Path, membership: &str, meminfo: &str) -> Option<u64> {
    let physical = field(meminfo, "MemTotal:").map(|kib| kib.saturating_mul(1024));
    let groups = cgroup::directories(root, membership, "memory");
    groups.iter().filter_map(|group| limit_of(group)).chain(physical).min()
}

/// Returns the limit of one cgroup. Without a limit, version 2 has the word "max", which does not parse, and version 1
/// has a number far above the physical memory.
fn limit_of(group: &Path) -> Option<u64> {
    let file = |name| read_to_string(group.join(name)).ok();
    let number = |name| file(name)?.trim().parse::<u64>().ok();
    // Above `memory.high`, the kernel throttles the process.
    let version_2 = ["memory.max", "memory.high"].into_iter().filter_map(number);
    // The limit in `memory.stat` includes those of parents that a container cannot see.
    let version_1 = number("memory.limit_in_bytes").map(|own| {
        let inherited = file("memory.stat").and_then(|stat| field(&stat, "hierarchical_memory_limit"));
        own.min(inherited.unwrap_or(own))
    });
    version_2.chain(version_1).min()
}

/// Returns the number in the line that begins with `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    value.split_whitespace().next()?.parse().ok()
}

/// Returns the resident memory of this process, or 0 if it is unknown.
pub fn read_resident() -> u64 {
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    field(&status, "VmRSS:").map_or(0, |kib| kib.saturating_mul(1024))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const MEMINFO: &str = "MemTotal:           8 kB\nMemFree:            1 kB\n";
    const UNLIMITED_V1: &str = "9223372036854771712";

    fn limit(files: &[(&str, &str)], membership: &str) -> Option<u64> {
        let root = tempfile::tempdir().expect("a directory");
        for (name, content) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("it is writable");
            fs::write(path, format!("{content}\n")).expect("written");
        }
        lowest(root.path(), membership, MEMINFO)
    }

    #[test]
    fn the_lowest_limit_of_nested_cgroups_applies() {
        let files = [
            ("pods/memory.max", "3000"),
            ("pods/a/memory.max", "max"),
            ("pods/b/memory.max", "2000"),
            ("pods/c/memory.max", "2000"),
            ("pods/c/memory.high", "1000"),
            ("memory/old/memory.limit_in_bytes", "500"),
            ("memory/old/a/memory.limit_in_bytes", UNLIMITED_V1),
        ];
        assert_eq!(limit(&files, "0::/pods/a\n"), Some(3000));
        assert_eq!(limit(&files, "0::/pods/b\n"), Some(2000));
        assert_eq!(limit(&files, "0::/pods/c\n"), Some(1000));
        assert_eq!(limit(&files, "8:pids:/pods\n4:memory:/old/a\n0::/\n"), Some(500));
    }

    #[test]
    fn a_container_sees_its_own_cgroup_as_the_root() {
        assert_eq!(limit(&[("memory.max", "4000")], "0::/\n"), Some(4000));
        let files = [
            ("memory/memory.limit_in_bytes", UNLIMITED_V1),
            ("memory/memory.stat", "cache 7\nhierarchical_memory_limit 600"),
        ];
        assert_eq!(limit(&files, "4:memory:/docker/1f\n"), Some(600));
    }

    #[test]
    fn without_a_lower_limit_the_physical_memory_applies() {
        let files = [
            ("a/memory.max", "max"),
            ("b/memory.max", "9000"),
            ("memory/memory.limit_in_bytes", UNLIMITED_V1),
        ];
        for membership in ["", "0::/a\n", "0::/b\n", "4:memory:/\n"] {
            assert_eq!(limit(&files, membership), Some(8192), "{membership}");
        }
        assert_eq!(lowest(Path::new("/nowhere"), "", ""), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_resident_memory_of_this_process_is_known() {
        assert!(read_resident() > 1 << 20, "{} bytes", read_resident());
    }
}
