//! `synod keyspace usage`: its numbers, its names, and the outages in which it works.

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest};
use serde_json::json;
use status::NodeStatus;

use super::{HOSTILE_KEY, HOSTILE_PREFIX, assert_printable, rows, run_json, write};
use crate::support::admin::{run_ok, run_until, synod, words};
use crate::support::{Cluster, http_request, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn totals_equal_a_full_range_and_a_compaction_frees_the_history() {
    let cluster = Cluster::start(1, "majority").await;
    let node = &cluster.members[0];
    for number in 0..40 {
        write(
            node,
            format!("/registry/pods/ns-{}/{number:02}", number % 4),
            number * 30,
        )
        .await;
    }
    for _ in 0..5 {
        write(node, "/registry/maps/big", 100_000).await;
    }
    write(node, "flat", 1).await;
    write(node, "gone", 96).await;
    let mut kv = KvClient::new(node.channel());
    let delete = DeleteRangeRequest {
        key: "gone".into(),
        ..DeleteRangeRequest::default()
    };
    let deleted = kv.delete_range(delete).await.expect("deleted").into_inner();
    let revision = deleted.header.expect("a header").revision;
    let content = node.content().await.expect("a full range");
    let live = |prefix: &str| {
        let selected = content.iter().filter(|(key, ..)| key.starts_with(prefix.as_bytes()));
        let sizes = Vec::from_iter(selected.map(|(key, value, _)| key.len() + value.len()));
        json!([sizes.len(), sizes.iter().sum::<usize>()])
    };
    let numbers = |row: &serde_json::Value| json!([row["keys"], row["live_bytes"]]);

    let usage = run_json(&cluster, "keyspace usage default").await;
    assert_eq!(
        (numbers(&usage["total"]), &usage["revision"]),
        (live(""), &revision.into())
    );
    assert_eq!(usage["total"]["history_bytes"], 4 * 100_018 + 100 + 4);
    let names = Vec::from_iter(rows(&usage["prefixes"]).iter().map(|row| &row["name"]));
    assert_eq!(names, ["/registry/maps/", "/registry/pods/", ""]);
    assert_eq!(numbers(&usage["prefixes"][1]), live("/registry/pods/"));
    assert_eq!(usage["largest_keys"][0]["name"], "/registry/maps/big");
    let versions = rows(&usage["most_versions"]).iter();
    let versions = Vec::from_iter(versions.map(|row| json!([row["name"], row["versions"]])));
    assert_eq!(versions, [json!(["/registry/maps/big", 5]), json!(["gone", 2])]);

    let line = "keyspace usage default --prefix /registry/pods/ --depth 1 --limit 3";
    let pods = run_json(&cluster, line).await;
    assert_eq!(numbers(&pods["total"]), live("/registry/pods/"));
    assert_eq!(numbers(&pods["prefixes"][0]), live("/registry/pods/ns-3/"));
    assert!(run_ok(&cluster, &words(line)).await.contains("(1 more)"));
    let text = run_ok(&cluster, &words("keyspace usage default")).await;
    assert!(text.contains("would free 390.80 KiB"), "{text}");

    let physical = true;
    kv.compact(CompactionRequest { revision, physical })
        .await
        .expect("compacted");
    let total = &run_json(&cluster, "keyspace usage default").await["total"];
    assert_eq!((numbers(total), &total["history_bytes"]), (live(""), &0.into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_names_stay_text_and_invalid_parameters_are_rejected() {
    let cluster = Cluster::start(1, "majority").await;
    let node = &cluster.members[0];
    write(node, HOSTILE_KEY, 10).await;
    write(node, "other/key", 10).await;
    let text = run_ok(&cluster, &words("keyspace usage default")).await;
    assert_printable(&text);
    assert!(text.contains(&format!("{HOSTILE_PREFIX}key")), "{text}");
    let selected = run_json(&cluster, &format!("keyspace usage default --prefix {HOSTILE_PREFIX}")).await;
    assert_eq!(selected["total"]["keys"], 1);
    write(node, "x".repeat(100_000), 10).await;
    let longest = &run_json(&cluster, "keyspace usage default").await["largest_keys"][0];
    assert_eq!(longest["name"], "x".repeat(512) + "…");

    for line in [
        "keyspace usage default --depth 0",
        "top --limit 1001",
        "top --duration 2h",
    ] {
        assert_eq!(synod(&cluster, &words(line)).await.status.code(), Some(2), "{line}");
    }
    for query in [
        "usage?depth=33",
        "usage?limit=0",
        "usage?other=1",
        "traffic?duration_ms=0",
    ] {
        let response = http_request(node.http, &format!("GET /v1/{query}"), &[], "").await;
        assert_eq!(response.expect("a response").status, 400, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_commands_work_with_an_alarm_and_with_a_full_disk() {
    let mut cluster = Cluster::start(1, "majority").await;
    write(&cluster.members[0], "logs/1", 100_000).await;
    let has_alarm: fn(&NodeStatus) -> bool = |status| !status.alarms.is_empty();
    // The largest reserve does not fill a larger disk.
    let is_full: fn(&NodeStatus) -> bool = |status| !status.disk.enough || status.disk.free_bytes >= 1 << 40;
    for (setting, applies) in [
        ("storage.quota_bytes=1", has_alarm),
        ("storage.reserve_bytes=1024GiB", is_full),
    ] {
        cluster.members[0].stop();
        cluster.members[0].set(setting);
        cluster.members[0].start(false);
        let node = &cluster.members[0];
        let is_rejected = async || {
            let error = node.client().await?.put(put("logs/1", "more")).await.err()?;
            error.message().contains("space").then_some(())
        };
        cluster.until("writes are rejected", is_rejected).await;
        cluster.await_status(0, setting, applies).await;
        run_until(&cluster, &words("keyspace usage default"), " logs/\n").await;
        assert_eq!(rows(&run_json(&cluster, "top --duration 10ms").await["nodes"]), ["n1"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_without_a_quorum_is_scanned_and_marked_as_stale() {
    let mut cluster = Cluster::start(2, "majority").await;
    write(&cluster.members[0], "a/1", 10).await;
    cluster.members[1].kill();
    let usage = run_json(&cluster, "keyspace usage default").await;
    assert_eq!(json!([usage["total"]["keys"], usage["stale"]]), json!([1, true]));
}
