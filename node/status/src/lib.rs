//! A node's status, for `/v1/status` and `synod status`.
//!
//! The driver publishes it, and all other parts read it. The names of the JSON fields are an API: a field never changes its meaning.

mod abstention;
mod keyspace;
mod reads;
mod summary;
mod take_over;

use std::collections::BTreeMap;
use std::time::Instant;

use quorum::{Configuration, Proposal};
use serde::{Deserialize, Serialize};

pub use abstention::{Abstention, VOTING_WINDOWS, members_that, short_of_votes};
pub use keyspace::KeyspaceStatus;
pub use reads::{Asking, ReadsStatus};
pub use summary::{Quantiles, Summary};
pub use take_over::TakeOver;

/// The alarm under which clients add nothing: a store has reached `storage.quota_bytes`, or an operator has raised it.
pub const NO_SPACE: &str = "NOSPACE";

/// The alarm under which clients write nothing: members hold different data.
pub const CORRUPT: &str = "CORRUPT";

/// A node's view of itself and its cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's number, as in every etcd response header.
    pub cluster_id: u64,
    /// This node's number.
    pub node: u64,
    /// This node's name.
    pub name: String,
    /// This node's region.
    pub region: String,
    /// This node's zone.
    pub zone: String,
    /// The version of the program.
    pub version: String,
    /// The node's role in the present ballot.
    pub role: Role,
    /// The setting `reluctance`: 0 is preferred as the leader.
    #[serde(default)]
    pub reluctance: u32,
    /// The leader that this node knows.
    pub leader: Option<u64>,
    /// The ballot this node has promised, `round.leader`.
    pub ballot: String,
    /// The round of that ballot.
    pub ballot_round: u64,
    /// Whether the leader has a phase 2 quorum, according to its last heartbeat. False without a leader.
    pub healthy: bool,
    /// The members that are connected and do not vote, by number, this node included.
    #[serde(default)]
    pub abstaining: BTreeMap<u64, Abstention>,
    /// Whether a commit would need the votes of some of them, or the log is `stalled`. The leader may be `healthy` all the same, because they
    /// answer its heartbeats.
    #[serde(default)]
    pub short_of_votes: bool,
    /// Whether the leader commits nothing although it may hear a phase 2 quorum: it waits for the promises of a new configuration (R3), or its
    /// proposals have got too few votes for several election timeouts.
    #[serde(default)]
    pub stalled: bool,
    /// Every slot up to here is chosen, and this node has it.
    pub chosen: u64,
    /// The highest slot that this node knows to be chosen; above `chosen` while it catches up.
    pub known_chosen: u64,
    /// Applied to the state machine up to here.
    pub applied: u64,
    /// Durable in the state machine up to here.
    pub flushed: u64,
    /// Removed from the journal up to here.
    pub trimmed: u64,
    /// The store's revision.
    pub revision: i64,
    /// The oldest revision that can be read; 0 if the store was never compacted.
    #[serde(default)]
    pub compacted: i64,
    /// This node has removed old versions up to the compaction at this revision; 0 if the store was never compacted.
    #[serde(default)]
    pub swept: i64,
    /// A hash of everything that was applied up to `digest_slot`: equal on all nodes for equal slots.
    #[serde(default)]
    pub digest: String,
    /// The applied slot that `digest` belongs to.
    #[serde(default)]
    pub digest_slot: u64,
    /// Bytes of the store on disk.
    pub store_bytes: u64,
    /// The approximate part of them that can still be read.
    #[serde(default)]
    pub store_live_bytes: u64,
    /// Maximum size of the store, above which clients cannot add data; 0: none.
    #[serde(default)]
    pub store_quota_bytes: u64,
    /// The number of the configuration in force.
    pub epoch: u64,
    /// The quorum system in force, as text.
    pub quorum_system: String,
    /// The configurations that are not retired, oldest first: one, or two during a change.
    #[serde(default)]
    pub configurations: Vec<ConfigurationStatus>,
    /// The first configuration of the log.
    #[serde(default)]
    pub genesis: Option<Proposal>,
    /// The epoch of the configuration that has removed this node, which may be switched off now.
    #[serde(default)]
    pub may_stop: Option<u64>,
    /// Whether the node has read its disk and participates.
    pub recovered: bool,
    /// Seconds since the process started.
    pub uptime_seconds: u64,
    /// The members of the configuration in force, this node included.
    pub members: Vec<MemberStatus>,
    /// The snapshot that this node is fetching, because it is behind every peer's journal or lost its state.
    #[serde(default)]
    pub catching_up: Option<CatchingUp>,
    /// Why the snapshot that this node needs does not advance.
    #[serde(default)]
    pub snapshot_trouble: Option<String>,
    /// Whether clients are refused, because a backup is being restored into this keyspace, or it follows a live etcd.
    #[serde(default)]
    pub restoring: bool,
    /// While it follows a live etcd.
    #[serde(default)]
    pub take_over: Option<TakeOver>,
    /// Whether `synod take-over --back` has sent its clients back to etcd.
    #[serde(default)]
    pub handed_back: bool,
    /// At a leader: the remaining time of its lease for reads, in milliseconds.
    #[serde(default)]
    pub lease_ms: Option<u64>,
    /// The maximum age of this node's state in milliseconds; `None` if it is unknown.
    #[serde(default)]
    pub stale_ms: Option<u64>,
    /// Where linearizable reads are served.
    #[serde(default)]
    pub reads: ReadsStatus,
    /// The limit of writes a second.
    #[serde(default)]
    pub write_limit: Option<u32>,
    /// The node to which this one is handing leadership over.
    #[serde(default)]
    pub handing_over: Option<u64>,
    /// The node is being drained.
    #[serde(default)]
    pub draining: bool,
    /// The scrub's progress and faults.
    #[serde(default)]
    pub scrub: ScrubStatus,
    /// The lengths of the queues.
    pub queues: Queues,
    /// The room on the disk. Nodes of older versions do not report it.
    #[serde(default)]
    pub disk: Space,
    /// The alarms that are raised for the whole log, by etcd's names: [`NO_SPACE`], [`CORRUPT`]. The one about this node's disk is `disk.enough`.
    #[serde(default)]
    pub alarms: Vec<String>,
    /// The home region of this node's keyspace; empty if it has none.
    #[serde(default)]
    pub home: String,
    /// Whether the disk has passed the check of its extent (A10).
    #[serde(skip)]
    pub trusted: bool,
    /// A member that joined with an empty disk has a state to show only once it has applied this slot, in which it was admitted. It is
    /// `u64::MAX` until the node knows that slot, and 0 for an initial member.
    #[serde(skip)]
    pub admitted_in: u64,
    /// At a leader with proposals in flight: since when `chosen` has not advanced.
    #[serde(skip)]
    pub waiting_since: Option<Instant>,
    /// The time when the driver published this; `None` before the first time.
    #[serde(skip)]
    pub published: Option<Instant>,
}

