//! Real Python clients, with logins and large events.

use std::path::PathBuf;

use ring::digest::{SHA256, digest};
use tokio::process::Command;

use super::assert_etcdctl_succeeds;
use crate::support::Cluster;
use crate::support::admin::{output_text, words};

/// Returns the interpreter that `setup_python_clients` in `.ci/tools.sh` has installed for these requirements.
fn find_python() -> Option<PathBuf> {
    let home = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or(home)?;
    let hash = digest(&SHA256, include_bytes!("python/requirements.txt"));
    let hash: String = hash.as_ref()[..6].iter().map(|byte| format!("{byte:02x}")).collect();

    let environment = cache.join(format!("synod-python-clients-{hash}"));
    let is_complete = environment.join("complete").exists();
    is_complete.then(|| environment.join("bin/python"))
}

async fn run_with_login(script: &str) {
    let Some(python) = find_python() else {
        return eprintln!("LEFT OUT: etcd3gw and aetcd are not installed (`./dev setup` installs them)");
    };

    let cluster = Cluster::start(1, "majority").await;
    let port = cluster.members[0].clients.to_string();
    for command in [
        "user add root --no-password",
        "user grant-role root root",
        "user add app:secret",
        "role add app",
        "role grant-permission app readwrite a z",
        "user grant-role app app",
        "auth enable",
    ] {
        let line = format!("--endpoints 127.0.0.1:{port} --command-timeout 60s {command}");
        assert_etcdctl_succeeds(&words(&line), "");
    }

    let output = Command::new(python).args(["-I", "-c", script, &port]).output().await;
    let output = output.expect("Python runs");
    assert!(output.status.success(), "{}", output_text(&output));
}

#[tokio::test]
async fn etcd3gw_logs_in_and_receives_large_events() {
    run_with_login(include_str!("python/with_etcd3gw.py")).await;
}

#[tokio::test]
async fn aetcd_logs_in_and_receives_large_events() {
    run_with_login(include_str!("python/with_aetcd.py")).await;
}
