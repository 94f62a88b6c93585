//! The reasons why a running member does not vote. Each node determines its own, and reports it to its peers.

use std::fmt;

use serde::{Deserialize, Serialize};

/// An acceptor votes only in slots that are at most this many windows (of `alpha` slots each) ahead of its chosen
/// prefix. Equals `MAX_WINDOWS_AHEAD` in `paxos`.
pub const VOTING_WINDOWS: u64 = 2;

/// The reason why a connected member does not count towards any quorum of a log.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Abstention {
    /// Less than `storage.reserve_bytes` is free (E5).
    DiskFull,
    /// A disk write has not finished for several election timeouts (E5).
    DiskHangs,
    /// No peer has confirmed yet that the member's disk is up to date, rather than restored from an old copy (A10).
    Untrusted,
    /// The keyspace is not running on the member: it is being opened, has failed, or its directory is lost or damaged.
    Unserved,
    /// The running process is an earlier incarnation than the one in the configuration (A8).
    Replaced,
    /// The member does not answer the leader's heartbeats.
    Silent,
    /// The member is too far behind to vote in new slots, or needs a snapshot to catch up (C3).
    CatchingUp,
    /// The member has lost its state and waits for a snapshot (C3). It keeps voting only until unapplied entries fill
    /// its memory (E6). It cannot become leader, and does not count as a replica of the data.
    NoState,
    /// A reason that only a newer build knows.
    #[serde(other)]
    Other,
}

impl Abstention {
    /// Returns the reason why a node with this core status does not vote, or `None` if it votes.
    #[must_use]
    pub fn own(core: &paxos::Status, has_disk_space: bool) -> Option<Abstention> {
        let lacks_state = core.applied < core.trimmed;
        let voting_limit = core.chosen.plus(VOTING_WINDOWS * core.configurations.alpha());
        let is_catching_up = core.known > voting_limit || (core.snapshot.is_some() && !lacks_state);

        let reasons = [
            (!has_disk_space, Abstention::DiskFull),
            (core.stalled, Abstention::DiskHangs),
            (!core.trusted, Abstention::Untrusted),
            (is_catching_up, Abstention::CatchingUp),
            (lacks_state, Abstention::NoState),
        ];
        reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
    }

    /// Returns whether the member's current process takes part in the log and only withholds its votes.
    #[must_use]
    pub fn takes_part(self) -> bool {
        !matches!(self, Abstention::Unserved | Abstention::Replaced | Abstention::Silent)
    }

    /// Returns whether the member has actually stopped voting, which blocks any commit that needs it. If false, the
    /// member still votes but may stop soon.
    #[must_use]
    pub fn blocks_commits(self) -> bool {
        self != Abstention::NoState
    }

    /// Returns a heading for a summary line, to be followed by the names of the members.
    #[must_use]
    pub fn heading(self) -> &'static str {
        match self {
            Abstention::DiskFull => "DISK FULL on",
            Abstention::DiskHangs => "DISK HANGS on",
            Abstention::Untrusted => "disk not yet trusted on",
            Abstention::Unserved => "NOT SERVED by",
            Abstention::Replaced => "a replaced identity runs on",
            Abstention::Silent => "the leader gets no answer from",
            Abstention::CatchingUp => "catching up:",
            Abstention::NoState => "waiting for a snapshot:",
            Abstention::Other => "no votes from",
        }
    }

    /// Returns the suggested fix for the administrator.
    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Abstention::DiskFull => "Free space there",
            Abstention::DiskHangs => "Repair its disk",
            Abstention::Untrusted => "It votes once another member has confirmed its disk",
            Abstention::Unserved => "`synod keyspace list` at that node says why",
            Abstention::Replaced => "Stop it, and start it on an empty disk with its new join document",
            Abstention::CatchingUp | Abstention::NoState => "Wait; `synod status` shows its progress",
            Abstention::Silent | Abstention::Other => "Read its log",
        }
    }
}

impl fmt::Display for Abstention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Abstention::DiskFull => "its disk is full",
            Abstention::DiskHangs => "its disk hangs",
            Abstention::Untrusted => "its disk is not yet trusted",
            Abstention::Unserved => "it does not serve this keyspace",
            Abstention::Replaced => "it runs under an identity that was replaced",
            Abstention::Silent => "it does not answer the leader",
            Abstention::CatchingUp => "it is catching up",
            Abstention::NoState => "it waits for a snapshot",
            Abstention::Other => "the reason is unknown to this build",
        })
    }
}
