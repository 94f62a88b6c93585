//! Reads text files in the encodings of common tools.

use std::path::Path;

/// Reads a UTF-8 file, without a byte order mark.
///
/// # Errors
/// The fault, as the rest of a sentence about the file.
pub fn read(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("cannot be read: {error}"))?;
    decoded(bytes)
}

/// Reads a table, which spreadsheets also save in UTF-16 with a byte order mark.
///
/// # Errors
/// The fault, as the rest of a sentence about the file.
pub fn read_table(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("cannot be read: {error}"))?;
    match unmarked(&bytes) {
        Some(text) => text,
        None => decoded(bytes),
    }
}

fn decoded(bytes: Vec<u8>) -> Result<String, String> {
    if is_wide(&bytes) {
        return Err("is in UTF-16, which Windows calls \"Unicode\": save it as UTF-8".to_owned());
    }
    match String::from_utf8(bytes) {
        Ok(text) => Ok(match text.strip_prefix('\u{feff}') {
            Some(rest) => rest.to_owned(),
            None => text,
        }),
        Err(error) => {
            let sound = error.utf8_error().valid_up_to();
            let before = &error.as_bytes()[..sound];
            let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
            let byte = error.as_bytes()[sound];
            Err(format!(
                "is not in UTF-8: line {line} has the byte {byte:#04x}, perhaps a letter of an older code page. Save it as UTF-8"
            ))
        }
    }
}

/// Whether it is UTF-16: with a byte order mark, or with every other one of its first bytes zero.
fn is_wide(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 1..=255, 0, 1..=255, ..] | [1..=255, 0, 1..=255, 0, ..]
    )
}

/// Decodes a file with the byte order mark of UTF-16.
fn unmarked(bytes: &[u8]) -> Option<Result<String, String>> {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return None,
    };
    let (pairs, rest) = bytes[2..].as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
    Some(text.ok_or_else(|| "says that it is in UTF-16 and is not: save it as UTF-8".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wide(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn a_file_that_is_not_utf_8_is_called_what_it_is() {
        assert_eq!(decoded(b"\xef\xbb\xbfnode = 1".to_vec()), Ok("node = 1".to_owned()));
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            for text in ["\u{feff}node = 1", "node = 1"] {
                let refused = decoded(wide(text, unit)).expect_err("wide");
                assert!(refused.contains("UTF-16"), "{refused}");
            }
            let table = unmarked(&wide("\u{feff}a\tb\t1\r\n", unit)).expect("marked");
            assert_eq!(table, Ok("a\tb\t1\r\n".to_owned()));
        }
        assert!(unmarked(b"\xff\xfea\0b").expect("marked").is_err());
        let refused = decoded(b"# caf\xc3\xa9\n# caf\xe9\n".to_vec()).expect_err("Latin-1");
        assert!(refused.contains("line 2 has the byte 0xe9"), "{refused}");
        assert_eq!(decoded(Vec::new()), Ok(String::new()));
    }
}
