//! The one rule for whether a replica serves clients.
//!
//! `/health`, `/readyz` and gRPC health fail for every [`OutOfService`] reason. The admission of calls, the closing of
//! streams and the GOAWAY to clients follow the same reasons. A missing quorum is none, because serializable reads
//! still work. A full or hanging disk is one only while another node can serve, so that it never takes the last node
//! away from the clients.

use std::time::Duration;

use super::capacity::full_disks;
use super::{MigrationStatus, NodeStatus};

/// How long a disk must be stalled before the replica sends its clients away. Requests outlast a shorter stall.
const DISK_HANG_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why clients should not use a replica.
#[derive(Copy, Clone, Debug, PartialEq, thiserror::Error)]
pub enum OutOfService<'a> {
    /// C13: the replica's state has diverged, and is not rebuilt yet.
    #[error("this replica has diverged from a majority, and serves no clients until it is repaired")]
    Diverged,
    /// The configuration with this epoch has removed the node.
    #[error("this node was removed: it is not a member in epoch {0}")]
    Removed(u64),
    /// U10: the peers reject the node's certificate.
    #[error("the certificate of this node is revoked: see `synod member revoked` on another node")]
    Revoked,
    /// The replica applies nothing, while the others commit without it.
    #[error("the disk of this node hangs")]
    DiskHangs,
    /// The replica stores no new entries, while the others commit without it.
    #[error("the disk of this node is full")]
    DiskFull,
    /// etcd still serves the keyspace's clients.
    #[error("this keyspace is not open: {0}")]
    Migrating(&'a MigrationStatus),
    /// etcd serves them again.
    #[error("the migration of this keyspace was rolled back, and its clients are sent to etcd")]
    RolledBack,
    /// B5: a restore has not finished.
    #[error("this keyspace is being restored from a backup")]
    Restoring,
    /// The state lacks slots that it once had.
    #[error("the state is incomplete: this node is replaying its journal, or needs a snapshot")]
    StateIncomplete,
    /// The replica applies nothing until it has fetched a snapshot.
    #[error("this replica is too far behind, and needs a snapshot")]
    NeedsSnapshot,
    /// The transfer of that snapshot has failed, or makes no progress.
    #[error("this replica is too far behind, and cannot fetch a snapshot")]
    CannotCatchUp,
}

impl OutOfService<'_> {
    /// Returns whether clients should connect to another node, because only this replica is affected, and it is not
    /// already catching up.
    #[must_use]
    pub fn moves_clients(self) -> bool {
        !matches!(
            self,
            Self::Migrating(_) | Self::RolledBack | Self::Restoring | Self::StateIncomplete | Self::NeedsSnapshot
        )
    }

    /// Returns whether open streams must end, because they would miss changes for an unknown time.
    #[must_use]
    pub fn closes_streams(self) -> bool {
        !matches!(
            self,
            Self::Migrating(_) | Self::Restoring | Self::StateIncomplete | Self::NeedsSnapshot
        )
    }

    /// Returns whether `/health` fails for this reason. It reports a full disk as the alarm `NOSPACE` instead. With
    /// `serializable` it is often a liveness probe, which must not restart a replica that is catching up.
    fn fails_health(self, serializable: bool) -> bool {
        match self {
            Self::DiskFull => false,
            Self::NeedsSnapshot | Self::CannotCatchUp => !serializable,
            _ => true,
        }
    }
}

impl NodeStatus {
    /// Returns all reasons why clients should not use this replica, the most important first.
    pub fn out_of_service(&self) -> impl Iterator<Item = OutOfService<'_>> {
        let reasons = [
            self.is_quarantined().then_some(OutOfService::Diverged),
            self.may_stop.map(OutOfService::Removed),
            self.revoked.then_some(OutOfService::Revoked),
            self.is_left_behind_by_disk().then_some(OutOfService::DiskHangs),
            self.is_left_behind_by_space().then_some(OutOfService::DiskFull),
            self.take_over.as_ref().map(OutOfService::Migrating),
            self.handed_back.then_some(OutOfService::RolledBack),
            (self.restoring && self.take_over.is_none()).then_some(OutOfService::Restoring),
            self.state_incomplete.then_some(OutOfService::StateIncomplete),
            self.snapshot_trouble.is_some().then_some(OutOfService::CannotCatchUp),
            self.needs_snapshot().then_some(OutOfService::NeedsSnapshot),
        ];
        reasons.into_iter().flatten()
    }

    /// B15: in `default`, returns whether the cluster was created for a restore that is not complete.
    #[must_use]
    pub fn awaits_cluster_restore(&self) -> bool {
        self.restoring && self.identity.is_some_and(|identity| identity.restore.is_some())
    }

    /// Returns the reasons of [`NodeStatus::out_of_service`] for which `/health` fails.
    pub fn health_errors(&self, serializable: bool) -> impl Iterator<Item = String> {
        let reasons = self
            .out_of_service()
            .filter(move |reason| reason.fails_health(serializable));
        reasons.map(|reason| reason.to_string())
    }

    /// Returns whether another member follows the log and accepts clients, as far as this node knows.
    #[must_use]
    pub fn has_serving_peer(&self) -> bool {
        let mut peers = self.members.iter().filter(|member| member.node != self.node);
        peers.any(|peer| !peer.draining && self.votes(peer.node))
    }

    /// Returns whether a configuration without this node is chosen. The node may stop receiving slots at any moment.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.is_changing() && self.member(self.node).is_none() && !self.is_joining()
    }

    /// Returns whether this node's disk is full, and other nodes serve without it, or will after an election.
    #[must_use]
    pub fn is_left_behind_by_space(&self) -> bool {
        !self.disk.enough && self.has_serving_peer() && (self.can_commit() || full_disks(self).others_suffice())
    }

    /// If the log cannot commit without this disk, no other replica serves better, so waiting requests are kept.
    fn is_left_behind_by_disk(&self) -> bool {
        let has_lasted = |since: std::time::Instant| since.elapsed() > DISK_HANG_TIMEOUT;
        self.disk_stalled_since.is_some_and(has_lasted) && self.can_commit() && self.has_serving_peer()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use quorum::NodeId;

    use super::*;
    use crate::MemberStatus;

    #[test]
    fn a_stalled_disk_ends_the_service_only_if_it_lasts_and_the_others_serve() {
        for (seconds, short_of_votes, draining, expected) in [
            (0, false, false, None),
            (6, true, false, None),
            (6, false, true, None),
            (6, false, false, Some(OutOfService::DiskHangs)),
        ] {
            let peer = MemberStatus {
                node: NodeId(2),
                connected: true,
                draining,
                ..MemberStatus::default()
            };
            let status = NodeStatus {
                leader: Some(NodeId(2)),
                healthy: true,
                short_of_votes,
                members: vec![peer],
                disk_stalled_since: Instant::now().checked_sub(Duration::from_secs(seconds)),
                ..NodeStatus::default()
            };
            assert_eq!(status.out_of_service().next(), expected, "{seconds} s");
        }
    }
}
