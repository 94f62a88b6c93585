//! The audit event of one request on the admin port.

use std::fmt::Display;
use std::sync::Arc;

use base::audit::{Event, Outcome};
use parking_lot::Mutex;

/// The event of a request, to which its handler adds what only the body tells. Clones share the event.
///
/// If the client disconnects, the handler is dropped although its change may take effect. The event is then recorded
/// with an unknown outcome.
#[derive(Clone)]
pub(super) struct AuditEntry(Arc<Mutex<PendingEvent>>);

struct PendingEvent {
    event: Option<Event>,
    is_skipped: bool,
}

impl AuditEntry {
    pub(super) fn new(event: Event) -> AuditEntry {
        AuditEntry(Arc::new(Mutex::new(PendingEvent {
            event: Some(event),
            is_skipped: false,
        })))
    }

    /// Replaces the route's action with a more specific one.
    pub(super) fn action(&self, action: &'static str) {
        self.update(|event| Event { action, ..event });
    }

    pub(super) fn keyspace(&self, keyspace: impl Display) {
        self.update(|event| event.keyspace(keyspace));
    }

    pub(super) fn target(&self, target: impl Display) {
        self.update(|event| event.target(target));
    }

    pub(super) fn reason(&self, reason: impl Display) {
        self.update(|event| event.reason(reason));
    }

    pub(super) fn detail(&self, name: &'static str, value: impl Display) {
        self.update(|event| event.detail(name, value));
    }

    /// Leaves the request out of the audit log, unless it is denied.
    pub(super) fn skip(&self) {
        self.0.lock().is_skipped = true;
    }

    /// Records the event. Later calls have no effect.
    pub(super) fn record(&self, outcome: Outcome) {
        self.0.lock().record(outcome);
    }

    fn update(&self, change: impl FnOnce(Event) -> Event) {
        let mut pending = self.0.lock();
        pending.event = pending.event.take().map(change);
    }
}

impl PendingEvent {
    fn record(&mut self, outcome: Outcome) {
        if let Some(event) = self.event.take()
            && (!self.is_skipped || outcome == Outcome::Denied)
        {
            event.record(outcome);
        }
    }
}

impl Drop for PendingEvent {
    fn drop(&mut self) {
        self.record(Outcome::Unknown);
    }
}
