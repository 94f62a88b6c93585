//! Protocol Buffers messages, by field number.

/// An encoded message.
#[derive(Default)]
pub struct Message(pub Vec<u8>);

impl Message {
    pub fn number(mut self, field: u64, value: u64) -> Message {
        put_varint(&mut self.0, field << 3);
        put_varint(&mut self.0, value);
        self
    }

    pub fn bytes(mut self, field: u64, value: impl AsRef<[u8]>) -> Message {
        put_varint(&mut self.0, field << 3 | 2);
        put_varint(&mut self.0, value.as_ref().len() as u64);
        self.0.extend(value.as_ref());
        self
    }

    /// Returns the value of a numeric field, which is 0 if the field is absent.
    pub fn get_number(&self, field: u64) -> u64 {
        self.values(field << 3).last().map_or(0, |(number, _)| number)
    }

    /// Returns the last value of a field that holds bytes or a message, which is empty if the field is absent.
    pub fn get_last(&self, field: u64) -> Message {
        Message(
            self.values(field << 3 | 2)
                .last()
                .map_or(Vec::new(), |(_, bytes)| bytes.to_vec()),
        )
    }

    /// Returns the number and the bytes of each field with this tag. etcd's API has no fixed-width fields.
    fn values(&self, wanted: u64) -> impl Iterator<Item = (u64, &[u8])> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            loop {
                let (tag, number) = (take_varint(&mut rest)?, take_varint(&mut rest)?);
                let bytes = rest.split_off(..if tag & 7 == 2 { number as usize } else { 0 })?;
                if tag == wanted {
                    return Some((number, bytes));
                }
            }
        })
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

pub fn put_varint(output: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        output.push(value as u8 | 0x80);
        value >>= 7;
    }
    output.push(value as u8);
}

fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let length = input.iter().position(|byte| byte & 0x80 == 0)? + 1;
    let bytes = input.split_off(..length)?;
    Some(
        bytes
            .iter()
            .rev()
            .fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)),
    )
}
