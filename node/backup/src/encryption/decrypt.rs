//! Decrypts a stream, and tells a wrong key from a damaged file.

use std::io::{self, BufReader, Cursor, ErrorKind, Read};

use thiserror::Error;

use super::{Identities, PREFIX_BYTES, recipient_ids};

/// A file cannot be decrypted.
#[derive(Debug, Error)]
pub enum DecryptError {
    /// No private key was given.
    #[error("it is encrypted to {}: pass the file with the private key as --identity", describe(.needed))]
    NoIdentity {
        /// The IDs of the file's recipients.
        needed: Vec<String>,
    },
    /// None of the private keys fits.
    #[error(
        "it is encrypted to {}, but --identity has only the private key of {}. Add the right key; after a rotation, \
         older backups still need the earlier key",
        describe(.needed),
        describe(.given)
    )]
    WrongIdentity {
        /// The IDs of the file's recipients.
        needed: Vec<String>,
        /// The IDs of the given keys.
        given: Vec<String>,
    },
    /// The file fails its authentication.
    #[error("its encrypted content is truncated or was changed")]
    Damaged,
    /// The input cannot be read.
    #[error(transparent)]
    Io(io::Error),
}

/// Converts an error of the reader that [`decrypt`] returns.
impl From<io::Error> for DecryptError {
    fn from(error: io::Error) -> DecryptError {
        match error.kind() {
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof => DecryptError::Damaged,
            _ => DecryptError::Io(error),
        }
    }
}

fn describe(ids: &[String]) -> String {
    match ids {
        [] => "an unknown key".to_owned(),
        ids => format!("{}...", ids.join("..., ")),
    }
}

/// Returns a reader of the plaintext. An input that is not encrypted is returned unchanged.
pub fn decrypt<'r>(mut input: impl Read + 'r, identities: &Identities) -> Result<Box<dyn Read + 'r>, DecryptError> {
    let mut start = Vec::new();
    input.by_ref().take(PREFIX_BYTES).read_to_end(&mut start)?;
    let needed = recipient_ids(&start);
    let input = Cursor::new(start).chain(input);
    let Some(needed) = needed else {
        return Ok(Box::new(input));
    };
    let (header, given) = (
        age::Decryptor::new_buffered(BufReader::new(input)),
        identities.key_ids(),
    );
    match header.and_then(|header| header.decrypt(identities.keys())) {
        Ok(plaintext) => Ok(Box::new(plaintext)),
        Err(age::DecryptError::Io(error)) => Err(error.into()),
        Err(age::DecryptError::NoMatchingKeys) if given.is_empty() => Err(DecryptError::NoIdentity { needed }),
        Err(age::DecryptError::NoMatchingKeys) if !given.iter().any(|id| needed.contains(id)) => {
            Err(DecryptError::WrongIdentity { needed, given })
        }
        Err(_) => Err(DecryptError::Damaged),
    }
}
