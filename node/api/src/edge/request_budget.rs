//! Limits the memory used by incoming requests.
//!
//! A partially received message occupies memory, although its client may be slow and has not been authenticated yet.
//! The total size of such messages is therefore limited across all connections. If a message does not arrive in a
//! single chunk, memory for its full size is reserved, and the rest must arrive within a timeout. Most messages arrive
//! in a single chunk and need no reservation.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use hyper::body::{Body, Frame};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Sleep, sleep, timeout};
use tonic::Status;
use tonic::codegen::StdError;

/// The maximum total size of all partially received messages.
const BUDGET_BYTES: usize = 64 << 20;

/// The number of bytes that one semaphore permit stands for.
const BYTES_PER_PERMIT: usize = 1 << 10;

/// The maximum number of messages that wait for a reservation. Further messages are rejected.
const MAX_WAITERS: usize = 2048;

/// How long a message may wait for its reservation, and then how long it may take to arrive.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The length of gRPC's message prefix: a compression flag and the message length.
const PREFIX_LEN: usize = 5;

/// The memory budget for all partially received messages.
pub(crate) struct RequestBudget {
    memory: Arc<Semaphore>,
    waiters: Semaphore,
    /// The maximum message size. Longer messages need no reservation, because the decoder rejects them as soon as it
    /// sees their length prefix.
    max_message_bytes: usize,
    timeout: Duration,
}

impl RequestBudget {
    pub(crate) fn new(max_message_bytes: usize) -> Arc<RequestBudget> {
        Arc::new(RequestBudget {
            memory: Arc::new(Semaphore::new(BUDGET_BYTES / BYTES_PER_PERMIT)),
            waiters: Semaphore::new(MAX_WAITERS),
            max_message_bytes,
            timeout: RECEIVE_TIMEOUT,
        })
    }

    /// Reserves `bytes` bytes, waiting until they are available.
    async fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Status> {
        let full = || Status::resource_exhausted("etcdserver: too many requests");
        let units = u32::try_from(bytes.min(BUDGET_BYTES).div_ceil(BYTES_PER_PERMIT)).unwrap_or(u32::MAX);
        if let Ok(memory) = Arc::clone(&self.memory).try_acquire_many_owned(units) {
            return Ok(memory);
        }
        let _place = self.waiters.try_acquire().map_err(|_| full())?;
        let memory = timeout(self.timeout, Arc::clone(&self.memory).acquire_many_owned(units)).await;
        memory.ok().and_then(Result::ok).ok_or_else(full)
    }

    /// Reads a body of at most `most` bytes. The reservation lasts until the result is dropped.
    pub(crate) async fn read(&self, body: axum::body::Body, most: usize) -> Result<BufferedBody, Status> {
        let size_hint = body.size_hint().upper().and_then(|length| usize::try_from(length).ok());
        let memory = self.reserve(size_hint.map_or(most, |length| length.min(most))).await?;
        let read = timeout(self.timeout, collect_body(body, most)).await;
        let bytes = read.map_err(|_elapsed| timeout_error(self.timeout))??;
        Ok(BufferedBody { bytes, _room: memory })
    }

    /// Returns the maximum size of a message.
    pub(crate) fn max_message_bytes(&self) -> usize {
        self.max_message_bytes
    }
}

/// Collects a body. An oversized body is discarded but still read to its end, because many clients do not read the
/// response until they have sent everything.
async fn collect_body(body: axum::body::Body, most: usize) -> Result<Bytes, Status> {
    let mut chunks = body.into_data_stream();
    let (mut whole, mut length) = (BytesMut::new(), 0);
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| Status::invalid_argument(format!("the request cannot be read: {error}")))?;
        length += chunk.len();
        if length <= most {
            whole.extend_from_slice(&chunk);
        } else {
            whole = BytesMut::new();
        }
    }
    if length > most {
        return Err(larger_than_max(length, most));
    }
    Ok(whole.freeze())
}

/// Returns etcd's error for a message that is far too large.
pub(crate) fn larger_than_max(length: impl Display, most: impl Display) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max ({length} vs. {most})"))
}

fn timeout_error(timeout: Duration) -> Status {
    Status::deadline_exceeded(format!(
        "synod: the request was not received completely within {timeout:?}"
    ))
}

/// A complete request body, together with its reservation.
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    _room: OwnedSemaphorePermit,
}

/// A gRPC request body that reserves memory for each partially received message.
pub(crate) struct BudgetedBody<B> {
    body: B,
    budget: Arc<RequestBudget>,
    progress: MessageTracker,
    message: ReservationState,
}

