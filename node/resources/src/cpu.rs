//! Reads the CPU limits of this process's cgroups, and how long the kernel has throttled it.
//!
//! Late timers do not reliably show throttling. The kernel throttles each CPU separately, so a thread that needs almost
//! no time often runs while the busy threads wait.

use std::collections::BTreeMap;
use std::fs::read_to_string;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A cgroup's CPU limit and its effect so far.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct CpuLimit {
    /// The limit in thousandths of a CPU.
    millicpus: u32,
    /// The total length of the periods in which the cgroup was throttled.
    periods: Duration,
    /// The total time of throttling, summed over all CPUs.
    throttled: Duration,
}

/// The limits of this process's cgroup and of its parents, by directory. systemd slices and ECS limit only a parent.
#[derive(Debug, Default)]
pub struct CpuLimits(BTreeMap<PathBuf, CpuLimit>);

impl CpuLimits {
    /// Returns the current values of all limits that can be read.
    pub fn read() -> CpuLimits {
        let cgroups = read_to_string("/proc/self/cgroup").unwrap_or_default();
        locate(&cgroups).map_or_else(CpuLimits::default, |(root, path)| CpuLimits::read_below(&root, &path))
    }

    fn read_below(root: &Path, path: &str) -> CpuLimits {
        // That includes the root: a container may see its own cgroup there, but the host's path in `/proc`.
        let dirs = Path::new(path).ancestors().map(|path| root.join(path));
        CpuLimits(
            dirs.filter_map(|dir| CpuLimit::read(&dir).map(|limit| (dir, limit)))
                .collect(),
        )
    }

    /// Returns the lowest limit in thousandths of a CPU.
    pub fn millicpus(&self) -> Option<u32> {
        self.0.values().map(|limit| limit.millicpus).min()
    }

    /// Returns the longest time for which one of the cgroups has been throttled since `earlier`. Their times may
    /// overlap, so they are not added.
    pub fn throttled_since(&self, earlier: &CpuLimits) -> Duration {
        let limits = self.0.iter();
        let times = limits.filter_map(|(dir, limit)| Some(limit.throttled_since(*earlier.0.get(dir)?)));
        times.max().unwrap_or_default()
    }
}

impl CpuLimit {
    /// Returns the values of the cgroup in `dir`, or `None` if it has no limit or cannot be read.
    fn read(dir: &Path) -> Option<CpuLimit> {
        let read = |name: &str| read_to_string(dir.join(name)).ok();
        let version_1 = || Some(read("cpu.cfs_quota_us")? + " " + &read("cpu.cfs_period_us")?);
        parse(&read("cpu.max").or_else(version_1)?, || read("cpu.stat"))
    }

    /// Returns an upper bound on the time for which the process has been throttled since `earlier`.
    fn throttled_since(self, earlier: CpuLimit) -> Duration {
        let periods = self.periods.saturating_sub(earlier.periods);
        periods.min(self.throttled.saturating_sub(earlier.throttled))
    }
}

/// Returns the mount point of the CPU controller, and the relative path of the cgroup that `/proc/self/cgroup` names.
fn locate(cgroups: &str) -> Option<(PathBuf, String)> {
    let find = |controller: &str| {
        let mut entries = cgroups
            .lines()
            .filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let (_, path) = entries.find(|(names, _)| names.split(',').any(|name| name == controller))?;
        let root = PathBuf::from("/sys/fs/cgroup").join(controller);
        Some((root, path.trim_start_matches('/').to_owned()))
    };
    // The entry of cgroup v2 names no controller.
    find("cpu").or_else(|| find(""))
}

/// Parses the quota and the period, both in microseconds, and the file `cpu.stat`.
fn parse(limit: &str, read_stat: impl FnOnce() -> Option<String>) -> Option<CpuLimit> {
    let mut numbers = limit.split_whitespace().map(|word| word.parse::<u64>().ok());
    let (quota, period) = (numbers.next()??, numbers.next()??);
    let stat = read_stat()?;
    let field = |name: &str| {
        let value = stat.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value?.parse::<u64>().ok()
    };
    let version_2 = field("throttled_usec").map(Duration::from_micros);
    Some(CpuLimit {
        millicpus: u32::try_from(quota.saturating_mul(1000).checked_div(period)?).ok()?,
        periods: Duration::from_micros(field("nr_throttled")?.saturating_mul(period)),
        throttled: version_2.or(field("throttled_time").map(Duration::from_nanos))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_of_parent_cgroups_apply() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, quota: &str, throttled_ms: u64| {
            let dir = root.path().join(path);
            std::fs::create_dir_all(&dir).unwrap();
            std::fs::write(dir.join("cpu.max"), format!("{quota} 100000\n")).unwrap();
            let stat = format!("nr_throttled {throttled_ms}\nthrottled_usec {}\n", throttled_ms * 1000);
            std::fs::write(dir.join("cpu.stat"), stat).unwrap();
        };
        let read = |path| CpuLimits::read_below(root.path(), path);
        write("slice/service", "max", 0);
        assert_eq!(read("slice/service").millicpus(), None);
        write("slice", "50000", 0);
        write("", "200000", 0);
        let earlier = read("slice/service");
        assert_eq!(earlier.millicpus(), Some(500));
        // Other processes can use up a higher limit further up.
        write("slice", "50000", 100);
        write("", "200000", 300);
        assert_eq!(
            read("slice/service").throttled_since(&earlier),
            Duration::from_millis(300)
        );
        assert_eq!(read("path/on/the/host").millicpus(), Some(2000));
    }

    #[test]
    fn both_cgroup_versions_are_read() {
        let dir = |cgroups| locate(cgroups).map(|(root, path)| root.join(path));
        assert_eq!(dir("0::/a/b\n"), Some("/sys/fs/cgroup/a/b".into()));
        let hybrid = "5:cpuset:/x\n4:cpu,cpuacct:/a\n0::/y\n";
        assert_eq!(dir(hybrid), Some("/sys/fs/cgroup/cpu/a".into()));

        let read = |limit, stat: &str| parse(limit, || Some(stat.to_owned()));
        let first = read(
            "10000\n 100000\n",
            "nr_periods 9\nnr_throttled 2\nthrottled_time 150000000\n",
        )
        .unwrap();
        let second = read("10000 100000\n", "nr_throttled 5\nthrottled_usec 400000\n").unwrap();
        assert_eq!((first.millicpus, second.millicpus), (100, 100));
        assert_eq!(second.throttled_since(first), Duration::from_millis(250));
        let on_many_cpus = read("10000 100000\n", "nr_throttled 5\nthrottled_usec 4000000\n").unwrap();
        assert_eq!(on_many_cpus.throttled_since(first), Duration::from_millis(300));
        for unlimited in ["max 100000\n", "-1\n 100000\n"] {
            assert_eq!(read(unlimited, "nr_throttled 0\nthrottled_usec 0\n"), None);
        }
    }
}
