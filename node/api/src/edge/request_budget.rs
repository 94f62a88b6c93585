//! Limits the memory used by incoming requests.
//!
//! A partially received message occupies memory, although its client may be slow and has not been authenticated yet.
//! The total size of such messages is therefore limited across all connections. If a message does not arrive in a
//! single chunk, memory for its full size is reserved, and the rest must arrive within a timeout. Most messages arrive
//! in a single chunk and need no reservation. A KV call passes its [memory](crate::request_memory) on to its handler.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{Fuse, StreamExt};
use hyper::body::{Body, Frame};
use tokio::time::{Sleep, sleep, timeout};
use tonic::Status;
use tonic::codegen::StdError;

use super::stream_window::{INITIAL_WINDOW, StreamWindow};
use crate::request_memory::{
    RequestClass, RequestMemory, RequestPermit, RequestReservation, RequestShare, too_many_requests,
};

/// The part of a message that a client can send before it has a reservation.
const UNRESERVED_BYTES: usize = INITIAL_WINDOW as usize;

/// The part of an HTTP body that is read before memory for all of it is requested. It is well below the window, which a
/// client that pads its frames cannot fill with data.
pub(super) const BODY_START_BYTES: usize = UNRESERVED_BYTES / 2;

/// How long a message may wait for its reservation, and then how long it may take to arrive.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The length of gRPC's message prefix: a compression flag and the message length.
const PREFIX_LEN: usize = 5;

/// The memory budget for all partially received messages.
pub(crate) struct RequestBudget {
    pub(crate) memory: RequestShare,
    /// The maximum message size. Longer messages need no reservation, because the decoder rejects them as soon as it
    /// sees their length prefix.
    max_message_bytes: usize,
    timeout: Duration,
}

impl RequestBudget {
    pub(crate) fn new(memory: Arc<RequestMemory>, max_message_bytes: usize) -> Arc<RequestBudget> {
        Arc::new(RequestBudget {
            memory: RequestShare::new(memory),
            max_message_bytes,
            timeout: RECEIVE_TIMEOUT,
        })
    }

    /// Reserves `bytes` bytes. Only a large message waits until they are available.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<RequestPermit, Status> {
        if let Some(memory) = self.memory.try_reserve(RequestClass::Large, bytes) {
            return Ok(memory);
        }
        let start = self
            .memory
            .try_reserve(RequestClass::Waiting, bytes.min(UNRESERVED_BYTES));
        if bytes <= UNRESERVED_BYTES {
            // Large messages may have filled both other classes.
            let memory = start.or_else(|| self.memory.try_reserve(RequestClass::Received, bytes));
            return memory.ok_or_else(too_many_requests);
        }
        let _start = start.ok_or_else(too_many_requests)?;
        let memory = timeout(self.timeout, self.memory.reserve(bytes)).await;
        memory.ok().flatten().ok_or_else(too_many_requests)
    }

    /// Reads a body of at most `most` bytes, and opens its window once there is room for it. The reservation lasts
    /// until the result is dropped.
    pub(super) async fn read(
        &self,
        body: axum::body::Body,
        window: Option<StreamWindow>,
        most: usize,
    ) -> Result<BufferedBody, Status> {
        let size_hint = body.size_hint().upper().and_then(|length| usize::try_from(length).ok());
        let expected = size_hint.map_or(most, |length| length.min(most));
        let mut body = BodyCollector::new(body, most);
        let start = self.reserve(expected.min(BODY_START_BYTES)).await?;
        self.receive(&mut body, BODY_START_BYTES).await?;
        drop(start);
        let permit = tokio::select! {
            biased;
            // Bytes that stay in hyper use up the connection's window, which the admitted requests need.
            Some(ended) = body.read_to(UNRESERVED_BYTES) => {
                ended?;
                Some(self.reserve(body.length).await?)
            }
            permit = self.reserve(expected) => {
                let permit = permit?;
                if let Some(window) = window {
                    window.open();
                }
                self.receive(&mut body, usize::MAX).await?;
                size_hint.map(|_| permit)
            }
        };
        Ok(BufferedBody {
            bytes: body.finish()?,
            permit,
        })
    }

    async fn receive(&self, body: &mut BodyCollector, length: usize) -> Result<(), Status> {
        self.within_timeout(body.read_to(length)).await?.unwrap_or(Ok(()))
    }

    pub(super) async fn within_timeout<T>(&self, receive: impl Future<Output = T>) -> Result<T, Status> {
        let received = timeout(self.timeout, receive).await;
        received.map_err(|_elapsed| timeout_error(self.timeout))
    }

    /// Returns the maximum size of a message.
    pub(crate) fn max_message_bytes(&self) -> usize {
        self.max_message_bytes
    }
}

