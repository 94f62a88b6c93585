//! Whether a node takes part in a keyspace.
//!
//! A node that joins a keyspace's log with an empty directory implicitly claims that it has made no promises in that
//! log. These rules ensure that the claim is true:
//!
//! | rule | what could happen without it |
//! |---|---|
//! | S1: the node starts on the disk that it had when it became a member | promises are lost with a disk, and the replacement disk votes against them |
//! | S2: before the node sends any message, it records the start in its roster, a file next to the journal of `default` | a lost directory is mistaken for a new one |
//! | S3: the node's disk is trusted in the log of `default` (A10) | the whole disk is an outdated copy from before the start |

use paxos::MemberId;
use quorum::Incarnation;

use super::Keyspace;
use crate::machine::mutant::{StorageMutant, mutated};

/// What a node's disk contains of a keyspace.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyspaceDiskState {
    /// The member id with which the node has started in this keyspace before, if any. It comes from the roster, the
    /// node's on-disk list of the keyspaces that it has started.
    pub begun: Option<MemberId>,
    /// Whether the directory of that member exists.
    pub folder: bool,
}

/// Whether and how a node takes part in a keyspace.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Participation {
    /// The node continues with its existing directory.
    Continues,
    /// The node starts as this member, with an empty directory.
    Begins(MemberId),
    /// The node is not a member.
    Outside,
    /// The node has started before, but its directory is lost. It may rejoin as a new member.
    FolderLost,
    /// The node's disk was replaced since it became a member. It may rejoin as a new member.
    DiskReplaced,
    /// The node does not know yet whether its disk is up to date.
    Unproven,
}

impl Keyspace {
    /// Decides whether and how a node takes part in this keyspace. `disk` is the node's member id in the log of
    /// `default`, and `trusted` is whether its disk is trusted in that log.
    #[must_use]
    pub fn participation(&self, disk: MemberId, trusted: bool, found: KeyspaceDiskState) -> Participation {
        let newest = self.newest();
        let Some(member) = newest.as_ref().and_then(|newest| newest.member(disk.node)) else {
            return Participation::Outside;
        };
        let member = MemberId::of(member);
        // The node's roster may be newer than the catalogue.
        if found.begun >= Some(member) {
            if found.folder {
                return Participation::Continues;
            }
            if !mutated(StorageMutant::FolderForgotten) {
                return Participation::FolderLost;
            }
        }
        if !self.may_start(member, disk.incarnation) {
            Participation::DiskReplaced
        } else if trusted || mutated(StorageMutant::DiskUnproven) {
            Participation::Begins(member)
        } else {
            Participation::Unproven
        }
    }

    /// S1: returns whether `member` may start on the node's current disk. `disk` is that disk's incarnation in the log
    /// of `default`.
    fn may_start(&self, member: MemberId, disk: Incarnation) -> bool {
        let on = self.disks.get(&member.node.0);
        on == Some(&(member.incarnation.0, disk.0))
            || on.is_some_and(|(incarnation, _)| *incarnation == member.incarnation.0)
                && mutated(StorageMutant::DiskForgotten)
    }
}
