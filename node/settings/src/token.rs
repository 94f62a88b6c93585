//! Reads admin tokens from a file. Each line is `TOKEN [ROLE [NAME]]`, empty, or a comment.
//!
//! A node needs only the hash of a token, so `sha256:HASH` may stand for `TOKEN`.

use std::path::{Path, PathBuf};

use formats::text;
use ring::digest::{SHA256, digest};
use storage::machine::AdminRole;
use thiserror::Error;

/// The minimum length of a token. A shorter token could be guessed.
const MIN_TOKEN_LEN: usize = 16;
/// The maximum length of a token. A longer token would not fit into an HTTP header.
const MAX_TOKEN_LEN: usize = 4096;

/// The start of every named token, by which nodes and secret scanners recognize it. 64 hexadecimal digits follow.
pub const NAMED_TOKEN_PREFIX: &str = "synod_";

/// Precedes the 64 hexadecimal digits of a token's hash.
const HASH_PREFIX: &str = "sha256:";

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
    /// A hash is invalid.
    #[error("{}, line {line}: 64 hexadecimal digits must follow {HASH_PREFIX}; see `synod token hash`", path.display())]
    MalformedHash {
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
    /// The hash of the token.
    pub hash: [u8; 32],
    /// The token itself, unless the file has only its hash.
    pub secret: Option<String>,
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

/// Hashes a token. One that Synod generates has 256 random bits, so it needs neither a salt nor a slow hash function.
///
/// # Panics
/// Never, because a SHA-256 has 32 bytes.
#[must_use]
pub fn hash(secret: &str) -> [u8; 32] {
    let hash = digest(&SHA256, secret.as_bytes());
    hash.as_ref().try_into().expect("a SHA-256 has 32 bytes")
}

/// Formats a hash as in a token file.
#[must_use]
pub fn format_hash(hash: [u8; 32]) -> String {
    HASH_PREFIX.to_owned() + &hash.map(|byte| format!("{byte:02x}")).concat()
}

/// Parses the result of [`format_hash`].
#[must_use]
pub fn parse_hash(text: &str) -> Option<[u8; 32]> {
    let digits = text.strip_prefix(HASH_PREFIX)?.chars().map(|digit| digit.to_digit(16));
    let digits = digits.collect::<Option<Vec<u32>>>().filter(|all| all.len() == 64)?;
    let bytes = digits.chunks(2).map(|pair| u8::try_from(pair[0] * 16 + pair[1]).ok());
    bytes.collect::<Option<Vec<u8>>>()?.try_into().ok()
}

/// Returns the text of a file that accepts these tokens, and has none of their secrets.
#[must_use]
pub fn format_hashes(tokens: &[FileToken]) -> String {
    let format_line = |token: &FileToken| match (format_hash(token.hash), token.role, &token.name) {
        (hash, AdminRole::Admin, None) => format!("{hash}\n"),
        (hash, role, None) => format!("{hash} {role}\n"),
        (hash, role, Some(name)) => format!("{hash} {role} {name}\n"),
    };
    tokens.iter().map(format_line).collect()
}

/// Reads the first token of a file, which is the one that a command sends. Returns `None` if it is only a hash.
pub fn read(path: &Path) -> Result<Option<String>, TokenError> {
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
        let (hash, secret) = match parse_hash(secret) {
            Some(hash) => (hash, None),
            None if secret.starts_with(HASH_PREFIX) => {
                let path = path.to_owned();
                return Err(TokenError::MalformedHash { path, line });
            }
            None => (hash(secret), Some(secret.to_owned())),
        };
        if tokens.iter().any(|other| other.hash == hash && other.role != role) {
            let path = path.to_owned();
            return Err(TokenError::ConflictingRole { path, line });
        }
        let name = name.map(str::to_owned);
        tokens.push(FileToken {
            hash,
            secret,
            role,
            name,
        });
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
            assert_eq!(read(&path).expect("a token").as_deref(), Some(good));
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
    fn a_hash_stands_for_its_token() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let read_text = |text: &str| {
            std::fs::write(&file, text).expect("written");
            read_all(file.path())
        };
        let plain = read_text("0123456789abcdef\nthe-second-valid-token backup nightly").expect("tokens");
        let text = format_hashes(&plain);
        let first = "sha256:9f9f5111f7b27a781f1f1ddde5ebc2dd2b796bfc7365c9c28b548e564176929f\n";
        assert!(text.starts_with(first) && text.ends_with(" backup nightly\n"), "{text}");
        let hashed = read_text(&text).expect("hashes");
        assert!(hashed.iter().all(|token| token.secret.is_none()));
        assert_eq!(format_hashes(&hashed), text);
        for bad in [&first[..70], &first.replace('9', "g")] {
            assert!(matches!(read_text(bad), Err(TokenError::MalformedHash { .. })), "{bad}");
        }
    }

    #[test]
    fn a_file_may_have_several_tokens_and_comments() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = "#the-disabled-token\nthe-first-valid-token\n\nthe-second-valid-token backup nightly\n";
        std::fs::write(&file, text).expect("written");
        let first = read(file.path()).expect("a token");
        assert_eq!(first.as_deref(), Some("the-first-valid-token"));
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
