//! The encoding of generic types: numbers, durations, bytes and lists.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::{Buf, BufMut, Bytes};

use super::CodecError;
use super::chunks::Encoder;

/// A type that can be encoded and decoded as a field of a message.
pub(crate) trait Field: Sized {
    fn put(&self, out: &mut Encoder);
    fn read(input: &mut Bytes) -> Result<Self, CodecError>;
}

macro_rules! number {
    ($($type:ty: $put:ident $take:ident),*) => {$(
        impl Field for $type {
            fn put(&self, out: &mut Encoder) {
                out.$put(*self);
            }
            fn read(input: &mut Bytes) -> Result<Self, CodecError> {
                if input.remaining() < size_of::<$type>() {
                    return Err(CodecError::Short);
                }
                Ok(input.$take())
            }
        }
    )*};
}
number!(u8: put_u8 get_u8, u32: put_u32_le get_u32_le, u64: put_u64_le get_u64_le);

/// Encoded as nanoseconds, saturating at about 584 years.
impl Field for Duration {
    fn put(&self, out: &mut Encoder) {
        u64::try_from(self.as_nanos()).unwrap_or(u64::MAX).put(out);
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Ok(Duration::from_nanos(u64::read(input)?))
    }
}

impl Field for bool {
    fn put(&self, out: &mut Encoder) {
        u8::from(*self).put(out);
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        match u8::read(input)? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(CodecError::UnknownTag { of: "boolean", tag }),
        }
    }
}

impl Field for Bytes {
    fn put(&self, out: &mut Encoder) {
        u32::try_from(self.len())
            .expect("a value is limited to far less than 4 GiB")
            .put(out);
        out.put_value(self);
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        let len = u32::read(input)? as usize;
        if input.remaining() < len {
            return Err(CodecError::Short);
        }
        Ok(input.split_to(len))
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Encoder) {
        u32::try_from(self.len())
            .expect("a list is limited to far less than 2^32 items")
            .put(out);
        for item in self {
            item.put(out);
        }
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        let len = u32::read(input)? as usize;
        // Every item takes at least one byte. This check keeps a corrupt length from allocating more than the frame
        // holds.
        if len > input.remaining() {
            return Err(CodecError::Short);
        }
        (0..len).map(|_| T::read(input)).collect()
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut Encoder) {
        self.is_some().put(out);
        if let Some(item) = self {
            item.put(out);
        }
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Ok(if bool::read(input)? {
            Some(T::read(input)?)
        } else {
            None
        })
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut Encoder) {
        self.0.put(out);
        self.1.put(out);
    }
    fn read(input: &mut Bytes) -> Result<Self, CodecError> {
        Ok((Field::read(input)?, Field::read(input)?))
    }
}
