//! Checks that every kind of message keeps the bytes and the priority that it has in release 0.8.0.

use std::collections::HashSet;
use std::mem::discriminant;

use bytes::Bytes;
use paxos::wire::Envelope;

/// Returns one envelope of each kind, as encoded and described by released code. Never regenerate the file.
pub(crate) fn released() -> impl Iterator<Item = (Bytes, &'static str)> {
    include_str!("released_messages.txt").lines().map(|line| {
        let (hex, description) = line.split_once(' ').expect("two columns");
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
        ((0..hex.len()).step_by(2).map(byte).collect(), description)
    })
}

#[test]
fn every_message_keeps_its_bytes() {
    let mut kinds = HashSet::new();
    for (bytes, description) in released() {
        let envelope = Envelope::decode(bytes.clone()).expect(description);
        let message = &envelope.message;
        assert_eq!(format!("{:?} {message:?}", message.priority()), description);
        assert_eq!(envelope.encode(), bytes, "{description}");
        kinds.insert(discriminant(message));
    }
    assert_eq!(kinds.len(), 31);
}
