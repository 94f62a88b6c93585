//! Converts between etcd's watch messages and those of the watch hub.

use bytes::Bytes;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use storage::machine::watch::{EventFilter, WatchError, WatchPayload};
use storage::machine::{KvError, watch};
use tonic::Status;

use super::encoder::{BatchEncoder, FrameQueue};

/// The watch id in responses that apply to the whole stream and not to a single watch.
const NO_WATCH_ID: i64 = -1;

/// Converts a client's request to the hub's type.
pub(super) fn request(wire: WatchCreateRequest) -> watch::WatchSpec {
    let leaves_out = |filter: FilterType| wire.filters.contains(&filter.into());
    watch::WatchSpec {
        wants: EventFilter {
            puts: !leaves_out(FilterType::Noput),
            deletions: !leaves_out(FilterType::Nodelete),
            previous: wire.prev_kv,
        },
        // An empty key stands for the smallest possible key.
        key: if wire.key.is_empty() {
            Bytes::from_static(&[0])
        } else {
            // A slice would keep the whole receive buffer in memory for as long as the watch lasts.
            Bytes::copy_from_slice(&wire.key)
        },
        range_end: Bytes::copy_from_slice(&wire.range_end),
        start: wire.start_revision,
        watch: wire.watch_id,
        progress: wire.progress_notify,
        fragment: wire.fragment,
    }
}

/// Encodes a notification from the hub. If it has events, returns their encoder instead.
pub(super) fn begin(
    payload: WatchPayload,
    header: ResponseHeader,
    frames: &mut FrameQueue,
) -> Result<Option<BatchEncoder>, Status> {
    let empty = WatchResponse {
        header: Some(header),
        watch_id: NO_WATCH_ID,
        ..WatchResponse::default()
    };
    let response = match payload {
        WatchPayload::Created(watch_id) => WatchResponse {
            watch_id,
            created: true,
            ..empty
        },
        WatchPayload::Refused(refusal) => WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: reason(refusal),
            ..empty
        },
        WatchPayload::Cancelled(watch_id) => WatchResponse {
            watch_id,
            canceled: true,
            ..empty
        },
        WatchPayload::Compacted { watch, revision } => WatchResponse {
            watch_id: watch,
            canceled: true,
            compact_revision: revision,
            ..empty
        },
        WatchPayload::Progress(watch) => WatchResponse {
            watch_id: watch.unwrap_or(NO_WATCH_ID),
            ..empty
        },
        WatchPayload::Events {
            watch,
            events,
            previous,
            fragment,
        } => {
            let envelope = WatchResponse {
                watch_id: watch,
                fragment,
                ..empty
            };
            return Ok(Some(BatchEncoder::new(envelope, events, previous)));
        }
    };
    frames.push_response(&response, 0).map(|()| None)
}

fn reason(refusal: WatchError) -> String {
    match refusal {
        WatchError::EmptyRange => "mvcc: watcher range is empty".to_owned(),
        WatchError::Duplicate => "mvcc: duplicate watch ID provided on the WatchStream".to_owned(),
        WatchError::Compacted => KvError::Compacted.to_string(),
        WatchError::TooMany => "etcdserver: too many requests".to_owned(),
        WatchError::Denied => "etcdserver: permission denied".to_owned(),
    }
}

/// Returns the response for a watch that was denied by a permission check, or for lack of memory.
pub(super) fn denied(header: ResponseHeader, reason: &Status) -> WatchResponse {
    WatchResponse {
        header: Some(header),
        watch_id: -1,
        created: true,
        canceled: true,
        // This is how Go formats a gRPC error.
        cancel_reason: format!("rpc error: code = {:?} desc = {}", reason.code(), reason.message()),
        ..WatchResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use paxos::{Batch, Command, CommandId, Entry, Slot, Value};
    use prost::Message;
    use quorum::NodeId;
    use storage::machine::{Op, Put, StateMachine, Txn};
    use storage::tables::MemoryTables;

    use super::*;

    /// Returns the event count and fragment flag of each response to a watch from the first revision. The history has
    /// one put of 100 bytes, and then three such puts in one revision.
    fn response_shapes(fragment: bool, most: usize) -> Vec<(usize, bool)> {
        let put = |key: &'static str| Put {
            key: key.into(),
            value: vec![b'-'; 100].into(),
            ..Put::default()
        };
        let three = Txn {
            success: ["a", "b", "c"].map(|key| Op::Put(put(key))).into(),
            ..Txn::default()
        };
        let commands = [
            storage::machine::Command::Put(put("a")),
            storage::machine::Command::Txn(three),
        ];
        let mut machine = StateMachine::open(MemoryTables::new(), 1 << 10).expect("memory does not fail");
        for (slot, command) in (1..).zip(commands) {
            let id = CommandId {
                origin: NodeId(1),
                boot: 1,
                sequence: slot,
            };
            let payload = command.encode();
            let value = Value::Commands(Batch::pack(&[Command { id, payload }]));
            let entry = Entry {
                slot: Slot(slot),
                value,
            };
            let applied = machine.apply_entries(&[entry], |_| false, |_, _| {});
            applied.expect("memory does not fail");
        }
        let mut hub = machine.hub(watch::WatchLimits::default());
        let (stream, mailbox) = hub.open(false);
        let wanted = WatchCreateRequest {
            range_end: Bytes::from_static(&[0]),
            start_revision: 1,
            fragment,
            ..WatchCreateRequest::default()
        };
        hub.watch(stream, request(wanted));
        hub.catch_up().expect("memory does not fail");
        let mut pass = hub.next_scan().expect("a client watches old events");
        while !pass.is_done() {
            pass.step(100).expect("memory does not fail");
        }
        hub.return_scan(pass);
        hub.catch_up().expect("memory does not fail");
        let (mut frames, mut sent) = (FrameQueue::default(), Vec::new());
        while let Poll::Ready(Ok(delivery)) = mailbox.poll(&mut Context::from_waker(Waker::noop())) {
            if let Some(mut batch) = begin(delivery.letter.told, ResponseHeader::default(), &mut frames).unwrap() {
                assert!(batch.encode(&mut frames, most).unwrap());
            }
            sent.extend(frames.pop().unwrap());
        }
        let (mut rest, mut responses) = (&sent[..], Vec::new());
        while let Some((&[0, ref length @ ..], after)) = rest.split_first_chunk::<5>() {
            let message;
            (message, rest) = after.split_at(u32::from_be_bytes(*length) as usize);
            responses.push(WatchResponse::decode(message).unwrap());
        }
        assert!(responses.remove(0).created);
        responses
            .iter()
            .map(|response| (response.events.len(), response.fragment))
            .collect()
    }

    #[test]
    fn only_a_client_that_accepts_fragments_gets_a_revision_in_parts() {
        assert_eq!(response_shapes(false, 1000), [(4, false)]);
        assert_eq!(response_shapes(true, 1000), [(4, false)]);
        assert_eq!(response_shapes(false, 150), [(1, false), (3, false)]);
        assert_eq!(
            response_shapes(true, 150),
            [(1, true), (1, true), (1, true), (1, false)]
        );
        assert_eq!(response_shapes(true, 300), [(2, true), (2, false)]);
    }
}
