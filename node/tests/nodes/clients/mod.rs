//! The port for clients: under any host name, with and without TLS, with gRPC and with JSON.

mod authority;
mod json;
mod logs;
mod metrics;
mod proxies;
mod socket;
mod tls;
mod users;
mod without_quorum;

use std::path::Path;
use std::process::{Command, Output};

const ETCDCTL: &str = "/usr/bin/etcdctl";

/// Runs a command of ours with these files: an authority, a certificate and its key, as many as there are.
fn synod(arguments: &[&str], files: &[&str]) -> Output {
    let variables = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    for variable in variables {
        command.env_remove(variable);
    }
    command.envs(variables.iter().zip(files)).args(arguments);
    command.output().expect("the binary runs")
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// The result of the real `etcdctl`; `None` if it is not installed.
fn etcdctl(arguments: &[&str]) -> Option<Output> {
    if !Path::new(ETCDCTL).exists() {
        eprintln!("etcdctl is not installed (Debian: etcd-client): not tried");
        return None;
    }
    let mut command = Command::new(ETCDCTL);
    command
        .env("ETCDCTL_API", "3")
        .args(["--command-timeout", "20s", "--dial-timeout", "10s"])
        .args(arguments);
    Some(command.output().expect("it runs"))
}

/// Runs an `etcdctl` command that must be refused, if it is installed.
fn refused(arguments: &[&str], part: &str) {
    if let Some(output) = etcdctl(arguments) {
        let said = said(&output);
        assert!(!output.status.success() && said.contains(part), "{arguments:?}: {said}");
    }
}

/// Fails unless it succeeds and prints this.
fn expect(arguments: &[&str], part: &str) {
    if let Some(output) = etcdctl(arguments) {
        let said = said(&output);
        assert!(output.status.success() && said.contains(part), "{arguments:?}: {said}");
    }
}
