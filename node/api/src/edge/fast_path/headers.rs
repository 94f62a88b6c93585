//! Header blocks (HPACK, RFC 7541) of clients, and the table of fields that both ends of a connection keep for them.
//!
//! A field is judged once, when it comes into the table; later requests only name it.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};

use bytes::{BufMut, Bytes, BytesMut};
use h2::Reason;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::super::connection::MAX_HEADERS;
use super::call::Method;
use crate::listen::{authority, hpack};

/// Bytes of the table: the default of HTTP/2, which a node does not change.
const TABLE: usize = 4096;
/// What the standard adds to the length of a field.
const OVERHEAD: usize = 32;
/// A list that exceeds the limit by this factor ends the connection, as in the library.
const ABUSE: usize = 4;
/// Maximum number of fields of a call on the fast path.
const ORDINARY: usize = 32;
/// Header blocks that are recognised by their bytes, and the length of the longest.
const KNOWN: usize = 4;
const SHORT: usize = 64;

/// A field of a header block.
pub(super) struct Field {
    name: Bytes,
    value: Bytes,
    says: Says,
}

/// What a field says about a call.
enum Says {
    /// One of those that every call has.
    Needed(u8),
    Path(Method),
    /// The host name under which the client calls this node.
    Host(Authority),
    /// Nothing that matters.
    Nothing,
    Metadata(HeaderName, HeaderValue),
    /// The call is not an ordinary one, and the library gets it.
    Other,
}

const POST: u8 = 1;
const SCHEME: u8 = 2;
const GRPC: u8 = 4;
const PATH: u8 = 8;
const ALL: u8 = POST | SCHEME | GRPC | PATH;
const HOST: u8 = 16;

impl Field {
    fn new(name: Bytes, mut value: Bytes) -> Field {
        if &name[..] == b":authority"
            && let Some(mended) = authority::mended(&value)
        {
            // The length stays the same, so the table stays equal to the client's.
            value = mended.into();
        }
        let says = Says::of(&name, &value);
        Field { name, value, says }
    }

    fn size(&self) -> usize {
        OVERHEAD + self.name.len() + self.value.len()
    }
}

impl Says {
    fn of(name: &[u8], value: &Bytes) -> Says {
        let is_sound = || HeaderValue::from_bytes(value).is_ok();
        match (name, &value[..]) {
            (b":method", b"POST") => Says::Needed(POST),
            (b":scheme", b"http" | b"https") => Says::Needed(SCHEME),
            (b":path", path) => Method::at(path).map_or(Says::Other, Says::Path),
            (b":authority", _) => Authority::from_maybe_shared(value.clone()).map_or(Says::Other, Says::Host),
            (b"content-type", b"application/grpc" | b"application/grpc+proto") => Says::Needed(GRPC),
            (b"te", b"trailers") | (b"grpc-encoding", b"identity") => Says::Nothing,
            (b"user-agent" | b"grpc-accept-encoding" | b"accept-encoding", _) if is_sound() => Says::Nothing,
            // These concern the connection, the length or the host; the library checks them.
            (
                b"content-type" | b"te" | b"grpc-encoding" | b"content-length" | b"host" | b"expect" | b"connection"
                | b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade",
                _,
            ) => Says::Other,
            _ => match (
                HeaderName::from_lowercase(name),
                HeaderValue::from_maybe_shared(value.clone()),
            ) {
                (Ok(name), Ok(value)) => Says::Metadata(name, value),
                _ => Says::Other,
            },
        }
    }
}

/// An ordinary call of [`Kv`](proto::etcdserverpb::kv_server::Kv), as its header fields describe it.
#[derive(Debug)]
pub(crate) struct Call {
    pub(super) method: Method,
    /// The host name under which the client calls this node, if it sends one.
    pub(crate) host: Option<Authority>,
    pub(crate) metadata: HeaderMap,
}

/// The fields of one header block.
#[derive(Default)]
pub(super) struct Fields {
    list: Vec<Arc<Field>>,
    size: usize,
    /// If they are those of an ordinary call.
    pub(super) call: Option<Call>,
}

