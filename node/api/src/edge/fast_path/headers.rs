//! Decodes the header blocks of clients (HPACK, RFC 7541) and maintains the connection's dynamic table.
//!
//! Each field is classified once, when it is decoded. Later requests that refer to it by index reuse the result.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};

use bytes::{BufMut, Bytes, BytesMut};
use h2::Reason;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::super::connection::MAX_HEADER_LIST_BYTES;
use super::{authority, hpack};

/// The size of the dynamic table in bytes. This is HTTP/2's default, which the node does not change.
const DYNAMIC_TABLE_BYTES: usize = 4096;
/// The overhead that RFC 7541 adds to the size of each field.
const FIELD_OVERHEAD: usize = 32;
/// A header list that exceeds the limit by this factor closes the connection, as it does in hyper.
const HEADER_ABUSE_FACTOR: usize = 4;
/// The maximum number of header fields of a call on the fast path.
const MAX_FAST_PATH_FIELDS: usize = 32;
/// The number of decoded header blocks that are cached, and the maximum length of a cached block.
const MAX_CACHED_BLOCKS: usize = 4;
const MAX_CACHED_BLOCK_BYTES: usize = 64;

/// A decoded header field.
pub(super) struct HeaderField {
    name: Bytes,
    value: Bytes,
    kind: FieldKind,
}

/// What a header field means for the fast path.
enum FieldKind {
    /// A field that every call must have. The value is the field's bit in the mask of required fields.
    Required(u8),
    Path(KvMethod),
    /// The host name that the client uses for this node.
    Host(Authority),
    /// A field that the fast path can ignore.
    Ignored,
    Metadata(HeaderName, HeaderValue),
    /// A field that the fast path does not support, so hyper must handle the call.
    Unsupported,
}

const POST: u8 = 1;
const SCHEME: u8 = 2;
const GRPC: u8 = 4;
const PATH: u8 = 8;
const ALL_REQUIRED: u8 = POST | SCHEME | GRPC | PATH;
const HOST: u8 = 16;

impl HeaderField {
    fn new(name: Bytes, mut value: Bytes) -> HeaderField {
        if &name[..] == b":authority"
            && let Some(mended) = authority::sanitize(&value)
        {
            // The replacement has the same length, so the dynamic table stays in sync with the client's.
            value = mended.into();
        }
        let kind = FieldKind::classify(&name, &value);
        HeaderField { name, value, kind }
    }

    fn size(&self) -> usize {
        FIELD_OVERHEAD + self.name.len() + self.value.len()
    }
}

impl FieldKind {
    fn classify(name: &[u8], value: &Bytes) -> FieldKind {
        let is_valid = || HeaderValue::from_bytes(value).is_ok();
        match (name, &value[..]) {
            (b":method", b"POST") => FieldKind::Required(POST),
            (b":scheme", b"http" | b"https") => FieldKind::Required(SCHEME),
            (b":path", path) => KvMethod::from_path(path).map_or(FieldKind::Unsupported, FieldKind::Path),
            (b":authority", _) => {
                Authority::from_maybe_shared(value.clone()).map_or(FieldKind::Unsupported, FieldKind::Host)
            }
            (b"content-type", b"application/grpc" | b"application/grpc+proto") => FieldKind::Required(GRPC),
            (b"te", b"trailers") | (b"grpc-encoding", b"identity") => FieldKind::Ignored,
            (b"user-agent" | b"grpc-accept-encoding" | b"accept-encoding", _) if is_valid() => FieldKind::Ignored,
            // These fields affect the connection, the body or the host, so hyper has to validate them.
            (
                b"content-type" | b"te" | b"grpc-encoding" | b"content-length" | b"host" | b"expect" | b"connection"
                | b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade",
                _,
            ) => FieldKind::Unsupported,
            _ => match (
                HeaderName::from_lowercase(name),
                HeaderValue::from_maybe_shared(value.clone()),
            ) {
                (Ok(name), Ok(value)) => FieldKind::Metadata(name, value),
                _ => FieldKind::Unsupported,
            },
        }
    }
}

