//! Permissions for key ranges.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::super::span::Span;

/// The permitted operations on keys.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Access {
    /// Reading and watching.
    Read,
    /// Putting and deleting.
    Write,
    /// Reading and writing.
    ReadWrite,
}

impl Access {
    /// Returns whether this access includes `other`.
    #[must_use]
    pub fn includes(self, other: Access) -> bool {
        self == Access::ReadWrite || self == other
    }
}

/// A key or a range of keys, as in a request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Keys {
    /// The key, or the first of the range.
    pub key: Bytes,
    /// The exclusive end of the range. An empty end selects only `key`, and a zero byte selects all keys from `key` on.
    pub range_end: Bytes,
}

impl Keys {
    /// Returns whether the range contains at least one key.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        !self.key.is_empty()
            && match Span::new(&self.key, &self.range_end) {
                Span::One(_) | Span::From(_) => true,
                Span::Between(from, end) => from < end,
            }
    }
}

/// Returns whether the granted ranges together contain every key of the range `key`, `range_end`.
///
/// The granted ranges are sorted by their first key, and each one must continue the part that is already covered.
pub(super) fn cover<'k>(granted: impl Iterator<Item = &'k Keys>, key: &[u8], range_end: &[u8]) -> bool {
    let mut granted: Vec<Span<'_>> = granted.map(|keys| Span::new(&keys.key, &keys.range_end)).collect();
    granted.sort_by(|a, b| from(a).cmp(from(b)));
    let wanted = Span::new(key, range_end);
    if let Span::One(key) = wanted {
        return granted.iter().any(|span| span.contains(key));
    }
    if matches!(wanted, Span::Between(from, end) if from >= end) {
        return true;
    }
    // All requested keys before this one are granted.
    let mut covered = from(&wanted).to_vec();
    for span in granted {
        if from(&span) > covered.as_slice() {
            return false;
        }
        match span {
            Span::From(_) => return true,
            // The next key after `key` is `key` followed by a zero byte.
            Span::One(key) if key == covered => covered.push(0),
            Span::One(_) => {}
            Span::Between(_, end) if end > covered.as_slice() => covered = end.to_vec(),
            Span::Between(..) => {}
        }
        if let Span::Between(_, end) = wanted
            && covered.as_slice() >= end
        {
            return true;
        }
    }
    false
}

fn from<'s>(span: &Span<'s>) -> &'s [u8] {
    match *span {
        Span::One(from) | Span::Between(from, _) | Span::From(from) => from,
    }
}