impl Fields {
    fn push(&mut self, field: Arc<Field>) -> Result<(), Reason> {
        let before = self.size;
        self.size += field.size();
        if self.size > ABUSE * MAX_HEADERS {
            return Err(Reason::ENHANCE_YOUR_CALM);
        }
        // Once there are too many, the others make no difference.
        if before < MAX_HEADERS {
            self.list.push(field);
        }
        Ok(())
    }

    fn judge(&self) -> Option<Call> {
        if self.list.len() > ORDINARY {
            return None;
        }
        let (mut seen, mut method, mut host) = (0, None, None);
        let mut metadata = HeaderMap::new();
        let mut are_ordinary = false;
        for field in &self.list {
            let one = match &field.says {
                Says::Needed(one) => *one,
                Says::Path(path) => {
                    method = Some(*path);
                    PATH
                }
                Says::Host(authority) => {
                    host = Some(authority.clone());
                    HOST
                }
                Says::Nothing => 0,
                Says::Metadata(name, value) => {
                    metadata.append(name.clone(), value.clone());
                    0
                }
                Says::Other => return None,
            };
            let is_pseudo = field.name.first() == Some(&b':');
            if seen & one != 0 || is_pseudo && are_ordinary {
                return None;
            }
            seen |= one;
            are_ordinary |= !is_pseudo;
        }
        (seen & ALL == ALL && self.size < MAX_HEADERS).then_some(Call {
            method: method?,
            host,
            metadata,
        })
    }

    /// The same fields in a block that needs no table. A list that is too long stays too long, and gets no longer than that.
    pub(super) fn spell(&self) -> BytesMut {
        let mut block = BytesMut::with_capacity(self.size.min(MAX_HEADERS));
        let mut room = MAX_HEADERS;
        for field in &self.list {
            block.put_u8(0);
            for text in [&field.name, &field.value] {
                hpack::write(&text[..text.len().min(room)], &mut block);
            }
            room = room.saturating_sub(field.size());
        }
        block
    }
}

/// The table of a client's encoder.
pub(super) struct Table {
    fields: VecDeque<Arc<Field>>,
    size: usize,
    most: usize,
    /// Decoded blocks. They stay valid until the table changes.
    known: VecDeque<(Vec<u8>, Arc<Fields>)>,
}

impl Table {
    pub(super) fn new() -> Table {
        Table {
            fields: VecDeque::new(),
            size: 0,
            most: TABLE,
            known: VecDeque::new(),
        }
    }

    /// Reads a whole block.
    ///
    /// # Errors
    /// The connection cannot go on: both ends would have different tables.
    pub(super) fn read(&mut self, block: &[u8]) -> Result<Arc<Fields>, Reason> {
        if let Some((_, fields)) = self.known.iter().find(|(known, _)| known == block) {
            return Ok(fields.clone());
        }
        let mut cursor = hpack::Cursor::new(block);
        let mut fields = Fields::default();
        let mut changed = false;
        while let Some(first) = cursor.first() {
            let field = match first {
                0x80.. => cursor.integer(7).and_then(|index| self.field(index)),
                0x40.. => {
                    changed = true;
                    let field = self.literal(&mut cursor, 6);
                    field.inspect(|field| self.insert(field.clone()))
                }
                0x20.. if fields.list.is_empty() => {
                    changed = true;
                    let most = cursor.integer(5).filter(|most| *most <= TABLE);
                    self.most = most.ok_or(Reason::COMPRESSION_ERROR)?;
                    self.shrink();
                    continue;
                }
                0x20.. => None,
                _ => self.literal(&mut cursor, 4),
            };
            fields.push(field.ok_or(Reason::COMPRESSION_ERROR)?)?;
        }
        fields.call = fields.judge();
        let fields = Arc::new(fields);
        if changed {
            self.known.clear();
        } else if block.len() <= SHORT {
            self.known.truncate(KNOWN - 1);
            self.known.push_front((block.to_vec(), fields.clone()));
        }
        Ok(fields)
    }

    fn field(&self, index: usize) -> Option<Arc<Field>> {
        let index = index.checked_sub(1)?;
        let field = match index.checked_sub(STATIC.len()) {
            Some(index) => self.fields.get(index),
            None => STATIC.get(index),
        };
        field.cloned()
    }

