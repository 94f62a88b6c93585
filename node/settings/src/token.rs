//! Reads the admin token from a file with one line.

use std::path::{Path, PathBuf};

use thiserror::Error;

use super::text::{self, TextError};

/// The minimum length of a token. A shorter token could be guessed.
const MIN_TOKEN_LEN: usize = 16;
/// The maximum length of a token. A longer token would not fit into an HTTP header.
const MAX_TOKEN_LEN: usize = 4096;

/// The admin token file cannot be used.
#[derive(Debug, Error)]
pub enum TokenError {
    /// The file cannot be read.
    #[error("{} {cause}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The reason for the failure.
        cause: TextError,
    },
    /// The content of this file is not a valid token.
    #[error(
        "{} does not hold one word of {} to {} printable ASCII characters; generate a token with: openssl rand -hex 32",
        .0.display(), MIN_TOKEN_LEN, MAX_TOKEN_LEN
    )]
    Malformed(PathBuf),
}

/// Reads the token from a file, and trims the whitespace around it.
pub fn read(path: &Path) -> Result<String, TokenError> {
    let text = text::read(path).map_err(|cause| TokenError::Unreadable {
        path: path.to_owned(),
        cause,
    })?;
    let word = text.trim();
    let plain = word.bytes().all(|byte| byte.is_ascii_graphic());
    if plain && (MIN_TOKEN_LEN..=MAX_TOKEN_LEN).contains(&word.len()) {
        Ok(word.to_owned())
    } else {
        Err(TokenError::Malformed(path.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_trimmed_and_validated() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("token");
        assert!(matches!(read(&path), Err(TokenError::Unreadable { .. })));
        std::fs::write(&path, "0123456789abcdef\n").expect("written");
        assert_eq!(read(&path).expect("a token"), "0123456789abcdef");
        for bad in ["", "short", "0123456789 abcdef", "0123456789abcdef\n0123456789abcdef"] {
            std::fs::write(&path, bad).expect("written");
            assert!(matches!(read(&path), Err(TokenError::Malformed(_))), "{bad}");
        }
    }
}
