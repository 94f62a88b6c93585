//! A bound for the memory of incoming requests.
//!
//! An incomplete message is in memory, clients may send slowly, and none has logged in yet. So the bytes of incomplete messages of all
//! connections together are limited. A message that does not arrive in one piece waits until there is room for all of it, and must
//! then arrive within a time limit. A message that arrives in one piece, as most do, needs no room.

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

/// Maximum size of all incomplete messages together.
const ROOM: usize = 64 << 20;

/// The unit in which they are counted.
const UNIT: usize = 1 << 10;

/// Maximum number of messages that wait for room; further ones are refused.
const WAITING: usize = 2048;

/// Time for which a message may wait for room, and then for its arrival.
const PATIENCE: Duration = Duration::from_secs(30);

/// gRPC's header of a message: the compression flag, and the length.
const HEAD: usize = 5;

/// The room for all incomplete messages.
pub(crate) struct Intake {
    room: Arc<Semaphore>,
    places: Semaphore,
    /// Longer messages are refused by their reader, at their first byte.
    longest: usize,
    patience: Duration,
}

impl Intake {
    pub(crate) fn new(longest: usize) -> Arc<Intake> {
        Arc::new(Intake {
            room: Arc::new(Semaphore::new(ROOM / UNIT)),
            places: Semaphore::new(WAITING),
            longest,
            patience: PATIENCE,
        })
    }

    /// Waits until there is room for `bytes` bytes.
    async fn enter(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Status> {
        let full = || Status::resource_exhausted("etcdserver: too many requests");
        let units = u32::try_from(bytes.min(ROOM).div_ceil(UNIT)).unwrap_or(u32::MAX);
        if let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(units) {
            return Ok(room);
        }
        let _place = self.places.try_acquire().map_err(|_| full())?;
        let room = timeout(self.patience, Arc::clone(&self.room).acquire_many_owned(units)).await;
        room.ok().and_then(Result::ok).ok_or_else(full)
    }

    /// Reads a body up to this size. It takes room until the result is dropped.
    pub(crate) async fn read(&self, body: axum::body::Body, most: usize) -> Result<Whole, Status> {
        let told = body.size_hint().upper().and_then(|length| usize::try_from(length).ok());
        let room = self.enter(told.map_or(most, |length| length.min(most))).await?;
        let read = timeout(self.patience, gather(body, most)).await;
        let bytes = read.map_err(|_elapsed| late(self.patience))??;
        Ok(Whole { bytes, _room: room })
    }

    /// Maximum length of a message.
    pub(crate) fn longest(&self) -> usize {
        self.longest
    }
}

/// The bytes of a body. One that is too long is also read to its end, but not stored: many clients read no answer before they have sent
/// everything.
async fn gather(body: axum::body::Body, most: usize) -> Result<Bytes, Status> {
    let mut pieces = body.into_data_stream();
    let (mut whole, mut length) = (BytesMut::new(), 0);
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|error| Status::invalid_argument(format!("the request cannot be read: {error}")))?;
        length += piece.len();
        if length <= most {
            whole.extend_from_slice(&piece);
        } else {
            whole = BytesMut::new();
        }
    }
    if length > most {
        return Err(larger_than_max(length, most));
    }
    Ok(whole.freeze())
}

/// etcd's error for a message that is far too large.
pub(crate) fn larger_than_max(length: impl Display, most: impl Display) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max ({length} vs. {most})"))
}

fn late(patience: Duration) -> Status {
    Status::deadline_exceeded(format!("synod: the request did not arrive whole within {patience:?}"))
}

/// A body that was read.
pub(crate) struct Whole {
    pub(crate) bytes: Bytes,
    _room: OwnedSemaphorePermit,
}

/// The body of a call, whose messages take room one after the other.
pub(crate) struct Arrival<B> {
    body: B,
    intake: Arc<Intake>,
    progress: Progress,
    message: Admission,
}

/// The state of the message that is arriving.
enum Admission {
    /// None is incomplete.
    Whole,
    /// Its first piece has arrived, and waits for room for the whole message.
    Waits(
        Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, Status>> + Send>>,
        Frame<Bytes>,
    ),
    /// It has room, and must be complete by this time.
    Comes {
        end: Pin<Box<Sleep>>,
        _room: OwnedSemaphorePermit,
    },
}

impl<B> Arrival<B> {
    pub(crate) fn new(body: B, intake: Arc<Intake>) -> Arrival<B> {
        Arrival {
            body,
            intake,
            progress: Progress::default(),
            message: Admission::Whole,
        }
    }
}

impl<B: Body<Data = Bytes, Error: Into<StdError>> + Unpin> Body for Arrival<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        match &mut this.message {
            Admission::Whole => {}
            Admission::Waits(room, _) => {
                let room = ready!(room.as_mut().poll(cx));
                let Admission::Waits(_, frame) = std::mem::replace(&mut this.message, Admission::Whole) else {
                    unreachable!("it waited")
                };
                return Poll::Ready(Some(room.map(|room| {
                    let end = Box::pin(sleep(this.intake.patience));
                    this.message = Admission::Comes { end, _room: room };
                    frame
                })));
            }
            Admission::Comes { end, .. } => {
                if end.as_mut().poll(cx).is_ready() {
                    this.message = Admission::Whole;
                    return Poll::Ready(Some(Err(late(this.intake.patience))));
                }
            }
        }
        let frame = match ready!(Pin::new(&mut this.body).poll_frame(cx)) {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => return Poll::Ready(Some(Err(Status::from_error(error.into())))),
            None => return Poll::Ready(None),
        };
        let unfinished = frame.data_ref().and_then(|data| this.progress.take(data));
        let has_room = matches!(this.message, Admission::Comes { .. });
        match unfinished {
            None => this.message = Admission::Whole,
            Some(length) if has_room || length > this.intake.longest => {}
            Some(length) => {
                let intake = this.intake.clone();
                let room = Box::pin(async move { intake.enter(length).await });
                this.message = Admission::Waits(room, frame);
                return Pin::new(this).poll_frame(cx);
            }
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        !matches!(self.message, Admission::Waits(..)) && self.body.is_end_stream()
    }
}

