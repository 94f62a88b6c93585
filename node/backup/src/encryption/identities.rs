//! Private keys, which age calls identities, and their files.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use age::secrecy::ExposeSecret;
use settings::recipients::key_id;
use thiserror::Error;

const SECRET_PREFIX: &str = "AGE-SECRET-KEY-";
const MAX_FILE_BYTES: u64 = 1 << 20;

type PrivateKey = Arc<dyn age::Identity + Send + Sync>;

/// Private keys, by their public keys.
#[derive(Clone, Default)]
pub struct Identities(BTreeMap<String, PrivateKey>);

/// A key file cannot be used. The message continues a sentence that begins with the file name, and quotes nothing.
#[derive(Debug, Error)]
pub enum KeyFileError {
    /// The operating system reported an error.
    #[error("cannot be read: {0}")]
    Io(std::io::Error),
    /// The file is far larger than any key file.
    #[error("is too large for a key file")]
    TooLarge,
    /// The file is an age file.
    #[error("is itself encrypted. If it is a key with a passphrase, use --identity <(age --decrypt FILE)")]
    Encrypted,
    /// The key in this line has a wrong checksum.
    #[error("has an incomplete or mistyped private key in line {0}")]
    Invalid(usize),
    /// The file has no private key.
    #[error(
        "contains no private key, which begins with {SECRET_PREFIX}. A public key (age1...) cannot decrypt, and SSH keys \
         and plugins are not supported"
    )]
    NoKey,
}

/// Reads a file with public or private keys. Keys are ASCII, so no decoding is needed. Decoding would hide a key that
/// a shell has appended in another encoding than the file's.
pub fn read_key_file(path: &Path) -> Result<String, KeyFileError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
    if read.map_err(KeyFileError::Io)? as u64 == MAX_FILE_BYTES {
        return Err(KeyFileError::TooLarge);
    }
    bytes.retain(|byte| *byte != 0);
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

impl Identities {
    /// Adds every private key in the text of a key file. Keys have a prefix and a checksum, so any text may surround
    /// them.
    pub fn add(&mut self, text: &str) -> Result<(), KeyFileError> {
        if super::is_encrypted(text.as_bytes()) || text.contains("BEGIN AGE ENCRYPTED FILE") {
            return Err(KeyFileError::Encrypted);
        }
        let mut has_key = false;
        for (index, line) in text.to_ascii_uppercase().lines().enumerate() {
            for (start, _) in line.match_indices(SECRET_PREFIX) {
                let mut words = line[start..].split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
                match words.next().and_then(parse_key) {
                    Some((public, private)) => {
                        self.0.insert(public, private);
                        has_key = true;
                    }
                    None if line[..start].contains('#') => {}
                    None => return Err(KeyFileError::Invalid(index + 1)),
                }
            }
        }
        has_key.then_some(()).ok_or(KeyFileError::NoKey)
    }

    pub(super) fn key_ids(&self) -> Vec<String> {
        self.0.keys().map(|key| key_id(key)).collect()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &dyn age::Identity> {
        self.0.values().map(|key| &**key as &dyn age::Identity)
    }
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.key_ids()).finish()
    }
}

fn parse_key(text: &str) -> Option<(String, PrivateKey)> {
    if let Ok(key) = text.parse::<age::pq::Identity>() {
        return Some((key.to_public().to_string(), Arc::new(key)));
    }
    let key = text.parse::<age::x25519::Identity>().ok()?;
    Some((key.to_public().to_string(), Arc::new(key)))
}

/// A new random key.
pub struct KeyPair {
    /// The public key.
    pub recipient: String,
    /// The text of a file with the private key.
    pub identity_file: String,
}

impl KeyPair {
    /// Generates an X25519 key.
    #[must_use]
    #[expect(deprecated, reason = "the age in Debian has only X25519 keys")]
    pub fn generate() -> KeyPair {
        let key = age::x25519::Identity::generate();
        KeyPair::new(key.to_public().to_string(), key.to_string().expose_secret())
    }

    /// Generates a hybrid key of ML-KEM-768 and X25519.
    #[must_use]
    pub fn generate_post_quantum() -> KeyPair {
        let key = age::pq::Identity::generate();
        KeyPair::new(key.to_public().to_string(), key.to_string().expose_secret())
    }

    fn new(recipient: String, secret: &str) -> KeyPair {
        let identity_file = format!("# public key: {recipient}\n{secret}\n");
        KeyPair {
            recipient,
            identity_file,
        }
    }
}
