//! The change feed of the old etcd: one watch on all keys.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use client::admin::import::CopyError;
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

use super::error::MemberError;
use super::etcd::{AuthChannel, EtcdClient, revision_in};

/// Limits for the changes that are buffered in memory. When a limit is reached, the feed stops reading from the watch,
/// so further changes stay in etcd.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
const MAX_BUFFERED_BATCHES: usize = 1 << 16;

/// The maximum encoding overhead of one version in a step, in bytes.
const VERSION_OVERHEAD_BYTES: usize = 64;

/// The reason why a watch has ended.
pub(super) enum WatchEnd {
    /// etcd has compacted the next revisions that the watch had to deliver.
    Compacted,
    Broken(String),
}

/// Either a batch of complete revisions together with a semaphore permit for its part of [`MAX_BUFFERED_BYTES`], or the
/// reason why the watch has ended.
type FeedBatch = Result<(Vec<CopiedVersion>, OwnedSemaphorePermit), WatchEnd>;

/// A watch at one member. Dropping it cancels the watch.
pub(super) struct ChangeFeed {
    pub(super) member: usize,
    arrivals: mpsc::Receiver<FeedBatch>,
    task: JoinHandle<()>,
}

impl ChangeFeed {
    /// Starts a watch at revision `start`, skipping the first `known` changes of that revision.
    pub(super) fn open(etcd: &EtcdClient, start: i64, known: u64) -> ChangeFeed {
        let (member, cluster) = (etcd.preferred(), etcd.cluster);
        let (caller, url) = (etcd.channel(member), etcd.url(member).to_owned());
        let (sender, arrivals) = mpsc::channel(MAX_BUFFERED_BATCHES);
        let task = etcd.runtime.spawn(async move {
            let end = watch(caller, cluster, (start, known), &sender).await;
            let end = end.unwrap_or_else(|status| {
                WatchEnd::Broken(format!("the watch at {url}: {}", MemberError::from(status)))
            });
            // Sending fails only if the feed has been dropped.
            let _ = sender.send(Err(end)).await;
        });
        ChangeFeed { member, arrivals, task }
    }

    /// Returns the revisions that have arrived, waiting up to `wait` for the first one.
    pub(super) fn take(&mut self, etcd: &EtcdClient, wait: Duration) -> Result<VecDeque<CopiedVersion>, WatchEnd> {
        let (mut arrivals, mut versions) = (Vec::new(), VecDeque::new());
        let arrived = self.arrivals.recv_many(&mut arrivals, MAX_BUFFERED_BATCHES);
        if etcd
            .runtime
            .block_on(async { tokio::time::timeout(wait, arrived).await })
            == Ok(0)
        {
            return Err(WatchEnd::Broken("the watch has ended".to_owned()));
        }
        for arrival in arrivals {
            versions.extend(arrival?.0);
        }
        Ok(versions)
    }
}

impl Drop for ChangeFeed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Checks that the old etcd accepts a watch on all keys. Some gateways forward unary requests but no streams.
pub(super) fn probe(etcd: &EtcdClient) -> Result<(), CopyError> {
    let begun = etcd.call_any(2 * etcd.timeout(), async |caller| {
        match start_watch(caller, 0).await?.message().await? {
            Some(response) if !response.canceled => Ok(()),
            response => Err(Status::aborted(response.unwrap_or_default().cancel_reason)),
        }
    });
    begun.map_err(|error| CopyError::Transient(format!("cannot start a watch at the old etcd: {error}")))
}

async fn start_watch(caller: AuthChannel, start: i64) -> Result<Streaming<WatchResponse>, Status> {
    let request_union = Some(RequestUnion::CreateRequest(WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: start,
        fragment: true,
        ..WatchCreateRequest::default()
    }));
    let mut request = Request::new(stream::iter([WatchRequest { request_union }]).chain(stream::pending()));
    // This header makes a member that has lost its leader cancel the watch.
    request
        .metadata_mut()
        .insert("hasleader", "true".parse().expect("ASCII"));
    let mut client = WatchClient::new(caller).max_decoding_message_size(usize::MAX);
    Ok(client.watch(request).await?.into_inner())
}

async fn watch(
    caller: AuthChannel,
    cluster: u64,
    (start, mut known): (i64, u64),
    arrivals: &mpsc::Sender<FeedBatch>,
) -> Result<WatchEnd, Status> {
    let mut responses = start_watch(caller, start).await?;
    let (room, mut versions) = (Arc::new(Semaphore::new(MAX_BUFFERED_BYTES)), Vec::new());
    while let Some(response) = responses.message().await? {
        revision_in(cluster, response.header)?;
        if response.compact_revision > 0 {
            return Ok(WatchEnd::Compacted);
        }
        if response.canceled {
            return Err(Status::aborted(response.cancel_reason));
        }
        for event in response.events {
            let event = Event::decode(event).map_err(|error| Status::internal(error.to_string()))?;
            let is_put = event.r#type() == EventType::Put;
            let version = version(event.kv.unwrap_or_default(), is_put);
            if version.revision == start && known > 0 {
                known -= 1;
            } else {
                versions.push(version);
            }
        }
        // The last revision of a fragment may continue in the next fragment.
        let open = versions
            .last()
            .filter(|_| response.fragment)
            .map_or(i64::MAX, |last| last.revision);
        let whole: Vec<_> = versions
            .drain(..versions.partition_point(|version| version.revision < open))
            .collect();
        if !whole.is_empty() {
            let bytes = whole.iter().map(size).sum::<usize>().min(MAX_BUFFERED_BYTES);
            let share = room.clone().acquire_many_owned(bytes as u32).await;
            let _ = arrivals
                .send(Ok((whole, share.expect("the semaphore is never closed"))))
                .await;
        }
    }
    Err(Status::aborted("the member closed the stream"))
}

/// Converts a put or a deletion from etcd into the `CopiedVersion` that is sent to the keyspace.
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

/// Returns the size of a version's key and value.
pub(super) fn payload(version: &CopiedVersion) -> usize {
    version.key.len() + version.put.as_ref().map_or(0, |put| put.value.len())
}

/// Returns the maximum encoded size of a version in a step.
pub(super) fn size(version: &CopiedVersion) -> usize {
    payload(version) + VERSION_OVERHEAD_BYTES
}

/// Removes a batch from the front of `versions` and returns it. The batch ends before it would exceed `most` bytes, or
/// where `follows(previous, next)` is false. It has at least one version unless the queue is empty.
pub(super) fn take_batch(
    versions: &mut VecDeque<CopiedVersion>,
    most: usize,
    follows: impl Fn(&CopiedVersion, &CopiedVersion) -> bool,
) -> Vec<CopiedVersion> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while let Some(next) = versions.front() {
        bytes += size(next);
        if batch.last().is_some_and(|last| bytes > most || !follows(last, next)) {
            break;
        }
        batch.extend(versions.pop_front());
    }
    batch
}
