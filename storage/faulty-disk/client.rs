//! A test helper, included by path, that runs a `faulty-disk` process and sends it commands.

#![allow(dead_code, reason = "each test binary uses a part")]

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Once;

/// A mounted disk. Dropping it unmounts it and removes its data.
pub(crate) struct FaultyDisk {
    process: Child,
    orders: Option<ChildStdin>,
    answers: BufReader<ChildStdout>,
    directory: PathBuf,
}

impl FaultyDisk {
    /// Mounts a disk with a capacity of `bytes` on a new directory, and builds the binary with `cargo` if necessary. If
    /// FUSE is unavailable, returns `None` and prints the reason. It writes directly to the terminal, because the test
    /// harness would hide normal output.
    pub(crate) fn mount(cargo: &str, bytes: Option<u64>) -> Option<FaultyDisk> {
        if let Some(reason) = unsupported_reason() {
            let _ = writeln!(std::io::stderr(), "LEFT OUT: {reason}");
            return None;
        }
        let binary = build_binary(cargo);
        let directory = tempfile::tempdir().expect("a directory").keep();
        let mut process = Command::new(binary)
            .arg(&directory)
            .args(bytes.map(|bytes| bytes.to_string()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the disk's process starts");
        let orders = process.stdin.take();
        let mut answers = BufReader::new(process.stdout.take().expect("it is piped"));
        let mut line = String::new();
        answers.read_line(&mut line).expect("text");
        assert_eq!(line.trim(), "ready", "the disk is mounted");
        Some(FaultyDisk {
            process,
            orders,
            answers,
            directory,
        })
    }

    /// Returns the mount point.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Sends a command and returns the response. Panics if the command fails.
    pub(crate) fn order(&mut self, order: &str) -> String {
        let orders = self.orders.as_mut().expect("it is mounted");
        writeln!(orders, "{order}").expect("the disk's process is running");
        let mut answer = String::new();
        self.answers.read_line(&mut answer).expect("text");
        assert!(answer.starts_with("ok"), "\"{order}\" was answered with \"{answer}\"");
        answer
    }

    /// Extracts a named number from a response, for example 7 for `writes` in `ok writes=7 torn=1`.
    pub(crate) fn count(answer: &str, name: &str) -> u64 {
        let mut words = answer.split_whitespace();
        let number = words.find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        number
            .and_then(|number| number.parse().ok())
            .expect("the answer has it")
    }
}

impl Drop for FaultyDisk {
    fn drop(&mut self) {
        // The process unmounts the disk when its input is closed.
        drop(self.orders.take());
        if !self.process.wait().is_ok_and(|status| status.success()) {
            // Unmounting failed because a process still has a file open, so detach the mount lazily.
            let _ = Command::new("umount").arg("--lazy").arg(&self.directory).status();
        }
        let _ = std::fs::remove_dir(&self.directory);
    }
}

/// Returns the reason why the disk cannot be mounted on this machine, if there is one.
fn unsupported_reason() -> Option<String> {
    if !Path::new("/dev/fuse").exists() {
        return Some("there is no /dev/fuse on this machine".to_owned());
    }
    let root = std::fs::metadata("/proc/self").is_ok_and(|process| std::os::unix::fs::MetadataExt::uid(&process) == 0);
    (!root).then(|| "mounting a FUSE file system directly requires root".to_owned())
}

/// Builds the binary, which has its own workspace, and returns its path.
fn build_binary(cargo: &str) -> PathBuf {
    static BUILT: Once = Once::new();
    // The test binary is at `TARGET/release/build/PACKAGE/HASH/out/NAME`.
    let test = std::env::current_exe().expect("this test");
    let target = test.ancestors().nth(6).expect("a target directory").join("faulty-disk");
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../storage/faulty-disk/Cargo.toml");
    BUILT.call_once(|| {
        let built = Command::new(cargo)
            .args(["build", "--release", "--locked", "--quiet", "--manifest-path"])
            .arg(manifest)
            .arg("--target-dir")
            .arg(&target)
            .status();
        assert!(built.is_ok_and(|status| status.success()), "faulty-disk is built");
    });
    target.join("release/faulty-disk")
}
