//! The descriptor: what a replay needs besides a base and the log.

use bytes::Bytes;
use quorum::{Configuration, Proposal};
use serde::{Deserialize, Serialize};

use super::{FORMAT, FormatError, HistoryId};

/// The facts about a keyspace that are not in its state. They never change: later settings are entries of the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Descriptor {
    /// The identity of the keyspace.
    pub history: HistoryId,
    /// The initial home region; empty for `default`.
    pub home: String,
    /// The first configuration of the log.
    pub genesis: Configuration,
}

#[derive(Deserialize)]
struct Version {
    format: u8,
}

#[derive(Serialize, Deserialize)]
struct Document {
    format: u8,
    /// The directory of the history.
    history: String,
    home: String,
    genesis: Proposal,
}

fn checksum_line(document: &[u8]) -> String {
    format!("\n{:08x}\n", crc32c::crc32c(document))
}

impl Descriptor {
    pub(crate) fn encode(&self) -> Bytes {
        let document = Document {
            format: FORMAT,
            history: self.history.to_string(),
            home: self.home.clone(),
            genesis: self.genesis.proposal().clone(),
        };
        let text = serde_json::to_vec_pretty(&document);
        text.expect("texts and numbers are JSON").into()
    }

    /// Appends a line with the CRC-32C, because a damaged document may still be valid JSON.
    pub(crate) fn encode_with_checksum(&self) -> Bytes {
        let document = self.encode();
        [&document[..], checksum_line(&document).as_bytes()].concat().into()
    }

    /// Decodes the result of [`Descriptor::encode_with_checksum`].
    pub(crate) fn decode_with_checksum(history: &HistoryId, bytes: &[u8]) -> Result<Descriptor, FormatError> {
        let (document, line) = bytes.split_at(bytes.len().saturating_sub(checksum_line(&[]).len()));
        if line != checksum_line(document).as_bytes() {
            return Err(FormatError::Damaged(
                "its checksum does not match its content".to_owned(),
            ));
        }
        Descriptor::decode(history, document)
    }

    /// Decodes the descriptor that is stored in the directory of `history`.
    pub(crate) fn decode(history: &HistoryId, bytes: &[u8]) -> Result<Descriptor, FormatError> {
        let invalid = |error: serde_json::Error| match error.is_eof() {
            true => FormatError::Truncated(bytes.len() as u64),
            false => FormatError::Damaged(error.to_string()),
        };
        let Version { format } = serde_json::from_slice(bytes).map_err(invalid)?;
        if format > FORMAT {
            return Err(FormatError::Newer(format));
        }
        let document: Document = serde_json::from_slice(bytes).map_err(invalid)?;
        if document.history != history.to_string() {
            return Err(FormatError::Foreign(format!("it describes {}", document.history)));
        }
        let genesis = Configuration::new(document.genesis);
        Ok(Descriptor {
            history: history.clone(),
            home: document.home,
            genesis: genesis.map_err(|faults| FormatError::Damaged(faults.to_string()))?,
        })
    }
}
