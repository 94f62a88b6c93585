//! The identity of the node that owns a journal.

use paxos::ClusterId;
use quorum::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use crate::encoding;

/// The newest journal format. This build reads all earlier formats. It upgrades a journal in format 1 or 2 to format 3
/// when opening it, and to format 4 when creating the first value log file.
///
/// Format 1 has entries, metadata and the identity. Format 2 adds the synced mark, format 3 configuration changes, and
/// format 4 the value log. The number 5 is taken by the identity in a state with value rows.
pub const FORMAT: u32 = 4;

/// A node of a cluster, with the incarnation of its disk (A6, A8).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The cluster's name, for use in error messages.
    pub cluster: String,
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The incarnation of the node's disk.
    pub incarnation: Incarnation,
}

#[derive(Serialize, Deserialize)]
struct StoredIdentity {
    cluster: String,
    cluster_id: u64,
    node: u64,
    incarnation: u64,
}

/// The result of decoding an identity.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DecodedIdentity {
    Identity(Identity, JournalFormat),
    Newer(u32),
    Invalid,
}

/// The format of a journal.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct JournalFormat(pub(super) u32);

impl JournalFormat {
    /// The first format with a synced mark.
    pub(super) const SYNCED: JournalFormat = JournalFormat(2);
    /// The format of a journal without a value log.
    pub(super) const PLAIN: JournalFormat = JournalFormat(3);
}

impl Identity {
    /// Encodes the identity for the journal and the state.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode(JournalFormat::PLAIN)
    }

    pub(super) fn encode(&self, format: JournalFormat) -> Vec<u8> {
        let stored = StoredIdentity {
            cluster: self.cluster.clone(),
            cluster_id: self.cluster_id.0,
            node: self.node.0,
            incarnation: self.incarnation.0,
        };
        encoding::append(format.0.to_le_bytes().to_vec(), &stored)
    }

    pub(super) fn decode(bytes: &[u8]) -> DecodedIdentity {
        let Some((format, rest)) = bytes.split_first_chunk() else {
            return DecodedIdentity::Invalid;
        };

        match u32::from_le_bytes(*format) {
            0 => DecodedIdentity::Invalid,
            format @ 1..=FORMAT => match postcard::from_bytes::<StoredIdentity>(rest) {
                Ok(stored) => {
                    let identity = Identity {
                        cluster: stored.cluster,
                        cluster_id: ClusterId(stored.cluster_id),
                        node: NodeId(stored.node),
                        incarnation: Incarnation(stored.incarnation),
                    };
                    DecodedIdentity::Identity(identity, JournalFormat(format))
                }
                Err(_) => DecodedIdentity::Invalid,
            },
            newer => DecodedIdentity::Newer(newer),
        }
    }

    /// Decodes the output of [`Identity::to_bytes`] from this build or an older one.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Identity> {
        match Identity::decode(bytes) {
            DecodedIdentity::Identity(identity, _) => Some(identity),
            DecodedIdentity::Newer(_) | DecodedIdentity::Invalid => None,
        }
    }

    /// Describes the fields in which this stored identity differs from the expected one. Returns `None` if they are
    /// equal.
    #[must_use]
    pub fn differences(&self, expected: &Identity) -> Option<String> {
        let fields = [
            ("cluster", self.cluster.clone(), expected.cluster.clone()),
            (
                "cluster id",
                format!("{:016x}", self.cluster_id.0),
                format!("{:016x}", expected.cluster_id.0),
            ),
            ("node", self.node.to_string(), expected.node.to_string()),
            (
                "incarnation",
                self.incarnation.to_string(),
                expected.incarnation.to_string(),
            ),
        ];

        let differences: Vec<String> = fields
            .into_iter()
            .filter(|(_, found, expected)| found != expected)
            .map(|(field, found, expected)| format!("its {field} is {found}, not {expected}"))
            .collect();
        if differences.is_empty() {
            None
        } else {
            Some(differences.join("; "))
        }
    }
}
