//! The hello that starts every stream: the sender, the stream's purpose and the supported wire versions.
//! [Frames](super::frames) follow.
//!
//! ```text
//! hello  = magic "SYND" | oldest u16 | kind u8 | more u8 | cluster id u64 | from node u64 | incarnation u64 | crc32c u32
//! ```
//!
//! All numbers are little-endian. A node supports the wire versions from `oldest` to `oldest + more`. Two nodes use the
//! newest version that both support, so that a cluster can be upgraded one node at a time. The magic bytes and `oldest`
//! keep their position in every future version, so a reader can always report a version that is too new. TLS already
//! protects the bytes on the network. The checksum also detects corruption that occurs in memory, or through bugs,
//! before the bytes reach the decoder.

use std::fmt;

use bytes::Buf;
use quorum::NodeId;

use super::TrafficClass;

/// First bytes of every stream.
pub const MAGIC: [u8; 4] = *b"SYND";
/// The wire versions that this build supports. A message that the last release cannot decode or ignore needs a new one.
pub const VERSIONS: VersionRange = VersionRange { oldest: 13, newest: 13 };
/// The offer of releases 0.5 to 0.7. They lack rules that later ones rely on, although their messages can be decoded.
const UNSUPPORTED: VersionRange = VersionRange { oldest: 5, newest: 13 };
/// Length of a hello in bytes.
pub const HELLO_LEN: usize = 36;
/// The value of the `kind` byte in a welcome. For a stream of frames, that byte is the index of its class.
const WELCOME: u8 = 0xff;

/// Why bytes from a peer could not be decoded. The connection is closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The stream does not begin with the magic bytes.
    #[error("the stream begins with {0:02x?} and not with {MAGIC:02x?}: the peer is not a synod node")]
    Magic([u8; 4]),
    /// The peer has no wire version in common with this node, or runs an unsupported release.
    #[error("the peer speaks wire version {theirs} and this node speaks {ours}: {advice}", advice = version_advice(*.theirs, *.ours))]
    Version {
        /// The peer's versions.
        theirs: VersionRange,
        /// This node's versions.
        ours: VersionRange,
    },
    /// The hello's kind is unknown, or wrong for this stream.
    #[error("a stream of kind {0:#04x} is not expected here")]
    StreamKind(u8),
    /// The checksum does not match.
    #[error("checksum {computed:#010x} of {length} bytes is not the {sent:#010x} that was sent with them")]
    Checksum {
        /// Number of bytes the checksum covers.
        length: usize,
        /// The received checksum.
        sent: u32,
        /// The checksum of the received bytes.
        computed: u32,
    },
    /// The frame exceeds the maximum frame size.
    #[error("a frame of {length} bytes is above the limit of {limit}")]
    Length {
        /// The length in the frame's header.
        length: usize,
        /// The maximum length.
        limit: usize,
    },
    /// The packed data are invalid.
    #[error("a packed frame does not decompress to complete frames")]
    Packing,
    /// The stream ended in the middle of a frame.
    #[error("the stream ended {0} bytes into a frame")]
    Truncated(usize),
}

impl WireError {
    /// All values of the label `reason`.
    pub const REASONS: [&'static str; 7] = ["magic", "version", "kind", "checksum", "length", "packing", "truncated"];

    /// Returns the value of the label `reason` in `synod_peer_decode_errors_total`.
    pub const fn reason(&self) -> &'static str {
        match self {
            WireError::Magic(_) => "magic",
            WireError::Version { .. } => "version",
            WireError::StreamKind(_) => "kind",
            WireError::Checksum { .. } => "checksum",
            WireError::Length { .. } => "length",
            WireError::Packing => "packing",
            WireError::Truncated(_) => "truncated",
        }
    }
}

/// The contiguous range of wire versions that a node supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The oldest supported version, which is at least 1.
    pub oldest: u16,
    /// The newest supported version, which is at most 255 above the oldest.
    pub newest: u16,
}

impl VersionRange {
    /// Returns the newest version that both ranges contain.
    #[must_use]
    pub fn shared_with(self, other: VersionRange) -> Option<u16> {
        let newest = self.newest.min(other.newest);
        (newest >= self.oldest.max(other.oldest)).then_some(newest)
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            write!(f, "{}", self.oldest)
        } else {
            write!(f, "{} to {}", self.oldest, self.newest)
        }
    }
}

/// Returns the suggested fix for a version mismatch. An older peer receives the error as the reason for closing its
/// connection, so the advice for that case names neither side.
fn version_advice(theirs: VersionRange, ours: VersionRange) -> &'static str {
    if theirs.oldest > ours.newest {
        "upgrade this node"
    } else {
        "upgrade the cluster through 0.8.0, or with all nodes stopped; see docs/upgrading.md"
    }
}

/// The purpose of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamKind {
    /// The stream carries frames of this class from the dialling node.
    Frames(TrafficClass),
    /// The stream tells the dialling node that its connection was accepted. No data follows the hello.
    Welcome,
}

/// The first bytes of every stream: the sender and the purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamHello {
    /// The purpose of the stream.
    pub kind: StreamKind,
    /// The cluster id.
    pub cluster_id: u64,
    /// The sender.
    pub from: NodeId,
    /// A random number that identifies the sender's process.
    pub incarnation: u64,
    /// The sender's wire versions.
    pub versions: VersionRange,
}

