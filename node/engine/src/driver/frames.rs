//! Decoding of peers' frames.

use std::fmt;

use bytes::Bytes;
use paxos::CodecError;
use paxos::wire::Envelope;
use quorum::NodeId;

/// The reason why a frame is not a valid message from the peer that sent it.
#[derive(Debug)]
pub(super) enum FrameError {
    /// The bytes do not decode to a message.
    Codec(CodecError),
    /// The sender in the envelope differs from the node in the connection's certificate.
    WrongSender(NodeId),
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FrameError::Codec(error) => error.fmt(f),
            FrameError::WrongSender(claimed) => write!(f, "it claims to come from node {claimed}"),
        }
    }
}

/// Decodes a frame, and checks that its sender is `from`, the node in the connection's certificate.
pub(super) fn decode(from: NodeId, frame: Bytes) -> Result<Envelope, FrameError> {
    let envelope = Envelope::decode(frame).map_err(FrameError::Codec)?;
    if envelope.from.node == from {
        Ok(envelope)
    } else {
        Err(FrameError::WrongSender(envelope.from.node))
    }
}
