//! The changes of the old etcd: one watch on all keys.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use proto::Message;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use storage::machine::{CopiedPut, CopiedVersion};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tonic::{Request, Status, Streaming};

use super::error::CallError;
use super::etcd::{Caller, Etcd, revision_in};
use crate::copy::Trouble;

/// Bounds of the changes that wait here. Beyond them, etcd keeps the rest.
const WAITING_BYTES: usize = 32 << 20;
const WAITING_ANSWERS: usize = 1 << 16;

/// Maximum bytes of the numbers and lengths of one version in a step.
const NUMBERS: usize = 64;

/// Why a watch has ended.
pub(super) enum End {
    /// etcd has compacted the next changes.
    Compacted,
    Broken(String),
}

/// Whole revisions, and their share of [`WAITING_BYTES`].
type Arrival = Result<(Vec<CopiedVersion>, OwnedSemaphorePermit), End>;

/// A watch at one member. It ends when it is dropped.
pub(super) struct Feed {
    pub(super) member: usize,
    arrivals: mpsc::Receiver<Arrival>,
    task: JoinHandle<()>,
}

impl Feed {
    /// From revision `start` on, without the first `known` changes of that.
    pub(super) fn open(etcd: &Etcd, start: i64, known: u64) -> Feed {
        let (member, cluster) = (etcd.preferred(), etcd.cluster);
        let (caller, url) = (etcd.caller(member), etcd.url(member).to_owned());
        let (sender, arrivals) = mpsc::channel(WAITING_ANSWERS);
        let task = etcd.runtime.spawn(async move {
            let end = watch(caller, cluster, (start, known), &sender).await;
            let end =
                end.unwrap_or_else(|status| End::Broken(format!("the watch at {url}: {}", CallError::from(status))));
            // Without a receiver nobody wants to know.
            let _ = sender.send(Err(end)).await;
        });
        Feed { member, arrivals, task }
    }

    /// The revisions that have arrived; waits for the first.
    pub(super) fn take(&mut self, etcd: &Etcd, wait: Duration) -> Result<VecDeque<CopiedVersion>, End> {
        let (mut arrivals, mut versions) = (Vec::new(), VecDeque::new());
        let arrived = self.arrivals.recv_many(&mut arrivals, WAITING_ANSWERS);
        if etcd
            .runtime
            .block_on(async { tokio::time::timeout(wait, arrived).await })
            == Ok(0)
        {
            return Err(End::Broken("the watch has ended".to_owned()));
        }
        for arrival in arrivals {
            versions.extend(arrival?.0);
        }
        Ok(versions)
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Checks that the old etcd begins a watch on all keys. Some gateways pass single calls, and no streams.
pub(super) fn probe(etcd: &Etcd) -> Result<(), Trouble> {
    let begun = etcd.any(2 * etcd.timeout(), async |caller| {
        match begin(caller, 0).await?.message().await? {
            Some(answer) if !answer.canceled => Ok(()),
            answer => Err(Status::aborted(answer.unwrap_or_default().cancel_reason)),
        }
    });
    begun.map_err(|error| Trouble::Passing(format!("the old etcd begins no watch: {error}")))
}

async fn begin(caller: Caller, start: i64) -> Result<Streaming<WatchResponse>, Status> {
    let request_union = Some(RequestUnion::CreateRequest(WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: start,
        fragment: true,
        ..WatchCreateRequest::default()
    }));
    let mut request = Request::new(stream::iter([WatchRequest { request_union }]).chain(stream::pending()));
    // A member that is cut off ends the watch.
    request
        .metadata_mut()
        .insert("hasleader", "true".parse().expect("ASCII"));
    let mut client = WatchClient::new(caller).max_decoding_message_size(usize::MAX);
    Ok(client.watch(request).await?.into_inner())
}

async fn watch(
    caller: Caller,
    cluster: u64,
    (start, mut known): (i64, u64),
    arrivals: &mpsc::Sender<Arrival>,
) -> Result<End, Status> {
    let mut answers = begin(caller, start).await?;
    let (room, mut versions) = (Arc::new(Semaphore::new(WAITING_BYTES)), Vec::new());
    while let Some(answer) = answers.message().await? {
        revision_in(cluster, answer.header)?;
        if answer.compact_revision > 0 {
            return Ok(End::Compacted);
        }
        if answer.canceled {
            return Err(Status::aborted(answer.cancel_reason));
        }
        for event in answer.events {
            let event = Event::decode(event).map_err(|error| Status::internal(error.to_string()))?;
            let is_put = event.r#type() == EventType::Put;
            let version = version(event.kv.unwrap_or_default(), is_put);
            if version.revision == start && known > 0 {
                known -= 1;
            } else {
                versions.push(version);
            }
        }
        // The last revision of a fragment may go on in the next.
        let open = versions
            .last()
            .filter(|_| answer.fragment)
            .map_or(i64::MAX, |last| last.revision);
        let whole: Vec<_> = versions
            .drain(..versions.partition_point(|version| version.revision < open))
            .collect();
        if !whole.is_empty() {
            let bytes = whole.iter().map(size).sum::<usize>().min(WAITING_BYTES);
            let share = room.clone().acquire_many_owned(bytes as u32).await;
            let _ = arrivals.send(Ok((whole, share.expect("it is never closed")))).await;
        }
    }
    Err(Status::aborted("the member has ended it"))
}

/// A key in etcd's answer, or its deletion.
pub(super) fn version(kv: KeyValue, is_put: bool) -> CopiedVersion {
    let put = is_put.then_some(CopiedPut {
        create_revision: kv.create_revision,
        version: kv.version,
        lease: kv.lease,
        value: kv.value,
    });
    let (key, revision) = (kv.key, kv.mod_revision);
    CopiedVersion { key, revision, put }
}

/// Bytes of a version's key and value.
pub(super) fn payload(version: &CopiedVersion) -> usize {
    version.key.len() + version.put.as_ref().map_or(0, |put| put.value.len())
}

/// Maximum bytes of a version in a step.
pub(super) fn size(version: &CopiedVersion) -> usize {
    payload(version) + NUMBERS
}

/// Removes the first versions, as long as they fit into `most` bytes and each `follows` the one before; at least one, if there is any.
pub(super) fn portion(
    versions: &mut VecDeque<CopiedVersion>,
    most: usize,
    follows: impl Fn(&CopiedVersion, &CopiedVersion) -> bool,
) -> Vec<CopiedVersion> {
    let (mut portion, mut bytes) = (Vec::new(), 0);
    while let Some(next) = versions.front() {
        bytes += size(next);
        if portion.last().is_some_and(|last| bytes > most || !follows(last, next)) {
            break;
        }
        portion.extend(versions.pop_front());
    }
    portion
}
