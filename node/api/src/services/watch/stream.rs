//! One client's watch stream.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use engine::metrics::StreamGuard;
use engine::usage::traffic::ClientId;
use futures_util::stream::BoxStream;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use storage::machine::Revision;
use storage::machine::watch::{MailboxItem, WatchError, WatchPayload};
use tokio::time::{Sleep, sleep};
use tonic::{Status, Streaming};

use super::dispatcher::{StreamRegistration, WatchCommand, WatchHandle};
use super::encoder::{BatchEncoder, EventSizer, FrameQueue, FrameSize};
use super::memory::StreamMemory;
use super::sampling::WatchSampling;
use super::{closed_status, deferred, responses};
use crate::Api;
use crate::services::auth::WatchAuth;

/// A watch request that was denied by possibly stale local permissions, together with a read barrier. The request is
/// authorized again when the barrier completes.
type PendingRecheck = (WatchRequest, Pin<Box<dyn Future<Output = Result<(), Status>> + Send>>);

/// Events of which only a part is encoded so far.
enum UnsentEvents {
    InMemory(BatchEncoder),
    /// The id of the watch, and its frames.
    Deferred(i64, BoxStream<'static, Result<Bytes, Status>>),
}

/// The response stream of a watch call. The connection polls it whenever it can send, and the client's requests are
/// read only then. A client that does not read responses therefore cannot send requests either.
pub(super) struct WatchResponseStream {
    api: Api,
    watches: WatchHandle,
    registration: StreamRegistration,
    /// `None` once the client has closed its side.
    requests: Option<Streaming<WatchRequest>>,
    auth: WatchAuth,
    frames: FrameQueue,
    unsent: Option<UnsentEvents>,
    recheck: Option<PendingRecheck>,
    /// The errors of denied watches whose responses have not been sent yet.
    denied: VecDeque<Status>,
    /// The timer for the next progress notification; `None` while no watch requests them.
    progress_timer: Option<Pin<Box<Sleep>>>,
    /// The error that ends the stream after the queued frames.
    error: Option<Status>,
    sampling: WatchSampling,
    memory: StreamMemory,
    _open: StreamGuard,
}

impl WatchResponseStream {
    pub(super) fn new(
        api: Api,
        watches: WatchHandle,
        (registration, memory): (StreamRegistration, StreamMemory),
        requests: Streaming<WatchRequest>,
        auth: WatchAuth,
        client: ClientId,
        sizer: Option<EventSizer>,
    ) -> WatchResponseStream {
        WatchResponseStream {
            _open: api.inner.metrics.streams().watch(),
            sampling: WatchSampling::new(api.traffic().open_watch_stream(client)),
            api,
            watches,
            registration,
            memory,
            requests: Some(requests),
            auth,
            frames: FrameQueue::new(sizer),
            unsent: None,
            recheck: None,
            denied: VecDeque::new(),
            progress_timer: None,
            error: None,
        }
    }

    /// Handles the client's next request; an error ends the stream.
    fn poll_request(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if let Some((_, barrier)) = &mut self.recheck {
            ready!(barrier.as_mut().poll(context))?;
        }
        if let Some((request, _)) = self.recheck.take() {
            return Poll::Ready(self.handle_request(request, true));
        }
        let Some(requests) = &mut self.requests else {
            return Poll::Pending;
        };
        Poll::Ready(
            match ready!(tokio_stream::Stream::poll_next(Pin::new(requests), context)) {
                Some(request) => request.and_then(|request| self.handle_request(request, false)),
                None => {
                    // The client has closed its side, but its watches stay active.
                    self.requests = None;
                    Ok(())
                }
            },
        )
    }

