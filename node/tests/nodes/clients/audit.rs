//! The audit log of a running node, and the setting that closes cluster-wide operations on the client port.

use std::fs;
use std::process::Command;

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{MemberRemoveRequest, SnapshotRequest};
use serde_json::{Value, json};
use tonic::{Code, Request};

use super::json::post;
use crate::support::admin::run_ok;
use crate::support::{Cluster, Member};

const ROOT: &str = r#"{"name": "root", "password": "secret-password"}"#;

async fn start(cluster: &mut Cluster, bootstrap: bool) {
    cluster.members[0].start(bootstrap);
    cluster.leader().await;
}

async fn call(node: &Member, path: &str, body: &str) -> Value {
    let (code, response) = post(node, &format!("/v3/{path}"), body).await;
    assert_eq!(code, 200, "{path}: {response}");
    serde_json::from_str(&response).expect("JSON")
}

async fn enable_auth(node: &Member) {
    call(node, "auth/user/add", ROOT).await;
    call(node, "auth/user/grant", r#"{"user": "root", "role": "root"}"#).await;
    call(node, "auth/enable", "{}").await;
}

async fn as_root<M>(node: &Member, message: M) -> Request<M> {
    let login = call(node, "auth/authenticate", ROOT).await;
    let token = login["token"].as_str().expect("a token").parse().expect("ASCII");
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token);
    request
}

/// Returns the audit events in `log` that have all the fields of `wanted`.
fn find_events(log: &str, wanted: &Value) -> Vec<Value> {
    let fields = wanted.as_object().expect("an object");
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines
        .filter(|line| fields.iter().all(|(name, value)| line[name] == *value))
        .collect()
}

async fn await_event(cluster: &Cluster, read: impl Fn() -> String, wanted: Value) -> Value {
    cluster
        .until(&wanted.to_string(), async || find_events(&read(), &wanted).pop())
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn security_events_are_logged_at_any_level_without_secrets() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], "[log]\nlevel = \"off\"\n");
    start(&mut cluster, true).await;
    let node = &cluster.members[0];
    enable_auth(node).await;
    post(node, "/v3/auth/authenticate", &ROOT.replace("secret", "wrong-secret")).await;
    let mut maintenance = MaintenanceClient::new(node.connect().await);
    maintenance
        .snapshot(as_root(node, SnapshotRequest {}).await)
        .await
        .expect("root may download");
    for wanted in [
        json!({"action": "user.add", "caller": "anonymous", "target": "root", "outcome": "succeeded"}),
        json!({"action": "user.grant_role", "details": {"role": "root"}}),
        json!({"action": "auth.enable", "keyspace": "default"}),
        json!({"action": "auth.login", "target": "root", "outcome": "denied"}),
        json!({"action": "snapshot.download", "caller": "user:root", "outcome": "started"}),
    ] {
        let event = await_event(&cluster, || node.read_log(), wanted).await;
        assert!(event["address"].to_string().contains("127.0.0.1:"), "{event}");
    }
    for _ in 0..100 {
        post(node, "/v3/auth/disable", "{}").await;
    }
    // A stopping node writes the pending summary.
    node.signal(rustix::process::Signal::TERM);
    cluster.members[0].await_exit().await;
    let log = cluster.members[0].read_log();
    let denied = find_events(&log, &json!({"action": "auth.disable", "outcome": "denied"}));
    let count: u64 = denied.iter().map(|event| event["count"].as_u64().unwrap_or(1)).sum();
    assert!(count == 100 && denied.len() < 100, "{log}");
    assert!(!log.contains("secret-password"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_audit_file_may_be_rotated_full_or_blocked() {
    let mut cluster = Cluster::prepare_with(1, "majority", &[], "[audit]\nfile = \"audit.jsonl\"\n");
    start(&mut cluster, true).await;
    let (node, file) = (&cluster.members[0], cluster.directory.path().join("audit.jsonl"));
    let add_role = async |name: &str| {
        call(node, "auth/role/add", &json!({"name": name}).to_string()).await;
        json!({"action": "role.add", "target": name})
    };
    let read_file = || fs::read_to_string(&file).unwrap_or_default();
    for name in ["before-rotation", "after-rotation"] {
        await_event(&cluster, read_file, add_role(name).await).await;
        fs::rename(&file, file.with_extension(name)).expect("rotated");
        node.signal(rustix::process::Signal::HUP);
    }
    assert!(!node.read_log().contains("role.add"));

    std::os::unix::fs::symlink("/dev/full", &file).expect("linked");
    await_event(&cluster, || node.read_log(), add_role("disk-full").await).await;
    assert_eq!(node.metric_sum("synod_audit_file_failing").await, 1.0);
    fs::remove_file(&file).expect("removed");
    await_event(&cluster, read_file, add_role("space-again").await).await;

    // Opening a FIFO without a reader blocks like a hanging disk.
    fs::remove_file(&file).expect("removed");
    assert!(Command::new("mkfifo").arg(&file).status().expect("it runs").success());
    add_role("blocked").await;
    add_role("queued").await;
    node.signal(rustix::process::Signal::TERM);
    assert_eq!(cluster.members[0].await_exit().await.0, Some(0));
    assert!(cluster.members[0].read_log().contains("unwritten audit events"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_warns_until_the_client_port_is_closed_even_for_root() {
    const SETTING: &str = "admin.client_port_operations";
    let mut cluster = Cluster::prepare_with(1, "majority", &[], "[admin]\ntoken_file = \"token\"\n");
    fs::write(cluster.directory.path().join("token"), "the-administrators-token").expect("written");
    start(&mut cluster, true).await;
    assert!(run_ok(&cluster, &["status"]).await.contains(SETTING));
    call(
        &cluster.members[0],
        "maintenance/transfer-leadership",
        r#"{"targetID": 1}"#,
    )
    .await;

    cluster.await_message(0, "including cluster membership").await;
    cluster.members[0].kill();
    cluster.members[0].arguments = vec![format!("--set={SETTING}=false")];
    start(&mut cluster, false).await;
    cluster
        .await_message(0, "can read and change all keys and users.")
        .await;
    assert!(!run_ok(&cluster, &["status"]).await.contains(SETTING));
    let node = &cluster.members[0];
    for path in [
        "cluster/member/add",
        "cluster/member/remove",
        "cluster/member/update",
        "cluster/member/promote",
        "maintenance/transfer-leadership",
    ] {
        let (code, response) = post(node, &format!("/v3/{path}"), "{}").await;
        assert!(code == 403 && response.contains(SETTING), "{path}: {response}");
    }
    call(node, "cluster/member/list", "{}").await;
    enable_auth(node).await;
    let mut members = ClusterClient::new(node.connect().await);
    let removed = members
        .member_remove(as_root(node, MemberRemoveRequest { id: 1 }).await)
        .await;
    assert_eq!(removed.expect_err("closed").code(), Code::PermissionDenied);
    let denied = json!({"action": "member.remove", "caller": "user:root", "outcome": "denied"});
    await_event(&cluster, || node.read_log(), denied).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_automatic_change_is_logged_with_its_reason() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].arguments = vec!["--set=storage.quota_bytes=1".to_owned()];
    start(&mut cluster, true).await;
    let node = &cluster.members[0];
    post(node, "/v3/kv/put", r#"{"key": "a2V5", "value": "a2V5"}"#).await;
    let wanted = json!({"action": "alarm.change", "caller": "system", "reason": "the store has reached its quota"});
    await_event(&cluster, || node.read_log(), wanted).await;
}
