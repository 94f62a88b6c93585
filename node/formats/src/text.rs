//! Decodes text files as editors and shells save them: in UTF-8, or in UTF-16 with a byte order mark.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use encoding_rs::UTF_8;
use thiserror::Error;

/// A file is not valid in its encoding.
#[derive(Debug, Error)]
#[error("line {line} is neither UTF-8 nor UTF-16 with a byte order mark: save the file as UTF-8")]
pub struct EncodingError {
    /// The line of the first invalid character, counted from 1.
    pub line: usize,
}

/// Reads a text file. An [`EncodingError`] has the kind [`io::ErrorKind::InvalidData`].
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&std::fs::read(path)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Decodes text, and removes its byte order mark.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let (text, _, has_errors) = UTF_8.decode(bytes);
    if has_errors {
        let valid = text.chars().take_while(|c| *c != char::REPLACEMENT_CHARACTER);
        let line = 1 + valid.filter(|c| *c == '\n').count();
        return Err(EncodingError { line });
    }
    Ok(text.into_owned())
}

/// Like [`decode`], but replaces invalid characters. This suits key files: keys are ASCII, and comments do not matter.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        let (text, marked) = ("café\r\n", "\u{feff}café\r\n");
        let utf16 = |unit: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(unit));
        for bytes in [
            text.into(),
            marked.into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).expect("valid text"), text);
        }
        assert_eq!(decode(b"").expect("an empty file"), "");
    }

    #[test]
    fn invalid_text_is_rejected_with_its_line() {
        assert_eq!(decode(b"# caf\xc3\xa9\n# caf\xe9\n").expect_err("Latin-1").line, 2);
        assert_eq!(decode(b"\xff\xfea\0b").expect_err("truncated UTF-16").line, 1);
    }
}
