//! A watch stream: its request and its responses.

use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use proto::mvccpb::event::EventType;
use proto::{Message, mvccpb};
use tokio::sync::mpsc::{Sender, channel};
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use super::{Connection, REQUEST_TIMEOUT, numbers};
use crate::watch_history::{KeyState, WatchEvent};

/// What a watcher watches.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct WatchSpec {
    pub(crate) prefix: &'static str,
    /// Whether events include the previous content of their keys.
    pub(crate) previous: bool,
}

/// One response, as the client sees it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WatchUpdate {
    Events(Vec<WatchEvent>),
    /// All events up to this revision were sent.
    Progress(i64),
    /// The next events have been compacted.
    Compacted(String),
}

/// A watch at one node.
pub(crate) struct WatchStream {
    pub(crate) node: u64,
    requests: Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl WatchSpec {
    fn request(self, start: i64) -> WatchCreateRequest {
        let (key, range_end) = if self.prefix.is_empty() {
            (vec![0], vec![0])
        } else {
            let mut end = self.prefix.as_bytes().to_vec();
            *end.last_mut().expect("it is not empty") += 1;
            (self.prefix.as_bytes().to_vec(), end)
        };
        WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision: start,
            progress_notify: true,
            prev_kv: self.previous,
            fragment: true,
            ..WatchCreateRequest::default()
        }
    }
}

impl WatchStream {
    /// Starts a watch at revision `start`. Returns `None` if the node does not respond.
    pub(crate) async fn open(link: &Connection, interest: WatchSpec, start: i64) -> Option<WatchStream> {
        let (requests, outbox) = channel(4);
        requests
            .send(wrap(RequestUnion::CreateRequest(interest.request(start))))
            .await
            .ok()?;
        let mut request = Request::new(ReceiverStream::new(outbox));
        // As Kubernetes does, ask the node to cancel the watch when it has no leader.
        request.metadata_mut().insert("hasleader", "true".parse().ok()?);
        let mut client = WatchClient::new(link.channel.clone()).max_decoding_message_size(1 << 30);
        let opened = tokio::time::timeout(REQUEST_TIMEOUT, client.watch(request)).await;
        Some(WatchStream {
            node: link.node,
            requests,
            responses: opened.ok()?.ok()?.into_inner(),
        })
    }

    /// Requests a progress notification.
    pub(crate) fn request_progress(&self) {
        // If the queue is full, a request is already waiting.
        let _ = self
            .requests
            .try_send(wrap(RequestUnion::ProgressRequest(WatchProgressRequest {})));
    }

    /// Returns the next response, or `None` if the stream has ended for any reason other than compaction.
    pub(crate) async fn next(&mut self) -> Option<WatchUpdate> {
        loop {
            let mut response = self.responses.message().await.ok()??;
            let mut events = std::mem::take(&mut response.events);
            // Reassemble a revision that is sent in fragments.
            while response.fragment {
                response = self.responses.message().await.ok()??;
                events.append(&mut response.events);
            }
            if response.canceled {
                let compacted = response.compact_revision != 0;
                return compacted.then_some(WatchUpdate::Compacted(response.cancel_reason));
            }
            if !events.is_empty() {
                return Some(WatchUpdate::Events(events.iter().map(|event| read(event)).collect()));
            }
            if !response.created {
                return Some(WatchUpdate::Progress(
                    response.header.map_or(0, |header| header.revision),
                ));
            }
        }
    }
}

fn wrap(request: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(request),
    }
}

fn read(event: &[u8]) -> WatchEvent {
    let event = mvccpb::Event::decode(event).expect("the node sends valid events");
    let deleted = event.r#type() == EventType::Delete;
    let kv = event.kv.expect("an event has a key");
    WatchEvent {
        revision: kv.mod_revision,
        key: String::from_utf8_lossy(&kv.key).into_owned(),
        put: (!deleted).then(|| key_state(&kv)),
        previous: event.prev_kv.as_ref().map(key_state),
    }
}

fn key_state(kv: &mvccpb::KeyValue) -> KeyState {
    KeyState {
        values: numbers(&kv.value),
        created: kv.create_revision,
        modified: kv.mod_revision,
        version: kv.version,
    }
}