    /// A field with its value as text. Its name is text as well, or an index into the table, with a prefix of this number of bits.
    fn literal(&self, cursor: &mut hpack::Cursor<'_>, bits: u32) -> Option<Arc<Field>> {
        let name = match cursor.integer(bits)? {
            0 => cursor.text()?.said()?.into(),
            index => self.field(index)?.name.clone(),
        };
        let value = cursor.text()?.said()?.into();
        Some(Arc::new(Field::new(name, value)))
    }

    fn insert(&mut self, field: Arc<Field>) {
        self.size += field.size();
        self.fields.push_front(field);
        self.shrink();
    }

    fn shrink(&mut self) {
        while self.size > self.most
            && let Some(last) = self.fields.pop_back()
        {
            self.size -= last.size();
        }
    }
}

/// The static table, which every client has.
static STATIC: LazyLock<Vec<Arc<Field>>> = LazyLock::new(|| {
    let fields = FIELDS.iter().map(|field| {
        let (name, value) = field.split_once(' ').unwrap_or((field, ""));
        let [name, value] = [name, value].map(|text| Bytes::from_static(text.as_bytes()));
        Arc::new(Field::new(name, value))
    });
    fields.collect()
});

/// RFC 7541, appendix A.
const FIELDS: [&str; 61] = [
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

    fn told(table: &mut Table, block: &[u8]) -> Vec<String> {
        let fields = table.read(block).expect("a block");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let field = |field: &Arc<Field>| text(&field.name) + " " + &text(&field.value);
        fields.list.iter().map(field).collect()
    }

    /// RFC 7541, appendix C.4.
    #[test]
    fn the_examples_of_the_standard_are_read() {
        let mut table = Table::new();
        let first = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        let host = ":authority www.example.com";
        assert_eq!(
            told(&mut table, first),
            [":method GET", ":scheme http", ":path /", host]
        );
        let second = b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf";
        let expected = [":method GET", ":scheme http", ":path /", host, "cache-control no-cache"];
        assert_eq!(told(&mut table, second), expected);
        let third = b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf";
        let expected = [
            ":method GET",
            ":scheme https",
            ":path /index.html",
            host,
            "custom-key custom-value",
        ];
        assert_eq!(told(&mut table, third), expected);
    }

    #[test]
    fn what_cannot_be_read_is_an_error() {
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
            assert!(Table::new().read(block).is_err(), "{block:x?}");
        }
    }

    #[test]
    fn a_list_that_is_too_long_stays_so_and_is_not_passed_on_whole() {
        let mut table = Table::new();
        let mut block = vec![0x40];
        hpack::write(b"long", &mut block);
        hpack::write(&[b'x'; 4000], &mut block);
        // A byte each, and four thousand when they are read.
        block.extend_from_slice(&[0xbe; 100]);
        let passed = table.read(&block).expect("it is not the longest").spell();
        let size = Table::new().read(&passed).expect("a block").size;
        assert!((MAX_HEADERS..MAX_HEADERS + 100).contains(&size), "{size}");
        block.extend_from_slice(&[0xbe; 100]);
        assert_eq!(table.read(&block).err(), Some(Reason::ENHANCE_YOUR_CALM));
    }

    proptest! {
        #[test]
        fn the_table_has_the_newest_fields_that_fit(lengths in prop::collection::vec(40..1500_usize, 1..40)) {
            let mut table = Table::new();
            let mut sent = Vec::new();
            for (number, length) in lengths.into_iter().enumerate() {
                let field = (format!("x{number}"), "v".repeat(length));
                let mut block = vec![0x40];
                hpack::write(field.0.as_bytes(), &mut block);
                hpack::write(field.1.as_bytes(), &mut block);
                table.read(&block).expect("a block");
                sent.insert(0, field);
                let mut room = 4096_usize;
                let fits = |(name, value): &&(String, String)| {
                    let left = room.checked_sub(32 + name.len() + value.len());
                    left.map(|left| room = left).is_some()
                };
                let kept: Vec<_> = sent.iter().take_while(fits).collect();
                for (index, (name, value)) in kept.iter().enumerate() {
                    prop_assert_eq!(told(&mut table, &[0xbe + index as u8]), [format!("{name} {value}")]);
                }
                prop_assert!(table.read(&[0xbe + kept.len() as u8]).is_err());
            }
        }
    }
}
