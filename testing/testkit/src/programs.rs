//! Runs `synod` and `etcdctl`. [`admin`](crate::admin) adds the endpoints of a cluster.

use std::env;
use std::ffi::OsStr;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use crate::admin::output_text;
use crate::{TIMEOUT, synod_binary};

/// Returns a command without the developer's own endpoints, credentials and settings in its environment.
pub fn clean_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        if ["SYNOD_", "ETCDCTL_"]
            .iter()
            .any(|prefix| name.to_string_lossy().starts_with(prefix))
        {
            command.env_remove(name);
        }
    }
    command
}

/// Returns a [clean command](clean_command) for the `synod` under test.
pub fn synod_command() -> Command {
    clean_command(synod_binary())
}

/// Runs `synod` with only these arguments.
pub fn run_synod(arguments: &[&str]) -> Output {
    synod_command().args(arguments).output().expect("the binary runs")
}

/// Runs `etcdctl`, which must be installed. Its timeouts are [`TIMEOUT`], unless the arguments set others.
pub fn run_etcdctl(arguments: &[&str]) -> Output {
    clean_command("etcdctl")
        .env("ETCDCTL_API", "3")
        .args(["command", "dial"].map(|kind| format!("--{kind}-timeout={}s", TIMEOUT.as_secs())))
        .args(arguments)
        .output()
        .expect("etcdctl is installed; `./dev setup` installs it")
}

/// Returns the standard output of `etcdctl`, or all its output if it fails.
pub fn try_etcdctl(endpoints: &str, arguments: &[&str]) -> Result<String, String> {
    let output = run_etcdctl(&[&["--endpoints", endpoints], arguments].concat());
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(output_text(&output))
    }
}

/// Asserts that `etcdctl` succeeds, and returns its standard output.
pub fn etcdctl(endpoints: &str, arguments: &[&str]) -> String {
    try_etcdctl(endpoints, arguments).unwrap_or_else(|error| panic!("etcdctl {arguments:?} at {endpoints}: {error}"))
}

/// Like [`etcdctl`], but retries while a node starts or a leader is elected.
pub fn etcdctl_with_retry(endpoints: &str, arguments: &[&str]) -> String {
    let arguments = [&["--command-timeout=5s", "--dial-timeout=2s"], arguments].concat();
    let begun = Instant::now();
    loop {
        match try_etcdctl(endpoints, &arguments) {
            Ok(output) => return output,
            Err(error) => assert!(
                begun.elapsed() < TIMEOUT,
                "etcdctl {arguments:?} at {endpoints}: {error}"
            ),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}
