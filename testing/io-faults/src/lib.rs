//! Runs an operation repeatedly, and fails its first I/O call, then its second, and so on, once each with `EIO`.
//!
//! The calls are intercepted between the process and libc (`preload.c`), so they include those of RocksDB and of
//! background threads, and no cache of the kernel hides one. This needs Linux and a C compiler, but not root.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `IO_FAULT_CALLS` | how many calls of each operation fail, or `all` | 16 |
//! | `IO_FAULT_SEED` | selects those calls | 1 |

use std::fmt::Debug;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, thread};

/// The variable that marks the child process of [`with_injector`].
const CHILD_VARIABLE: &str = "IO_FAULT_CHILD";
const DEFAULT_SAMPLE_CALLS: u64 = 16;

/// Runs the calling test again in a child process that has the injector loaded, and calls `test` there.
pub fn with_injector(test: impl FnOnce()) {
    if env::var_os(CHILD_VARIABLE).is_some() {
        return test();
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let output = Command::new(env::current_exe().expect("the test executable"))
        .args(["--exact", "--nocapture"])
        .arg(thread::current().name().expect("a test's thread has the test's name"))
        .env(CHILD_VARIABLE, "1")
        .env("LD_PRELOAD", compile_injector(dir.path()))
        .env("TMPDIR", dir.path())
        .output()
        .expect("the test executable starts");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    print!("{stdout}");
    assert!(
        output.status.success() && stdout.contains(" 1 passed"),
        "{stderr}\n{}",
        output.status
    );
}

fn compile_injector(dir: &Path) -> PathBuf {
    let (source, library) = (dir.join("preload.c"), dir.join("preload.so"));
    fs::write(&source, include_str!("preload.c")).expect("a writable directory");
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-fno-builtin", "-Wall", "-Wextra", "-Werror", "-o"])
        .args([&library, &source])
        .arg("-ldl")
        .status();
    assert!(status.expect("cc is installed").success(), "preload.c does not compile");
    library
}

/// One run of an operation, in its own directory.
pub struct Trial {
    dir: PathBuf,
    /// The number of the call that fails, from 1. It is 0 in the run that only counts the calls.
    failing_call: u64,
    calls: u64,
    has_failed: bool,
}

impl Trial {
    /// Returns the directory in which I/O calls fail. It begins as a copy of the template.
    #[must_use]
    pub fn dir(&self) -> PathBuf {
        self.dir.clone()
    }

    /// Runs `operation` with this trial's fault. Returns `None` if it reports an error, and panics if it does so
    /// without a fault.
    pub fn inject<T, E: Debug>(&mut self, operation: impl FnOnce() -> Result<T, E>) -> Option<T> {
        restart_count(self.failing_call, &self.dir);
        let result = operation();
        self.calls = restart_count(0, Path::new(""));
        if let Err(error) = &result {
            assert!(
                (1..=self.calls).contains(&self.failing_call),
                "an error without a fault: {error:?}"
            );
            eprintln!("  reported: {error:?}");
            self.has_failed = true;
        }
        result.ok()
    }
}

/// Returns the number of calls counted so far.
fn restart_count(failing_call: u64, dir: &Path) -> u64 {
    let count = fs::read_link(format!("/io-faults/{failing_call}{}", dir.display()));
    let count = count.expect("the test runs inside `with_injector`");
    count.to_string_lossy().parse().expect("the injector returns a number")
}

/// Calls `test` without a fault, and then once for each call in the sample that the environment selects. `test` must
/// call [`Trial::inject`] once, and check the outcome.
pub fn fail_sampled_calls(template: &Path, test: impl FnMut(&mut Trial)) {
    let sample_size = match env::var("IO_FAULT_CALLS").as_deref() {
        Ok("all") => u64::MAX,
        Ok(number) => number.parse().expect("IO_FAULT_CALLS is a number or `all`"),
        Err(_) => DEFAULT_SAMPLE_CALLS,
    };
    fail_calls(template, sample_size, test);
}

/// Like [`fail_sampled_calls`], for all calls.
pub fn fail_every_call(template: &Path, test: impl FnMut(&mut Trial)) {
    fail_calls(template, u64::MAX, test);
}

fn fail_calls(template: &Path, sample_size: u64, mut test: impl FnMut(&mut Trial)) {
    let mut run = |failing_call| {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let dir = temporary.path().canonicalize().expect("the directory exists");
        // Unlike `fs::copy`, this keeps hard links.
        let copied = Command::new("cp").arg("-a").arg(template.join(".")).arg(&dir).status();
        assert!(copied.expect("cp is installed").success(), "cannot copy the template");
        let mut trial = Trial {
            dir,
            failing_call,
            calls: 0,
            has_failed: false,
        };
        test(&mut trial);
        trial
    };
    let seed = env::var("IO_FAULT_SEED").unwrap_or_else(|_| "1".to_owned());
    eprintln!("IO_FAULT_SEED={seed}");
    let calls = run(0).calls;
    assert!(calls > 0, "the operation makes no I/O call");
    let mut sample: Vec<u64> = (1..=calls).collect();
    sample.sort_by_key(|call| BuildHasherDefault::<DefaultHasher>::new().hash_one((&seed, call)));
    sample.truncate(sample_size.min(calls) as usize);
    let errors = sample.iter().filter(|call| run(**call).has_failed).count();
    println!(
        "failed {} of {calls} I/O calls; the operation reported {errors} errors",
        sample.len()
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_call_in_the_directory_fails_in_exactly_one_trial() {
        with_injector(|| {
            let template = tempfile::tempdir().unwrap();
            fs::write(template.path().join("file"), "x").unwrap();
            let mut outcomes = Vec::new();
            fail_every_call(template.path(), |trial| {
                let (file, outside) = (trial.dir().join("file"), template.path());
                let calls = || Ok::<_, ()>([file.exists(), outside.exists(), fs::File::open(&file).is_ok()]);
                outcomes.extend(trial.inject(calls));
            });
            outcomes.sort_unstable();
            assert_eq!(outcomes, [[false, true, true], [true, true, false], [true, true, true]]);
        });
    }
}
