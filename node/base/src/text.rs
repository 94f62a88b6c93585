//! Reads text files in the encodings of common tools, and trims pasted text.

use std::path::Path;

use thiserror::Error;

/// A text file cannot be read or decoded. The message continues a sentence that begins with the file name.
#[derive(Debug, Error)]
pub enum TextError {
    /// The operating system reported an error.
    #[error("cannot be read: {0}")]
    Io(std::io::Error),
    /// The file is in UTF-16, but UTF-8 is required.
    #[error("is in UTF-16, which Windows calls \"Unicode\": save it as UTF-8")]
    Utf16,
    /// The file is not valid UTF-8.
    #[error(
        "is not in UTF-8: line {line} has the byte {byte:#04x}, possibly from a legacy code page. Save it as UTF-8"
    )]
    InvalidUtf8 {
        /// The line of the first invalid byte, counted from 1.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
    /// The file has a UTF-16 byte order mark, but is not valid UTF-16.
    #[error("has a UTF-16 byte order mark but is not valid UTF-16: save it as UTF-8")]
    InvalidUtf16,
}

/// Reads a UTF-8 file, and strips its byte order mark.
pub fn read(path: &Path) -> Result<String, TextError> {
    let bytes = std::fs::read(path).map_err(TextError::Io)?;
    decode_utf8(bytes)
}

/// Reads a file with tabular data. Besides UTF-8, accepts UTF-16 with a byte order mark, because spreadsheets write
/// that.
pub fn read_table(path: &Path) -> Result<String, TextError> {
    let bytes = std::fs::read(path).map_err(TextError::Io)?;
    match decode_utf16(&bytes) {
        Some(text) => text,
        None => decode_utf8(bytes),
    }
}

fn decode_utf8(bytes: Vec<u8>) -> Result<String, TextError> {
    if is_utf16(&bytes) {
        return Err(TextError::Utf16);
    }
    match String::from_utf8(bytes) {
        Ok(text) => Ok(match text.strip_prefix('\u{feff}') {
            Some(rest) => rest.to_owned(),
            None => text,
        }),
        Err(error) => {
            let valid_len = error.utf8_error().valid_up_to();
            let before = &error.as_bytes()[..valid_len];
            let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
            let byte = error.as_bytes()[valid_len];
            Err(TextError::InvalidUtf8 { line, byte })
        }
    }
}

/// Returns whether `bytes` look like UTF-16: they start with a byte order mark, or with alternating zero and non-zero
/// bytes.
fn is_utf16(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 1..=255, 0, 1..=255, ..] | [1..=255, 0, 1..=255, 0, ..]
    )
}

/// Decodes UTF-16. Returns `None` if `bytes` have no UTF-16 byte order mark.
fn decode_utf16(bytes: &[u8]) -> Option<Result<String, TextError>> {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return None,
    };
    let (pairs, rest) = bytes[2..].as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
    Some(text.ok_or(TextError::InvalidUtf16))
}

/// Returns `text` without surrounding whitespace, including zero-width characters.
#[must_use]
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn encoding_errors_name_the_encoding() {
        assert_eq!(
            decode_utf8(b"\xef\xbb\xbfnode = 1".to_vec()).expect("UTF-8"),
            "node = 1"
        );
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            for text in ["\u{feff}node = 1", "node = 1"] {
                let refused = decode_utf8(to_utf16(text, unit)).expect_err("UTF-16").to_string();
                assert!(refused.contains("UTF-16"), "{refused}");
            }
            let table = decode_utf16(&to_utf16("\u{feff}a\tb\t1\r\n", unit)).expect("marked");
            assert_eq!(table.expect("UTF-16"), "a\tb\t1\r\n");
        }
        assert!(decode_utf16(b"\xff\xfea\0b").expect("marked").is_err());
        let refused = decode_utf8(b"# caf\xc3\xa9\n# caf\xe9\n".to_vec())
            .expect_err("Latin-1")
            .to_string();
        assert!(refused.contains("line 2 has the byte 0xe9"), "{refused}");
        assert_eq!(decode_utf8(Vec::new()).expect("empty"), "");
    }
}