impl StreamHello {
    /// Encodes the hello.
    pub fn encode(&self) -> [u8; HELLO_LEN] {
        let kind = match self.kind {
            StreamKind::Frames(class) => class.index() as u8,
            StreamKind::Welcome => WELCOME,
        };
        let mut bytes = [0; HELLO_LEN];
        bytes[..4].copy_from_slice(&MAGIC);
        let VersionRange { oldest, newest } = self.versions;
        bytes[4..6].copy_from_slice(&oldest.to_le_bytes());
        bytes[6] = kind;
        bytes[7] = u8::try_from(newest - oldest).expect("a build speaks few versions");
        bytes[8..16].copy_from_slice(&self.cluster_id.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.from.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.incarnation.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..32]);
        bytes[32..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Decodes a hello for a node that supports the versions `ours`, and returns it with the negotiated version. The
    /// magic bytes and the versions are checked first, because only they have a fixed position in all versions.
    pub fn decode(bytes: &[u8; HELLO_LEN], ours: VersionRange) -> Result<(Self, u16), WireError> {
        let mut rest = &bytes[..];
        let mut magic = [0; 4];
        rest.copy_to_slice(&mut magic);
        if magic != MAGIC {
            return Err(WireError::Magic(magic));
        }
        let oldest = rest.get_u16_le();
        let kind = rest.get_u8();
        let theirs = VersionRange {
            oldest,
            newest: oldest.saturating_add(u16::from(rest.get_u8())),
        };
        let Some(version) = ours.shared_with(theirs).filter(|_| theirs != UNSUPPORTED) else {
            return Err(WireError::Version { theirs, ours });
        };
        let hello = Self {
            kind: match kind {
                WELCOME => StreamKind::Welcome,
                index => StreamKind::Frames(
                    *TrafficClass::STREAMS
                        .get(usize::from(index))
                        .ok_or(WireError::StreamKind(kind))?,
                ),
            },
            cluster_id: rest.get_u64_le(),
            from: NodeId(rest.get_u64_le()),
            incarnation: rest.get_u64_le(),
            versions: theirs,
        };
        let (sent, computed) = (rest.get_u32_le(), crc32c::crc32c(&bytes[..32]));
        if sent != computed {
            return Err(WireError::Checksum {
                length: 32,
                sent,
                computed,
            });
        }
        Ok((hello, version))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn hello() -> impl Strategy<Value = StreamHello> {
        let kind = prop_oneof![
            Just(StreamKind::Welcome),
            Just(StreamKind::Frames(TrafficClass::Control)),
            Just(StreamKind::Frames(TrafficClass::Replication)),
            Just(StreamKind::Frames(TrafficClass::Bulk))
        ];
        (kind, any::<u64>(), any::<u64>(), any::<u64>()).prop_map(|(kind, cluster_id, from, incarnation)| StreamHello {
            kind,
            cluster_id,
            from: NodeId(from),
            incarnation,
            versions: VERSIONS,
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn a_hello_reads_back(hello in hello()) {
            prop_assert_eq!(StreamHello::decode(&hello.encode(), VERSIONS), Ok((hello, VERSIONS.newest)));
        }

        #[test]
        fn a_hello_of_random_bytes_is_refused(bytes in any::<[u8; HELLO_LEN]>()) {
            prop_assert!(StreamHello::decode(&bytes, VERSIONS).is_err());
        }

        #[test]
        fn a_hello_with_a_flipped_bit_is_refused(hello in hello(), at in 0..HELLO_LEN, bit in 0..8u32) {
            let mut bytes = hello.encode();
            bytes[at] ^= 1 << bit;
            prop_assert!(StreamHello::decode(&bytes, VERSIONS).is_err());
        }
    }

    fn range(oldest: u16, newest: u16) -> VersionRange {
        VersionRange { oldest, newest }
    }

    fn encoded_hello(speaks: VersionRange) -> [u8; HELLO_LEN] {
        let hello = StreamHello {
            kind: StreamKind::Welcome,
            cluster_id: 1,
            from: NodeId(1),
            incarnation: 1,
            versions: speaks,
        };
        hello.encode()
    }

    #[test]
    fn two_nodes_negotiate_the_newest_common_version() {
        for (theirs, ours, talked) in [
            (range(1, 1), range(1, 1), 1),
            (range(1, 1), range(1, 3), 1),
            (range(1, 3), range(1, 2), 2),
            (range(2, 4), range(1, 3), 3),
        ] {
            let read =
                StreamHello::decode(&encoded_hello(theirs), ours).map(|(hello, version)| (hello.versions, version));
            assert_eq!(read, Ok((theirs, talked)));
        }
    }

    #[test]
    fn versions_too_far_apart_are_refused_with_advice() {
        for (theirs, ours, sentence) in [
            (
                range(14, 15),
                range(13, 13),
                "the peer speaks wire version 14 to 15 and this node speaks 13: upgrade this node",
            ),
            (
                range(5, 13),
                VERSIONS,
                "the peer speaks wire version 5 to 13 and this node speaks 13: \
                 upgrade the cluster through 0.8.0, or with all nodes stopped; see docs/upgrading.md",
            ),
        ] {
            let error = StreamHello::decode(&encoded_hello(theirs), ours).expect_err("nothing in common");
            assert_eq!(error, WireError::Version { theirs, ours });
            assert_eq!(error.to_string(), sentence);
        }
    }

    #[test]
    fn the_magic_bytes_and_the_versions_have_fixed_positions() {
        assert_eq!(encoded_hello(range(13, 13))[..8], *b"SYND\x0d\x00\xff\x00");
        assert_eq!(encoded_hello(range(5, 13))[..8], *b"SYND\x05\x00\xff\x08");
    }
}