/// The progress of the messages of a call.
#[derive(Default)]
struct Progress {
    head: [u8; HEAD],
    /// Bytes of the header so far.
    known: usize,
    /// Bytes of the message that are missing.
    missing: usize,
}

impl Progress {
    /// Records arrived bytes; returns the length of an incomplete message, if there is one.
    fn take(&mut self, mut data: &[u8]) -> Option<usize> {
        loop {
            if self.known == HEAD {
                let came = self.missing.min(data.len());
                self.missing -= came;
                data = &data[came..];
                if self.missing > 0 {
                    return Some(self.length());
                }
                self.known = 0;
            }
            if data.is_empty() {
                return None;
            }
            let came = (HEAD - self.known).min(data.len());
            self.head[self.known..][..came].copy_from_slice(&data[..came]);
            self.known += came;
            data = &data[came..];
            if self.known < HEAD {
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

    fn intake(units: usize, patience: Duration) -> Arc<Intake> {
        Arc::new(Intake {
            room: Arc::new(Semaphore::new(units)),
            places: Semaphore::new(1),
            longest: ROOM,
            patience,
        })
    }

    fn message(length: usize) -> Vec<u8> {
        let head = u32::try_from(length).expect("a message is short").to_be_bytes();
        [&[0], &head[..], &vec![7; length]].concat()
    }

    /// These pieces, and then nothing.
    fn arrival(intake: &Arc<Intake>, pieces: &[&[u8]]) -> Arrival<axum::body::Body> {
        let pieces: Vec<_> = pieces.iter().map(|piece| Bytes::copy_from_slice(piece)).collect();
        let pieces = iter(pieces).map(Ok::<_, std::convert::Infallible>).chain(pending());
        Arrival::new(axum::body::Body::from_stream(pieces), intake.clone())
    }

    async fn next(arrival: &mut Arrival<axum::body::Body>) -> Result<usize, Status> {
        let frame = poll_fn(|cx| Pin::new(&mut *arrival).poll_frame(cx)).await;
        let frame = frame.expect("it goes on")?;
        Ok(frame.into_data().expect("there is nothing else").len())
    }

    #[test]
    fn only_a_message_that_has_begun_and_not_ended_is_unfinished() {
        let two = [message(3), message(0), message(300)].concat();
        for cut in 0..=two.len() {
            let mut progress = Progress::default();
            let expected = match cut {
                5..8 => Some(3),
                18..318 => Some(300),
                _ => None,
            };
            assert_eq!(progress.take(&two[..cut]), expected, "after {cut} bytes");
            assert_eq!(progress.take(&two[cut..]), None, "after {cut} bytes and the rest");
        }
    }

    #[tokio::test]
    async fn unfinished_messages_of_all_clients_share_one_room() {
        let intake = intake(4, PATIENCE);
        let large = message(2 * UNIT);
        let (begun, rest) = large.split_at(100);
        let mut first = arrival(&intake, &[begun, rest]);
        let mut second = arrival(&intake, &[begun, rest]);
        for begins in [&mut first, &mut second] {
            assert_eq!(next(begins).await.ok(), Some(100));
        }
        let mut third = arrival(&intake, &[begun, rest]);
        let waits = poll_fn(|cx| Poll::Ready(Pin::new(&mut third).poll_frame(cx).is_pending())).await;
        assert!(waits, "there is no room for a third");
        // A complete message needs no room.
        let small = message(3 * UNIT);
        assert_eq!(next(&mut arrival(&intake, &[&small])).await.ok(), Some(small.len()));
        assert_eq!(next(&mut first).await.ok(), Some(rest.len()));
        assert_eq!(
            next(&mut third).await.ok(),
            Some(100),
            "the first is whole and has left"
        );
        drop((second, third));
        assert_eq!(intake.room.available_permits(), 4);
    }

    #[tokio::test]
    async fn a_message_that_never_ends_is_given_up() {
        let intake = intake(4, Duration::from_millis(1));
        let begun = &message(4 * UNIT)[..100];
        let mut endless = arrival(&intake, &[begun]);
        assert_eq!(next(&mut endless).await.ok(), Some(100));
        let mut late = arrival(&intake, &[begun]);
        let refused = next(&mut late).await.expect_err("there is no room");
        assert_eq!(refused.message(), "etcdserver: too many requests");
        let ended = next(&mut endless).await.expect_err("nothing more comes");
        assert_eq!(ended.code(), tonic::Code::DeadlineExceeded);
        assert_eq!(intake.room.available_permits(), 4);

        let slow = axum::body::Body::from_stream(pending::<Result<Bytes, std::convert::Infallible>>());
        let ended = intake.read(slow, 2 * UNIT).await.err().expect("nothing comes");
        assert_eq!(ended.code(), tonic::Code::DeadlineExceeded);
    }
}
