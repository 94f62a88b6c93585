//! A node's status, for `/v1/status` and `synod status`.
//!
//! The driver publishes the status, and all other parts of the node read it. The names of the JSON fields are an API: a
//! field never changes its meaning. `docs/reference/http-api.md` lists all fields.

mod abstention;
mod backup;
pub mod capacity;
mod connection_error;
mod credentials;
mod drain;
mod goal;
mod initial_sync;
mod keyspace;
mod memory;
mod migration;
mod reads;
mod recovery;
mod rejection;
mod report;
mod service;
pub mod settings_comparison;
pub mod slow_writes;
mod summary;
mod system_chooser;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use control::comparison::ComparisonStatus;
use control::controller::Blocker;
use control::write_path::PersistentCause;
use quorum::{Configuration, Member, NodeId, Proposal};
use serde::{Deserialize, Serialize};

pub use abstention::{members_where, short_of_votes};
pub use backup::BackupStatus;
pub use connection_error::ConnectionErrorStatus;
pub use control::abstention::Abstention;
pub use control::host_silence::HostProbeState;
pub use credentials::{CredentialsStatus, HeldCredential};
pub use drain::DrainResult;
pub use goal::{GoalChangeStatus, GoalStatus};
pub use initial_sync::InitialSync;
pub use keyspace::{KeyspaceStatus, PlacementStatus};
pub use memory::MemoryStatus;
pub use migration::MigrationStatus;
pub use reads::{NoReadLeaseReason, ReadsStatus};
pub use recovery::{
    RecoveryStatus, describe_foreign_recovery, describe_namesake, put_repair_first, suggests_recovery,
    warns_of_split_brain,
};
pub use rejection::RejectionStatus;
pub use service::OutOfService;
pub use summary::{LatencyQuantiles, RequestSummary};
pub use system_chooser::{MemberFitError, SystemChooser};

/// The alarm that blocks writes that add data. It is raised when a store reaches `storage.quota_bytes`, or by an
/// administrator.
pub const NO_SPACE: &str = "NOSPACE";

/// The alarm that blocks all writes, because members have diverging data.
pub const CORRUPT: &str = "CORRUPT";

