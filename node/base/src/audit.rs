//! Audit events: who did what, from where, and with which outcome.
//!
//! Like the ordinary log, the audit log belongs to the process. Recording never waits for I/O. An event must contain
//! no secret and no value of a key.

use std::fmt::{self, Display, Write as _};
use std::net::SocketAddr;

use parking_lot::RwLock;

/// The size at which a text is truncated, because clients choose names of any length.
pub const MAX_TEXT_BYTES: usize = 512;

type Sink = Box<dyn Fn(Event, Outcome) + Send + Sync>;

static SINK: RwLock<Option<Sink>> = RwLock::new(None);

/// Sends all later events to `sink`, which must not block.
pub fn install(sink: Sink) {
    *SINK.write() = Some(sink);
}

/// The caller of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The verified identity, such as `token:oncall`, `user:root` or `node:3`.
    pub name: String,
    /// The remote address of the caller's connection.
    pub address: Option<SocketAddr>,
}

impl Actor {
    /// Creates a caller with a verified identity.
    #[must_use]
    pub fn new(name: impl Display, address: Option<SocketAddr>) -> Actor {
        let name = truncate(name);
        Actor { name, address }
    }

    /// Creates a caller without valid credentials.
    #[must_use]
    pub fn anonymous(address: Option<SocketAddr>) -> Actor {
        Actor::new("anonymous", address)
    }

    /// Returns the caller of automatic changes.
    #[must_use]
    pub fn system() -> Actor {
        Actor::new("system", None)
    }
}

/// How an action ended.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The action took effect.
    Succeeded,
    /// The caller was authorized, but the action failed.
    Failed,
    /// Authentication or authorization failed.
    Denied,
    /// The action may have taken effect.
    Unknown,
    /// A download has begun.
    Started,
}

impl Outcome {
    /// Returns the name that the audit log uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Outcome::Succeeded => "succeeded",
            Outcome::Failed => "failed",
            Outcome::Denied => "denied",
            Outcome::Unknown => "unknown",
            Outcome::Started => "started",
        }
    }
}

/// An action for the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "an event is logged only when it is recorded"]
pub struct Event {
    /// The action, as `noun.verb`.
    pub action: &'static str,
    /// The caller.
    pub actor: Actor,
    /// The affected keyspace.
    pub keyspace: Option<String>,
    /// The affected member, user, role or token.
    pub target: Option<String>,
    /// The cause of a failure or of an automatic change.
    pub reason: Option<String>,
    /// Further arguments of the action.
    pub details: Vec<(&'static str, String)>,
}

impl Event {
    /// Creates an event for a request.
    pub fn new(action: &'static str, actor: &Actor) -> Event {
        Event {
            action,
            actor: Actor::new(&actor.name, actor.address),
            keyspace: None,
            target: None,
            reason: None,
            details: Vec::new(),
        }
    }

    /// Creates an event for a change that the node makes by itself.
    pub fn automatic(action: &'static str, reason: impl Display) -> Event {
        Event::new(action, &Actor::system()).reason(reason)
    }

    /// Sets the affected keyspace.
    pub fn keyspace(mut self, keyspace: impl Display) -> Event {
        self.keyspace = Some(truncate(keyspace));
        self
    }

    /// Sets the affected member, user, role or token.
    pub fn target(mut self, target: impl Display) -> Event {
        self.target = Some(truncate(target));
        self
    }

    /// Sets the reason, or appends to it.
    pub fn reason(mut self, reason: impl Display) -> Event {
        self.reason = Some(match self.reason {
            Some(first) => truncate(format_args!("{first}: {reason}")),
            None => truncate(reason),
        });
        self
    }

    /// Adds an argument of the action.
    pub fn detail(mut self, name: &'static str, value: impl Display) -> Event {
        self.details.push((name, truncate(value)));
        self
    }

    /// Records the event.
    pub fn record(self, outcome: Outcome) {
        if let Some(sink) = &*SINK.read() {
            sink(self, outcome);
        }
    }

    /// Records a success, or a failure with the error as its reason.
    pub fn record_result<T, E: Display>(self, result: &Result<T, E>) {
        match result {
            Ok(_) => self.record(Outcome::Succeeded),
            Err(error) => self.reason(error).record(Outcome::Failed),
        }
    }

    /// Runs `action`, and returns the event for recording with the action's output. If the future is dropped first,
    /// the outcome is recorded as unknown, so that a caller cannot hide a change by disconnecting.
    pub async fn during<T>(self, action: impl Future<Output = T>) -> (Event, T) {
        let mut guard = CancellationGuard(Some(&self));
        let output = action.await;
        guard.0 = None;
        drop(guard);
        (self, output)
    }
}

struct CancellationGuard<'a>(Option<&'a Event>);

impl Drop for CancellationGuard<'_> {
    fn drop(&mut self) {
        if let Some(event) = self.0.cloned() {
            event.reason("the request was cancelled").record(Outcome::Unknown);
        }
    }
}

/// Formats at most [`MAX_TEXT_BYTES`] of `value`, and marks a longer text with `...`.
fn truncate(value: impl Display) -> String {
    let mut text = BoundedText(String::new());
    if write!(text, "{value}").is_err() {
        text.0.push_str("...");
    }
    text.0
}

struct BoundedText(String);

impl fmt::Write for BoundedText {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            if self.0.len() + character.len_utf8() > MAX_TEXT_BYTES {
                return Err(fmt::Error);
            }
            self.0.push(character);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;
    use std::sync::mpsc::sync_channel;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn long_text_is_truncated_between_characters() {
        assert_eq!(truncate("€".repeat(1000)), "€".repeat(170) + "...");
        assert_eq!(truncate("a".repeat(512)), "a".repeat(512));
    }

    #[test]
    fn only_a_cancelled_action_is_recorded_as_unknown() {
        let (sender, recorded) = sync_channel(8);
        install(Box::new(move |event, outcome| {
            sender.send((event.action, outcome)).unwrap()
        }));
        let mut context = Context::from_waker(Waker::noop());
        let event = |action| Event::new(action, &Actor::anonymous(None));
        assert!(pin!(event("user.add").during(ready(()))).poll(&mut context).is_ready());
        assert!(
            pin!(event("role.add").during(pending::<()>()))
                .poll(&mut context)
                .is_pending()
        );
        assert_eq!(Vec::from_iter(recorded.try_iter()), [("role.add", Outcome::Unknown)]);
    }
}
