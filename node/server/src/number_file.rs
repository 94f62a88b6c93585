//! A small text file with rows of `N` integers. Its last line, `crc32c CHECKSUM`, covers all lines before it.

use std::io::{self, ErrorKind};
use std::path::Path;

use settings::join::write_atomically;

/// Returns the rows of the file; none if it is missing.
pub(crate) fn load<const N: usize>(dir: &Path, name: &str) -> io::Result<Vec<[u64; N]>> {
    match std::fs::read_to_string(dir.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        text => decode(&text?).ok_or_else(|| ErrorKind::InvalidData.into()),
    }
}

/// Replaces the file atomically and durably.
pub(crate) fn save<const N: usize>(dir: &Path, name: &str, rows: &[[u64; N]]) -> io::Result<()> {
    write_atomically(dir, name, &encode(rows))
}

fn encode<const N: usize>(rows: &[[u64; N]]) -> String {
    let line = |row: &[u64; N]| row.map(|number| number.to_string()).join(" ") + "\n";
    let lines: String = rows.iter().map(line).collect();
    format!("{lines}crc32c {:08x}\n", crc32c::crc32c(lines.as_bytes()))
}

fn decode<const N: usize>(text: &str) -> Option<Vec<[u64; N]>> {
    let parse = |line: &str| {
        let fields: Vec<u64> = line.split(' ').map_while(|field| field.parse().ok()).collect();
        fields.try_into().ok()
    };
    let rows: Vec<[u64; N]> = text.lines().map_while(parse).collect();
    (encode(&rows) == text).then_some(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_file_is_rejected() {
        let rows = vec![[3, 1_700_000_000, 12_345]];
        let text = encode(&rows);
        assert!(text.starts_with("3 1700000000 12345\ncrc32c "), "{text}");
        assert_eq!(decode(&text), Some(rows));
        assert_eq!(decode::<3>(&text.replace("12345", "92345")), None);
        assert_eq!(decode::<3>(&text[..text.len() - 1]), None);
    }
}
