//! Converts protobuf responses to JSON. A large message is converted while it arrives, so it is never copied as a whole.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes, BytesMut};
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};
use tonic::Status;

/// A message up to this size is converted at once.
const MAX_WHOLE_BYTES: usize = 32 << 10;

/// The size at which a part of the output ends.
pub(super) const PART_BYTES: usize = 32 << 10;

/// The maximum size of a field's key and one varint.
const MAX_FIELD_START_BYTES: usize = 5 + 10;

fn conversion_error(error: impl std::fmt::Display) -> Status {
    Status::internal(format!("synod: cannot encode the response as JSON: {error}"))
}

fn write_whole(kind: &MessageDescriptor, message: Bytes, json: &mut Vec<u8>) -> Result<(), Status> {
    let message = DynamicMessage::decode(kind.clone(), message).map_err(conversion_error)?;
    let options = SerializeOptions::new().use_proto_field_name(true);
    message
        .serialize_with_options(&mut serde_json::Serializer::new(json), &options)
        .map_err(conversion_error)
}

/// Converts one message. The elements of a repeated field must be adjacent, and no other field may occur twice.
pub(super) struct JsonEncoder {
    kind: MessageDescriptor,
    is_large: bool,
    /// The size of the fields that have not begun.
    remaining: usize,
    last_field: Option<FieldDescriptor>,
    open: Option<OpenField>,
}

/// A field that has begun.
enum OpenField {
    Message(Box<JsonEncoder>),
    Bytes { remaining: usize },
}

impl JsonEncoder {
    pub(super) fn new(kind: MessageDescriptor, length: usize) -> JsonEncoder {
        JsonEncoder {
            kind,
            is_large: length > MAX_WHOLE_BYTES,
            remaining: length,
            last_field: None,
            open: None,
        }
    }

    /// Converts `input` until more is needed, or `json` has [`PART_BYTES`]. Returns whether the message is complete.
    pub(super) fn encode(&mut self, input: &mut BytesMut, json: &mut Vec<u8>) -> Result<bool, Status> {
        if !self.is_large {
            if input.len() < self.remaining {
                return Ok(false);
            }
            return write_whole(&self.kind, input.split_to(self.remaining).freeze(), json).map(|()| true);
        }
        while self.continue_field(input, json)? {
            self.open = None;
            if self.remaining == 0 {
                self.end_field(json);
                json.push(b'}');
                return Ok(true);
            }
            if json.len() >= PART_BYTES || !self.begin_field(input, json)? {
                break;
            }
        }
        Ok(false)
    }

    /// Converts more of the open field. Returns whether nothing is left of it.
    fn continue_field(&mut self, input: &mut BytesMut, json: &mut Vec<u8>) -> Result<bool, Status> {
        match &mut self.open {
            None => Ok(true),
            Some(OpenField::Message(message)) => message.encode(input, json),
            Some(OpenField::Bytes { remaining }) => {
                // Base64 pads its output unless the length is a multiple of three.
                let available = input.len().min(PART_BYTES);
                let length = if available >= *remaining {
                    *remaining
                } else {
                    available / 3 * 3
                };
                json.extend_from_slice(STANDARD.encode(input.split_to(length)).as_bytes());
                *remaining -= length;
                json.extend((*remaining == 0).then_some(b'"'));
                Ok(*remaining == 0)
            }
        }
    }

    /// Converts the next field, or opens it if it may be large. Returns `false` if more input is needed.
    fn begin_field(&mut self, input: &mut BytesMut, json: &mut Vec<u8>) -> Result<bool, Status> {
        if input.len() < self.remaining.min(MAX_FIELD_START_BYTES) {
            return Ok(false);
        }
        let (number, start, length) = measure_field(input)?;
        let (Some(field), Some(remaining)) = (self.kind.get_field(number), self.remaining.checked_sub(start + length))
        else {
            return Err(conversion_error(format_args!("field {number} is invalid")));
        };
        match field.kind() {
            Kind::Message(kind) if !field.is_map() => {
                input.advance(start);
                self.begin_value(field, json);
                self.open = Some(OpenField::Message(Box::new(JsonEncoder::new(kind, length))));
            }
            Kind::Bytes if length > 0 => {
                input.advance(start);
                self.begin_value(field, json);
                json.push(b'"');
                self.open = Some(OpenField::Bytes { remaining: length });
            }
            _ if input.len() < start + length => return Ok(false),
            _ => {
                // The field alone is a message: `{"name":value}`, `{"name":[value]}`, or `{}` for a default value.
                let mut object = Vec::new();
                write_whole(&self.kind, input.split_to(start + length).freeze(), &mut object)?;
                if let Some(colon) = object.iter().position(|byte| *byte == b':') {
                    let delimiters = 1 + usize::from(field.is_list());
                    self.begin_value(field, json);
                    json.extend_from_slice(&object[colon + delimiters..object.len() - delimiters]);
                }
            }
        }
        self.remaining = remaining;
        Ok(true)
    }

