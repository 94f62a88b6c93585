//! Tests the client port: with any host name, with and without TLS, and with gRPC and JSON.

mod audit;
mod authority;
mod certificate_validity;
mod json;
mod json_streams;
mod logs;
mod metrics;
mod proxies;
mod python;
mod socket;
mod spans;
mod tls;
mod users;
mod versions;
mod without_quorum;

use std::process::Output;

use crate::support::admin::output_text;
use crate::support::{run_etcdctl, synod_command};

/// Runs a `synod` command. `files` are the CA certificate, the client certificate and its key; trailing ones may be
/// omitted.
fn synod_with_tls(arguments: &[&str], files: &[&str]) -> Output {
    let variables = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];
    let mut command = synod_command();
    command.envs(variables.iter().zip(files)).args(arguments);
    command.output().expect("the binary runs")
}

/// Asserts that an `etcdctl` command fails and prints `part`.
fn assert_etcdctl_fails(arguments: &[&str], part: &str) {
    let output = run_etcdctl(arguments);
    let text = output_text(&output);
    assert!(!output.status.success() && text.contains(part), "{arguments:?}: {text}");
}

/// Asserts that an `etcdctl` command succeeds and prints `part`.
fn assert_etcdctl_succeeds(arguments: &[&str], part: &str) {
    let output = run_etcdctl(arguments);
    let text = output_text(&output);
    assert!(output.status.success() && text.contains(part), "{arguments:?}: {text}");
}
