//! Tests the responses of a node that has no quorum.

use std::time::{Duration, Instant};

use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};

use super::json::get;
use crate::support::{Cluster, TIMEOUT, put};

/// Returns a transaction that reads `a` if `b` does not exist, and `b` otherwise.
fn txn(serializable: [bool; 2]) -> TxnRequest {
    let range = |(key, serializable): (&'static str, bool)| RequestOp {
        request: Some(Op::RequestRange(RangeRequest {
            key: key.into(),
            serializable,
            ..RangeRequest::default()
        })),
    };
    TxnRequest {
        compare: vec![Compare {
            key: "b".into(),
            ..Compare::default()
        }],
        success: vec![range(("a", serializable[0]))],
        failure: vec![range(("b", serializable[1]))],
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_is_not_ready_but_serves_serializable_reads() {
    let mut cluster = Cluster::start(3, "majority").await;
    let mut kv = cluster.members[0].client().await.expect("it listens");
    kv.put(put("a", "1")).await.expect("there is a quorum");
    for other in &mut cluster.members[1..] {
        other.kill();
    }
    let node = &cluster.members[0];
    let begin = Instant::now();
    let readiness = loop {
        let (code, body) = get(node, "/readyz").await;
        if code == 503 {
            break body;
        }
        assert!(begin.elapsed() < TIMEOUT, "still {code} {body}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert!(
        readiness.contains("[-]linearizable_read failed: etcdserver: "),
        "{readiness}"
    );
    for path in [
        "/readyz?exclude=linearizable_read",
        "/livez",
        "/livez/serializable_read",
        "/readyz/serializable_read",
        "/readyz/data_corruption",
        "/readyz/non_learner",
        "/health?serializable=true",
    ] {
        let (code, body) = get(node, path).await;
        assert_eq!(code, 200, "{path}: {body}");
    }
    let read = kv
        .txn(txn([true; 2]))
        .await
        .expect("stale state is acceptable")
        .into_inner();
    assert!(read.succeeded);
    for newest in [[true, false], [false, true]] {
        let refusal = kv.txn(txn(newest)).await.expect_err("the newest state is unknown");
        assert_eq!(refusal.code(), tonic::Code::Unavailable, "{refusal}");
    }
    let (_, live) = get(node, "/livez?verbose").await;
    assert_eq!(live, "[+]driver ok\n[+]serializable_read ok\nok\n");
    assert_eq!(get(node, "/readyz/linearizable_read").await.0, 503);
    for (path, begin) in [
        ("/livez/serializable_read?verbose", "[+]serializable_read ok"),
        ("/readyz/non_learner", "ok"),
        ("/readyz/linearizable_read", "[-]linearizable_read failed"),
    ] {
        let page = node.get(path).await.expect("it answers");
        assert!(page.starts_with(begin), "{path} on the admin port: {page}");
    }
    let on_admin_port = node.get("/readyz").await;
    assert_eq!(on_admin_port.as_deref(), Some("ok\n"));
}
