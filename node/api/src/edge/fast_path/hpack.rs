//! The primitives of HPACK (RFC 7541): integers and string literals.

use bytes::BufMut;

/// HPACK's Huffman code: the characters with codes of 5 bits, 6 bits, and so on up to 30 bits, each group in code
/// order. The code is canonical, so this table defines it completely.
const HUFFMAN_SYMBOLS: [&[u8]; 26] = [
    b"012aceiost",
    b" %-./3456789=A_bdfghlmnpru",
    b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    b"&*,;XZ",
    b"",
    b"!\"()?",
    b"'+|",
    b"#>",
    b"\0$@[]~",
    b"^}",
    b"<`{",
    b"",
    b"",
    b"",
    b"\\\xc3\xd0",
    b"\x80\x82\x83\xa2\xb8\xc2\xe0\xe2",
    b"\x99\xa1\xa7\xac\xb0\xb1\xb3\xd1\xd8\xd9\xe3\xe5\xe6",
    b"\x81\x84\x85\x86\x88\x92\x9a\x9c\xa0\xa3\xa4\xa9\xaa\xad\xb2\xb5\xb9\xba\xbb\xbd\xbe\xc4\xc6\xe4\xe8\xe9",
    b"\x01\x87\x89\x8a\x8b\x8c\x8d\x8f\x93\x95\x96\x97\x98\x9b\x9d\x9e\xa5\xa6\xa8\xae\xaf\xb4\xb6\xb7\xbc\xbf\xc5\xe7\xef",
    b"\x09\x8e\x90\x91\x94\x9f\xab\xce\xd7\xe1\xec\xed",
    b"\xc7\xcf\xea\xeb",
    b"\xc0\xc1\xc8\xc9\xca\xcd\xd2\xd5\xda\xdb\xee\xf0\xf2\xf3\xff",
    b"\xcb\xcc\xd3\xd4\xd6\xdd\xde\xdf\xf1\xf4\xf5\xf6\xf7\xf8\xfa\xfb\xfc\xfd\xfe",
    b"\x02\x03\x04\x05\x06\x07\x08\x0b\x0c\x0e\x0f\x10\x11\x12\x13\x14\x15\x17\x18\x19\x1a\x1b\x1c\x1d\x1e\x1f\x7f\xdc\xf9",
    b"",
    b"\x0a\x0d\x16",
];
/// The length of the shortest Huffman code in bits.
const MIN_CODE_BITS: usize = 5;

/// Writes a string literal without Huffman coding.
pub(super) fn write_string(text: &[u8], to: &mut impl BufMut) {
    let mut length = text.len();
    if length < 0x7f {
        to.put_u8(length as u8);
    } else {
        to.put_u8(0x7f);
        length -= 0x7f;
        while length >= 0x80 {
            to.put_u8((length & 0x7f) as u8 | 0x80);
            length >>= 7;
        }
        to.put_u8(length as u8);
    }
    to.put_slice(text);
}

/// A read position in a header block.
pub(super) struct Cursor<'a> {
    block: &'a [u8],
    at: usize,
}

/// A string literal in a header block, which may be Huffman-coded.
pub(super) struct StringLiteral<'a> {
    huffman: bool,
    bytes: &'a [u8],
}

impl StringLiteral<'_> {
    pub(super) fn decode(&self) -> Option<Vec<u8>> {
        if self.huffman {
            decode_huffman(self.bytes)
        } else {
            Some(self.bytes.to_vec())
        }
    }
}

impl<'a> Cursor<'a> {
    pub(super) fn new(block: &'a [u8]) -> Cursor<'a> {
        Cursor { block, at: 0 }
    }

    /// Returns the next byte without consuming it.
    pub(super) fn peek(&self) -> Option<u8> {
        self.block.get(self.at).copied()
    }

    /// Reads an integer with a prefix of `bits` bits. Returns `None` if it is truncated or too large for any header
    /// block.
    pub(super) fn read_integer(&mut self, bits: u32) -> Option<usize> {
        let most = (1 << bits) - 1;
        let mut number = usize::from(*self.block.get(self.at)?) & most;
        self.at += 1;
        if number < most {
            return Some(number);
        }
        for shift in [0, 7, 14] {
            let byte = usize::from(*self.block.get(self.at)?);
            self.at += 1;
            number += (byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    pub(super) fn read_string(&mut self) -> Option<StringLiteral<'a>> {
        let huffman = *self.block.get(self.at)? >= 0x80;
        let length = self.read_integer(7)?;
        let bytes = self.block.get(self.at..self.at.checked_add(length)?)?;
        self.at += length;
        Some(StringLiteral { huffman, bytes })
    }
}

/// Decodes a Huffman-coded string. Returns `None` if the coding is invalid.
fn decode_huffman(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(bytes.len() * 8 / MIN_CODE_BITS);
    // `code` contains the bits read since the last decoded character, and `length` is their number. `first` is the
    // lowest Huffman code of that length.
    let (mut code, mut length, mut first) = (0, 0, 0);
    for byte in bytes {
        for bit in (0..8).rev() {
            code = code << 1 | usize::from(byte >> bit & 1);
            first <<= 1;
            length += 1;
            if length < MIN_CODE_BITS {
                continue;
            }
            let characters = HUFFMAN_SYMBOLS.get(length - MIN_CODE_BITS)?;
            match characters.get(code - first) {
                Some(character) => {
                    text.push(*character);
                    (code, length, first) = (0, 0, 0);
                }
                None => first += characters.len(),
            }
        }
    }
    // The last byte must be padded with ones.
    (length < 8 && code == (1 << length) - 1).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(encoded: &[u8]) -> Option<Vec<u8>> {
        Cursor::new(encoded).read_string()?.decode()
    }

    /// The examples of RFC 7541, appendices C.3.1 and C.4.1.
    #[test]
    fn plain_and_huffman_strings_are_decoded() {
        for encoded in [
            &b"\x0fwww.example.com"[..],
            b"\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff",
        ] {
            assert_eq!(read(encoded).expect("a valid string"), b"www.example.com");
        }
    }

    #[test]
    fn malformed_strings_are_rejected() {
        for encoded in [&b""[..], b"\x7f", b"\x7f\xff\xff\xff\xff\xff", b"\x05abc", b"\x81\x00"] {
            assert_eq!(read(encoded), None, "{encoded:x?}");
        }
    }

    #[test]
    fn strings_of_any_length_round_trip() {
        for length in [0, 1, 126, 127, 128, 254, 255, 300, 16_000] {
            let (text, mut encoded) = (vec![b'a'; length], Vec::new());
            write_string(&text, &mut encoded);
            assert_eq!(read(&encoded), Some(text), "{length}");
        }
    }
}
