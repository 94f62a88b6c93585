//! The public keys to which backups are encrypted.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

/// The maximum number of recipients. Each makes every object larger.
const MAX_RECIPIENTS: usize = 32;
const KEY_ID_CHARS: usize = 16;
const POST_QUANTUM_PREFIX: &str = "age1pq1";

type PublicKey = Arc<dyn age::Recipient + Send + Sync>;

/// A set of age public keys. The empty set means no encryption.
#[derive(Clone, Default)]
pub struct Recipients(BTreeMap<String, PublicKey>);

/// A list of public keys is invalid. The message continues a sentence that begins with the list's name. It quotes
/// nothing, because the text may be a private key.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Error)]
pub enum RecipientsError {
    /// The list contains a private key.
    #[error("contains a private key: give only its public key, which begins with age1")]
    PrivateKey,
    /// The entry at this position, counted from 1, is no public key.
    #[error(
        "has an invalid entry at position {0}: give complete age public keys (age1...), as `synod backup keygen` prints \
         them. SSH keys and plugins are not supported"
    )]
    Invalid(usize),
    /// The list is empty.
    #[error("contains no public key")]
    Empty,
    /// The list is too long.
    #[error("has more than {MAX_RECIPIENTS} keys")]
    TooMany,
    /// The age format forbids this, because the classic key would be the weak point.
    #[error("mixes post-quantum keys (age1pq1...) with classic ones: use one kind")]
    Mixed,
}

/// Returns the beginning of a public key. It identifies the key, but does not let its reader encrypt a forged backup.
#[must_use]
pub fn key_id(public_key: &str) -> String {
    public_key.chars().take(KEY_ID_CHARS).collect()
}

impl Recipients {
    /// Returns whether nothing is encrypted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the [`key_id`] of each key, in order.
    #[must_use]
    pub fn key_ids(&self) -> Vec<String> {
        self.0.keys().map(|key| key_id(key)).collect()
    }

    /// Returns the keys.
    pub fn keys(&self) -> impl Iterator<Item = &dyn age::Recipient> {
        self.0.values().map(|key| &**key as &dyn age::Recipient)
    }
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.key_ids()).finish()
    }
}

/// Parses at least one key. Commas or white space separate keys, and `#` begins a comment.
impl FromStr for Recipients {
    type Err = RecipientsError;

    fn from_str(text: &str) -> Result<Recipients, RecipientsError> {
        // `age-keygen` prints this label.
        let text = text.to_ascii_lowercase().replace("public key:", "");
        if text.contains("age-secret-key-") {
            return Err(RecipientsError::PrivateKey);
        }
        let lines = text.split(['\n', '\r']).filter_map(|line| line.split('#').next());
        let words = lines.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric()));
        let mut keys = BTreeMap::new();
        for (index, word) in words.filter(|word| !word.is_empty()).enumerate() {
            keys.insert(
                word.to_owned(),
                parse_key(word).ok_or(RecipientsError::Invalid(index + 1))?,
            );
        }
        let post_quantum = keys.keys().filter(|key| key.starts_with(POST_QUANTUM_PREFIX)).count();
        match keys.len() {
            0 => Err(RecipientsError::Empty),
            count if count > MAX_RECIPIENTS => Err(RecipientsError::TooMany),
            count if (1..count).contains(&post_quantum) => Err(RecipientsError::Mixed),
            _ => Ok(Recipients(keys)),
        }
    }
}

#[expect(deprecated, reason = "the age in Debian has only X25519 keys")]
fn parse_key(text: &str) -> Option<PublicKey> {
    if text.starts_with(POST_QUANTUM_PREFIX) {
        return Some(Arc::new(text.parse::<age::pq::Recipient>().ok()?));
    }
    Some(Arc::new(text.parse::<age::x25519::Recipient>().ok()?))
}