/// The KV methods that the fast path serves.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum KvMethod {
    Range,
    Put,
    DeleteRange,
    Txn,
}

impl KvMethod {
    /// Returns the method for a request path, if the fast path serves it.
    pub(super) fn from_path(path: &[u8]) -> Option<KvMethod> {
        Some(match path {
            b"/etcdserverpb.KV/Range" => KvMethod::Range,
            b"/etcdserverpb.KV/Put" => KvMethod::Put,
            b"/etcdserverpb.KV/DeleteRange" => KvMethod::DeleteRange,
            b"/etcdserverpb.KV/Txn" => KvMethod::Txn,
            _ => return None,
        })
    }
}

/// The headers of a [`Kv`](proto::etcdserverpb::kv_server::Kv) call that the fast path can serve.
#[derive(Debug)]
pub(crate) struct CallHeaders {
    pub(super) method: KvMethod,
    /// The host name that the client uses for this node, if it sent one.
    pub(crate) host: Option<Authority>,
    pub(crate) metadata: HeaderMap,
}

/// The fields of one header block.
#[derive(Default)]
pub(super) struct HeaderList {
    list: Vec<Arc<HeaderField>>,
    size: usize,
    /// Set if the fields describe a call that the fast path can serve.
    pub(super) call: Option<CallHeaders>,
}

impl HeaderList {
    fn push(&mut self, field: Arc<HeaderField>) -> Result<(), Reason> {
        let before = self.size;
        self.size += field.size();
        if self.size > HEADER_ABUSE_FACTOR * MAX_HEADER_LIST_BYTES {
            return Err(Reason::ENHANCE_YOUR_CALM);
        }
        // Once the list exceeds the limit, the request will be rejected, so further fields need not be stored.
        if before < MAX_HEADER_LIST_BYTES {
            self.list.push(field);
        }
        Ok(())
    }

    fn parse_call(&self) -> Option<CallHeaders> {
        if self.list.len() > MAX_FAST_PATH_FIELDS {
            return None;
        }
        let (mut seen, mut method, mut host) = (0, None, None);
        let mut metadata = HeaderMap::new();
        let mut seen_regular = false;
        for field in &self.list {
            let one = match &field.kind {
                FieldKind::Required(one) => *one,
                FieldKind::Path(path) => {
                    method = Some(*path);
                    PATH
                }
                FieldKind::Host(authority) => {
                    host = Some(authority.clone());
                    HOST
                }
                FieldKind::Ignored => 0,
                FieldKind::Metadata(name, value) => {
                    metadata.append(name.clone(), value.clone());
                    0
                }
                FieldKind::Unsupported => return None,
            };
            let is_pseudo = field.name.first() == Some(&b':');
            if seen & one != 0 || is_pseudo && seen_regular {
                return None;
            }
            seen |= one;
            seen_regular |= !is_pseudo;
        }
        (seen & ALL_REQUIRED == ALL_REQUIRED && self.size < MAX_HEADER_LIST_BYTES).then_some(CallHeaders {
            method: method?,
            host,
            metadata,
        })
    }

    /// Re-encodes the fields as literals, so that hyper needs no dynamic table. An oversized list is truncated to a
    /// size that still exceeds the limit, so that hyper rejects the request.
    pub(super) fn encode_literal(&self) -> BytesMut {
        let mut block = BytesMut::with_capacity(self.size.min(MAX_HEADER_LIST_BYTES));
        let mut room = MAX_HEADER_LIST_BYTES;
        for field in &self.list {
            block.put_u8(0);
            for text in [&field.name, &field.value] {
                hpack::write_string(&text[..text.len().min(room)], &mut block);
            }
            room = room.saturating_sub(field.size());
        }
        block
    }
}

/// An HPACK decoder, with its copy of the client's dynamic table.
pub(super) struct HpackDecoder {
    fields: VecDeque<Arc<HeaderField>>,
    size: usize,
    max_size: usize,
    /// Recently decoded blocks. The entries stay valid until the dynamic table changes.
    cache: VecDeque<(Vec<u8>, Arc<HeaderList>)>,
}