/// A node's view of itself and its cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's ID, as in every etcd response header.
    pub cluster_id: u64,
    /// This node's number.
    pub node: NodeId,
    /// This node's name.
    pub name: String,
    /// This node's region.
    pub region: String,
    /// This node's zone.
    pub zone: String,
    /// The version of the binary.
    pub version: String,
    /// This node's role in the current ballot.
    pub role: Role,
    /// This node's reluctance to lead, an inverse leader priority: nodes with 0 are preferred.
    #[serde(default)]
    pub reluctance: u32,
    /// The number of the leader, if this node knows one.
    pub leader: Option<NodeId>,
    /// A ballot, formatted as `round.leader`. It is the leader's ballot, or if there is no leader, the ballot that this
    /// node has promised.
    pub ballot: String,
    /// The round of `ballot`.
    pub ballot_round: u64,
    /// Whether the leader has a phase 2 quorum, according to its last heartbeat. False without a leader.
    pub healthy: bool,
    /// At a follower: whether its host probes would detect the loss of the leader's machine.
    #[serde(default)]
    pub host_probe: Option<HostProbeState>,
    /// R3: whether this node leads, and may propose under its newest configuration.
    #[serde(skip)]
    pub is_newest_open: bool,
    /// The members that are connected but do not vote, as a map from node number to reason. It may include this node.
    #[serde(default)]
    pub abstaining: BTreeMap<NodeId, Abstention>,
    /// Whether a commit quorum needs members that do not vote, or the log is `stalled`. The leader may still be
    /// `healthy`, because those members answer its heartbeats.
    #[serde(default)]
    pub short_of_votes: bool,
    /// Whether the leader cannot commit, even if it is connected to a phase 2 quorum. Either it is waiting for promises
    /// from a new configuration (R3), or its proposals have had too few votes for several election timeouts.
    #[serde(default)]
    pub stalled: bool,
    /// The commit index: this node has the chosen value of every slot up to and including this slot.
    pub chosen: u64,
    /// The highest slot that this node knows to be chosen. It is above `chosen` while the node catches up.
    pub known_chosen: u64,
    /// The last slot applied to the state machine.
    pub applied: u64,
    /// The last slot whose effects are durable in the state machine.
    pub flushed: u64,
    /// The last slot removed from the journal.
    pub trimmed: u64,
    /// The store's revision.
    pub revision: i64,
    /// The oldest revision that can be read; 0 if the store was never compacted.
    #[serde(default)]
    pub compacted: i64,
    /// The compacted revision up to which this node has garbage-collected old versions; 0 if the store was never
    /// compacted.
    #[serde(default)]
    pub swept: i64,
    /// A hash of everything applied up to `digest_slot`. It is equal on all nodes for the same slot.
    #[serde(default)]
    pub digest: String,
    /// The applied slot that `digest` belongs to.
    #[serde(default)]
    pub digest_slot: u64,
    /// The size of the store on disk, in bytes.
    pub store_bytes: u64,
    /// The approximate part of `store_bytes` that is live data.
    #[serde(default)]
    pub store_live_bytes: u64,
    /// `storage.quota_bytes`; 0 if there is none. See also [`NodeStatus::quota_bytes`].
    #[serde(default)]
    pub store_quota_bytes: u64,
    /// Whether clients without admin access or a login can change membership and leadership through this node.
    #[serde(default)]
    pub client_port_unprotected: bool,
    /// Whether other machines can connect to a client port without a client certificate.
    #[serde(default)]
    pub accepts_any_client: bool,
    /// Why this node would deny its own `synod drain`. Only `/v1/status` of `default` reports this.
    #[serde(default)]
    pub drain_access_error: Option<String>,
    /// The credentials that this node holds. Only `/v1/status` of `default` reports this, and no release before 0.9.0.
    #[serde(default)]
    pub credentials: Option<CredentialsStatus>,
    /// In `default`: at which other address than its recorded one this node runs, and the command that records it.
    #[serde(default)]
    pub address_error: Option<String>,
    /// At the leader of `default`: why the members do not allow the setting `initial_goal`, while it is not applied.
    #[serde(default)]
    pub initial_goal_error: Option<String>,
    /// The causes that have been slowing this node's writes for some time, in any keyspace.
    #[serde(default)]
    pub slow_write_causes: Vec<PersistentCause>,
    /// The epoch of the current configuration.
    pub epoch: u64,
    /// The current quorum system, as text.
    pub quorum_system: String,
    /// The survival goal from which the quorum system is derived, if any.
    #[serde(default)]
    pub goal: Option<GoalStatus>,
    /// At the leader: why the log has not reached its members or its goal, unless it is making progress.
    #[serde(default)]
    pub blocker: Option<Blocker>,
    /// In `default`: the recovery whose lost nodes have neither rejoined nor been removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,
    /// The disks that this recovery has excluded, each with its incarnation in `default`. All logs have them.
    #[serde(skip)]
    pub excluded_disks: BTreeMap<NodeId, quorum::Incarnation>,
    /// The configurations that are not retired, oldest first: one, or two during a change.
    #[serde(default)]
    pub configurations: Vec<ConfigurationStatus>,
    /// The initial configuration of the log.
    #[serde(default)]
    pub genesis: Option<Proposal>,
    /// What the initial members have agreed on; `None` in a cluster from release 0.8.0 or earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<control::join::ClusterIdentity>,
    /// If this log no longer needs this node, an epoch without the node: that of its removal, or a later one.
    #[serde(default)]
    pub may_stop: Option<u64>,
    /// Whether this node's peers reject its certificate as revoked (U10).
    #[serde(default)]
    pub revoked: bool,
    /// If this node was removed from the cluster, the keyspaces that still need it. It can be shut down once there are
    /// none. Only `/v1/status` of `default` reports this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needed_by: Option<Vec<String>>,
    /// Whether the node has recovered from disk and takes part in the log.
    pub recovered: bool,
    /// Seconds since the process started.
    pub uptime_seconds: u64,
    /// The members of the newest configuration, including this node.
    pub members: Vec<MemberStatus>,
    /// The progress of the snapshot that this node is fetching. A node fetches one if its peers have trimmed the
    /// entries that it needs, or if it has lost its state.
    #[serde(default)]
    pub catching_up: Option<SnapshotTransferStatus>,
    /// The reason why a snapshot transfer that this node needs is not advancing.
    #[serde(default)]
    pub snapshot_trouble: Option<String>,
    /// Whether the keyspace rejects clients, because a restore or a migration into it has not finished.
    #[serde(default)]
    pub restoring: bool,
    /// The progress of a migration from a live etcd, while one is running.
    #[serde(default)]
    pub take_over: Option<MigrationStatus>,
    /// Whether the keyspace's migration was rolled back, which sends its clients back to etcd.
    #[serde(default)]
    pub handed_back: bool,
    /// Whether the keyspace rejects writes because its deletion has begun.
    #[serde(default)]
    pub sealed: bool,
    /// At the leader: the remaining time of its leader lease, in milliseconds.
    #[serde(default)]
    pub lease_ms: Option<u64>,
    /// An upper bound on the staleness of this node's state, in milliseconds; `None` if it is unknown.
    #[serde(default)]
    pub stale_ms: Option<u64>,
    /// How linearizable reads are served.
    #[serde(default)]
    pub reads: ReadsStatus,
    /// The write rate limit in writes per second, if any.
    #[serde(default)]
    pub write_limit: Option<u32>,
    /// The keyspace's size limit in bytes, if any.
    #[serde(default)]
    pub size_limit: Option<u64>,
    /// Whether the keyspace requires its own client CA.
    #[serde(default)]
    pub own_client_ca: bool,
    /// The node to which this node is transferring leadership.
    #[serde(default)]
    pub handing_over: Option<NodeId>,
    /// Whether the node is being drained.
    #[serde(default)]
    pub draining: bool,
    /// The continuous backup; `None` if this node has no URL for the keyspace, or its placement disables it.
    #[serde(default)]
    pub backup: Option<BackupStatus>,
    /// The scrub's progress and faults.
    #[serde(default)]
    pub scrub: ScrubStatus,
    /// The results of comparing this replica with the others.
    #[serde(default)]
    pub comparison: ComparisonStatus,
    /// The lengths of the queues.
    pub queues: QueueLengths,
    /// The disk usage.
    #[serde(default)]
    pub disk: DiskStatus,
    /// The memory budget of the whole node, and its use.
    #[serde(default)]
    pub memory: Option<MemoryStatus>,
    /// The alarms raised for the whole log, under etcd's names: [`NO_SPACE`], [`CORRUPT`]. For this node's own disk,
    /// see `disk.enough`.
    #[serde(default)]
    pub alarms: Vec<String>,
    /// The home region of this node's keyspace; empty if it has none.
    #[serde(default)]
    pub home: String,
    /// Whether a peer has confirmed that this node's disk is not outdated (the watermark check, A10).
    #[serde(skip)]
    pub trusted: bool,
    /// The slot of the configuration change that added this node. A member that joined with an empty disk can serve
    /// reads only once it has applied this slot. The value is `u64::MAX` until the node knows the slot, and 0 for an
    /// initial member.
    #[serde(skip)]
    pub admitted_in: u64,
    /// Whether the state is incomplete, because the journal is being replayed, the state was lost, or the disk is new.
    #[serde(skip)]
    pub state_incomplete: bool,
    /// The time since which the leader has been waiting for its next commit. `None` unless this node is the leader and
    /// has proposals in flight.
    #[serde(skip)]
    pub waiting_since: Option<Instant>,
    /// The time since which a write to the journal has been overdue (E5).
    #[serde(skip)]
    pub disk_stalled_since: Option<Instant>,
    /// Present until this node has caught up for the first time since it started.
    #[serde(skip)]
    pub initial_sync: Option<InitialSync>,
    /// When the driver published this status; `None` before the first publication.
    #[serde(skip)]
    pub published: Option<Instant>,
}

