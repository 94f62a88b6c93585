//! Whether a node takes part in a keyspace.
//!
//! A node that begins in a log with an empty folder has promised nothing there. That must be true:
//!
//! | rule | else |
//! |---|---|
//! | S1: it begins on the disk that it had when it became a member | a lost disk takes promises along, and its successor votes against them |
//! | S2: a roster beside the journal of `default` says that it has begun, before it says anything to others | a lost folder passes for a new one |
//! | S3: its disk may speak for it in the log of `default` (A10) | the whole disk is an old copy, from before it began |

use paxos::MemberId;
use quorum::Incarnation;

use super::Keyspace;
use crate::machine::slip::{Slip, slips};

/// What the disk of a node has of a keyspace.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Default)]
pub struct FoundKeyspace {
    /// The member as which the node has begun, by its roster.
    pub begun: Option<MemberId>,
    /// Whether the folder of that member is there.
    pub folder: bool,
}

/// The part of a node in a keyspace.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Place {
    /// It goes on with the folder that it has.
    Continues,
    /// It begins as this member, with an empty folder.
    Begins(MemberId),
    /// It is no member.
    Outside,
    /// It has begun, and its folder is lost: it may come back as another member.
    FolderLost,
    /// Its disk is another one than when it became a member: it may come back as another member.
    DiskReplaced,
    /// It does not know yet whether its disk is whole.
    Unproven,
}

impl Keyspace {
    /// The part of the node that is `disk` in the log of `default`. `trusted` says whether its disk may speak for it there.
    #[must_use]
    pub fn place(&self, disk: MemberId, trusted: bool, found: FoundKeyspace) -> Place {
        let newest = self.newest();
        let Some(member) = newest.as_ref().and_then(|newest| newest.member(disk.node)) else {
            return Place::Outside;
        };
        let member = MemberId::of(member);
        // Its roster may be newer than the catalogue.
        if found.begun >= Some(member) {
            if found.folder {
                return Place::Continues;
            }
            if !slips(Slip::FolderForgotten) {
                return Place::FolderLost;
            }
        }
        if !self.may_begin(member, disk.incarnation) {
            Place::DiskReplaced
        } else if trusted || slips(Slip::DiskUnproven) {
            Place::Begins(member)
        } else {
            Place::Unproven
        }
    }

    /// S1: whether `member` may begin on the disk that has this incarnation in the log of `default`.
    fn may_begin(&self, member: MemberId, disk: Incarnation) -> bool {
        let on = self.disks.get(&member.node.0);
        on == Some(&(member.incarnation.0, disk.0))
            || on.is_some_and(|(incarnation, _)| *incarnation == member.incarnation.0) && slips(Slip::DiskForgotten)
    }
}
