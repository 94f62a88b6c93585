//! Lets the body of an HTTP/1.1 response write past hyper, which turns each of its frames into a chunk of its own.
//!
//! hyper flushes the socket whenever the body is pending, and only after it has written all that it has buffered. The
//! socket writes the body's bytes at that point, so they keep their place among hyper's.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use tokio::io::AsyncWrite;

/// The bytes that wait for the next flush. Each HTTP/1.1 request has a clone as an extension.
#[derive(Clone, Default)]
pub(crate) struct RawOutput(Arc<Mutex<Bytes>>);

impl RawOutput {
    /// Resolves when the socket has taken `bytes`. Only the response's body may call this, in the connection's task.
    pub(super) async fn write(&self, bytes: Bytes) {
        *self.0.lock() = bytes;
        tokio::task::yield_now().await;

        let is_written = || self.0.lock().is_empty();
        poll_fn(|_| if is_written() { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    /// Writes the pending bytes, and then wakes the task for the body's sake.
    pub(crate) fn poll_drain(
        &self,
        socket: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut pending = self.0.lock();
        while !pending.is_empty() {
            match ready!(Pin::new(&mut *socket).poll_write(cx, &pending))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written if written < pending.len() => pending.advance(written),
                _ => {
                    *pending = Bytes::new();
                    cx.waker().wake_by_ref();
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}
