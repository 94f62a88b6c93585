//! Numbers and texts of HPACK (RFC 7541), and as much of the rest as it takes to find a client's `:authority`.
//!
//! This module does not know the connection's dynamic table. So it ignores fields whose name is an index into that table.

use std::ops::Range;

use bytes::BufMut;

/// HPACK's Huffman code: the characters that have codes of 5 bits, of 6, and so on up to 30, each in the order of their codes. The code is
/// canonical, so that is all there is to know.
const CHARACTERS: [&[u8]; 26] = [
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
/// Bits of the shortest codes.
const SHORTEST: usize = 5;

/// Names in the static table that begin with a colon; `:authority` is the first.
const AUTHORITY: usize = 1;
const PSEUDO: Range<usize> = 1..8;
const STATIC: Range<usize> = 1..62;

/// A text in a header block: where it stands, with its length before it, and what it says.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Text {
    pub(super) place: Range<usize>,
    pub(super) said: Vec<u8>,
}

/// The value of `:authority`, if the block spells it out.
pub(super) fn authority(block: &[u8]) -> Option<Text> {
    let mut cursor = Cursor::new(block);
    loop {
        let first = cursor.first()?;
        let name = match first {
            // A field that the table knows whole.
            0x80.. => {
                let index = cursor.integer(7)?;
                if STATIC.contains(&index) && !PSEUDO.contains(&index) {
                    return None;
                }
                continue;
            }
            0x40.. => cursor.integer(6)?,
            // The size of the table.
            0x20.. => {
                cursor.integer(5)?;
                continue;
            }
            _ => cursor.integer(4)?,
        };
        let wanted = if name == 0 {
            let name = cursor.text()?;
            let said = name.said()?;
            // These come first.
            if !said.starts_with(b":") {
                return None;
            }
            said == b":authority"
        } else if STATIC.contains(&name) && !PSEUDO.contains(&name) {
            return None;
        } else {
            name == AUTHORITY
        };
        let value = cursor.text()?;
        if wanted {
            return Some(Text {
                said: value.said()?,
                place: value.place,
            });
        }
    }
}

/// A text as a block spells it, without Huffman's code.
pub(super) fn spell(text: &[u8]) -> Vec<u8> {
    let mut spelt = Vec::with_capacity(text.len() + 3);
    write(text, &mut spelt);
    spelt
}

/// Writes a text in the same way.
pub(crate) fn write(text: &[u8], to: &mut impl BufMut) {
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

/// Reads a header block.
pub(crate) struct Cursor<'a> {
    block: &'a [u8],
    at: usize,
}

/// A text as it stands in a block.
pub(crate) struct Spelt<'a> {
    place: Range<usize>,
    huffman: bool,
    bytes: &'a [u8],
}

impl Spelt<'_> {
    pub(crate) fn said(&self) -> Option<Vec<u8>> {
        if self.huffman {
            decoded(self.bytes)
        } else {
            Some(self.bytes.to_vec())
        }
    }
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(block: &'a [u8]) -> Cursor<'a> {
        Cursor { block, at: 0 }
    }

    /// The next byte, which stays where it is.
    pub(crate) fn first(&self) -> Option<u8> {
        self.block.get(self.at).copied()
    }

    /// A number that begins in the lowest `bits` of the byte here. Larger ones than a frame can use are nonsense.
    pub(crate) fn integer(&mut self, bits: u32) -> Option<usize> {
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

    pub(crate) fn text(&mut self) -> Option<Spelt<'a>> {
        let begin = self.at;
        let huffman = *self.block.get(begin)? >= 0x80;
        let length = self.integer(7)?;
        let bytes = self.block.get(self.at..self.at.checked_add(length)?)?;
        self.at += length;
        Some(Spelt {
            place: begin..self.at,
            huffman,
            bytes,
        })
    }
}

/// What Huffman's code says; `None` if there is no such code.
fn decoded(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(bytes.len() * 8 / SHORTEST);
    // The bits since the last character, how many they are, and the first code of that length.
    let (mut code, mut length, mut first) = (0, 0, 0);
    for byte in bytes {
        for bit in (0..8).rev() {
            code = code << 1 | usize::from(byte >> bit & 1);
            first <<= 1;
            length += 1;
            if length < SHORTEST {
                continue;
            }
            let characters = CHARACTERS.get(length - SHORTEST)?;
            match characters.get(code - first) {
                Some(character) => {
                    text.push(*character);
                    (code, length, first) = (0, 0, 0);
                }
                None => first += characters.len(),
            }
        }
    }
    // The last byte is filled with ones.
    (length < 8 && code == (1 << length) - 1).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Examples of RFC 7541, appendix C.4.1 and C.2.
    #[test]
    fn an_authority_is_found_and_read() {
        let block = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        let found = authority(block).expect("it is there");
        assert_eq!((found.said.as_slice(), found.place), (&b"www.example.com"[..], 4..17));
        let plain = b"\x82\x86\x84\x41\x0fwww.example.com";
        assert_eq!(authority(plain).expect("it is there").said, b"www.example.com");
        let named = b"\x83\x00\x0a:authority\x03a/b\x5f\x01x";
        assert_eq!(authority(named).expect("it is there").said, b"a/b");
    }

    #[test]
    fn what_is_behind_the_first_ordinary_field_is_not_looked_at() {
        for block in [
            &b""[..],
            b"\x82\x86\x84\xbe",
            b"\x82\x5f\x01x\x41\x03a/b",
            b"\x82\x40\x01x\x01x\x41\x03a/b",
            b"\x41\x7f",
            b"\x41\x7f\xff\xff\xff\xff\xff",
            b"\x41\x05abc",
            b"\x41\x81\x00",
        ] {
            assert_eq!(authority(block), None, "{block:x?}");
        }
    }

    #[test]
    fn lengths_of_all_kinds_are_spelt_as_they_are_read() {
        for length in [0, 1, 126, 127, 128, 254, 255, 300, 16_000] {
            let text = vec![b'a'; length];
            let block = [&b"\x01"[..], &spell(&text)].concat();
            assert_eq!(authority(&block).expect("it is there").said, text, "{length}");
        }
    }
}
