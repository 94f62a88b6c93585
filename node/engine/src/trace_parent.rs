//! The W3C trace context of a client's call, which links a [slow request](crate::slow_requests) to the client's trace.

use std::fmt;

tokio::task_local! {
    static CURRENT: TraceParent;
}

/// The content of a valid `traceparent` header. It holds only numbers, so a client cannot put text into the log.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct TraceParent {
    trace_id: u128,
    parent_id: u64,
    flags: u8,
}

impl TraceParent {
    /// The name of the header.
    pub const HEADER: &str = "traceparent";

    /// Parses the header's value. Returns `None` for an invalid one, which a server must ignore.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<TraceParent> {
        let mut fields = std::str::from_utf8(value).ok()?.split('-');
        let mut next = |digits: usize| {
            let field = fields.next().filter(|field| field.len() == digits)?;
            let is_hex = field.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(field, 16).ok().filter(|_| is_hex)
        };
        let version = next(2).filter(|version| *version != 0xff)?;
        let parent = TraceParent {
            trace_id: next(32).filter(|id| *id != 0)?,
            parent_id: next(16).filter(|id| *id != 0)?.try_into().ok()?,
            flags: next(2)?.try_into().ok()?,
        };
        // Later versions may append fields.
        (version > 0 || fields.next().is_none()).then_some(parent)
    }

    /// Returns whether the caller records this trace.
    #[must_use]
    pub fn is_sampled(self) -> bool {
        self.flags & 1 != 0
    }

    /// Returns the context of a span of this node, which is sampled.
    #[must_use]
    pub fn sampled(trace_id: u128, span_id: u64) -> TraceParent {
        TraceParent {
            trace_id,
            parent_id: span_id,
            flags: 1,
        }
    }

    /// Returns the same context without the sampled flag.
    #[must_use]
    pub fn unsampled(self) -> TraceParent {
        let flags = self.flags & !1;
        TraceParent { flags, ..self }
    }

    /// Returns the ID of the trace.
    #[must_use]
    pub fn trace_id(self) -> u128 {
        self.trace_id
    }

    /// Returns the ID of the span within which the call runs.
    #[must_use]
    pub fn span_id(self) -> u64 {
        self.parent_id
    }

    /// Runs `call` with this trace context.
    pub fn scope<F: Future>(self, call: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, call)
    }

    /// Returns the context of the enclosing [`scope`](Self::scope), also while its call is being cancelled.
    pub(crate) fn current() -> Option<TraceParent> {
        CURRENT.try_with(|parent| *parent).ok()
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "00-{:032x}-{:016x}-{:02x}",
            self.trace_id, self.parent_id, self.flags
        )
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const VALID: &str = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01";

    #[test]
    fn only_valid_headers_are_accepted() {
        let parsed = |text: &str| TraceParent::parse(text.as_bytes()).map(|parent| parent.to_string());
        assert_eq!(parsed(VALID).as_deref(), Some(VALID));
        assert_eq!(parsed(&format!("01{}-more", &VALID[2..])).as_deref(), Some(VALID));
        for invalid in [
            String::new(),
            VALID[..54].to_owned(),
            VALID.to_uppercase(),
            format!("{VALID}-more"),
            VALID.replace("00-", "ff-"),
            VALID.replace("-01", "-+1"),
            VALID.replace(&VALID[3..35], &"0".repeat(32)),
            VALID.replace(&VALID[36..52], &"0".repeat(16)),
        ] {
            assert_eq!(parsed(&invalid), None, "{invalid}");
        }
    }

    /// The warning about a call whose client has given up is logged when the call is dropped.
    #[test]
    fn a_cancelled_call_still_has_its_context() {
        struct RecordOnDrop<'a>(&'a Cell<Option<TraceParent>>);

        impl Drop for RecordOnDrop<'_> {
            fn drop(&mut self) {
                self.0.set(TraceParent::current());
            }
        }

        let (parent, seen) = (TraceParent::parse(VALID.as_bytes()).unwrap(), Cell::new(None));
        drop(parent.scope(std::future::ready(RecordOnDrop(&seen))));
        assert_eq!((seen.get(), TraceParent::current()), (Some(parent), None));
    }
}