/// A node's role in the current ballot.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The node is the leader.
    Leader,
    /// The node is campaigning: in pre-vote or in phase 1.
    Candidate,
    /// The node follows a leader.
    Follower,
    /// The node is recovering from disk, or knows no leader and is not a candidate.
    #[default]
    Starting,
}

impl Role {
    /// Returns the name used in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Candidate => "candidate",
            Role::Follower => "follower",
            Role::Starting => "starting",
        }
    }
}

/// A member as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member's number.
    pub node: NodeId,
    /// The member's name.
    pub name: String,
    /// The member's region.
    pub region: String,
    /// The member's zone.
    pub zone: String,
    /// The member's peer address, as `host:port`.
    pub peer_address: String,
    /// The member's client URL; empty if none is configured.
    pub client_url: String,
    /// The incarnation of the member's disk.
    #[serde(default)]
    pub incarnation: u64,
    /// Whether the member has a vote, as opposed to being a learner.
    pub voter: bool,
    /// Whether this node has a connection to the member; true for the node itself.
    pub connected: bool,
    /// Why the last attempt to connect to the member was rejected, if it was.
    #[serde(default)]
    pub rejection: Option<RejectionStatus>,
    /// Why the last attempt to connect to the member's peer address has failed, if it has.
    #[serde(default)]
    pub connection_error: Option<ConnectionErrorStatus>,
    /// Whether this node knows that this incarnation of the member has ever been started.
    #[serde(default)]
    pub started: Option<bool>,
    /// Whether the member has a maintenance permit, and so may stop at any moment.
    #[serde(default)]
    pub on_leave: bool,
    /// Whether the member avoids leadership because it is, or recently was, much slower than a peer.
    #[serde(default)]
    pub slow: bool,
    /// The member's `reluctance` setting, or 0 if it has not reported it lately.
    #[serde(default)]
    pub configured_reluctance: u32,
    /// Whether the member is drained, so that it votes but accepts no clients.
    #[serde(default)]
    pub draining: bool,
    /// The smoothed round-trip time to the member in milliseconds, if it was measured.
    pub round_trip_ms: Option<f64>,
    /// Only at the leader: the member's chosen prefix.
    #[serde(default)]
    pub chosen: Option<u64>,
    /// Only at the leader: the chosen prefix that is durable on the member's disk.
    #[serde(default)]
    pub kept: Option<u64>,
    /// Only at the leader: a lower bound on the member's clock drift relative to the leader, in parts per million. It
    /// is positive if the member's clock is faster.
    #[serde(default)]
    pub clock_difference_ppm: Option<i64>,
    /// The free bytes above the member's disk reserve that bulk writes may use; `None` if it is not connected or does
    /// not report them.
    #[serde(default)]
    pub headroom_bytes: Option<u64>,
    /// Whether the member's disk is full, but it can still vote on its reserve.
    #[serde(default)]
    pub can_use_reserve: bool,
    /// The wire version of the current connection to the member, if any. During an upgrade it shows which members are
    /// still on the old version.
    #[serde(default)]
    pub wire_version: Option<u16>,
    /// The wire version of the last connection to the member, even if that was before this process started.
    #[serde(default)]
    pub spoke: Option<u16>,
    /// Only at the leader: the time since the member last responded.
    #[serde(skip)]
    pub silent_for: Option<Duration>,
}