/// Collects a body. An oversized body is discarded but still read to its end, because many clients do not read the
/// response until they have sent everything.
struct BodyCollector {
    chunks: Fuse<axum::body::BodyDataStream>,
    bytes: BytesMut,
    length: usize,
    most: usize,
}

impl BodyCollector {
    fn new(body: axum::body::Body, most: usize) -> BodyCollector {
        BodyCollector {
            chunks: body.into_data_stream().fuse(),
            bytes: BytesMut::new(),
            length: 0,
            most,
        }
    }

    /// Reads until `length` bytes have arrived. Returns a result only if the body ends or fails before that.
    async fn read_to(&mut self, length: usize) -> Option<Result<(), Status>> {
        while self.length < length {
            let chunk = match self.chunks.next().await {
                Some(Ok(chunk)) => chunk,
                Some(Err(error)) => return Some(Err(unreadable(error))),
                None => return Some(Ok(())),
            };
            self.length += chunk.len();
            if self.length <= self.most {
                self.bytes.extend_from_slice(&chunk);
            } else {
                self.bytes = BytesMut::new();
            }
        }
        None
    }

    fn finish(self) -> Result<Bytes, Status> {
        if self.length > self.most {
            return Err(larger_than_max(self.length, self.most));
        }
        Ok(self.bytes.freeze())
    }
}

/// Returns etcd's error for a message that is far too large.
pub(crate) fn larger_than_max(length: impl Display, most: impl Display) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max ({length} vs. {most})"))
}

pub(super) fn unreadable(error: axum::Error) -> Status {
    Status::invalid_argument(format!("the request cannot be read: {error}"))
}

fn timeout_error(timeout: Duration) -> Status {
    Status::deadline_exceeded(format!(
        "synod: the request was not received completely within {timeout:?}"
    ))
}

/// A complete request body, together with its reservation.
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    /// `None` if the length was not announced, so that far more than the body's size was reserved.
    permit: Option<RequestPermit>,
}

impl BufferedBody {
    /// Frees the body, and returns its memory for the decoded request.
    pub(crate) fn into_reservation(self) -> Option<RequestReservation> {
        let reservation = RequestReservation::default();
        reservation.keep(self.permit?);
        Some(reservation)
    }
}

/// A gRPC request body that reserves memory for each partially received message.
pub(crate) struct BudgetedBody<B> {
    body: B,
    budget: Arc<RequestBudget>,
    progress: MessageTracker,
    message: ReservationState,
    /// The stream's window, until the first message is admitted.
    window: Option<StreamWindow>,
    /// For a KV call: keeps the memory of the complete message.
    reservation: Option<RequestReservation>,
}

type PermitFuture = Pin<Box<dyn Future<Output = Result<RequestPermit, Status>> + Send>>;

/// The reservation state of the message that is being received.
enum ReservationState {
    /// No message is partially received.
    Idle,
    /// The start of the message has arrived. It is not passed on until memory for all of it has been reserved.
    Reserving(PermitFuture, BytesMut),
    /// The memory is reserved, and the message must be complete before the timer fires.
    Receiving(Pin<Box<Sleep>>, RequestPermit),
}

impl<B: Body> BudgetedBody<B> {
    pub(super) fn new(
        body: B,
        budget: Arc<RequestBudget>,
        window: Option<StreamWindow>,
        reservation: Option<RequestReservation>,
    ) -> BudgetedBody<B> {
        BudgetedBody {
            body,
            budget,
            progress: MessageTracker::default(),
            message: ReservationState::Idle,
            window,
            reservation,
        }
    }

    /// Records that the received bytes are passed on to the decoder.
    fn admit(&mut self) {
        if self.progress.missing == 0
            && let ReservationState::Receiving(_, permit) = std::mem::replace(&mut self.message, ReservationState::Idle)
            && let Some(reservation) = self.reservation.take()
        {
            reservation.keep(permit);
        }
        if !self.body.is_end_stream()
            && let Some(window) = self.window.take()
        {
            window.open();
        }
    }
}

