//! A row of `/v1/keyspaces`.

use serde::{Deserialize, Serialize};

use super::{NodeStatus, TakeOver};

/// A keyspace as a node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct KeyspaceStatus {
    /// Its name.
    pub name: String,
    /// Names its folder in `keyspaces` of each data folder; 0 for `default`, which has the data folder itself.
    pub number: u64,
    /// The region where it is at home; empty if it is led from anywhere.
    pub home: String,
    /// The region of the leader that this node knows.
    pub led_from: Option<String>,
    /// The leader.
    pub leader: Option<u64>,
    /// Whether that leader hears no phase 2 quorum.
    #[serde(default)]
    pub leader_lacks_quorum: bool,
    /// Its revision here.
    pub revision: i64,
    /// The quorum system in force.
    pub quorum_system: String,
    /// Whether every node serves its linearizable reads by itself.
    #[serde(default)]
    pub read_everywhere: bool,
    /// Its limit of writes a second.
    #[serde(default)]
    pub write_limit: Option<u32>,
    /// When it was deleted, in seconds since 1970.
    pub deleted: Option<u64>,
    /// Why this node does not serve it.
    pub unserved: Option<String>,
    /// Whether it refuses clients, because a restore or a take-over has not ended.
    #[serde(default)]
    pub restoring: bool,
    /// While it follows a live etcd.
    #[serde(default)]
    pub take_over: Option<TakeOver>,
    /// Whether it has sent its clients back to etcd.
    #[serde(default)]
    pub handed_back: bool,
    /// Why the snapshot that this node needs of it does not advance.
    #[serde(default)]
    pub snapshot_trouble: Option<String>,
    /// The epoch of its newest configuration, as far as the log of `default` knows.
    #[serde(default)]
    pub epoch: u64,
    /// How its members are to change until they are those of the cluster; nothing if they are.
    #[serde(default)]
    pub following: Option<String>,
    /// Whether they cannot, until an operator does what `following` says.
    #[serde(default)]
    pub blocked: bool,
    /// The members that it may have to wait for: learners that must catch up, and voters with a new disk.
    #[serde(default)]
    pub awaited: Vec<u64>,
    /// Its members that have left the cluster, by name.
    #[serde(default)]
    pub leaving: Vec<String>,
}

impl KeyspaceStatus {
    /// Whether this node knows a leader that can commit.
    #[must_use]
    pub fn is_led(&self) -> bool {
        self.leader.is_some() && !self.leader_lacks_quorum
    }

    /// What the status of its log says.
    #[must_use]
    pub fn of(status: &NodeStatus) -> KeyspaceStatus {
        let leader = status.leader.and_then(|leader| status.member(leader));
        KeyspaceStatus {
            home: status.home.clone(),
            led_from: leader.map(|leader| leader.region.clone()),
            leader: status.leader,
            leader_lacks_quorum: status.leader.is_some() && !status.commits(),
            revision: status.revision,
            snapshot_trouble: status.snapshot_trouble.clone(),
            // A node that fetches its state does not know yet.
            restoring: status.restoring && status.catching_up.is_none(),
            take_over: status.take_over.clone(),
            handed_back: status.handed_back,
            quorum_system: status.quorum_system.clone(),
            read_everywhere: status.reads.everywhere,
            write_limit: status.write_limit,
            ..KeyspaceStatus::default()
        }
    }
}