/// A configuration and the first slot that it governs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigurationStatus {
    /// The first slot that the configuration governs. The configuration is in effect once `chosen + 1` reaches this
    /// slot.
    pub from_slot: u64,
    /// The members and the quorum system.
    pub configuration: Proposal,
}

/// The progress of the snapshot that a node is fetching.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SnapshotTransferStatus {
    /// The number of the node that sends the snapshot.
    pub from: NodeId,
    /// The applied slot of the snapshot.
    pub slot: u64,
    /// The bytes of rows received and verified so far.
    pub bytes: u64,
    /// The approximate total size in bytes.
    pub estimated_bytes: u64,
    /// The progress in percent: up to 99, and 100 when everything is verified and durable.
    pub percent: u8,
    /// The average transfer rate in bytes per second.
    pub bytes_per_second: u64,
}

/// The progress and findings of a node's scrub.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ScrubStatus {
    /// The number of passes over journal and state completed since the process started.
    pub passes: u64,
    /// The Unix time in seconds at which the last pass ended; 0 if there was none.
    pub last_pass_unix_seconds: u64,
    /// Bytes read since the process started.
    pub bytes: u64,
    /// Faults found since the process started.
    pub faults: u64,
}

/// The lengths of the node's queues.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct QueueLengths {
    /// The client requests that have no response yet.
    pub waiting_requests: u64,
    /// Commands that wait in the core to be proposed or forwarded.
    pub queued_commands: u64,
    /// Chosen entries that wait for the applier.
    pub unapplied_entries: u64,
    /// Bytes of writes that wait for the journal.
    pub unwritten_bytes: u64,
}