impl<B: Body<Data = Bytes, Error: Into<StdError>> + Unpin> Body for BudgetedBody<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            match &mut this.message {
                ReservationState::Idle => {}
                ReservationState::Reserving(permit, start) => match permit.as_mut().poll(cx) {
                    Poll::Ready(permit) => {
                        let start = std::mem::take(start).freeze();
                        this.message = ReservationState::Idle;
                        this.message = ReservationState::Receiving(Box::pin(sleep(this.budget.timeout)), permit?);
                        this.admit();
                        return Poll::Ready(Some(Ok(Frame::data(start))));
                    }
                    // Bytes that stay in hyper use up the connection's window, which the admitted requests need.
                    Poll::Pending if start.len() < UNRESERVED_BYTES && this.progress.missing > 0 => {}
                    Poll::Pending => return Poll::Pending,
                },
                ReservationState::Receiving(end, _) => {
                    if end.as_mut().poll(cx).is_ready() {
                        this.message = ReservationState::Idle;
                        return Poll::Ready(Some(Err(timeout_error(this.budget.timeout))));
                    }
                }
            }
            let frame = match ready!(Pin::new(&mut this.body).poll_frame(cx)) {
                Some(Ok(frame)) => frame,
                Some(Err(error)) => return Poll::Ready(Some(Err(Status::from_error(error.into())))),
                None => return Poll::Ready(None),
            };
            let Some(data) = frame.data_ref() else {
                return Poll::Ready(Some(Ok(frame)));
            };
            match (this.progress.advance(data), &mut this.message) {
                (_, ReservationState::Reserving(_, start)) => start.extend_from_slice(data),
                (Some(length), ReservationState::Idle) if length <= this.budget.max_message_bytes => {
                    let budget = this.budget.clone();
                    let permit = Box::pin(async move { budget.reserve(length).await });
                    this.message = ReservationState::Reserving(permit, BytesMut::from(&data[..]));
                }
                _ => {
                    this.admit();
                    return Poll::Ready(Some(Ok(frame)));
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        !matches!(self.message, ReservationState::Reserving(..)) && self.body.is_end_stream()
    }
}

/// Tracks the message boundaries in a gRPC request body.
#[derive(Default)]
struct MessageTracker {
    head: [u8; PREFIX_LEN],
    /// The number of prefix bytes received so far.
    prefix_bytes: usize,
    /// The number of message bytes that have not arrived yet.
    missing: usize,
}

impl MessageTracker {
    /// Records received bytes. Returns the full length of the last message if that message is incomplete.
    fn advance(&mut self, mut data: &[u8]) -> Option<usize> {
        loop {
            if self.prefix_bytes == PREFIX_LEN {
                let came = self.missing.min(data.len());
                self.missing -= came;
                data = &data[came..];
                if self.missing > 0 {
                    return Some(self.length());
                }
                self.prefix_bytes = 0;
            }
            if data.is_empty() {
                return None;
            }
            let came = (PREFIX_LEN - self.prefix_bytes).min(data.len());
            self.head[self.prefix_bytes..][..came].copy_from_slice(&data[..came]);
            self.prefix_bytes += came;
            data = &data[came..];
            if self.prefix_bytes < PREFIX_LEN {
                return None;
            }
            self.missing = self.length();
        }
    }

