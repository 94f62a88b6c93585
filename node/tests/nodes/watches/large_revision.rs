//! A revision whose events exceed the watches' share of the memory budget.

use proto::Message;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{DeleteRangeRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use proto::mvccpb::Event;
use tonic::Streaming;

use crate::support::{Cluster, TIMEOUT, put};

async fn next(responses: &mut Streaming<WatchResponse>) -> WatchResponse {
    let next = tokio::time::timeout(TIMEOUT, responses.message()).await;
    next.expect("a response in time")
        .expect("no error")
        .expect("an open stream")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_pause_within_a_large_revision_receive_all_of_it() {
    let mut cluster = Cluster::prepare(1, "majority");
    cluster.set("limits.memory_budget=128MiB");
    cluster.members.iter_mut().for_each(|member| member.start(true));
    let member = &cluster.members[cluster.leader().await];
    let mut kv = member.client().await.expect("a connection");
    let puts: Vec<_> = (0..36)
        .map(|at| {
            put(
                &format!("k{at:02}"),
                &format!("{at:03}").repeat([0, 900, 400_000][at % 3]),
            )
        })
        .collect();
    for put in &puts {
        kv.put(put.clone()).await.expect("a leader");
    }
    let mut streams = Vec::new();
    for fragment in [false, true, false, true] {
        let create = WatchCreateRequest {
            key: "k".into(),
            range_end: "l".into(),
            prev_kv: true,
            fragment,
            ..WatchCreateRequest::default()
        };
        let request_union = Some(RequestUnion::CreateRequest(create));
        let client = WatchClient::new(member.connect().await);
        let mut client = client.max_decoding_message_size(usize::MAX);
        let opened = client.watch(tokio_stream::once(WatchRequest { request_union })).await;
        let mut responses = opened.expect("a stream").into_inner();
        assert!(next(&mut responses).await.created);
        streams.push((fragment, responses));
    }
    let delete = DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: false,
    };
    kv.delete_range(delete).await.expect("a leader");
    kv.put(put("k", "afterwards")).await.expect("a leader");
    for (fragment, mut responses) in streams {
        let mut response = next(&mut responses).await;
        assert_eq!(response.fragment, fragment);
        let mut events = response.events;
        while response.fragment {
            response = next(&mut responses).await;
            events.extend(response.events);
        }
        assert_eq!(events.len(), puts.len());
        for (event, put) in events.into_iter().zip(&puts) {
            let previous = Event::decode(event)
                .expect("an event")
                .prev_kv
                .expect("a previous version");
            assert!(previous.key == put.key && previous.value == put.value, "{:?}", put.key);
        }
        let last = Event::decode(next(&mut responses).await.events.remove(0)).expect("an event");
        assert_eq!(last.kv.expect("a version").value, "afterwards");
    }
}
