//! Reads admin tokens from a file. Each line is `TOKEN [ROLE [NAME]]`, empty, or a comment.

use std::path::{Path, PathBuf};

use formats::text;
use storage::machine::AdminRole;
use thiserror::Error;

/// The minimum length of a token. A shorter token could be guessed.
const MIN_TOKEN_LEN: usize = 16;
/// The maximum length of a token. A longer token would not fit into an HTTP header.
const MAX_TOKEN_LEN: usize = 4096;

/// The start of every named token, by which nodes and secret scanners recognize it. 64 hexadecimal digits follow.
pub const NAMED_TOKEN_PREFIX: &str = "synod_";

/// The admin token file cannot be used.
#[derive(Debug, Error)]
pub enum TokenError {
    /// The file cannot be read.
    #[error("{} cannot be read: {cause}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The reason for the failure.
        cause: std::io::Error,
    },
    /// The file has no token.
    #[error("{} has no token; generate one with: openssl rand -hex 32", .0.display())]
    Empty(PathBuf),
    /// A token is invalid.
    #[error(
        "{}, line {line}: expected a token, which is one word of {} to {} printable ASCII characters; generate a token with: openssl rand -hex 32",
        path.display(), MIN_TOKEN_LEN, MAX_TOKEN_LEN
    )]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The line, counted from 1.
        line: usize,
    },
    /// The text after a token is invalid. It may be a secret, so the message does not quote it.
    #[error(
        "{}, line {line}: only a role (viewer, backup, maintainer or admin) and a name may follow a token",
        path.display()
    )]
    InvalidSuffix {
        /// The file.
        path: PathBuf,
        /// The line, counted from 1.
        line: usize,
    },
    /// A token has two roles.
    #[error("{}, line {line}: an earlier line gives this token another role; remove one of them", path.display())]
    ConflictingRole {
        /// The file.
        path: PathBuf,
        /// The later line, counted from 1.
        line: usize,
    },
}

/// A text is not the name of a token.
#[derive(Debug, Error)]
#[error("the name of a token has 1 to 63 letters, digits, -, _, . or @, and starts with a letter or digit")]
pub struct TokenNameError;

/// One token of a file.
pub struct FileToken {
    /// The token itself.
    pub secret: String,
    /// The role, which is `admin` unless the line has another.
    pub role: AdminRole,
    /// The name for the audit log, if the line has one.
    pub name: Option<String>,
}

/// Validates the name of a token.
pub fn check_name(name: &str) -> Result<(), TokenNameError> {
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte));
    let is_valid = is_plain && name.len() <= 63 && name.starts_with(|first: char| first.is_ascii_alphanumeric());
    is_valid.then_some(()).ok_or(TokenNameError)
}

/// Returns whether a token has the form of those from `synod token create`.
#[must_use]
pub fn is_named(token: &str) -> bool {
    let digits = token.strip_prefix(NAMED_TOKEN_PREFIX);
    digits.is_some_and(|digits| digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// Reads the first token of a file, which is the one that a command sends.
pub fn read(path: &Path) -> Result<String, TokenError> {
    Ok(read_all(path)?.swap_remove(0).secret)
}

/// Reads all tokens of a file. There is at least one.
pub fn read_all(path: &Path) -> Result<Vec<FileToken>, TokenError> {
    let text = text::read(path).map_err(|cause| TokenError::Unreadable {
        path: path.to_owned(),
        cause,
    })?;
    // A file with a single word has no comments, because a token may start with `#`.
    let has_comments = text.split_whitespace().nth(1).is_some();
    let mut tokens: Vec<FileToken> = Vec::new();
    for (line, content) in (1..).zip(text.lines()) {
        let mut words = content.split_whitespace();
        let Some(secret) = words.next().filter(|word| !(has_comments && word.starts_with('#'))) else {
            continue;
        };
        let is_plain = secret.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_plain || !(MIN_TOKEN_LEN..=MAX_TOKEN_LEN).contains(&secret.len()) {
            let path = path.to_owned();
            return Err(TokenError::Malformed { path, line });
        }
        let (role, name) = (words.next().map_or(Ok(AdminRole::Admin), str::parse), words.next());
        let (Ok(role), Ok(()), None) = (role, name.map_or(Ok(()), check_name), words.next()) else {
            let path = path.to_owned();
            return Err(TokenError::InvalidSuffix { path, line });
        };
        if tokens.iter().any(|other| other.secret == secret && other.role != role) {
            let path = path.to_owned();
            return Err(TokenError::ConflictingRole { path, line });
        }
        let (secret, name) = (secret.to_owned(), name.map(str::to_owned));
        tokens.push(FileToken { secret, role, name });
    }
    if tokens.is_empty() {
        return Err(TokenError::Empty(path.to_owned()));
    }
    Ok(tokens)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_trimmed_and_validated() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("token");
        assert!(matches!(read(&path), Err(TokenError::Unreadable { .. })));
        for good in ["0123456789abcdef", "#123456789abcdef"] {
            std::fs::write(&path, format!("\n {good}\r\n")).expect("written");
            assert_eq!(read(&path).expect("a token"), good);
        }
        for empty in ["", "# a comment"] {
            std::fs::write(&path, empty).expect("written");
            assert!(matches!(read(&path), Err(TokenError::Empty(_))), "{empty}");
        }
        for (bad, expected) in [("short", 1), ("0123456789 abcdef", 1), ("0123456789abcdef\nshort", 2)] {
            std::fs::write(&path, bad).expect("written");
            assert!(
                matches!(read(&path), Err(TokenError::Malformed { line, .. }) if line == expected),
                "{bad}"
            );
        }
        for bad in ["bakcup", "backup a/b", "backup a b"] {
            std::fs::write(&path, format!("\n0123456789abcdef {bad}")).expect("written");
            assert!(
                matches!(read(&path), Err(TokenError::InvalidSuffix { line: 2, .. })),
                "{bad}"
            );
        }
    }

    #[test]
    fn a_file_may_have_several_tokens_and_comments() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = "#the-disabled-token\nthe-first-valid-token\n\nthe-second-valid-token backup nightly\n";
        std::fs::write(&file, text).expect("written");
        assert_eq!(read(file.path()).expect("a token"), "the-first-valid-token");
        let all = read_all(file.path()).expect("tokens");
        let found: Vec<_> = all.iter().map(|token| (token.role, token.name.as_deref())).collect();
        assert_eq!(found, [(AdminRole::Admin, None), (AdminRole::Backup, Some("nightly"))]);
        std::fs::write(&file, format!("{text}the-first-valid-token viewer")).expect("written");
        assert!(matches!(
            read(file.path()),
            Err(TokenError::ConflictingRole { line: 5, .. })
        ));
    }
}