/// The usage of the file system that contains a node's data directory.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStatus {
    /// The bytes that the node can still write.
    pub free_bytes: u64,
    /// The size of the file system in bytes.
    pub total_bytes: u64,
    /// Bytes that must be free for the node to accept writes.
    pub reserve_bytes: u64,
    /// Whether the free space is at least the reserve. False corresponds to the alarm `NOSPACE`.
    pub enough: bool,
}

impl Default for DiskStatus {
    /// Returns the value for unknown disk usage, which raises no alarm.
    fn default() -> DiskStatus {
        DiskStatus {
            free_bytes: 0,
            total_bytes: 0,
            reserve_bytes: 0,
            enough: true,
        }
    }
}

impl NodeStatus {
    /// Returns the newest configuration, which may not be in effect yet.
    #[must_use]
    pub fn newest(&self) -> Option<&ConfigurationStatus> {
        self.configurations.last()
    }

    /// Returns the members of the newest configuration; none while the node is starting.
    #[must_use]
    pub fn newest_members(&self) -> &[Member] {
        self.newest().map_or(&[], |newest| &newest.configuration.members)
    }

    /// Returns the configurations that are not retired, as validated `Configuration` values.
    #[must_use]
    pub fn active_configurations(&self) -> Vec<Configuration> {
        let proposals = self.configurations.iter().map(|known| known.configuration.clone());
        proposals
            .filter_map(|proposal| Configuration::new(proposal).ok())
            .collect()
    }

    /// Returns whether this member has a maintenance permit.
    #[must_use]
    pub fn is_in_maintenance(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(|member| member.on_leave)
    }

