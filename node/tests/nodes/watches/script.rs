//! A simple watch client, and a scenario that uses it.

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::support::{TIMEOUT, grpc, put};

/// A client's watch stream.
pub(crate) struct Watcher {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Watcher {
    pub(crate) async fn open(endpoint: &str, needs_leader: bool) -> Watcher {
        let opened = Watcher::try_open(endpoint, needs_leader).await;
        opened.expect("the node lets clients watch")
    }

    pub(crate) async fn try_open(endpoint: &str, needs_leader: bool) -> Option<Watcher> {
        let channel = grpc::endpoint(endpoint).connect().await.ok()?;
        Watcher::open_on(channel, needs_leader).await
    }

    /// Opens a watch stream on an existing connection.
    pub(crate) async fn open_on(channel: Channel, needs_leader: bool) -> Option<Watcher> {
        let (requests, waiting) = mpsc::channel(16);
        let mut request = Request::new(ReceiverStream::new(waiting));
        if needs_leader {
            request
                .metadata_mut()
                .insert("hasleader", "true".parse().expect("ASCII"));
        }
        let responses = WatchClient::new(channel).watch(request).await.ok()?.into_inner();
        Some(Watcher { requests, responses })
    }

    async fn send(&self, request: RequestUnion) {
        let request = WatchRequest {
            request_union: Some(request),
        };
        // If the stream has ended, reading it returns the error.
        let _ = self.requests.send(request).await;
    }

    pub(crate) async fn watch(&self, key: &str, range_end: &str) {
        self.watch_from(key, range_end, 0).await;
    }

    pub(crate) async fn watch_from(&self, key: &str, range_end: &str, start_revision: i64) {
        self.send(RequestUnion::CreateRequest(WatchCreateRequest {
            key: key.to_owned().into(),
            range_end: range_end.to_owned().into(),
            start_revision,
            ..WatchCreateRequest::default()
        }))
        .await;
    }

    /// Returns the next response.
    pub(crate) async fn next(&mut self) -> Result<WatchResponse, Status> {
        let next = tokio::time::timeout(TIMEOUT, self.responses.message()).await;
        let next = next.unwrap_or_else(|_| panic!("nothing comes within {TIMEOUT:?}"));
        next.map(|response| response.expect("a stream does not end without a reason"))
    }
}

/// Checks a watch from a negative revision, a watch from a compacted deletion, and a progress request.
pub(crate) async fn run(endpoint: &str) {
    let channel = grpc::endpoint(endpoint).connect().await;
    let mut kv = KvClient::new(channel.expect("the node answers"));
    for value in ["1", "2"] {
        kv.put(put("n", value)).await.expect("it is put");
    }
    let deletion = DeleteRangeRequest {
        key: "n".into(),
        ..DeleteRangeRequest::default()
    };
    let deleted = kv.delete_range(deletion).await.expect("it is deleted").into_inner();
    let revision = deleted.header.expect("there is a header").revision;
    let compaction = CompactionRequest {
        revision,
        physical: true,
    };
    kv.compact(compaction).await.expect("it is compacted");
    let mut watcher = Watcher::open(endpoint, false).await;
    watcher.watch_from("n", "", -3).await;
    let refused = watcher.next().await.expect("the stream goes on");
    assert!(refused.created && refused.canceled && refused.watch_id == -1);
    assert_eq!(
        refused.cancel_reason,
        "etcdserver: mvcc: required revision has been compacted"
    );
    watcher.watch_from("n", "", revision).await;
    assert!(watcher.next().await.expect("it begins").created);
    let response = watcher.next().await.expect("the deletion is kept");
    assert_eq!((response.events.len(), response.watch_id), (1, 0), "{response:?}");
    watcher
        .send(RequestUnion::ProgressRequest(WatchProgressRequest {}))
        .await;
    let progress = watcher.next().await.expect("all watches are up to date");
    assert_eq!(
        (progress.watch_id, progress.header.map_or(0, |header| header.revision)),
        (-1, revision)
    );
}