impl HpackDecoder {
    pub(super) fn new() -> HpackDecoder {
        HpackDecoder {
            fields: VecDeque::new(),
            size: 0,
            max_size: DYNAMIC_TABLE_BYTES,
            cache: VecDeque::new(),
        }
    }

    /// Decodes a complete header block.
    ///
    /// # Errors
    /// Returns a connection error if the block cannot be decoded, because the client's and the server's dynamic tables
    /// would be out of sync afterwards.
    pub(super) fn decode(&mut self, block: &[u8]) -> Result<Arc<HeaderList>, Reason> {
        if let Some((_, fields)) = self.cache.iter().find(|(cache, _)| cache == block) {
            return Ok(fields.clone());
        }
        let mut cursor = hpack::Cursor::new(block);
        let mut fields = HeaderList::default();
        let mut changed = false;
        while let Some(first) = cursor.peek() {
            let field = match first {
                0x80.. => cursor.read_integer(7).and_then(|index| self.field(index)),
                0x40.. => {
                    changed = true;
                    let field = self.literal(&mut cursor, 6);
                    field.inspect(|field| self.insert(field.clone()))
                }
                0x20.. if fields.list.is_empty() => {
                    changed = true;
                    let max_size = cursor
                        .read_integer(5)
                        .filter(|max_size| *max_size <= DYNAMIC_TABLE_BYTES);
                    self.max_size = max_size.ok_or(Reason::COMPRESSION_ERROR)?;
                    self.evict();
                    continue;
                }
                0x20.. => None,
                _ => self.literal(&mut cursor, 4),
            };
            fields.push(field.ok_or(Reason::COMPRESSION_ERROR)?)?;
        }
        fields.call = fields.parse_call();
        let fields = Arc::new(fields);
        if changed {
            self.cache.clear();
        } else if block.len() <= MAX_CACHED_BLOCK_BYTES {
            self.cache.truncate(MAX_CACHED_BLOCKS - 1);
            self.cache.push_front((block.to_vec(), fields.clone()));
        }
        Ok(fields)
    }

    fn field(&self, index: usize) -> Option<Arc<HeaderField>> {
        let index = index.checked_sub(1)?;
        let field = match index.checked_sub(STATIC_TABLE.len()) {
            Some(index) => self.fields.get(index),
            None => STATIC_TABLE.get(index),
        };
        field.cloned()
    }

    /// Decodes a field with a literal value. Its name is either a literal or a table index with a prefix of `bits`
    /// bits.
    fn literal(&self, cursor: &mut hpack::Cursor<'_>, bits: u32) -> Option<Arc<HeaderField>> {
        let name = match cursor.read_integer(bits)? {
            0 => cursor.read_string()?.decode()?.into(),
            index => self.field(index)?.name.clone(),
        };
        let value = cursor.read_string()?.decode()?.into();
        Some(Arc::new(HeaderField::new(name, value)))
    }

    fn insert(&mut self, field: Arc<HeaderField>) {
        self.size += field.size();
        self.fields.push_front(field);
        self.evict();
    }

    fn evict(&mut self) {
        while self.size > self.max_size
            && let Some(last) = self.fields.pop_back()
        {
            self.size -= last.size();
        }
    }
}

/// HPACK's static table.
static STATIC_TABLE: LazyLock<Vec<Arc<HeaderField>>> = LazyLock::new(|| {
    let fields = STATIC_ENTRIES.iter().map(|field| {
        let (name, value) = field.split_once(' ').unwrap_or((field, ""));
        let [name, value] = [name, value].map(|text| Bytes::from_static(text.as_bytes()));
        Arc::new(HeaderField::new(name, value))
    });
    fields.collect()
});

