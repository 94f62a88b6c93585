//! An in-memory connection between the [fast path](super) and hyper.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// hyper's writes block while this many bytes are waiting for the fast path to take them.
const AHEAD: usize = 64 << 10;

#[derive(Default)]
struct Buffers {
    /// Bytes for hyper to read.
    sent: BytesMut,
    /// Whether the client has closed its side, so that hyper reads EOF after `to_hyper`.
    ended: bool,
    reader: Option<Waker>,
    /// Bytes that hyper has written.
    written: BytesMut,
    writer: Option<Waker>,
}

/// hyper's end of the pipe.
pub(super) struct Far(Arc<Mutex<Buffers>>);

/// The fast path's end of the pipe.
pub(super) struct Near(Arc<Mutex<Buffers>>);

pub(super) fn pipe() -> (Near, Far) {
    let shared = Arc::new(Mutex::new(Buffers::default()));
    (Near(shared.clone()), Far(shared))
}

fn lock(shared: &Mutex<Buffers>) -> MutexGuard<'_, Buffers> {
    // A panic while this lock is held also closes the connection, so poisoning can be ignored.
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// Moves all bytes of `from` to the end of `to`. Avoids a copy if `to` is empty.
fn join(to: &mut BytesMut, from: &mut BytesMut) {
    if to.is_empty() {
        *to = std::mem::take(from);
    } else {
        to.extend_from_slice(from);
        *from = BytesMut::new();
    }
}

impl Near {
    /// Moves `bytes` into the pipe. Returns the number of bytes that hyper has not read yet.
    pub(super) fn send(&self, bytes: &mut BytesMut) -> usize {
        let mut shared = lock(&self.0);
        if !bytes.is_empty() {
            join(&mut shared.sent, bytes);
            wake(&mut shared.reader);
        }
        shared.sent.len()
    }

    /// Signals EOF to hyper.
    pub(super) fn end(&self) {
        let mut shared = lock(&self.0);
        shared.ended = true;
        wake(&mut shared.reader);
    }

    /// Moves the bytes that hyper has written to `to`.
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
        // The fast path still takes the bytes that were already written.
        Poll::Ready(Ok(()))
    }
}