/// A node's role in the present ballot.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Leads.
    Leader,
    /// Tries to lead.
    Candidate,
    /// Follows a leader.
    Follower,
    /// Reads its disk, or knows no leader and is no candidate.
    #[default]
    Starting,
}

impl Role {
    /// The name in JSON.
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
    /// Its number.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// Its region.
    pub region: String,
    /// Its zone.
    pub zone: String,
    /// Its address for peers, `host:port`.
    pub peer_address: String,
    /// Its URL for clients; empty if not configured.
    pub client_url: String,
    /// The incarnation of its disk.
    #[serde(default)]
    pub incarnation: u64,
    /// Whether it votes.
    pub voter: bool,
    /// Whether this node has a connection to it; true for the node itself.
    pub connected: bool,
    /// Whether this node has ever heard of a process of this incarnation. Nodes of older versions do not report it.
    #[serde(default)]
    pub started: Option<bool>,
    /// Whether it has leave of absence, and so may stop at any moment.
    #[serde(default)]
    pub on_leave: bool,
    /// Smoothed round trip in milliseconds, if measured.
    pub round_trip_ms: Option<f64>,
    /// Only at the leader: the member's chosen prefix.
    #[serde(default)]
    pub chosen: Option<u64>,
    /// Only at the leader: the chosen prefix on the member's disk.
    #[serde(default)]
    pub kept: Option<u64>,
    /// Only at the leader: by how many parts in a million at least the member's clock runs faster than the leader's; slower if negative.
    #[serde(default)]
    pub clock_difference_ppm: Option<i64>,
    /// The bytes that bulk writes may still take on its disk, above its reserve; `None` if it is not connected, or does not tell.
    #[serde(default)]
    pub headroom_bytes: Option<u64>,
    /// The wire version of the connection to it, if there is one: during an upgrade it shows which members support only the old one.
    #[serde(default)]
    pub wire_version: Option<u16>,
    /// The wire version of the last connection, even if that was before this process started.
    #[serde(default)]
    pub spoke: Option<u16>,
}

/// A configuration and the first slot that it governs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigurationStatus {
    /// The first slot that it governs; not in force yet if `chosen` is more than one slot below.
    pub from_slot: u64,
    /// Members and quorum system.
    pub configuration: Proposal,
}

/// A node's report about the snapshot that it is fetching.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CatchingUp {
    /// The sender.
    pub from: u64,
    /// The applied slot of the state that is being fetched.
    pub slot: u64,
    /// Bytes of received and verified rows.
    pub bytes: u64,
    /// The approximate total.
    pub estimated_bytes: u64,
    /// The progress in percent: up to 99, and 100 when everything is verified and durable.
    pub percent: u8,
    /// Average rate since the beginning, in bytes a second.
    pub bytes_per_second: u64,
}

