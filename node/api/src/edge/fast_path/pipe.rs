//! A connection in memory, between the [fast path](super) and the library behind it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes that the library may have written ahead; it writes on once they are taken.
const AHEAD: usize = 64 << 10;

#[derive(Default)]
struct Buffers {
    /// For the library to read.
    sent: BytesMut,
    /// Whether nothing more will come.
    ended: bool,
    reader: Option<Waker>,
    /// What it has written.
    written: BytesMut,
    writer: Option<Waker>,
}

/// The library's end.
pub(super) struct Far(Arc<Mutex<Buffers>>);

/// This end.
pub(super) struct Near(Arc<Mutex<Buffers>>);

pub(super) fn pipe() -> (Near, Far) {
    let shared = Arc::new(Mutex::new(Buffers::default()));
    (Near(shared.clone()), Far(shared))
}

fn lock(shared: &Mutex<Buffers>) -> MutexGuard<'_, Buffers> {
    // A panic under this lock ends the connection as well.
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// Appends all bytes, without a copy if there is nothing before them.
fn join(to: &mut BytesMut, from: &mut BytesMut) {
    if to.is_empty() {
        *to = std::mem::take(from);
    } else {
        to.extend_from_slice(from);
        *from = BytesMut::new();
    }
}

impl Near {
    /// Has the library read these bytes; the number of those that it has not read yet.
    pub(super) fn send(&self, bytes: &mut BytesMut) -> usize {
        let mut shared = lock(&self.0);
        if !bytes.is_empty() {
            join(&mut shared.sent, bytes);
            wake(&mut shared.reader);
        }
        shared.sent.len()
    }

    /// Has the library read the end of the connection.
    pub(super) fn end(&self) {
        let mut shared = lock(&self.0);
        shared.ended = true;
        wake(&mut shared.reader);
    }

    /// Takes what the library has written.
    pub(super) fn take(&self, to: &mut BytesMut) {
        let mut shared = lock(&self.0);
        if !shared.written.is_empty() {
            join(to, &mut shared.written);
            wake(&mut shared.writer);
        }
    }
}

impl AsyncRead for Far {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut shared = lock(&self.0);
        if shared.sent.is_empty() {
            if shared.ended {
                return Poll::Ready(Ok(()));
            }
            shared.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let length = shared.sent.len().min(buffer.remaining());
        buffer.put_slice(&shared.sent[..length]);
        shared.sent.advance(length);
        if shared.sent.is_empty() {
            shared.sent = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Far {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut shared = lock(&self.0);
        if shared.written.len() >= AHEAD {
            shared.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let before = shared.written.len();
        for piece in pieces {
            shared.written.extend_from_slice(piece);
        }
        Poll::Ready(Ok(shared.written.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // What was written is taken all the same.
        Poll::Ready(Ok(()))
    }
}
