//! One entry of `/v1/keyspaces`.

use control::controller::Blocker;
use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::{GoalStatus, MigrationStatus, NodeStatus};

/// The status of a keyspace, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct KeyspaceStatus {
    /// The name of the keyspace.
    pub name: String,
    /// The number that names the keyspace's directory under `keyspaces/` in each data directory. It is 0 for `default`,
    /// which uses the data directory itself.
    pub number: u64,
    /// The ID of the keyspace's log, which its backups have too.
    #[serde(default)]
    pub id: Option<u64>,
    /// The home region; empty if the keyspace has none.
    pub home: String,
    /// The region of the leader, if this node knows one.
    pub led_from: Option<String>,
    /// The number of the leader, if this node knows one.
    pub leader: Option<NodeId>,
    /// Whether the leader is unable to commit, because it has no phase 2 quorum.
    #[serde(default)]
    pub leader_lacks_quorum: bool,
    /// The keyspace's revision on this node.
    pub revision: i64,
    /// The current quorum system, as text.
    pub quorum_system: String,
    /// The survival goal from which the quorum system is derived, if any.
    #[serde(default)]
    pub goal: Option<GoalStatus>,
    /// At the leader: why the log has not reached its members or its goal, unless it is making progress.
    #[serde(default)]
    pub blocker: Option<Blocker>,
    /// Whether local reads are enabled, so that every node serves linearizable reads itself.
    #[serde(default)]
    pub read_everywhere: bool,
    /// The write rate limit in writes per second, if any.
    #[serde(default)]
    pub write_limit: Option<u32>,
    /// The keyspace's size limit in bytes, if any.
    #[serde(default)]
    pub size_limit: Option<u64>,
    /// Whether authentication is enabled; `None` if no replica is open.
    #[serde(default)]
    pub auth_enabled: Option<bool>,
    /// Whether the keyspace requires its own client CA.
    #[serde(default)]
    pub own_client_ca: bool,
    /// Whether the reporting replica rejects all clients, because it has not loaded the keyspace's CA.
    #[serde(default)]
    pub client_ca_missing: bool,
    /// The size of the reporting replica's store.
    #[serde(default)]
    pub store_bytes: u64,
    /// The lower of the size limit and `storage.quota_bytes`; 0 if there is neither.
    #[serde(default)]
    pub quota_bytes: u64,
    /// The alarms that are raised, under etcd's names.
    #[serde(default)]
    pub alarms: Vec<String>,
    /// The Unix time in seconds at which the keyspace was deleted, if it is deleted.
    pub deleted: Option<u64>,
    /// The reason why this node does not serve the keyspace, if it does not.
    pub unserved: Option<String>,
    /// Whether the keyspace rejects clients because a restore or a migration has not finished.
    #[serde(default)]
    pub restoring: bool,
    /// The progress of a migration from a live etcd, while one is running.
    #[serde(default)]
    pub take_over: Option<MigrationStatus>,
    /// Whether the keyspace's migration was rolled back, which sends its clients back to etcd.
    #[serde(default)]
    pub handed_back: bool,
    /// The reason why a snapshot transfer that this node needs for the keyspace is not advancing.
    #[serde(default)]
    pub snapshot_trouble: Option<String>,
    /// The epoch of the keyspace's newest configuration, according to the catalogue in `default`.
    #[serde(default)]
    pub epoch: u64,
    /// The epochs of the configurations that the reporting replica has not retired, oldest first. It is empty if no
    /// replica reports.
    #[serde(default)]
    pub unretired_epochs: Vec<u64>,
    /// A description of the pending changes that will align the keyspace's members with the cluster's; `None` if there
    /// are none.
    #[serde(default)]
    pub following: Option<String>,
    /// Whether the pending changes are blocked until an administrator acts. `following` then contains the instructions.
    #[serde(default)]
    pub blocked: bool,
    /// The members that the pending changes may have to wait for: learners that must catch up, and voters with a new
    /// disk.
    #[serde(default)]
    pub awaited: Vec<NodeId>,
    /// The names of the keyspace's members that have left the cluster.
    #[serde(default)]
    pub leaving: Vec<String>,
    /// The names of the keyspace's members, according to the catalogue.
    #[serde(default)]
    pub members: Vec<String>,
    /// Whether the keyspace is placed on other nodes. The other fields then come from one of them; if none responds,
    /// `unserved` says so.
    #[serde(default)]
    pub remote: bool,
    /// The placement; `None` if the keyspace was never placed, and so is on all nodes.
    #[serde(default)]
    pub placement: Option<PlacementStatus>,
}

/// The regions that may hold a keyspace, and the progress of its move there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementStatus {
    /// The regions. An empty list means all nodes.
    pub regions: Vec<String>,
    /// The version, which every change of the placement increments.
    pub version: u64,
    /// Whether the keyspace's members have come to meet this version, and are still in its regions.
    pub met: bool,
    /// Where the keyspace is archived: `cluster`, `none`, or a URL.
    pub backup: String,
    /// The names of the nodes that have left the keyspace or its regions, and have not erased their replicas yet.
    pub unerased: Vec<String>,
    /// Those of them whose copy is fenced data, which only an administrator deletes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fenced: Vec<String>,
}

impl KeyspaceStatus {
    /// Returns whether this node knows a leader that can commit.
    #[must_use]
    pub fn has_working_leader(&self) -> bool {
        self.leader.is_some() && !self.leader_lacks_quorum
    }

    /// Fills in the fields that follow from the status of the keyspace's log.
    #[must_use]
    pub fn of(status: &NodeStatus) -> KeyspaceStatus {
        let leader = status.leader.and_then(|leader| status.member(leader));
        KeyspaceStatus {
            home: status.home.clone(),
            led_from: leader.map(|leader| leader.region.clone()),
            leader: status.leader,
            leader_lacks_quorum: status.leader.is_some() && !status.can_commit(),
            revision: status.revision,
            snapshot_trouble: status.snapshot_trouble.clone(),
            // A node that is fetching a snapshot does not know yet whether a restore has finished.
            restoring: status.restoring && status.catching_up.is_none(),
            take_over: status.take_over.clone(),
            handed_back: status.handed_back,
            quorum_system: status.quorum_system.clone(),
            unretired_epochs: Vec::from_iter(status.configurations.iter().map(|known| known.configuration.epoch.0)),
            goal: status.goal.clone(),
            blocker: status.blocker.clone(),
            read_everywhere: status.reads.everywhere,
            write_limit: status.write_limit,
            id: Some(status.cluster_id),
            size_limit: status.size_limit,
            own_client_ca: status.own_client_ca,
            store_bytes: status.store_bytes,
            quota_bytes: status.quota_bytes(),
            alarms: status.alarms.clone(),
            ..KeyspaceStatus::default()
        }
    }
}