/// The reservation state of the message that is being received.
enum ReservationState {
    /// No message is partially received.
    Idle,
    /// The first chunk has arrived. It is not passed on until memory for the whole message has been reserved.
    Reserving(
        Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, Status>> + Send>>,
        Frame<Bytes>,
    ),
    /// The memory is reserved, and the message must be complete before the timer fires.
    Receiving {
        end: Pin<Box<Sleep>>,
        _reservation: OwnedSemaphorePermit,
    },
}

impl<B> BudgetedBody<B> {
    pub(crate) fn new(body: B, budget: Arc<RequestBudget>) -> BudgetedBody<B> {
        BudgetedBody {
            body,
            budget,
            progress: MessageTracker::default(),
            message: ReservationState::Idle,
        }
    }
}

impl<B: Body<Data = Bytes, Error: Into<StdError>> + Unpin> Body for BudgetedBody<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        match &mut this.message {
            ReservationState::Idle => {}
            ReservationState::Reserving(room, _) => {
                let room = ready!(room.as_mut().poll(cx));
                let ReservationState::Reserving(_, frame) =
                    std::mem::replace(&mut this.message, ReservationState::Idle)
                else {
                    unreachable!("the state was matched above")
                };
                return Poll::Ready(Some(room.map(|room| {
                    let end = Box::pin(sleep(this.budget.timeout));
                    this.message = ReservationState::Receiving {
                        end,
                        _reservation: room,
                    };
                    frame
                })));
            }
            ReservationState::Receiving { end, .. } => {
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
        let unfinished = frame.data_ref().and_then(|data| this.progress.advance(data));
        let has_room = matches!(this.message, ReservationState::Receiving { .. });
        match unfinished {
            None => this.message = ReservationState::Idle,
            Some(length) if has_room || length > this.budget.max_message_bytes => {}
            Some(length) => {
                let budget = this.budget.clone();
                let room = Box::pin(async move { budget.reserve(length).await });
                this.message = ReservationState::Reserving(room, frame);
                return Pin::new(this).poll_frame(cx);
            }
        }
        Poll::Ready(Some(Ok(frame)))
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

    use futures_util::stream::{iter, pending};

    use super::*;

    fn intake(units: usize, timeout: Duration) -> Arc<RequestBudget> {
        Arc::new(RequestBudget {
            memory: Arc::new(Semaphore::new(units)),
            waiters: Semaphore::new(1),
            max_message_bytes: BUDGET_BYTES,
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
        BudgetedBody::new(axum::body::Body::from_stream(chunks), intake.clone())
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
        let large = message(2 * BYTES_PER_PERMIT);
        let (begun, rest) = large.split_at(100);
        let mut first = arrival(&intake, &[begun, rest]);
        let mut second = arrival(&intake, &[begun, rest]);
        for begins in [&mut first, &mut second] {
            assert_eq!(next(begins).await.ok(), Some(100));
        }
        let mut third = arrival(&intake, &[begun, rest]);
        let waits = poll_fn(|cx| Poll::Ready(Pin::new(&mut third).poll_frame(cx).is_pending())).await;
        assert!(waits, "the budget is too small for a third message");
        // A message that arrives in one chunk needs no reservation.
        let small = message(3 * BYTES_PER_PERMIT);
        assert_eq!(next(&mut arrival(&intake, &[&small])).await.ok(), Some(small.len()));
        assert_eq!(next(&mut first).await.ok(), Some(rest.len()));
        assert_eq!(
            next(&mut third).await.ok(),
            Some(100),
            "the first message is complete and has released its reservation"
        );
        drop((second, third));
        assert_eq!(intake.memory.available_permits(), 4);
    }

    #[tokio::test]
    async fn an_incomplete_message_times_out() {
        let intake = intake(4, Duration::from_millis(1));
        let begun = &message(4 * BYTES_PER_PERMIT)[..100];
        let mut endless = arrival(&intake, &[begun]);
        assert_eq!(next(&mut endless).await.ok(), Some(100));
        let mut late = arrival(&intake, &[begun]);
        let refused = next(&mut late).await.expect_err("the budget is exhausted");
        assert_eq!(refused.message(), "etcdserver: too many requests");
        let ended = next(&mut endless).await.expect_err("nothing more comes");
        assert_eq!(ended.code(), tonic::Code::DeadlineExceeded);
        assert_eq!(intake.memory.available_permits(), 4);

        let slow = axum::body::Body::from_stream(pending::<Result<Bytes, std::convert::Infallible>>());
        let ended = intake
            .read(slow, 2 * BYTES_PER_PERMIT)
            .await
            .err()
            .expect("nothing comes");
        assert_eq!(ended.code(), tonic::Code::DeadlineExceeded);
    }
}