/// The entries of the static table (RFC 7541, appendix A).
const STATIC_ENTRIES: [&str; 61] = [
    ":authority",
    ":method GET",
    ":method POST",
    ":path /",
    ":path /index.html",
    ":scheme http",
    ":scheme https",
    ":status 200",
    ":status 204",
    ":status 206",
    ":status 304",
    ":status 400",
    ":status 404",
    ":status 500",
    "accept-charset",
    "accept-encoding gzip, deflate",
    "accept-language",
    "accept-ranges",
    "accept",
    "access-control-allow-origin",
    "age",
    "allow",
    "authorization",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-location",
    "content-range",
    "content-type",
    "cookie",
    "date",
    "etag",
    "expect",
    "expires",
    "from",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "last-modified",
    "link",
    "location",
    "max-forwards",
    "proxy-authenticate",
    "proxy-authorization",
    "range",
    "referer",
    "refresh",
    "retry-after",
    "server",
    "set-cookie",
    "strict-transport-security",
    "transfer-encoding",
    "user-agent",
    "vary",
    "via",
    "www-authenticate",
];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decoded(table: &mut HpackDecoder, block: &[u8]) -> Vec<String> {
        let fields = table.decode(block).expect("a block");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let field = |field: &Arc<HeaderField>| text(&field.name) + " " + &text(&field.value);
        fields.list.iter().map(field).collect()
    }

    /// The examples of RFC 7541, appendix C.4.
    #[test]
    fn the_rfc_examples_are_decoded() {
        let mut table = HpackDecoder::new();
        let first = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        let host = ":authority www.example.com";
        assert_eq!(
            decoded(&mut table, first),
            [":method GET", ":scheme http", ":path /", host]
        );
        let second = b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf";
        let expected = [":method GET", ":scheme http", ":path /", host, "cache-control no-cache"];
        assert_eq!(decoded(&mut table, second), expected);
        let third = b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf";
        let expected = [
            ":method GET",
            ":scheme https",
            ":path /index.html",
            host,
            "custom-key custom-value",
        ];
        assert_eq!(decoded(&mut table, third), expected);
    }

    #[test]
    fn malformed_blocks_are_rejected() {
        for block in [
            &b"\x80"[..],
            b"\xbe",
            b"\xff",
            b"\x40",
            b"\x44\x7fabc",
            b"\x82\x20",
            b"\x3f\xe2\x1f",
            b"\x00\x81\x00\x00",
        ] {
            assert!(HpackDecoder::new().decode(block).is_err(), "{block:x?}");
        }
    }

    #[test]
    fn an_oversized_list_is_truncated_but_stays_over_the_limit() {
        let mut table = HpackDecoder::new();
        let mut block = vec![0x40];
        hpack::write_string(b"long", &mut block);
        hpack::write_string(&[b'x'; 4000], &mut block);
        // Each byte `0xbe` is an index reference to the 4,000-byte field above.
        block.extend_from_slice(&[0xbe; 100]);
        let passed = table.decode(&block).expect("below the abuse limit").encode_literal();
        let size = HpackDecoder::new().decode(&passed).expect("a block").size;
        assert!(
            (MAX_HEADER_LIST_BYTES..MAX_HEADER_LIST_BYTES + 100).contains(&size),
            "{size}"
        );
        block.extend_from_slice(&[0xbe; 100]);
        assert_eq!(table.decode(&block).err(), Some(Reason::ENHANCE_YOUR_CALM));
    }

    proptest! {
        #[test]
        fn the_table_has_the_newest_fields_that_fit(lengths in prop::collection::vec(40..1500_usize, 1..40)) {
            let mut table = HpackDecoder::new();
            let mut sent = Vec::new();
            for (number, length) in lengths.into_iter().enumerate() {
                let field = (format!("x{number}"), "v".repeat(length));
                let mut block = vec![0x40];
                hpack::write_string(field.0.as_bytes(), &mut block);
                hpack::write_string(field.1.as_bytes(), &mut block);
                table.decode(&block).expect("a block");
                sent.insert(0, field);
                let mut room = 4096_usize;
                let fits = |(name, value): &&(String, String)| {
                    let left = room.checked_sub(32 + name.len() + value.len());
                    left.map(|left| room = left).is_some()
                };
                let kept: Vec<_> = sent.iter().take_while(fits).collect();
                for (index, (name, value)) in kept.iter().enumerate() {
                    prop_assert_eq!(decoded(&mut table, &[0xbe + index as u8]), [format!("{name} {value}")]);
                }
                prop_assert!(table.decode(&[0xbe + kept.len() as u8]).is_err());
            }
        }
    }
}
