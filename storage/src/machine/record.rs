//! The row of one version of a key.
//!
//! A deletion is a single zero byte. A put is the byte 1, then the create revision, the version and the lease as
//! varints, and then the value. Varints save space, because every version has these numbers and they are mostly small.

/// One version of a key as it is stored.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(super) enum VersionRecord<'a> {
    /// The key was deleted.
    Deleted,
    /// The key was put.
    Put {
        /// The revision in which the key was created.
        create_revision: i64,
        /// The number of puts since the key was created.
        version: i64,
        /// The lease that the key is attached to, or 0.
        lease: i64,
        /// The value.
        value: &'a [u8],
    },
}

const DELETED: u8 = 0;
const PUT: u8 = 1;

impl<'a> VersionRecord<'a> {
    /// Appends the record's bytes.
    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        match *self {
            VersionRecord::Deleted => bytes.push(DELETED),
            VersionRecord::Put {
                create_revision,
                version,
                lease,
                value,
            } => {
                bytes.push(PUT);
                push_varint(bytes, create_revision);
                push_varint(bytes, version);
                push_varint(bytes, lease);
                bytes.extend_from_slice(value);
            }
        }
    }

    /// Returns whether these are the bytes of a deletion.
    pub(super) fn is_deletion(bytes: &[u8]) -> bool {
        bytes == [DELETED]
    }

    /// Decodes a record; `None` if it is invalid.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<VersionRecord<'a>> {
        match bytes {
            [DELETED] => Some(VersionRecord::Deleted),
            [PUT, rest @ ..] => {
                let mut rest = rest;
                Some(VersionRecord::Put {
                    create_revision: take_varint(&mut rest)?,
                    version: take_varint(&mut rest)?,
                    lease: take_varint(&mut rest)?,
                    value: rest,
                })
            }
            _ => None,
        }
    }
}

/// Returns the number of bytes before the value, if `row` is the record of a put.
#[cfg(feature = "rocks")]
pub(crate) fn head_len(row: &[u8]) -> Option<usize> {
    match VersionRecord::decode(row)? {
        VersionRecord::Put { value, .. } => Some(row.len() - value.len()),
        VersionRecord::Deleted => None,
    }
}

/// Appends a varint: seven bits per byte, lowest bits first.
fn push_varint(bytes: &mut Vec<u8>, number: i64) {
    let mut rest = number.cast_unsigned();
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

fn take_varint(bytes: &mut &[u8]) -> Option<i64> {
    let mut number = 0u64;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        let bits = u64::from(byte & 0x7f);
        if bits << shift >> shift != bits {
            return None;
        }
        number |= bits << shift;
        if byte & 0x80 == 0 {
            return Some(number.cast_signed());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn encoding_round_trips(create_revision: i64, version: i64, lease: i64, value: Vec<u8>) {
            for record in [VersionRecord::Deleted, VersionRecord::Put { create_revision, version, lease, value: &value }] {
                let mut bytes = Vec::new();
                record.encode(&mut bytes);
                prop_assert_eq!(VersionRecord::decode(&bytes), Some(record));
            }
        }

        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(bytes: Vec<u8>) {
            let _ = VersionRecord::decode(&bytes);
        }
    }

    #[test]
    fn small_numbers_take_a_byte_each() {
        let mut bytes = Vec::new();
        VersionRecord::Put {
            create_revision: 5,
            version: 1,
            lease: 0,
            value: b"v",
        }
        .encode(&mut bytes);
        assert_eq!(bytes, [PUT, 5, 1, 0, b'v']);
    }
}
