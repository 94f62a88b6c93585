//! The catalogue entry of a keyspace, which is stored in the log of `default`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use paxos::Configurations;
use quorum::{Configuration, Incarnation, Member};
use serde::{Deserialize, Serialize};

use super::Placement;

/// The catalogue entry of a keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Keyspace {
    /// The name that clients and administrators use.
    pub name: String,
    /// The number that names the keyspace's directory on every node. It is never reused in this cluster, and is 0 until
    /// the state machine assigns it.
    pub number: u64,
    /// The id of the keyspace's log on the wire and on disk. It is random, because `number` restarts in a cluster that
    /// was restored from a backup.
    pub id: u64,
    /// The initial home region.
    pub home: String,
    /// The encoded first configuration of the keyspace's log. It is stored, because nodes that derived it from the
    /// current members could get different results.
    pub(super) genesis: StoredConfiguration,
    /// The newest configuration after the first one that the keyspace's leader has reported, if any. A node that was
    /// not a member of the first configuration starts with this one.
    pub(super) introduced: Option<StoredConfiguration>,
    /// The disk on which each member may start. Maps a node id to two incarnations: the node's incarnation in the
    /// keyspace's log, and its incarnation in the log of `default` when it joined the keyspace, which identifies the
    /// disk.
    pub(super) disks: BTreeMap<u64, (u64, u64)>,
    /// The time of deletion in seconds since 1970, or `None` while the keyspace is served.
    pub deleted: Option<u64>,
    /// The regions that may hold the keyspace; `None` if it was never placed. Only format 3 of the row stores this.
    #[serde(skip)]
    pub placement: Option<Box<Placement>>,
}

impl Keyspace {
    /// Creates the entry for a new keyspace.
    #[must_use]
    pub fn new(name: String, id: u64, home: String, genesis: Configuration) -> Keyspace {
        Keyspace {
            name,
            number: 0,
            id,
            home,
            genesis: encode(genesis).into(),
            introduced: None,
            disks: BTreeMap::new(),
            deleted: None,
            placement: None,
        }
    }

    /// Returns the first configuration of the keyspace's log, or `None` if the stored bytes are invalid. No node
    /// proposes invalid bytes.
    #[must_use]
    pub fn genesis(&self) -> Option<Configuration> {
        self.genesis.get()
    }

    /// Returns the newest configuration that the catalogue knows.
    #[must_use]
    pub fn newest(&self) -> Option<Configuration> {
        self.introduced.as_ref().unwrap_or(&self.genesis).get()
    }

    /// Returns the incarnation in the log of `default` of the disk that holds this member's replica. Returns `None` if
    /// the catalogue has not recorded the member.
    #[must_use]
    pub fn disk_of(&self, member: &Member) -> Option<Incarnation> {
        let (incarnation, disk) = self.disks.get(&member.node.0)?;
        (*incarnation == member.incarnation.0).then_some(Incarnation(*disk))
    }

    /// Records the disks of new members, as the state machine does when it learns of `configuration` while `cluster` is
    /// the configuration of `default`. With a copy of the entry, a caller can thus predict several changes in a row.
    pub fn record_disks(&mut self, configuration: &Configuration, cluster: &Configuration) {
        self.admit(configuration, Some(cluster));
    }

    /// Records the disks of new members. `now` is the current configuration of `default`.
    pub(super) fn admit(&mut self, configuration: &Configuration, now: Option<&Configuration>) {
        for member in configuration.members() {
            let known = self.disks.get(&member.node.0).map(|(incarnation, _)| *incarnation);
            let disk = now.and_then(|now| now.member(member.node));
            if known != Some(member.incarnation.0)
                && let Some(disk) = disk
            {
                let incarnations = (member.incarnation.0, disk.incarnation.0);
                self.disks.insert(member.node.0, incarnations);
            }
        }
    }

    /// Returns whether a request to create `other` is a repetition: this keyspace is not deleted, and has the same home
    /// region, quorum system and regions. The members may differ.
    pub(super) fn matches_request(&self, other: &Keyspace) -> bool {
        let system = |keyspace: &Keyspace| keyspace.genesis().map(|genesis| genesis.spec().clone());
        let regions = |keyspace: &Keyspace| keyspace.placement.as_ref().map(|placed| placed.rule.regions.clone());
        self.deleted.is_none()
            && self.home == other.home
            && system(self) == system(other)
            && regions(self).unwrap_or_default() == regions(other).unwrap_or_default()
    }
}

pub(super) fn encode(configuration: Configuration) -> Bytes {
    Configurations::new(configuration).encode()
}

/// An encoded configuration. It is decoded once for all its clones, because decoding proves that its quorums intersect.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct StoredConfiguration {
    bytes: Bytes,
    #[serde(skip)]
    decoded: Arc<OnceLock<Option<Configuration>>>,
}

impl StoredConfiguration {
    /// Returns the configuration, or `None` if the bytes are invalid.
    pub(super) fn get(&self) -> Option<Configuration> {
        let decode = || Some(Configurations::decode(self.bytes.clone()).ok()?.newest().clone());
        self.decoded.get_or_init(decode).clone()
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }
}

impl From<Bytes> for StoredConfiguration {
    fn from(bytes: Bytes) -> StoredConfiguration {
        let decoded = Arc::default();
        StoredConfiguration { bytes, decoded }
    }
}

impl PartialEq for StoredConfiguration {
    fn eq(&self, other: &StoredConfiguration) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for StoredConfiguration {}

impl fmt::Debug for StoredConfiguration {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.bytes.fmt(formatter)
    }
}
