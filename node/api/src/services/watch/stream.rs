//! One client's watch stream.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use engine::metrics::StreamGuard;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchRequest, WatchResponse};
use storage::machine::Revision;
use storage::machine::watch::{WatchError, WatchPayload};
use tokio::time::{Sleep, sleep};
use tonic::{Status, Streaming};

use super::dispatcher::{StreamRegistration, WatchCommand, WatchHandle};
use super::{closed_status, responses};
use crate::Api;
use crate::services::auth::WatchAuth;

/// A watch request that was denied by possibly stale local permissions, together with a read barrier. The request is
/// authorized again when the barrier completes.
type PendingRecheck = (WatchRequest, Pin<Box<dyn Future<Output = ()> + Send>>);

/// The response stream of a watch call. The connection polls it whenever it can send, and the client's requests are
/// read only then. A client that does not read responses therefore cannot send requests either.
pub struct WatchResponseStream {
    api: Api,
    watches: WatchHandle,
    registration: StreamRegistration,
    /// `None` once the client has closed its side.
    requests: Option<Streaming<WatchRequest>>,
    auth: WatchAuth,
    ready: VecDeque<WatchResponse>,
    recheck: Option<PendingRecheck>,
    /// The errors of denied watches whose responses have not been sent yet.
    denied: VecDeque<Status>,
    /// The timer for the next progress notification; `None` while no watch requests them.
    progress_timer: Option<Pin<Box<Sleep>>>,
    ended: bool,
    _open: StreamGuard,
}

impl WatchResponseStream {
    pub(super) fn new(
        api: Api,
        watches: WatchHandle,
        registration: StreamRegistration,
        requests: Streaming<WatchRequest>,
        auth: WatchAuth,
    ) -> WatchResponseStream {
        WatchResponseStream {
            _open: api.inner.metrics.streams().watch(),
            api,
            watches,
            registration,
            requests: Some(requests),
            auth,
            ready: VecDeque::new(),
            recheck: None,
            denied: VecDeque::new(),
            progress_timer: None,
            ended: false,
        }
    }

    /// Handles the client's next request; an error ends the stream.
    fn poll_request(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if let Some((_, barrier)) = &mut self.recheck {
            ready!(barrier.as_mut().poll(context));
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
                if let Err(reason) = self.api.authorize_watch(&mut self.auth, &wanted.key, &wanted.range_end) {
                    if !certain && self.api.status().healthy {
                        // The user, password or permission may just have been changed through another node. Catch up
                        // and check again.
                        let api = self.api.clone();
                        let barrier = async move {
                            let _ = api.read_barrier(api.inner.default_deadline).await;
                        };
                        let request_union = Some(RequestUnion::CreateRequest(create));
                        self.recheck = Some((WatchRequest { request_union }, Box::pin(barrier)));
                        return Ok(());
                    }
                    // Send the denial through the dispatcher, so that it arrives after the responses to earlier
                    // requests.
                    self.denied.push_back(reason);
                    return self.watches.try_send(WatchCommand::Deny(self.registration.stream_id));
                }
                if wanted.progress && self.progress_timer.is_none() {
                    self.progress_timer = Some(Box::pin(sleep(self.interval())));
                }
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

    /// Returns the progress interval plus up to a tenth of jitter, so that clients that connected together are notified
    /// at different times.
    fn interval(&self) -> Duration {
        let interval = self.watches.intervals().progress;
        interval + interval.mul_f64(self.registration.stream_id as f64 * 0.618 % 1.0 / 10.0)
    }
}

impl tokio_stream::Stream for WatchResponseStream {
    type Item = Result<WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if this.ended {
            return Poll::Ready(None);
        }
        // Handle one request even while events are waiting to be sent. Otherwise, a busy watch could prevent the client
        // from creating other watches on the stream, or from cancelling the busy watch.
        if let Poll::Ready(Err(status)) = this.poll_request(context) {
            this.ended = true;
            return Poll::Ready(Some(Err(status)));
        }
        loop {
            if let Some(response) = this.ready.pop_front() {
                return Poll::Ready(Some(Ok(response)));
            }
            match this.registration.mailbox.poll(context) {
                Poll::Ready(Ok(delivery)) => {
                    if let Err(status) = this.api.reauthorize_watches(&mut this.auth) {
                        this.ended = true;
                        return Poll::Ready(Some(Err(status)));
                    }
                    if delivery.room {
                        this.watches
                            .send(WatchCommand::MailboxDrained(this.registration.stream_id));
                    }
                    let header = this.api.header(Revision(delivery.letter.revision));
                    if let WatchPayload::Refused(WatchError::Denied) = delivery.letter.told {
                        let reason = this.denied.pop_front().expect("each denial has a queued error");
                        this.ready.push_back(responses::denied(header, &reason));
                        continue;
                    }
                    let most = this.api.inner.limits.max_request_bytes;
                    responses::push_responses(delivery.letter, header, most, &mut this.ready);
                    continue;
                }
                Poll::Ready(Err(closed)) => {
                    this.ended = true;
                    return Poll::Ready(Some(Err(closed_status(closed))));
                }
                Poll::Pending => {}
            }
            match this.poll_request(context) {
                Poll::Ready(Ok(())) => continue,
                Poll::Ready(Err(status)) => {
                    this.ended = true;
                    return Poll::Ready(Some(Err(status)));
                }
                Poll::Pending => {}
            }
            let interval = this.interval();
            if let Some(progress_timer) = &mut this.progress_timer
                && progress_timer.as_mut().poll(context).is_ready()
            {
                this.watches
                    .send(WatchCommand::ProgressTick(this.registration.stream_id));
                progress_timer.set(sleep(interval));
                continue;
            }
            return Poll::Pending;
        }
    }
}
