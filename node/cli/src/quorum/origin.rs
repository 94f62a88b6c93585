//! The line of an exported file that records its origin.
//!
//! The line is a comment, because the settings of a node reject unknown keys.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use control::export::{Origin, ParseOriginError};
use quorum::Epoch;
use settings::keyspace::DEFAULT;
use tempfile::NamedTempFile;

const PREFIX: &str = "# Exported from ";
/// The beginning of the first line of a file of 0.6.0.
const LEGACY_PREFIX: &str = "# The configuration of epoch ";

/// Why the origin in a file cannot be updated.
#[derive(Debug, thiserror::Error)]
pub(super) enum UpdateOriginError {
    #[error("it is not a writable regular file")]
    NotWritable,
    #[error("it was replaced in the meantime")]
    Replaced,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Returns the line, without a line break.
pub(super) fn format(origin: &Origin) -> String {
    format!("{PREFIX}{origin}")
}

/// Returns the line in the text of a file.
pub(super) fn find_line(text: &str) -> Option<&str> {
    let is_record = |line: &&str| line.strip_prefix(PREFIX).is_some_and(|rest| rest.contains(", values "));
    text.lines().map(str::trim).find(is_record)
}

/// Returns the origin of a file, if it has one.
pub(super) fn read(text: &str) -> Result<Option<Origin>, ParseOriginError> {
    match find_line(text) {
        Some(line) => line[PREFIX.len()..].parse().map(Some),
        None => Ok(text.lines().find_map(read_legacy_line)),
    }
}

fn read_legacy_line(line: &str) -> Option<Origin> {
    let (epoch, advice) = line.trim().strip_prefix(LEGACY_PREFIX)?.split_once(". Edit it")?;
    let keyspace = advice.split_once(" --keyspace ").map_or(DEFAULT, |(_, name)| name);
    Some(Origin::of_epoch(keyspace, Epoch(epoch.parse().ok()?)))
}

/// Replaces `line` in a file atomically, and keeps all other text. The new file is in UTF-8.
///
/// Links are not followed, because `/dev/stdin` may lead to a file that the command was only meant to read.
pub(super) fn update(path: &Path, line: &str, origin: &Origin) -> Result<(), UpdateOriginError> {
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_file() || metadata.permissions().readonly() {
        return Err(UpdateOriginError::NotWritable);
    }

    // The administrator may have edited the file while the change ran.
    let text = formats::text::read(path)?;
    if !text.contains(line) {
        return Err(UpdateOriginError::Replaced);
    }

    let path = fs::canonicalize(path)?;
    let mut staged = NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    staged.write_all(text.replacen(line, &format(origin), 1).as_bytes())?;
    fchown(staged.as_file(), Some(metadata.uid()), Some(metadata.gid()))?;
    staged.as_file().set_permissions(metadata.permissions())?;
    staged.as_file().sync_all()?;
    staged.persist(&path).map_err(|failure| failure.error)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::testing::cluster;

    fn origin(places: &str) -> Origin {
        Origin::new("shop", DEFAULT, &cluster("majority", places))
    }

    #[test]
    fn a_file_has_a_complete_origin_or_an_epoch_or_none() {
        let line = format(&origin("us eu ap"));
        assert_eq!(read(&format!("# Mine\r\n{line}\r\n")), Ok(Some(origin("us eu ap"))));
        assert_eq!(read(&line[..line.len() - 9]), Err(ParseOriginError));
        assert_eq!(read("# Exported from production\nepoch = 3\n"), Ok(None));

        let legacy = "# The configuration of epoch 7. Edit it, and run: synod quorum apply FILE";
        for (flag, keyspace) in [("", DEFAULT), (" --keyspace orders", "orders")] {
            let expected = Origin::of_epoch(keyspace, Epoch(7));
            assert_eq!(read(&format!("{legacy}{flag}\r\n")), Ok(Some(expected)));
        }
    }

    #[test]
    fn an_update_changes_only_the_line_and_follows_no_link() {
        let dir = tempfile::tempdir().expect("a directory");
        let (path, link) = (dir.path().join("cluster.toml"), dir.path().join("link.toml"));
        let (old, new) = (origin("us eu ap"), origin("us eu ap us"));
        let file = |origin| format!("{}\r\nsystem = \"majority\" # Mine\r\n", format(origin));
        let utf16 = Vec::from_iter(
            format!("\u{feff}{}", file(&old))
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        );
        fs::write(&path, utf16).expect("written");
        std::os::unix::fs::symlink(&path, &link).expect("a link");

        let line = format(&old);
        assert!(matches!(
            update(&link, &line, &new),
            Err(UpdateOriginError::NotWritable)
        ));
        update(&path, &line, &new).expect("updated");
        assert_eq!(fs::read_to_string(&path).expect("read"), file(&new));
        assert!(matches!(update(&path, &line, &old), Err(UpdateOriginError::Replaced)));
    }
}
