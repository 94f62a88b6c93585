//! Runs the `synod` CLI against a test cluster.

use std::process::{Command, Output};
use std::time::{Duration, Instant};

use super::{Cluster, TIMEOUT};

/// Runs `synod` with the endpoints of the cluster.
pub(crate) async fn synod(cluster: &Cluster, arguments: &[&str]) -> Output {
    let endpoints: Vec<String> = cluster
        .members
        .iter()
        .map(|member| format!("127.0.0.1:{}", member.http))
        .collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    command
        .args(arguments)
        .current_dir(cluster.directory.path())
        .env("SYNOD_ENDPOINTS", endpoints.join(","));
    tokio::task::spawn_blocking(move || command.output().expect("the binary runs"))
        .await
        .expect("no panic")
}

/// Runs `synod`, asserts that it succeeds, and returns its standard output.
pub(crate) async fn run_ok(cluster: &Cluster, arguments: &[&str]) -> String {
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
pub(crate) async fn run_failing(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = synod(cluster, arguments).await;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("$ synod {}\n{text}", arguments.join(" "));
    assert_eq!(output.status.code(), Some(1), "{text}\n{}", cluster.logs());
    text
}

/// Issues a certificate for an additional node.
pub(crate) async fn issue_certificate(cluster: &Cluster, node: u64) {
    let (number, region) = (node.to_string(), format!("region-{node}"));
    let certificate = [
        "certs",
        "node",
        "--dir",
        "certs",
        "--cluster",
        "test",
        "--node",
        &number,
        "--region",
        &region,
    ];
    run_ok(cluster, &certificate).await;
}

/// Transfers the leadership to node `to`, and asserts that this succeeds.
pub(crate) async fn move_leader(cluster: &Cluster, to: u64) {
    let members = cluster.members.iter();
    let endpoints: Vec<String> = members.map(|member| format!("127.0.0.1:{}", member.clients)).collect();
    let arguments = [
        "move-leader",
        "--to",
        &to.to_string(),
        "--endpoints",
        &endpoints.join(","),
    ];
    run_ok(cluster, &arguments).await;
}

/// Repeats a command until its output contains `words`, and returns that output.
pub(crate) async fn run_until(cluster: &Cluster, arguments: &[&str], words: &str) -> String {
    let begun = Instant::now();
    loop {
        let output = synod(cluster, arguments).await;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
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
