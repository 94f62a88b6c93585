//! `synod top`, and the client in the log line of a slow request.

use futures_util::{StreamExt, stream};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::{HOSTILE_KEY, HOSTILE_PREFIX, assert_printable, rows, run_json, write};
use crate::etcd_semantics::auth_enabled::enable_auth;
use crate::named_tokens::FILE_TOKEN;
use crate::support::admin::{run_ok, words};
use crate::support::{Cluster, Member, etcdctl, http_request, put, read_prefix};

/// Runs `work` while `load` is repeated.
async fn under_load<T>(load: impl AsyncFn(), work: impl Future<Output = T>) -> T {
    tokio::select! {
        result = work => result,
        never = async { loop { load().await } } => never,
    }
}

fn find<'a>(list: &'a Value, name: &str) -> &'a Value {
    rows(list)
        .iter()
        .find(|row| row["name"] == name)
        .unwrap_or(&Value::Null)
}

fn count(row: &Value, field: &str) -> u64 {
    row[field].as_u64().unwrap_or(0)
}

/// Sends a request, and returns its status code as soon as that arrives, together with the open connection.
async fn begin_request(member: &Member, path: &str) -> (String, BufReader<TcpStream>) {
    let mut connection = BufReader::new(
        TcpStream::connect(("127.0.0.1", member.http))
            .await
            .expect("it listens"),
    );
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    connection.write_all(request.as_bytes()).await.expect("sent");
    let mut line = String::new();
    connection.read_line(&mut line).await.expect("a status line");
    (line.split(' ').nth(1).expect("a status code").to_owned(), connection)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_bytes_errors_and_watches_of_all_nodes_are_counted() {
    let cluster = Cluster::start(2, "majority").await;
    let [first, second] = [&cluster.members[0], &cluster.members[1]];
    write(first, "listed/1", 40_000).await;
    write(first, "streamed/1", 30_000).await;
    let create = WatchCreateRequest {
        key: "written/1".into(),
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let requests = stream::iter([WatchRequest { request_union }]).chain(stream::pending());
    let watch = WatchClient::new(second.channel()).watch(requests).await;
    let mut events = watch.expect("a stream").into_inner();
    assert!(events.message().await.expect("a response").is_some_and(|it| it.created));
    tokio::spawn(async move { while let Ok(Some(_)) = events.message().await {} });

    let load = async || {
        write(first, "written/1", 20_000).await;
        write(first, HOSTILE_KEY, 1).await;
        let mut kv = KvClient::new(second.channel());
        read_prefix(&mut kv, "listed/").await;
        let range = |key: &'static str, revision| RangeRequest {
            key: key.into(),
            revision,
            ..RangeRequest::default()
        };
        kv.range(range("failed/1", i64::MAX))
            .await
            .expect_err("a future revision");
        let mut chunks = kv.range_stream(range("streamed/1", 0)).await.expect("a stream");
        while chunks.get_mut().message().await.expect("a chunk").is_some() {}
        // The key is "json/1".
        http_request(first.clients, "POST /v3/kv/range", &[], r#"{"key":"anNvbi8x"}"#).await;
    };
    let complete_sample = cluster.until("a sample with every kind of request", async || {
        let top = run_json(&cluster, "top --duration 1s").await;
        let has_all = rows(&top["prefixes"])
            .iter()
            .filter(|row| count(row, "requests") > 1)
            .count()
            == 6;
        (has_all && count(find(&top["prefixes"], "written/"), "sent_bytes") > 20_000).then_some(top)
    });
    let top = under_load(&load, complete_sample).await;
    assert_eq!(rows(&top["nodes"]), ["n1", "n2"]);
    let prefix = |name| find(&top["prefixes"], name);
    let per_request = |name, field| count(prefix(name), field) / count(prefix(name), "requests");
    assert_eq!(per_request("written/", "received_bytes") / 1000, 20, "{top}");
    assert_eq!(per_request("listed/", "sent_bytes") / 1000, 40, "{top}");
    assert!(count(prefix("streamed/"), "sent_bytes") >= 30_000, "{top}");
    assert_eq!(
        (per_request("failed/", "errors"), count(prefix("json/"), "errors")),
        (1, 0)
    );
    assert_eq!(
        (count(prefix("written/"), "watches"), count(&top["total"], "watches")),
        (1, 1)
    );
    let clients = rows(&top["clients"]).iter();
    let clients = Vec::from_iter(clients.map(|row| json!([row["name"], row["address"], row["requests"]])));
    assert_eq!(clients, [json!([null, "127.0.0.1", top["total"]["requests"]])]);

    let line = format!("top --duration 1s --timeout 30s --prefix {HOSTILE_PREFIX}");
    let filtered = cluster.until("a sample with the hostile key", async || {
        Some(run_ok(&cluster, &words(&line)).await).filter(|text| text.contains(HOSTILE_PREFIX))
    });
    let text = under_load(&load, filtered).await;
    assert_printable(&text);
    assert!(
        text.contains("anonymous at 127.0.0.1") && !text.contains("listed/"),
        "{text}"
    );
    assert!(!first.get("/metrics").await.expect("metrics").contains("written/"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_count_once_if_they_began_before_the_sample_or_are_rejected_unread() {
    let mut cluster = Cluster::start(2, "majority").await;
    write(&cluster.members[0], "ready", 1).await;
    cluster.members[1].kill();
    let node = &cluster.members[0];
    let sized_put = |key: &'static str, bytes| PutRequest {
        key: key.into(),
        value: vec![0; bytes].into(),
        ..PutRequest::default()
    };

    // The attempt is repeated if the machine is too slow for the requests to end in the sample.
    let exact_sample = cluster.until("a sample with exactly these requests", async || {
        let mut kv = KvClient::new(node.channel());
        let mut slow_kv = kv.clone();
        // Without a quorum, this waits until it is cancelled.
        let slow = tokio::spawn(async move { slow_kv.put(sized_put("slow/1", 1000)).await });
        tokio::task::yield_now().await;
        kv.range(RangeRequest {
            key: "ready".into(),
            serializable: true,
            ..RangeRequest::default()
        })
        .await
        .ok();

        let (code, mut connection) = begin_request(node, "/v1/traffic?duration_ms=2000").await;
        slow.abort();
        kv.put(sized_put("oversized/1", 8 << 20)).await.expect_err("too large");
        http_request(node.clients, "POST /v3/kv/put", &[], "not JSON").await;
        let mut line = String::new();
        while code == "200" && !line.contains("\"total\"") {
            line.clear();
            assert_ne!(connection.read_line(&mut line).await.expect("a line"), 0);
        }
        let line: Value = serde_json::from_str(&line).ok()?;
        let report = line["report"].clone();
        (count(&report["total"], "requests") == 3).then_some(report)
    });
    let report = exact_sample.await;
    assert_eq!(count(&report["total"], "errors"), 3, "{report}");
    assert_eq!(
        count(find(&report["prefixes"], "slow/"), "received_bytes") / 1000,
        1,
        "{report}"
    );
    assert_eq!(report["clients"][0]["address"], "127.0.0.1", "{report}");
    assert_eq!(rows(&report["clients"]).len(), 1, "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_are_named_in_samples_and_in_the_log_of_slow_requests() {
    let settings = "[admin]\ntoken_file = \"token\"\n[log]\nformat = \"json\"\nslow_request = \"10ms\"\n";
    let mut cluster = Cluster::prepare_with(1, "majority", &[], settings);
    std::fs::write(cluster.directory.path().join("token"), FILE_TOKEN).expect("written");
    cluster.set("sync_delay=20ms");
    cluster.bootstrap().await;
    let node = &cluster.members[0];
    let token = enable_auth(node.channel()).await;
    let load = async || {
        let mut kv = KvClient::new(node.channel());
        let mut request = tonic::Request::new(put("allowed/1", "value"));
        request.metadata_mut().insert("token", token.parse().expect("ASCII"));
        kv.put(request).await.expect("root may write");
        kv.put(put("denied/1", "value")).await.expect_err("no user");
    };
    let observed = cluster.until("both clients are sampled, and one is logged", async || {
        let top = run_json(&cluster, "top --duration 1s --token-file token").await;
        let log = node.read_log();
        let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let slow = lines.find(|line| line["method"] == "Put")?;
        (rows(&top["clients"]).len() == 2).then_some((top, slow))
    });
    let (top, slow) = under_load(&load, observed).await;
    let root = find(&top["clients"], "user:root");
    assert!(count(root, "requests") > 0 && count(root, "errors") == 0, "{top}");
    assert_eq!(find(&top["prefixes"], "denied/")["requests"], top["total"]["errors"]);
    assert_eq!(slow["client_name"], "user:root");
    assert!(slow["client"].to_string().contains("127.0.0.1:"), "{slow}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_with_a_certificate_is_named_by_it() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.members[0].enable_tls("client_tls", "trusted_ca_file = \"certs/ca.pem\"");
    run_ok(&cluster, &words("certs client --dir certs --cluster test --name shop")).await;
    cluster.bootstrap().await;
    let certs = cluster.directory.path().join("certs");
    let files = [
        ("cacert", "ca.pem"),
        ("cert", "client-shop.pem"),
        ("key", "client-shop.key"),
    ];
    let flags = files.map(|(flag, file)| format!("--{flag}={}", certs.join(file).display()));
    let endpoint = format!("https://127.0.0.1:{}", cluster.members[0].clients);
    let client = cluster.until("a sample with a client", async || {
        let (flags, endpoint) = (flags.clone(), endpoint.clone());
        let read = tokio::task::spawn_blocking(move || {
            for _ in 0..10 {
                etcdctl(&endpoint, &[&flags[0], &flags[1], &flags[2], "get", "a/1"]);
            }
        });
        let top = run_json(&cluster, "top --duration 1s").await;
        read.await.expect("the reads succeed");
        rows(&top["clients"]).first().cloned()
    });
    assert_eq!(client.await["name"], "certificate:shop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn samples_and_scans_end_when_their_clients_disconnect() {
    let cluster = Cluster::start(1, "majority").await;
    let node = &cluster.members[0];
    let hour = "/v1/traffic?duration_ms=3600000";
    let mut running = Vec::new();
    for expected in ["200", "200", "200", "200", "503"] {
        let (code, connection) = begin_request(node, hour).await;
        assert_eq!(code, expected);
        running.push(connection);
    }
    drop(running);
    // Each limit is below the number of abandoned requests.
    for path in [hour, "/v1/usage"].repeat(6) {
        let is_accepted = async || (begin_request(node, path).await.0 == "200").then_some(());
        cluster.until("the earlier requests have ended", is_accepted).await;
    }
}
