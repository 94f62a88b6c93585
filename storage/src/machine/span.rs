//! The keys of a request's `key` and `range_end`.

/// A set of keys: a single key, or a half-open range.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) enum KeySpan<'a> {
    /// One key.
    One(&'a [u8]),
    /// The keys from the first one up to, but not including, the second.
    Between(&'a [u8], &'a [u8]),
    /// All keys from this one on.
    From(&'a [u8]),
}

impl<'a> KeySpan<'a> {
    /// Interprets the two fields of a request. An empty `range_end` selects only `key`, and a zero byte selects all
    /// keys from `key` on.
    pub(crate) fn new(key: &'a [u8], range_end: &'a [u8]) -> KeySpan<'a> {
        match range_end {
            [] => KeySpan::One(key),
            [0] => KeySpan::From(key),
            end => KeySpan::Between(key, end),
        }
    }

    /// Returns whether the span contains `key`.
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        match *self {
            KeySpan::One(one) => key == one,
            KeySpan::Between(from, end) => from <= key && key < end,
            KeySpan::From(from) => from <= key,
        }
    }
}
