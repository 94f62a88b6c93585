//! The fatal error of a node, and the formatting of errors.

use std::fmt;

/// The suggested fix for each OS error. Errors are matched by their `strerror` text, because RocksDB reports them only
/// as text.
const REMEDIES: [(&[&str], &str); 9] = [
    (
        &["No space left on device", "Disk quota exceeded"],
        "Free space or inodes on that file system, or enlarge it (docs/outages/full-disk.md), then start the node again",
    ),
    (
        &["Read-only file system"],
        "Mount that file system writable. If the kernel has made it read-only (see dmesg), repair the disk first",
    ),
    (
        &["Permission denied", "Operation not permitted"],
        "Give the node's user access: chown -R for files, also after a command that ran as root; CAP_NET_BIND_SERVICE for a port below 1024",
    ),
    (
        &["Too many open files"],
        "Raise the limit of open files (LimitNOFILE of systemd, ulimit -Hn), then start the node again",
    ),
    (
        &["Resource temporarily unavailable", "Cannot allocate memory"],
        "Raise the limit of threads or of memory (TasksMax and MemoryMax of systemd, the pod's limits, ulimit -u), then start the node again",
    ),
    (
        &["Input/output error"],
        "Repair the disk (see dmesg), then start the node again; if the disk is lost, see docs/operating/replace-node.md",
    ),
    (
        &["File too large"],
        "Raise the limit of file sizes (LimitFSIZE of systemd, ulimit -f), then start the node again",
    ),
    (
        &["Address already in use", "Address in use"],
        "Stop the process that has that port (ss -tulpn shows it), or choose another port under [listen]",
    ),
    (
        &[
            "Cannot assign requested address",
            "Address not available",
            "Address family not supported",
        ],
        "Under [listen], name an address of this machine, or 0.0.0.0",
    ),
];

/// Why a node failed to start or had to stop. If the cause is an OS error, the message includes a suggested fix.
#[derive(Debug)]
pub struct FatalError(pub String);

impl fmt::Display for FatalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)?;
        let mut remedies = REMEDIES.into_iter();
        let remedy = remedies.find(|(causes, _)| causes.iter().any(|cause| self.0.contains(cause)));
        remedy.map_or(Ok(()), |(_, remedy)| write!(f, ". {remedy}"))
    }
}

impl std::error::Error for FatalError {}

/// Returns a function that converts an error to a [`FatalError`], prefixed with the operation `what`.
pub fn during<E: fmt::Display>(what: impl fmt::Display) -> impl FnOnce(E) -> FatalError {
    move |error| FatalError(format!("{what}: {error}"))
}

/// Formats an error, followed by each of its causes.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn each_error_of_the_system_gets_its_own_remedy() {
        for (errno, remedy) in [
            (Errno::NOSPC, "Free space"),
            (Errno::DQUOT, "Free space"),
            (Errno::ROFS, "writable"),
            (Errno::ACCESS, "chown"),
            (Errno::MFILE, "LimitNOFILE"),
            (Errno::AGAIN, "TasksMax"),
            (Errno::IO, "Repair the disk"),
            (Errno::FBIG, "LimitFSIZE"),
            (Errno::ADDRINUSE, "another port"),
            (Errno::ADDRNOTAVAIL, "an address of this machine"),
        ] {
            let text = during("cannot start")(std::io::Error::from(errno)).to_string();
            assert!(text.contains(remedy), "{text}");
        }
    }
}
