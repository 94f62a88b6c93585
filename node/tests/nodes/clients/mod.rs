//! Tests the client port: with any host name, with and without TLS, and with gRPC and JSON.

mod audit;
mod authority;
mod certificate_validity;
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

use crate::support::admin::output_text;

const ETCDCTL: &str = "/usr/bin/etcdctl";

/// Runs a `synod` command. `files` are the CA certificate, the client certificate and its key; trailing ones may be
/// omitted.
fn synod(arguments: &[&str], files: &[&str]) -> Output {
    let variables = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    for variable in variables {
        command.env_remove(variable);
    }
    command.envs(variables.iter().zip(files)).args(arguments);
    command.output().expect("the binary runs")
}

/// Runs the real `etcdctl`. Returns `None` if it is not installed.
fn etcdctl(arguments: &[&str]) -> Option<Output> {
    if !Path::new(ETCDCTL).exists() {
        eprintln!("etcdctl is not installed (Debian: etcd-client): skipped");
        return None;
    }
    let mut command = Command::new(ETCDCTL);
    command
        .env("ETCDCTL_API", "3")
        .args(["--command-timeout", "20s", "--dial-timeout", "10s"])
        .args(arguments);
    Some(command.output().expect("it runs"))
}

/// Asserts that an `etcdctl` command fails and prints `part`. Does nothing if `etcdctl` is not installed.
fn assert_etcdctl_fails(arguments: &[&str], part: &str) {
    if let Some(output) = etcdctl(arguments) {
        let text = output_text(&output);
        assert!(!output.status.success() && text.contains(part), "{arguments:?}: {text}");
    }
}

/// Asserts that an `etcdctl` command succeeds and prints `part`. Does nothing if `etcdctl` is not installed.
fn assert_etcdctl_succeeds(arguments: &[&str], part: &str) {
    if let Some(output) = etcdctl(arguments) {
        let text = output_text(&output);
        assert!(output.status.success() && text.contains(part), "{arguments:?}: {text}");
    }
}
