//! Permissions for key ranges.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::super::span::KeySpan;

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
pub struct KeyRange {
    /// The key, or the first of the range.
    pub key: Bytes,
    /// The exclusive end of the range. An empty end selects only `key`, and a zero byte selects all keys from `key` on.
    pub range_end: Bytes,
}

impl KeyRange {
    /// Returns whether the range contains at least one key.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        !self.key.is_empty()
            && match KeySpan::new(&self.key, &self.range_end) {
                KeySpan::One(_) | KeySpan::From(_) => true,
                KeySpan::Between(from, end) => from < end,
            }
    }
}

/// Returns whether the granted ranges together contain every key of the range `key`, `range_end`.
///
/// Goes through the granted ranges in the order of their first keys, and fails at the first gap within the requested
/// range.
pub(super) fn covers<'k>(granted: impl Iterator<Item = &'k KeyRange>, key: &[u8], range_end: &[u8]) -> bool {
    let mut granted: Vec<KeySpan<'_>> = granted.map(|keys| KeySpan::new(&keys.key, &keys.range_end)).collect();
    granted.sort_by(|a, b| from(a).cmp(from(b)));
    let wanted = KeySpan::new(key, range_end);
    if let KeySpan::One(key) = wanted {
        return granted.iter().any(|span| span.contains(key));
    }
    if matches!(wanted, KeySpan::Between(from, end) if from >= end) {
        return true;
    }
    // The granted ranges seen so far contain all requested keys below `covered`.
    let mut covered = from(&wanted).to_vec();
    for span in granted {
        if from(&span) > covered.as_slice() {
            return false;
        }
        match span {
            KeySpan::From(_) => return true,
            // The next key after `key` is `key` followed by a zero byte.
            KeySpan::One(key) if key == covered => covered.push(0),
            KeySpan::One(_) => {}
            KeySpan::Between(_, end) if end > covered.as_slice() => covered = end.to_vec(),
            KeySpan::Between(..) => {}
        }
        if let KeySpan::Between(_, end) = wanted
            && covered.as_slice() >= end
        {
            return true;
        }
    }
    false
}

fn from<'s>(span: &KeySpan<'s>) -> &'s [u8] {
    match *span {
        KeySpan::One(from) | KeySpan::Between(from, _) | KeySpan::From(from) => from,
    }
}
