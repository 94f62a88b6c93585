//! The log of a running node: warnings about slow requests, and changes of its level.

use serde_json::Value;

use crate::keyspaces::put_with_retry;
use crate::support::admin::{move_leader, run_failing, run_ok, synod};
use crate::support::{Cluster, Member, TIMEOUT, http_request, put};

const JSON_LOG: &str = "[log]\nformat = \"json\"\n";

/// Returns the lines of the log, without the audit events, which do not depend on its level.
fn events(member: &Member) -> Vec<Value> {
    let log = member.read_log();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["message"] != "audit").collect()
}

/// Writes through a node until it has logged an event that matches `wanted`, and returns that event.
async fn write_until_logged(cluster: &Cluster, member: &Member, wanted: impl Fn(&Value) -> bool) -> Value {
    let begun = std::time::Instant::now();
    loop {
        put_with_retry(cluster, member.clients, put("secret-key", "value")).await;
        if let Some(event) = events(member).into_iter().find(&wanted) {
            return event;
        }
        assert!(begun.elapsed() < TIMEOUT, "{}", member.read_log());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_write_is_logged_with_the_disk_that_it_waited_for() {
    let mut cluster = Cluster::prepare_with(2, "majority", &[], &format!("{JSON_LOG}slow_request = \"200ms\"\n"));
    cluster.members[1].arguments = ["--set", "sync_delay=250ms"].map(str::to_owned).into();
    cluster.bootstrap().await;
    move_leader(&cluster, 1).await;

    let waited = |event: &Value| event["cause"] == "slow disk at n2" && event["level"] == "WARN";
    let at_leader = write_until_logged(&cluster, &cluster.members[0], waited).await;
    assert_eq!(
        (&at_leader["keyspace"], &at_leader["method"]),
        (&"default".into(), &"Put".into())
    );
    assert!(at_leader["request_bytes"].as_u64() >= Some(15), "{at_leader}");
    assert_eq!(at_leader.get("traceparent"), None);
    assert_eq!(at_leader["completed_by"], "n2");
    let forwarded = |event: &Value| waited(event) && event["stages"].to_string().contains("n2->n1 network");
    write_until_logged(&cluster, &cluster.members[1], forwarded).await;
    assert!(
        cluster
            .members
            .iter()
            .all(|member| !member.read_log().contains("secret-key"))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_administrator_changes_the_log_level_of_a_running_node() {
    let settings = format!("{JSON_LOG}level = \"error\"\nslow_request = \"1ms\"\n\n[admin]\ntoken_file = \"token\"\n");
    let mut cluster = Cluster::prepare_with(1, "majority", &[], &settings);
    std::fs::write(cluster.directory.path().join("token"), "the-administrators-token").expect("written");
    cluster.members[0].arguments = ["--set", "sync_delay=2ms"].map(str::to_owned).into();
    cluster.bootstrap().await;
    let member = &cluster.members[0];

    run_failing(&cluster, &["log-level", "debug"]).await;
    assert_eq!(synod(&cluster, &["log-level", "degub"]).await.status.code(), Some(2));
    assert_eq!(events(member), Vec::<Value>::new());
    let changed = run_ok(&cluster, &["log-level", "warn", "--token-file", "token"]).await;
    assert!(changed.contains("warn (configured: error)"), "{changed}");
    write_until_logged(&cluster, member, |event| event["level"] == "WARN").await;
    run_ok(&cluster, &["log-level", "--reset", "--token-file", "token"]).await;
    let shown = run_ok(&cluster, &["log-level", "--token-file", "token"]).await;
    assert!(shown.contains("error (configured: error)"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_request_is_logged_with_its_traceparent() {
    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01";
    let mut cluster = Cluster::prepare_with(1, "majority", &[], &format!("{JSON_LOG}slow_request = \"10ms\"\n"));
    cluster.set("sync_delay=20ms");
    cluster.bootstrap().await;
    let node = &cluster.members[0];
    let logged = |method: &str| events(node).into_iter().find(|event| event["method"] == method);

    let fast_path = async || {
        let mut request = tonic::Request::new(put("k", "v"));
        request
            .metadata_mut()
            .insert("traceparent", PARENT.parse().expect("ASCII"));
        node.client().await?.put(request).await.ok()?;
        logged("Put")
    };
    assert_eq!(cluster.until("a slow put", fast_path).await["traceparent"], PARENT);
    let gateway = async || {
        let headers = ["Host: x", &format!("traceparent: {PARENT}")];
        http_request(node.clients, "POST /v3/lease/grant", &headers, r#"{"TTL":600}"#).await?;
        logged("LeaseGrant")
    };
    assert_eq!(cluster.until("a slow grant", gateway).await["traceparent"], PARENT);
}
