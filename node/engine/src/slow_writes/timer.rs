//! Measures a client's write, and queues it for an explanation if it was slow or is sampled.

use base::clock::unix_time;
use paxos::Time;

use super::marks::{as_micros, micros};
use super::queue::{FinishedWrite, Purposes};
use super::store::LogWrites;
use crate::client_connection::{ClientConnection, ClientName};
use crate::requests::Submission;
use crate::slow_requests::RequestUser;
use crate::trace_parent::TraceParent;

/// Measures one write until it is dropped, even if its client has disconnected.
pub struct WriteTimer<'r> {
    writes: Option<&'r LogWrites>,
    user: &'r dyn RequestUser,
    method: &'static str,
    bytes: usize,
    begun: Time,
    /// To be filled in when the command is queued for the core.
    pub submission: Option<Submission>,
}

impl<'r> WriteTimer<'r> {
    /// Starts timing a command of `bytes` bytes.
    #[inline]
    #[must_use]
    pub fn start(
        writes: Option<&'r LogWrites>,
        user: &'r dyn RequestUser,
        method: &'static str,
        bytes: usize,
    ) -> WriteTimer<'r> {
        WriteTimer {
            writes,
            user,
            method,
            bytes,
            begun: writes.map_or(Time::ZERO, |writes| writes.node.clock.now()),
            submission: None,
        }
    }

    #[cold]
    fn queue(&self, LogWrites { node, log }: &LogWrites, ended: Time, wanted: Purposes) {
        let Some(purposes) = node.queue.lock().admit(ended, log.id, wanted) else {
            return;
        };

        let started_unix_us = as_micros(unix_time().saturating_sub(node.clock.now() - self.begun));
        let (status, connection) = (log.requests.status(), ClientConnection::current());
        let user = if purposes.is_slow { self.user.user() } else { None };
        node.queue.lock().push(FinishedWrite {
            log: log.id,
            method: self.method,
            bytes: self.bytes as u64,
            sequence: self.submission.map_or(0, |submission| submission.id.0),
            begun: self.begun,
            admitted: self.submission.map_or(ended, |submission| submission.at),
            ended,
            started_unix_us,
            leader: status.leader,
            has_quorum: status.can_commit(),
            purposes,
            client: connection.as_ref().map(|connection| connection.address),
            client_name: ClientName::of(user, connection.as_ref()),
            parent: TraceParent::current(),
        });
        node.has_queued.notify_one();
    }
}

impl Drop for WriteTimer<'_> {
    fn drop(&mut self) {
        let Some(writes) = self.writes else { return };
        let ended = writes.node.clock.now();
        let is_slow = writes.log.count(micros(ended).saturating_sub(micros(self.begun)));
        let is_observed = writes.node.observer.get().is_some();
        let is_sampled = is_observed && TraceParent::current().is_some_and(TraceParent::is_sampled);
        if is_slow || is_sampled {
            self.queue(writes, ended, Purposes { is_slow, is_sampled });
        }
    }
}
