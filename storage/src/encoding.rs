//! The encoding of values in rows and commands.

use serde::Serialize;

/// Returns `bytes`, followed by the encoding of `value`.
pub(crate) fn append(mut bytes: Vec<u8>, value: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(value, &mut bytes).expect("writing to a vector does not fail");
    bytes
}
