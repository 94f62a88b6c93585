//! Runs the `synod` CLI against a test cluster.

use std::process::Output;
use std::time::{Duration, Instant};

use crate::{Cluster, TIMEOUT, synod_command};

/// Splits a command line at its spaces.
pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Returns the standard output of a command, followed by its standard error.
pub fn output_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Runs `synod` with the endpoints of the cluster.
pub async fn synod(cluster: &Cluster, arguments: &[&str]) -> Output {
    let endpoints: Vec<String> = cluster
        .members
        .iter()
        .map(|member| format!("127.0.0.1:{}", member.http))
        .collect();
    let mut command = synod_command();
    command
        .args(arguments)
        .current_dir(cluster.directory.path())
        .env("SYNOD_ENDPOINTS", endpoints.join(","));
    tokio::task::spawn_blocking(move || command.output().expect("the binary runs"))
        .await
        .expect("no panic")
}

/// Runs `synod`, asserts that it succeeds, and returns its standard output.
pub async fn run_ok(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = synod(cluster, arguments).await;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "synod {}: {}\n{text}{complaint}\n{}",
        arguments.join(" "),
        output.status,
        cluster.logs()
    );
    println!("$ synod {}\n{text}", arguments.join(" "));
    text
}

/// Runs `synod`, asserts that it exits with code 1, and returns its standard output and error.
pub async fn run_failing(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = synod(cluster, arguments).await;
    let text = output_text(&output);
    println!("$ synod {}\n{text}", arguments.join(" "));
    assert_eq!(output.status.code(), Some(1), "{text}\n{}", cluster.logs());
    text
}

/// Issues a certificate for an additional node.
pub async fn issue_certificate(cluster: &Cluster, node: u64) {
    let line = format!("certs node --dir certs --cluster test --node {node} --region region-{node}");
    run_ok(cluster, &words(&line)).await;
}

/// Makes node `to` the leader. Each step of a transfer has one election timeout, which a busy machine can exceed, so a
/// failed transfer is repeated. The tests of transfers themselves do not use this.
pub async fn move_leader(cluster: &Cluster, to: u64) {
    let members = cluster.members.iter();
    let endpoints: Vec<String> = members.map(|member| format!("127.0.0.1:{}", member.clients)).collect();
    let line = format!("move-leader --to {to} --endpoints {}", endpoints.join(","));
    run_until(cluster, &words(&line), &format!("to node {to}\n")).await;
}

/// Repeats a command until its output contains `words`, and returns that output.
pub async fn run_until(cluster: &Cluster, arguments: &[&str], words: &str) -> String {
    let begun = Instant::now();
    loop {
        let output = synod(cluster, arguments).await;
        let text = output_text(&output);
        if text.contains(words) {
            return text;
        }
        let line = arguments.join(" ");
        assert!(
            begun.elapsed() < TIMEOUT,
            "synod {line}: no {words:?} in {text}\n{}",
            cluster.logs()
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
