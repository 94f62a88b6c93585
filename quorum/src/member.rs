//! A member of a configuration.

use crate::{Incarnation, NodeId};
use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The role of a member.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Promises, votes and may lead.
    #[default]
    Voter,
    /// Receives all writes and never counts in a quorum.
    Learner,
    /// Promises and votes, but never leads, for example because its region is far from all writers.
    Acceptor,
}

impl Role {
    /// Returns whether a member with this role counts in quorums.
    #[must_use]
    pub fn votes(self) -> bool {
        matches!(self, Role::Voter | Role::Acceptor)
    }

    /// Returns whether a member with this role may become the leader.
    #[must_use]
    pub fn leads(self) -> bool {
        self == Role::Voter
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Voter => "voter",
            Role::Learner => "learner",
            Role::Acceptor => "acceptor",
        })
    }
}

/// A member: a node with the incarnation of its disk, and its location.
///
/// Defaults in text: `incarnation` is 1, `zone` is the region, `client_url` is empty and `role` is voter.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
#[serde(from = "RawMember")]
pub struct Member {
    /// The node.
    pub node: NodeId,
    /// The incarnation of its disk.
    pub incarnation: Incarnation,
    /// A name: letters, digits, `-`, `_` and `.`, not only digits, unique in the configuration.
    pub name: String,
    /// The cloud region or data centre.
    pub region: String,
    /// The failure domain within the region. Zones with the same name in two regions are different zones.
    pub zone: String,
    /// `host:port` of the QUIC endpoint for peers.
    pub address: String,
    /// The URL for clients; may be empty.
    pub client_url: String,
    /// Its role.
    pub role: Role,
}

/// The deserialized form of a [`Member`]: the same fields in the same order, some of them optional.
#[derive(Deserialize)]
#[serde(rename = "Member", deny_unknown_fields)]
struct RawMember {
    node: NodeId,
    #[serde(default = "first_incarnation")]
    incarnation: Incarnation,
    name: String,
    region: String,
    #[serde(default)]
    zone: String,
    address: String,
    #[serde(default)]
    client_url: String,
    #[serde(default)]
    role: Role,
}

fn first_incarnation() -> Incarnation {
    Incarnation(1)
}

impl From<RawMember> for Member {
    fn from(text: RawMember) -> Member {
        let RawMember {
            node,
            incarnation,
            name,
            region,
            zone,
            address,
            client_url,
            role,
        } = text;
        let zone = if zone.is_empty() { region.clone() } else { zone };
        Member {
            node,
            incarnation,
            name,
            region,
            zone,
            address,
            client_url,
            role,
        }
    }
}
