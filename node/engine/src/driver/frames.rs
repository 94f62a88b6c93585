//! Decoding of peers' frames.

use std::fmt;

use bytes::Bytes;
use paxos::{CodecError, Envelope};
use quorum::NodeId;

/// Why a frame is not a message of the peer it came from.
#[derive(Debug)]
pub(super) enum Garbage {
    /// Its bytes are no valid message.
    Codec(CodecError),
    /// The envelope names another sender than the certificate.
    Impostor(NodeId),
}

impl fmt::Display for Garbage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Garbage::Codec(error) => error.fmt(f),
            Garbage::Impostor(claimed) => write!(f, "it claims to come from node {claimed}"),
        }
    }
}

/// Decodes a frame from the peer with the certificate of the connection.
pub(super) fn decode(from: NodeId, frame: Bytes) -> Result<Envelope, Garbage> {
    let envelope = Envelope::decode(frame).map_err(Garbage::Codec)?;
    if envelope.from.node == from {
        Ok(envelope)
    } else {
        Err(Garbage::Impostor(envelope.from.node))
    }
}
