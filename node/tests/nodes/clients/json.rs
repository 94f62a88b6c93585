//! Tests HTTP/1.1 on the client port: etcd's HTTP endpoints and its JSON gateway.

use crate::support::{Cluster, Member, http_request};

/// Returns the status code and the body of the response.
async fn send_request(member: &Member, request: &str, headers: &[&str], body: &str) -> (u16, String) {
    let response = http_request(member.clients, request, headers, body)
        .await
        .expect("a response");
    (response.status, response.body)
}

pub(super) async fn get(member: &Member, path: &str) -> (u16, String) {
    send_request(member, &format!("GET {path}"), &["Host: x"], "").await
}

pub(super) async fn post(member: &Member, path: &str, json: &str) -> (u16, String) {
    send_request(member, &format!("POST {path}"), &["Host: x"], json).await
}

#[tokio::test]
async fn pages_and_json_are_served_as_etcd_serves_them() {
    let cluster = Cluster::start(1, "majority").await;
    let node = &cluster.members[0];
    for (path, code, part) in [
        ("/health", 200, "\"health\":\"true\""),
        ("/version", 200, "\"etcdserver\":\"3.7."),
        ("/metrics", 200, "synod_leader_known 1"),
        ("/metrics", 200, "etcd_server_has_leader 1"),
        ("/readyz", 200, "ok\n"),
        ("/readyz?verbose", 200, "[+]linearizable_read ok\n"),
        ("/readyz/data_corruption", 200, "ok\n"),
        ("/readyz/nonsense", 404, "no such check"),
        ("/v1/status", 404, "listen.http"),
        ("/v3/kv/range", 405, ""),
    ] {
        let (answered, body) = get(node, path).await;
        assert!(answered == code && body.contains(part), "{path}: {answered} {body}");
    }
    // The expected responses are those of etcd 3.4, without the ids in the header.
    for (path, json, code, part) in [
        ("kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#, 200, r#""revision":"2""#),
        (
            "kv/range",
            r#"{"key":"Zm9v","nonsense":1,"limit":"3","sort_order":"DESCEND"}"#,
            200,
            r#""kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}],"count":"1"}"#,
        ),
        (
            "kv/txn",
            r#"{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"2"}],"success":[{"requestPut":{"key":"Zm9v","value":"YmFy"}}]}"#,
            200,
            r#""succeeded":true,"responses":[{"response_put":{"header":{"revision":"3"}}}]"#,
        ),
        (
            "kv/range",
            "",
            400,
            r#"{"error":"etcdserver: key is not provided","message":"etcdserver: key is not provided","code":3}"#,
        ),
        ("kv/range", r#"{"key":"#, 400, r#""code":3}"#),
        ("kv/range", r#"{"key":5}"#, 400, r#""code":3}"#),
        (
            "kv/range",
            r#"{"key":"Zm9v","revision":99}"#,
            400,
            r#""message":"etcdserver: mvcc: required revision is a future revision","code":11}"#,
        ),
        ("cluster/member/list", "{}", 200, r#""peerURLs":["quic://"#),
        ("maintenance/status", "{}", 200, r#""raftTerm":""#),
        ("nowhere", "{}", 404, "Not Found"),
    ] {
        let (answered, body) = post(node, &format!("/v3/{path}"), json).await;
        assert!(
            answered == code && body.contains(part),
            "{path} {json}: {answered} {body}"
        );
    }
    let alarm = |action| format!(r#"{{"action":"{action}","memberID":"5","alarm":"NOSPACE"}}"#);
    post(node, "/v3/maintenance/alarm", &alarm("ACTIVATE")).await;
    let unhealthy = (503, r#"{"health":"false","reason":"ALARM NOSPACE"}"#.to_owned());
    assert_eq!(get(node, "/health").await, unhealthy);
    let has_alarm = async || node.get("/health").await.filter(|page| page.contains("ALARM NOSPACE"));
    cluster.until("the admin port reports the alarm", has_alarm).await;
    assert_eq!(get(node, "/health?exclude=CORRUPT&serializable=true").await, unhealthy);
    assert_eq!(get(node, "/health?exclude=CORRUPT&exclude=NOSPACE").await.0, 200);
    assert_eq!(get(node, "/readyz").await.0, 200);
    post(node, "/v3/maintenance/alarm", &alarm("DEACTIVATE")).await;
    assert_eq!(get(node, "/health").await.0, 200);
    let corrupt = |action| alarm(action).replace("NOSPACE", "CORRUPT");
    post(node, "/v3/maintenance/alarm", &corrupt("ACTIVATE")).await;
    let (code, body) = get(node, "/readyz").await;
    assert!(
        code == 503 && body.contains("[-]data_corruption failed: alarm activated: CORRUPT"),
        "{body}"
    );
    post(node, "/v3/maintenance/alarm", &corrupt("DEACTIVATE")).await;
    let (code, body) = post(node, "/v3/maintenance/snapshot", "{}").await;
    assert!(code == 200 && body.contains("{\"result\":{"), "{code} {body}");
}

#[tokio::test]
async fn a_cross_origin_page_cannot_write() {
    let cluster = Cluster::start(1, "majority").await;
    let node = &cluster.members[0];
    let own = format!("127.0.0.1:{}", node.clients);
    // A browser sends this kind of request for any page, without a preflight request.
    let put = async |host: &str, origin: &str| {
        let json = r#"{"key":"Zm9v","value":"YmFy"}"#;
        let host = format!("Host: {host}");
        let mut headers = vec![host.as_str(), "Content-Type: text/plain"];
        headers.extend((!origin.is_empty()).then_some(origin));
        send_request(node, "POST /v3/kv/put", &headers, json).await
    };
    for (host, origin) in [
        (own.as_str(), "Origin: https://example.org"),
        (&own, "Origin: null"),
        // DNS rebinding: the page's host name now resolves to this node.
        ("example.org:2379", "Origin: http://example.org:2379"),
    ] {
        let (code, body) = put(host, origin).await;
        assert!(code == 403 && body.contains(r#""code":7"#), "{origin}: {code} {body}");
    }
    let (_, body) = post(node, "/v3/kv/range", r#"{"key":"Zm9v"}"#).await;
    assert!(!body.contains("kvs"), "{body}");
    let page = format!("Origin: http://{own}");
    for (host, origin) in [(own.as_str(), page.as_str()), ("db-1.example.org", "")] {
        let (code, body) = put(host, origin).await;
        assert_eq!(code, 200, "{origin}: {body}");
    }
}

#[tokio::test]
async fn json_requests_have_the_same_size_limit_as_grpc_requests() {
    let settings = "[limits]\nmax_request_bytes = \"8MiB\"\nmax_batch_bytes = \"10MiB\"\n";
    let mut cluster = Cluster::prepare_with(1, "majority", &[], settings);
    cluster.bootstrap().await;
    let node = &cluster.members[0];
    // Four base64 characters encode three bytes.
    let value = |kibibytes: usize| "AAAA".repeat((kibibytes << 10) / 3);
    for (kibibytes, code, part) in [
        (8190, 200, r#""revision":"2""#),
        (8200, 400, r#""message":"etcdserver: request is too large","code":3"#),
        (9000, 429, r#""message":"grpc: received message larger than max"#),
        (30_000, 429, r#""message":"grpc: received message larger than max"#),
    ] {
        let json = format!(r#"{{"key":"Zm9v","value":"{}"}}"#, value(kibibytes));
        let (answered, body) = post(node, "/v3/kv/put", &json).await;
        assert!(
            answered == code && body.contains(part),
            "{kibibytes}: {answered} {body}"
        );
    }
}

#[tokio::test]
async fn only_configured_origins_get_cors_headers() {
    let mut cluster = Cluster::prepare(1, "majority");
    let named = "listen.cors=https://app.example.org, http://localhost:3000";
    cluster.members[0].arguments = vec!["--set".to_owned(), named.to_owned()];
    cluster.bootstrap().await;
    let node = &cluster.members[0];
    let call = async |method: &str, origin: &str| {
        let json = r#"{"key":"Zm9v"}"#;
        let headers = ["Host: db.example.org", &format!("Origin: {origin}")];
        let response = http_request(node.clients, &format!("{method} /v3/kv/range"), &headers, json).await;
        response.expect("a response").head.to_lowercase()
    };
    for method in ["OPTIONS", "POST"] {
        for origin in ["https://app.example.org", "http://localhost:3000"] {
            let answer = call(method, origin).await;
            let permitted = format!("\r\naccess-control-allow-origin: {origin}\r\n");
            assert!(
                answer.starts_with("http/1.1 200 ") && answer.contains(&permitted),
                "{method}: {answer}"
            );
        }
        let answer = call(method, "https://example.org").await;
        assert!(
            !answer.starts_with("http/1.1 200 ") && !answer.contains("access-control"),
            "{method}: {answer}"
        );
    }
}
