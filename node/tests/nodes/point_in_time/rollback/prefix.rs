//! Rollbacks of the keys with a prefix.

use prost::Message;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{RequestOp, TxnRequest, WatchCreateRequest, WatchRequest};
use proto::mvccpb::Event;
use tokio_stream::StreamExt;

use super::super::{Node, etcdctl};
use super::{grant_lease, revision};
use crate::support::writer::Writers;
use crate::support::{TIMEOUT, grpc, put, read_prefix};

/// Returns all keys and values, separated by spaces.
fn content(port: u16) -> String {
    etcdctl(port, "get --from-key a").replace('\n', " ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_returns_by_puts_that_watchers_see_and_other_writes_stay() {
    let archive = tempfile::tempdir().expect("a directory");
    let node = Node::start(archive.path()).await;
    node.create_orders().await;
    let good = [
        "put order/1 paid",
        "put order/2 open",
        "put order/3 same",
        "put other old",
    ];
    for line in [
        good,
        ["del order/1", "put order/2 wrong", "put order/4 new", "put other new"],
    ]
    .concat()
    {
        etcdctl(node.orders, line);
    }
    node.await_archived("orders", 9).await;

    let watch = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key: "order/".into(),
            range_end: "order0".into(),
            ..WatchCreateRequest::default()
        })),
    };
    let requests = tokio_stream::once(watch).chain(tokio_stream::pending());
    let mut client = WatchClient::new(grpc::local_channel(node.orders));
    let mut responses = client.watch(requests).await.expect("a watch").into_inner();
    assert!(
        responses
            .message()
            .await
            .expect("a response")
            .is_some_and(|it| it.created)
    );

    let rollback = "backup rollback orders --revision 5 --prefix order/ --yes";
    node.run(&format!("{rollback} --dry-run")).await;
    assert_eq!(revision(node.orders), 9);
    let done = node.run(rollback).await;
    let restored = "order/1 paid order/2 open order/3 same order/4 new other new";
    assert_eq!(content(node.orders), restored);
    let seen = tokio::time::timeout(TIMEOUT, responses.message()).await;
    let events = seen.expect("in time").expect("a response").expect("events").events;
    let events = events.into_iter().map(|event| Event::decode(event).expect("an event"));
    let keys = Vec::from_iter(events.map(|event| event.kv.expect("a key").key));
    assert_eq!(keys, [&b"order/1"[..], b"order/2"]);
    assert_eq!(
        etcdctl(node.orders, "get other --rev 5"),
        "other\nold",
        "the history stays"
    );

    node.run_printed(&done, "To return to it").await;
    assert_eq!(etcdctl(node.orders, "get order/2"), "order/2\nwrong");
    node.run(&format!("{rollback} --delete-newer --again")).await;
    assert_eq!(content(node.orders), "order/1 paid order/2 open order/3 same other new");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_rollback_changes_no_lease_and_lists_the_keys_that_it_skips() {
    let node = Node::start_without_archive().await;
    let [alive, ended, holder] = [(); 3].map(|()| grant_lease(node.orders));
    for (key, lease) in [("alive", &alive), ("ended", &ended), ("lock", &alive)] {
        etcdctl(node.orders, &format!("put app/{key} old --lease {lease}"));
    }
    node.run("snapshot save good.snap --keyspace orders").await;
    etcdctl(node.orders, "del --prefix app/");
    etcdctl(node.orders, &format!("lease revoke {ended}"));
    for key in ["lock", "waiter"] {
        etcdctl(node.orders, &format!("put app/{key} new --lease {holder}"));
    }

    let rollback = "backup rollback orders --from good.snap --prefix app/ --delete-newer --yes";
    let done = node.run(rollback).await;
    assert_eq!(content(node.orders), "app/alive old app/lock new app/waiter new");
    assert!(etcdctl(node.orders, &format!("lease timetolive {alive} --keys")).contains("[app/alive]"));
    let leases = etcdctl(node.orders, "lease list");
    assert!(leases.contains(&holder) && !leases.contains(&ended), "{leases}");
    for line in [
        "\"app/ended\" is skipped, because its lease has ended",
        "\"app/lock\" is skipped, because it is attached to another lease",
        "\"app/waiter\" is skipped, because it is attached to another lease",
    ] {
        assert_eq!(done.matches(line).count(), 1, "{done}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_prefix_rollback_keeps_later_writes_even_after_another_rollback() {
    let node = Node::start_without_archive().await;
    etcdctl(node.orders, "put a/1 good");
    etcdctl(node.orders, "put b/1 good");
    node.run("snapshot save good.snap --keyspace orders").await;
    etcdctl(node.orders, "put a/1 valuable");
    etcdctl(node.orders, "del b/1");

    let rollback = |prefix| format!("backup rollback orders --from good.snap --prefix {prefix} --yes");
    let done = node.run(&rollback("a/")).await;
    assert!(done.contains("revision 5 of orders is saved as"), "{done}");
    assert!(node.run(&rollback("a/")).await.contains("no key has to change"));
    etcdctl(node.orders, "put a/1 later");
    node.assert_refused(&rollback("a/"), "--again=1").await;
    node.run(&rollback("b/ --again=1")).await;
    node.assert_refused(&rollback("a/"), "--again=2").await;
    assert_eq!(content(node.orders), "a/1 later b/1 good");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_of_several_pages_returns_while_clients_write() {
    let node = Node::start_without_archive().await;
    let mut client = KvClient::new(grpc::local_channel(node.orders));
    let mut put_all = async |prefix: &str| {
        for hundred in 0..12 {
            let op = |number| RequestOp {
                request: Some(Request::RequestPut(put(&format!("{prefix}{hundred}/{number}"), prefix))),
            };
            let txn = TxnRequest {
                success: (0..100).map(op).collect(),
                ..TxnRequest::default()
            };
            client.txn(txn).await.expect("a transaction");
        }
    };
    put_all("order/a").await;
    node.run("snapshot save good.snap --keyspace orders").await;
    etcdctl(node.orders, "del --prefix order/");
    put_all("order/b").await;

    let writers = Writers::start_at(&[grpc::local_url(node.orders)], 1, 0);
    writers.wait_for(&node.cluster, 1).await;
    node.run("backup rollback orders --from good.snap --prefix order/ --delete-newer --yes")
        .await;
    let written = writers.stop().await;

    let orders = read_prefix(&mut client, "order/").await.kvs;
    assert!(orders.len() == 1200 && orders.iter().all(|kv| kv.value == b"order/a"[..]));
    let all = etcdctl(node.orders, "get --from-key ! --keys-only");
    let all = std::collections::BTreeSet::from_iter(all.lines());
    assert!(written.keys().all(|key| all.contains(key.as_str())));
}