    fn length(&self) -> usize {
        let [_, length @ ..] = self.head;
        u32::from_be_bytes(length) as usize
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt;
    use futures_util::stream::{iter, pending};

    use super::super::stream_window::{STREAM_ID_HEADER, WindowUpdates};
    use super::*;

    const UNIT: usize = 64 << 10;

    fn intake(units: usize, timeout: Duration) -> Arc<RequestBudget> {
        Arc::new(RequestBudget {
            memory: RequestShare::new(RequestMemory::new(units * UNIT, 0, Arc::default())),
            max_message_bytes: usize::MAX,
            timeout,
        })
    }

    fn message(length: usize) -> Vec<u8> {
        let head = u32::try_from(length).expect("a message is short").to_be_bytes();
        [&[0], &head[..], &vec![7; length]].concat()
    }

    /// Returns a body that yields `pieces` and then stays pending.
    fn arrival(intake: &Arc<RequestBudget>, chunks: &[&[u8]]) -> BudgetedBody<axum::body::Body> {
        let chunks: Vec<_> = chunks.iter().map(|chunk| Bytes::copy_from_slice(chunk)).collect();
        let chunks = iter(chunks).map(Ok::<_, std::convert::Infallible>).chain(pending());
        BudgetedBody::new(axum::body::Body::from_stream(chunks), intake.clone(), None, None)
    }

    async fn next(arrival: &mut BudgetedBody<axum::body::Body>) -> Result<usize, Status> {
        let frame = poll_fn(|cx| Pin::new(&mut *arrival).poll_frame(cx)).await;
        let frame = frame.expect("it goes on")?;
        Ok(frame.into_data().expect("there is nothing else").len())
    }

    #[test]
    fn only_a_partially_received_message_is_reported() {
        let two = [message(3), message(0), message(300)].concat();
        for cut in 0..=two.len() {
            let mut progress = MessageTracker::default();
            let expected = match cut {
                5..8 => Some(3),
                18..318 => Some(300),
                _ => None,
            };
            assert_eq!(progress.advance(&two[..cut]), expected, "after {cut} bytes");
            assert_eq!(progress.advance(&two[cut..]), None, "after {cut} bytes and the rest");
        }
    }

    #[tokio::test]
    async fn partial_messages_of_all_clients_share_one_budget() {
        let intake = intake(4, RECEIVE_TIMEOUT);
        let large = message(2 * UNIT);
        let (begun, rest) = large.split_at(100);
        let mut first = arrival(&intake, &[begun, rest]);
        let mut second = arrival(&intake, &[begun, rest]);
        for begins in [&mut first, &mut second] {
            assert_eq!(next(begins).await.ok(), Some(100));
        }
        let mut third = arrival(&intake, &[begun]);
        let updates = WindowUpdates::default();
        let mut headers = http::HeaderMap::new();
        headers.insert(STREAM_ID_HEADER, 5.into());
        third.window = updates.window_of(&mut headers);
        let waits = poll_fn(|cx| Poll::Ready(Pin::new(&mut third).poll_frame(cx).is_pending())).await;
        assert!(waits, "the budget is too small for a third message");
        assert!(updates.take().is_empty());
        // A short message does not wait behind long ones.
        assert_eq!(
            next(&mut arrival(&intake, &[&message(200)[..100]])).await.ok(),
            Some(100)
        );
        // A message that arrives in one chunk needs no reservation.
        let small = message(3 * UNIT);
        assert_eq!(next(&mut arrival(&intake, &[&small])).await.ok(), Some(small.len()));
        assert_eq!(next(&mut first).await.ok(), Some(rest.len()));
        assert_eq!(
            next(&mut third).await.ok(),
            Some(100),
            "the first message is complete and has released its reservation"
        );
        assert_eq!(updates.take(), [5]);
        drop((second, third));
        assert!(intake.memory.try_reserve(RequestClass::Large, 4 * UNIT).is_some());
    }

    #[tokio::test]
    async fn an_incomplete_message_times_out() {
        let intake = intake(4, Duration::from_millis(1));
        let begun = &message(4 * UNIT)[..100];
        let mut endless = arrival(&intake, &[begun]);
        assert_eq!(next(&mut endless).await.ok(), Some(100));
        let mut late = arrival(&intake, &[begun]);
        let refused = next(&mut late).await.expect_err("the budget is exhausted");
        assert_eq!(refused.message(), "etcdserver: too many requests");
        let ended = next(&mut endless).await.expect_err("nothing more comes");
        assert_eq!(ended.code(), tonic::Code::DeadlineExceeded);
        assert!(intake.memory.try_reserve(RequestClass::Large, 4 * UNIT).is_some());

        let slow = axum::body::Body::from_stream(pending::<Result<Bytes, std::convert::Infallible>>());
        let ended = intake.read(slow, None, 2 * UNIT).await.err().expect("nothing comes");
        assert_eq!(ended.code(), tonic::Code::DeadlineExceeded);
    }

    #[tokio::test]
    async fn small_messages_pass_stalled_uploads() {
        let budget = intake(4, RECEIVE_TIMEOUT);
        let fill = |class| budget.memory.try_reserve(class, 8 * UNIT).unwrap();
        let _uploads = [RequestClass::Large, RequestClass::Waiting].map(fill);
        assert!(budget.reserve(2 * UNIT).await.is_err());
        assert!(budget.reserve(3000).await.is_ok());
        for length in [10, UNRESERVED_BYTES - 1] {
            let unannounced = axum::body::Body::from_stream(iter([Ok::<_, Status>(vec![0; length])]));
            assert_eq!(
                budget.read(unannounced, None, 4 * UNIT).await.unwrap().bytes.len(),
                length
            );
        }
        let _commands = fill(RequestClass::Received);
        assert!(budget.reserve(3000).await.is_err());
        assert!(budget.reserve(20).await.is_ok(), "a keep-alive always fits");
    }

    #[tokio::test]
    async fn a_waiting_body_is_read_up_to_its_window_which_opens_on_admission() {
        let budget = intake(4, RECEIVE_TIMEOUT);
        let upload = budget.reserve(4 * UNIT).await.unwrap();
        let (updates, mut headers) = (WindowUpdates::default(), http::HeaderMap::new());
        headers.insert(STREAM_ID_HEADER, 5.into());
        let (sender, chunks) = tokio::sync::mpsc::channel::<Result<_, Status>>(8);
        for _ in 0..8 {
            sender.try_send(Ok(vec![0; UNIT / 4])).unwrap();
        }
        let body = axum::body::Body::from_stream(tokio_stream::wrappers::ReceiverStream::new(chunks));
        let mut read = Box::pin(budget.read(body, updates.window_of(&mut headers), 4 * UNIT));
        assert!(read.as_mut().now_or_never().is_none());
        assert_eq!((sender.capacity(), updates.take()), (4, vec![]));
        drop((upload, sender));
        assert_eq!(read.await.unwrap().bytes.len(), 2 * UNIT);
        assert_eq!(updates.take(), [5]);
    }
}