    /// Writes what precedes a value of `field`.
    fn begin_value(&mut self, field: FieldDescriptor, json: &mut Vec<u8>) {
        if self.last_field.as_ref() == Some(&field) {
            return json.push(b',');
        }
        self.end_field(json);
        json.extend(self.last_field.is_some().then_some(b','));
        json.extend_from_slice(format!("\"{}\":", field.name()).as_bytes());
        json.extend(field.is_list().then_some(b'['));
        self.last_field = Some(field);
    }

    /// Ends the last field, or begins the object if there is none.
    fn end_field(&self, json: &mut Vec<u8>) {
        match &self.last_field {
            None => json.push(b'{'),
            Some(field) => json.extend(field.is_list().then_some(b']')),
        }
    }
}

/// Returns the number of the first field, the size of its key and varint, and the size of the rest.
fn measure_field(input: &[u8]) -> Result<(u32, usize, usize), Status> {
    let mut rest = input;
    let (number, wire_type) = decode_key(&mut rest).map_err(conversion_error)?;
    let length = match wire_type {
        WireType::Varint => decode_varint(&mut rest).map(|_| 0),
        WireType::LengthDelimited => decode_varint(&mut rest),
        WireType::ThirtyTwoBit => Ok(4),
        WireType::SixtyFourBit => Ok(8),
        WireType::StartGroup | WireType::EndGroup => return Err(conversion_error("groups are not supported")),
    };
    Ok((
        number,
        input.len() - rest.len(),
        length.map_err(conversion_error)? as usize,
    ))
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::etcdserverpb::{ResponseHeader, StatusResponse, WatchResponse};
    use proto::mvccpb::{Event, KeyValue};

    use super::*;
    use crate::descriptors::DESCRIPTOR_POOL;

    #[test]
    fn a_large_message_yields_the_same_json_in_small_buffers() {
        let event = |length: usize| Event {
            r#type: (length % 2) as i32,
            kv: Some(KeyValue {
                key: "key".into(),
                value: (0..length).map(|at| at as u8).collect(),
                lease: -1,
                ..KeyValue::default()
            }),
            prev_kv: Some(KeyValue::default()),
        };
        let watch = WatchResponse {
            header: Some(ResponseHeader::default()),
            fragment: true,
            events: (0..1000)
                .chain(200_000..200_003)
                .map(|length| event(length).encode_to_vec().into())
                .collect(),
            ..WatchResponse::default()
        };
        let status = StatusResponse {
            errors: vec!["a: \"b\"".repeat(100); 300],
            ..StatusResponse::default()
        };
        for (name, message) in [("Watch", watch.encode_to_vec()), ("Status", status.encode_to_vec())] {
            let kind = DESCRIPTOR_POOL
                .get_message_by_name(&format!("etcdserverpb.{name}Response"))
                .unwrap();
            let mut expected = Vec::new();
            write_whole(&kind, message.clone().into(), &mut expected).unwrap();
            for size in [7, 50_000] {
                let (mut encoder, mut chunks) = (JsonEncoder::new(kind.clone(), message.len()), message.chunks(size));
                let (mut input, mut part, mut json) = (BytesMut::new(), Vec::new(), Vec::new());
                while !encoder.encode(&mut input, &mut part).unwrap() {
                    assert!(input.len() + part.len() < size + 3 * PART_BYTES);
                    if part.len() >= PART_BYTES {
                        json.append(&mut part);
                    } else {
                        input.extend_from_slice(chunks.next().unwrap());
                    }
                }
                assert!([json, part].concat() == expected, "{name} in chunks of {size}");
            }
        }
    }
}