/// A node's report about its scrub.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ScrubStatus {
    /// Passes over journal and state that were completed since the process started.
    pub passes: u64,
    /// When the last one ended, in seconds since 1970; 0 if there was none.
    pub last_pass_unix_seconds: u64,
    /// Bytes read since the process started.
    pub bytes: u64,
    /// Faults found since the process started.
    pub faults: u64,
}

/// The lengths of the node's queues.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Queues {
    /// Client requests without an answer yet.
    pub waiting_requests: u64,
    /// Commands that wait in the core to be proposed or forwarded.
    pub queued_commands: u64,
    /// Chosen entries that wait for the applier.
    pub unapplied_entries: u64,
    /// Bytes of writes that wait for the journal.
    pub unwritten_bytes: u64,
}

/// The room on the disk of a node's data folder.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space {
    /// Bytes that the node may still write.
    pub free_bytes: u64,
    /// Bytes that the disk has in all.
    pub total_bytes: u64,
    /// Bytes that must be free for the node to accept writes.
    pub reserve_bytes: u64,
    /// Whether that much is free; false is the alarm `NOSPACE`.
    pub enough: bool,
}

impl Default for Space {
    /// The value for unknown, without an alarm.
    fn default() -> Space {
        Space {
            free_bytes: 0,
            total_bytes: 0,
            reserve_bytes: 0,
            enough: true,
        }
    }
}

impl NodeStatus {
    /// The newest configuration, which may not be in force yet.
    #[must_use]
    pub fn newest(&self) -> Option<&ConfigurationStatus> {
        self.configurations.last()
    }

    /// The configurations that are not retired, checked.
    #[must_use]
    pub fn governing(&self) -> Vec<Configuration> {
        let proposals = self.configurations.iter().map(|known| known.configuration.clone());
        proposals
            .filter_map(|proposal| Configuration::new(proposal).ok())
            .collect()
    }

    /// Whether this member has leave of absence.
    #[must_use]
    pub fn is_on_leave(&self, node: u64) -> bool {
        self.member(node).is_some_and(|member| member.on_leave)
    }

    /// Whether a change of configuration is in progress: chosen, with the previous one not retired yet.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.configurations.len() > 1
    }

    /// This node among the members.
    #[must_use]
    pub fn member(&self, node: u64) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.node == node)
    }

    /// Whether this node has started on an empty disk, and has not yet applied the change that admitted it.
    #[must_use]
    pub fn is_joining(&self) -> bool {
        self.applied < self.admitted_in
    }

    /// At a leader: the number of chosen slots that a member lacks; `None` if it would not vote.
    #[must_use]
    pub fn ahead_of(&self, node: u64) -> Option<u64> {
        if node == self.node {
            return Some(0);
        }
        let member = self.member(node).filter(|_| self.votes(node))?;
        Some(self.chosen.saturating_sub(member.chosen?))
    }

    /// Chosen slots that this node has not applied yet, as far as it knows.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.known_chosen.max(self.chosen).saturating_sub(self.applied)
    }

    /// Whether there is a leader that hears a quorum, as far as this node knows. A leader that is cut off keeps its title.
    #[must_use]
    pub fn is_led(&self) -> bool {
        self.leader.is_some() && self.healthy
    }

    /// Whether this node follows or is the leader and lacks no more than a window, so that its state is the present one.
    #[must_use]
    pub fn is_current(&self) -> bool {
        let window = self.newest().map_or(0, |newest| newest.configuration.alpha.into());
        self.leader.is_some() && self.may_stop.is_none() && self.lag() <= window
    }

    /// Whether this alarm is raised for the whole log.
    #[must_use]
    pub fn has_alarm(&self, alarm: &str) -> bool {
        self.alarms.iter().any(|raised| raised == alarm)
    }

    /// Why this keyspace refuses clients, if it does.
    #[must_use]
    pub fn why_closed(&self) -> Option<String> {
        self.restoring.then(|| match &self.take_over {
            Some(take_over) => format!("this keyspace is not open: {take_over}"),
            None => "this keyspace is being restored from a backup".to_owned(),
        })
    }

    /// The problems that keep the cluster, or this node, from serving writes, in etcd's style; none if it is healthy.
    #[must_use]
    pub fn errors(&self) -> Vec<String> {
        let mut errors = match (self.leader, self.commits()) {
            (None, _) => vec!["etcdserver: no leader".to_owned()],
            (Some(_), false) => vec!["etcdserver: no quorum".to_owned()],
            (Some(_), true) => Vec::new(),
        };
        errors.extend(self.why_closed());
        if !self.disk.enough {
            // etcd's format of an alarm, with the space at its end.
            errors.push(format!("memberID:{} alarm:NOSPACE ", self.node));
        }
        errors
    }
}
