//! S9: the file that keeps the ages of deleted keyspaces across restarts. Its loss only delays their purge.
//!
//! ```text
//! NUMBER DELETED SECONDS   a line for each deleted keyspace: its timestamp in the catalogue, and its age
//! crc32c CHECKSUM          of all lines before
//! ```

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use control::replicas::DeletionAge;
use settings::join::write_atomically;
use tracing::warn;

const FILE: &str = "DELETIONS";

/// Returns the saved ages; none if the file is missing or unusable.
pub(super) fn load(data_dir: &Path) -> Vec<DeletionAge> {
    let text = std::fs::read_to_string(data_dir.join(FILE));
    let ages = text.and_then(|text| decode(&text).ok_or_else(|| ErrorKind::InvalidData.into()));
    ages.unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            warn!(%error, file = FILE, "cannot read the ages of deleted keyspaces, counting from zero");
        }
        Vec::new()
    })
}

pub(super) fn save(data_dir: &Path, ages: &[DeletionAge]) -> io::Result<()> {
    write_atomically(data_dir, FILE, &encode(ages))
}

fn encode(ages: &[DeletionAge]) -> String {
    let line = |age: &DeletionAge| format!("{} {} {}\n", age.number, age.deleted, age.age.as_secs());
    let lines: String = ages.iter().map(line).collect();
    format!("{lines}crc32c {:08x}\n", crc32c::crc32c(lines.as_bytes()))
}

fn decode(text: &str) -> Option<Vec<DeletionAge>> {
    let parse = |line: &str| {
        let mut fields = line.split(' ').map_while(|field| field.parse().ok());
        Some(DeletionAge {
            number: fields.next()?,
            deleted: fields.next()?,
            age: Duration::from_secs(fields.next()?),
        })
    };
    let ages: Vec<DeletionAge> = text.lines().map_while(parse).collect();
    (encode(&ages) == text).then_some(ages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_file_cannot_shorten_the_grace_period() {
        let ages = vec![DeletionAge {
            number: 3,
            deleted: 1_700_000_000,
            age: Duration::from_secs(12_345),
        }];
        let text = encode(&ages);
        assert_eq!(decode(&text), Some(ages));
        assert_eq!(decode(&text.replace("12345", "92345")), None);
        assert_eq!(decode(&text[..text.len() - 1]), None);
    }
}