    /// Returns whether a configuration change is in progress: it is chosen, and the previous configuration is not
    /// retired yet.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.configurations.len() > 1
    }

    /// Returns the member with this number.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.node == node)
    }

    /// Whether this node has started on an empty disk, and has not yet applied the change that admitted it.
    #[must_use]
    pub fn is_joining(&self) -> bool {
        self.applied < self.admitted_in
    }

    /// Returns whether this node cannot apply further slots until it has fetched a snapshot.
    #[must_use]
    pub fn needs_snapshot(&self) -> bool {
        self.applied < self.trimmed || self.catching_up.is_some() || self.snapshot_trouble.is_some()
    }

    /// At the leader: returns the number of chosen slots that a member lacks, or `None` if it would not vote.
    #[must_use]
    pub fn lag_of(&self, node: NodeId) -> Option<u64> {
        if node == self.node {
            return Some(0);
        }
        let member = self.member(node).filter(|_| self.votes(node))?;
        Some(self.chosen.saturating_sub(member.chosen?))
    }

    /// Returns the number of chosen slots that this node has not applied yet, as far as it knows.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.known_chosen.max(self.chosen).saturating_sub(self.applied)
    }

    /// Returns whether there is a leader with a quorum, as far as this node knows. `leader` alone is not enough,
    /// because a partitioned leader does not step down.
    #[must_use]
    pub fn has_healthy_leader(&self) -> bool {
        self.leader.is_some() && self.healthy
    }

    /// Returns whether this node's state is up to date: the node is a member, knows a leader, and lags by at most one
    /// window of `alpha` slots.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.leader.is_some() && self.may_stop.is_none() && self.lag() <= self.window()
    }

    fn window(&self) -> u64 {
        self.newest().map_or(0, |newest| newest.configuration.alpha.into())
    }

    /// Returns whether this node may lack more than the slots that are in flight.
    #[must_use]
    pub fn may_be_behind(&self) -> bool {
        self.initial_sync.is_some() || !self.disk.enough || self.needs_snapshot() || self.lag() > self.window()
    }

    /// Returns whether this node has just started, and cannot tell yet what it has missed.
    #[must_use]
    pub fn awaits_first_leader(&self) -> bool {
        self.initial_sync.is_some() && self.leader.is_none() && !self.is_excluded()
    }

    /// Returns whether this node was removed or revoked. It then receives no changes, and serves no clients.
    #[must_use]
    pub fn is_excluded(&self) -> bool {
        self.may_stop.is_some() || self.revoked
    }

    /// Returns whether this replica serves no clients, because its state has diverged and is not rebuilt yet.
    #[must_use]
    pub fn is_quarantined(&self) -> bool {
        self.comparison.standing.is_quarantined() || self.comparison.in_minority
    }

    /// Returns the size of the store above which clients cannot add data, or 0 if there is none. It is the lower of the
    /// node's quota and the keyspace's size limit.
    #[must_use]
    pub fn quota_bytes(&self) -> u64 {
        let of_node = Some(self.store_quota_bytes).filter(|bytes| *bytes > 0);
        of_node.into_iter().chain(self.size_limit).min().unwrap_or(0)
    }

    /// Returns the size that the store can reach: the lower of its quota and what fits on the disk. It is 0 if there is
    /// no quota and the disk has not been measured.
    #[must_use]
    pub fn max_store_bytes(&self) -> u64 {
        let room = self.disk.free_bytes.saturating_sub(self.disk.reserve_bytes);
        let on_disk = (self.disk.total_bytes > 0).then_some(self.store_bytes.saturating_add(room));
        let quota = Some(self.quota_bytes()).filter(|bytes| *bytes > 0);
        quota.into_iter().chain(on_disk).min().unwrap_or(0)
    }

    /// Whether this alarm is raised for the whole log.
    #[must_use]
    pub fn has_alarm(&self, alarm: &str) -> bool {
        self.alarms.iter().any(|raised| raised == alarm)
    }

    /// Returns the problems that keep the cluster or this node from serving writes, in etcd's style; empty if there are
    /// none.
    #[must_use]
    pub fn errors(&self) -> Vec<String> {
        let mut errors = match (self.leader, self.can_commit()) {
            (None, _) => vec!["etcdserver: no leader".to_owned()],
            (Some(_), false) if self.commits_only_deletions() => {
                vec!["etcdserver: mvcc: database space exceeded".to_owned()]
            }
            (Some(_), false) => vec!["etcdserver: no quorum".to_owned()],
            (Some(_), true) => Vec::new(),
        };
        errors.extend(self.health_errors(false));
        if !self.disk.enough {
            // This is etcd's format for an alarm, including the trailing space.
            errors.push(format!("memberID:{} alarm:NOSPACE ", self.node));
        }
        errors
    }
}
