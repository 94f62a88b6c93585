//! An in-memory connection between the [fast path](super) and hyper.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// hyper's writes block while this many bytes are waiting for the fast path to take them.
const MAX_BUFFERED_BYTES: usize = 64 << 10;

#[derive(Default)]
struct PipeBuffers {
    /// Bytes for hyper to read.
    to_hyper: BytesMut,
    /// Whether the client has closed its side, so that hyper reads EOF after `to_hyper`.
    eof: bool,
    reader: Option<Waker>,
    /// Bytes that hyper has written.
    from_hyper: BytesMut,
    writer: Option<Waker>,
}

/// hyper's end of the pipe.
pub(super) struct HyperEnd(Arc<Mutex<PipeBuffers>>);

/// The fast path's end of the pipe.
pub(super) struct FastPathEnd(Arc<Mutex<PipeBuffers>>);

pub(super) fn pipe() -> (FastPathEnd, HyperEnd) {
    let shared = Arc::new(Mutex::new(PipeBuffers::default()));
    (FastPathEnd(shared.clone()), HyperEnd(shared))
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// Moves all bytes of `from` to the end of `to`. Avoids a copy if `to` is empty.
fn append(to: &mut BytesMut, from: &mut BytesMut) {
    if to.is_empty() {
        *to = std::mem::take(from);
    } else {
        to.extend_from_slice(from);
        *from = BytesMut::new();
    }
}

impl FastPathEnd {
    /// Moves `bytes` into the pipe. Returns the number of bytes that hyper has not read yet.
    pub(super) fn send(&self, bytes: &mut BytesMut) -> usize {
        let mut shared = self.0.lock();
        if !bytes.is_empty() {
            append(&mut shared.to_hyper, bytes);
            wake(&mut shared.reader);
        }
        shared.to_hyper.len()
    }

    /// Signals EOF to hyper.
    pub(super) fn close(&self) {
        let mut shared = self.0.lock();
        shared.eof = true;
        wake(&mut shared.reader);
    }

    /// Moves the bytes that hyper has written to `to`.
    pub(super) fn receive(&self, to: &mut BytesMut) {
        let mut shared = self.0.lock();
        if !shared.from_hyper.is_empty() {
            append(to, &mut shared.from_hyper);
            wake(&mut shared.writer);
        }
    }
}

impl AsyncRead for HyperEnd {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.0.lock();
        if shared.to_hyper.is_empty() {
            if shared.eof {
                return Poll::Ready(Ok(()));
            }
            shared.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let length = shared.to_hyper.len().min(buffer.remaining());
        buffer.put_slice(&shared.to_hyper[..length]);
        shared.to_hyper.advance(length);
        if shared.to_hyper.is_empty() {
            shared.to_hyper = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for HyperEnd {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        chunks: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut shared = self.0.lock();
        if shared.from_hyper.len() >= MAX_BUFFERED_BYTES {
            shared.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let before = shared.from_hyper.len();
        for chunk in chunks {
            shared.from_hyper.extend_from_slice(chunk);
        }
        Poll::Ready(Ok(shared.from_hyper.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // There is nothing to flush: the fast path can still read the bytes that hyper has already written.
        Poll::Ready(Ok(()))
    }
}
