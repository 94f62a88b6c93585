//! Limits the time for the headers of an HTTP/1.1 request, but keeps idle connections open, as etcd does.
//!
//! A client cannot know whether a request was executed if the server closes its connection at that moment. So idle
//! connections are closed only while the node is short of file descriptors or memory.
//!
//! hyper starts its header timeout as soon as it waits for a request, and polls it after each incomplete read. This
//! timer moves the deadline until the request has begun.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

/// The number of reads from a socket.
#[derive(Clone, Default)]
pub(super) struct ReadCounter(Arc<AtomicU64>);

impl ReadCounter {
    pub(super) fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The timer of one connection, which hyper uses only for the header timeout.
#[derive(Clone)]
pub(super) struct HeaderTimer {
    pub(super) reads: ReadCounter,
    pub(super) must_close_idle: fn() -> bool,
}

impl Timer for HeaderTimer {
    fn sleep(&self, timeout: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(HeaderTimeout {
            timer: self.clone(),
            timeout,
            reads_while_idle: Some(self.reads.count()),
            sleep: Box::pin(tokio::time::sleep(timeout)),
        })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(Instant::now()))
    }
}

struct HeaderTimeout {
    timer: HeaderTimer,
    timeout: Duration,
    /// `None` once the request has begun.
    reads_while_idle: Option<u64>,
    sleep: Pin<Box<tokio::time::Sleep>>,
}

impl HeaderTimeout {
    fn restart(&mut self) {
        self.sleep.as_mut().reset(tokio::time::Instant::now() + self.timeout);
    }
}

impl Future for HeaderTimeout {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let reads = self.timer.reads.count();
        if self.reads_while_idle.is_some_and(|idle| idle != reads) {
            self.reads_while_idle = None;
            self.restart();
        }

        loop {
            ready!(self.sleep.as_mut().poll(cx));
            if self.reads_while_idle.is_none() || (self.timer.must_close_idle)() {
                return Poll::Ready(());
            }
            self.restart();
        }
    }
}

impl Sleep for HeaderTimeout {}