    /// Authorizes a request and forwards it to the dispatcher. `certain` means that this node has applied all auth
    /// changes that preceded the request.
    fn handle_request(&mut self, request: WatchRequest, certain: bool) -> Result<(), Status> {
        let command = match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                let wanted = responses::request(create.clone());
                self.api.reauthorize_watches(&mut self.auth)?;
                if let Err(reason) = self.api.authorize_watch(&mut self.auth, &wanted) {
                    if !certain && self.api.status().healthy {
                        // The user, password or permission may just have been changed through another node. Catch up
                        // and check again.
                        let api = self.api.clone();
                        let barrier =
                            async move { api.catch_up_before_denial(api.inner.default_timeout).await.map(drop) };
                        self.defer(create, barrier);
                        return Ok(());
                    }
                    return self.deny(&wanted.key, reason);
                }
                if !certain && self.api.must_compare_users() {
                    let api = self.api.clone();
                    let comparison = async move {
                        api.compare_users().await;
                        Ok(())
                    };
                    self.defer(create, comparison);
                    return Ok(());
                }
                self.api.check_users_usable()?;
                if let Err(reason) = self.memory.on_request(&wanted) {
                    return self.deny(&wanted.key, reason);
                }
                if wanted.progress && self.progress_timer.is_none() {
                    self.progress_timer = Some(Box::pin(sleep(self.interval())));
                }
                self.auth.on_request(&wanted);
                self.sampling.on_request(&wanted.key);
                WatchCommand::Watch(self.registration.stream_id, wanted)
            }
            Some(RequestUnion::CancelRequest(wanted)) => {
                WatchCommand::Cancel(self.registration.stream_id, wanted.watch_id)
            }
            Some(RequestUnion::ProgressRequest(_)) => WatchCommand::Progress(self.registration.stream_id),
            None => return Ok(()),
        };
        self.watches.try_send(command)
    }

    /// Rejects a watch through the dispatcher, so that the response arrives after those to earlier requests.
    fn deny(&mut self, key: &[u8], reason: Status) -> Result<(), Status> {
        self.denied.push_back(reason);
        self.sampling.on_request(key);
        self.watches.try_send(WatchCommand::Deny(self.registration.stream_id))
    }

    /// Authorizes the request again after `wait`. Later requests wait too.
    fn defer(&mut self, create: WatchCreateRequest, wait: impl Future<Output = Result<(), Status>> + Send + 'static) {
        let request_union = Some(RequestUnion::CreateRequest(create));
        self.recheck = Some((WatchRequest { request_union }, Box::pin(wait)));
    }

    /// Returns the progress interval plus up to a tenth of jitter, so that clients that connected together are notified
    /// at different times.
    fn interval(&self) -> Duration {
        let interval = self.watches.intervals().progress;
        interval + interval.mul_f64(self.registration.stream_id as f64 * 0.618 % 1.0 / 10.0)
    }

    /// Returns the next bytes for the client, or the error that ends the stream. Small responses share a frame.
    pub(super) fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, Status>> {
        self.frames.size = FrameSize::current();
        while self.error.is_none()
            && !self.frames.is_full()
            && let Poll::Ready(result) = self.poll_step(context)
        {
            self.error = result.err();
        }
        let next = self.frames.pop().map(Ok).or_else(|| self.error.clone().map(Err));
        next.map_or(Poll::Pending, Poll::Ready)
    }

    /// Does the next piece of work. Returns `Pending` if there is none.
    fn poll_step(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        match &mut self.unsent {
            Some(UnsentEvents::InMemory(batch)) => {
                if batch.encode(&mut self.frames, self.api.inner.limits.max_request_bytes)? {
                    self.unsent = None;
                }
            }
            Some(UnsentEvents::Deferred(watch, frames)) => match ready!(frames.as_mut().poll_next(context)) {
                Some(frame) => {
                    let frame = frame?;
                    self.sampling.open.record_events(*watch, || frame.len());
                    self.frames.push_frame(frame);
                }
                None => self.unsent = None,
            },
            None => {
                // Handle one request even while events are waiting to be sent. Otherwise, a busy watch could prevent
                // the client from creating other watches on the stream, or from cancelling the busy watch.
                let request = self.poll_request(context)?;
                if self.poll_mailbox(context)?.is_pending() && request.is_pending() {
                    ready!(self.poll_progress_timer(context));
                }
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Begins to send the next item of the mailbox.
    fn poll_mailbox(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let (item, has_space) = ready!(self.registration.mailbox.poll_item(context)).map_err(closed_status)?;

        if let MailboxItem::Message(message) = &item {
            self.auth.on_response(&message.told);
        }
        self.api.reauthorize_watches(&mut self.auth)?;

        if has_space {
            self.watches
                .send(WatchCommand::MailboxDrained(self.registration.stream_id));
        }
        match item {
            MailboxItem::Message(message) => {
                self.sampling.on_response(&message.told);
                self.memory.on_response(&message.told);
                let header = self.api.header(Revision(message.revision));
                if let WatchPayload::Refused(WatchError::Denied) = message.told {
                    let reason = self.denied.pop_front().expect("each denial has a queued error");
                    self.frames.push_response(&responses::denied(header, &reason), 0)?;
                } else {
                    self.unsent = responses::begin(message.told, header, &mut self.frames)?.map(UnsentEvents::InMemory);
                }
            }
            MailboxItem::Deferred(revision) => {
                let watch_id = revision.watch;
                let envelope = WatchResponse {
                    header: Some(self.api.header(Revision(revision.header_revision))),
                    watch_id,
                    ..WatchResponse::default()
                };
                let max_bytes = self.api.inner.limits.max_request_bytes;
                let frames = deferred::frames(*revision, envelope, max_bytes, self.frames.sizer);
                self.unsent = Some(UnsentEvents::Deferred(watch_id, frames));
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_progress_timer(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(timer) = &mut self.progress_timer else {
            return Poll::Pending;
        };
        ready!(timer.as_mut().poll(context));
        self.progress_timer = Some(Box::pin(sleep(self.interval())));
        self.watches
            .send(WatchCommand::ProgressTick(self.registration.stream_id));
        Poll::Ready(())
    }
}
