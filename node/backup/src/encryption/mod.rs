//! Encrypts backups to public keys, in the age format.
//!
//! The first stanza of the header lists the IDs of the recipients. Other age programs ignore it. With it, a node
//! without a private key notices that the recipients have changed, and an error names the key that is needed.

mod decrypt;
mod encrypt;
mod identities;
mod payload;
#[cfg(test)]
mod tests;

pub use decrypt::{DecryptError, decrypt};
pub use encrypt::Encryptor;
pub use identities::{Identities, KeyFileError, KeyPair, read_key_file};

const MAGIC: &[u8] = b"age-encryption.org/";
const RECIPIENTS_TAG: &str = "synod-recipients";

/// The functions of this module need this many bytes from the start of a file.
pub const PREFIX_BYTES: u64 = 1024;

/// Returns whether a file that starts with these bytes is encrypted.
#[must_use]
pub fn is_encrypted(start: &[u8]) -> bool {
    start.starts_with(MAGIC)
}

/// Returns the IDs of the keys to which a file is encrypted, or `None` if it is not encrypted. The list is empty if
/// another program has encrypted the file.
#[must_use]
pub fn recipient_ids(start: &[u8]) -> Option<Vec<String>> {
    let stanza = start.strip_prefix(MAGIC)?.split(|byte| *byte == b'\n').nth(1);
    let stanza = stanza.unwrap_or_default().escape_ascii().to_string();
    let ids = stanza
        .strip_prefix(&format!("-> {RECIPIENTS_TAG} "))
        .unwrap_or_default();
    Some(ids.split_whitespace().map(str::to_owned).collect())
}
