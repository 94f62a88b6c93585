//! A node is removed from the cluster while it is down, and then starts from an old disk while its peers restart and
//! its keyspaces still have it as a member (S3). Independent faults would hardly ever occur in this order.

use std::time::Duration;

use test_common::random::Random;

use crate::node_index::NodeIndex;
use crate::verification::checker::CheckResult;
use crate::world::clock::TrueTime;

use super::commands::{CommandKind, MemberEdit};
use super::{DEFAULT_LOG, MultiLogCluster};

/// The mean number of rounds after which the node starts although it is not removed.
const REMOVAL_TIMEOUT_ROUNDS: u64 = 64;
/// The longest time from the removal to the node's start. Peers persist their watermarks once a second.
const MAX_DOWNTIME_MILLIS: u64 = 2_000;
/// The share of the peers that restart when the node starts, per mille.
const RESTART_PER_MILLE: u32 = 800;
/// The mean number of rounds after the node's start until the keyspaces follow the members of `default` again.
const FOLLOW_DELAY_ROUNDS: u64 = 32;

/// The removal of a node that is down. Until it ends, the leaders of keyspaces do not begin to change their members.
#[derive(Copy, Clone)]
pub(super) struct OfflineRemoval {
    host: NodeIndex,
    stage: RemovalStage,
}

#[derive(Copy, Clone)]
enum RemovalStage {
    Requested,
    Removed { starts_at: TrueTime },
    Started,
}

impl MultiLogCluster {
    /// Takes the next step of the removal in progress, or tries to begin the removal of `candidate`.
    pub(super) fn advance_offline_removal(&mut self, candidate: NodeIndex, random: &mut Random) -> CheckResult {
        let Some(OfflineRemoval { host, stage }) = self.offline_removal else {
            return self.begin_offline_removal(candidate);
        };
        let default = &self.logs[DEFAULT_LOG];
        let stage = match stage {
            RemovalStage::Requested if !default.ledger().is_member(default.id(host)) => RemovalStage::Removed {
                starts_at: self.now + Duration::from_millis(random.below(MAX_DOWNTIME_MILLIS)),
            },
            RemovalStage::Requested if random.below(REMOVAL_TIMEOUT_ROUNDS) == 0 => {
                return self.end_offline_removal(host);
            }
            RemovalStage::Removed { starts_at } if self.now >= starts_at => {
                for peer in self.hosts().filter(|_| random.chance(RESTART_PER_MILLE)) {
                    self.crash_machine(peer)?;
                }
                self.power_on(host)?;
                RemovalStage::Started
            }
            RemovalStage::Started if random.below(FOLLOW_DELAY_ROUNDS) == 0 => return self.end_offline_removal(host),
            unchanged => unchanged,
        };
        self.offline_removal = Some(OfflineRemoval { host, stage });
        Ok(())
    }

    /// Rolls the disk back before the removal, so that the fault does not depend on what the peers remember afterwards.
    fn begin_offline_removal(&mut self, host: NodeIndex) -> CheckResult {
        if !self.plan.has_offline_removals() || !self.roll_back(host)? {
            return Ok(());
        }
        self.queued_command = Some(CommandKind::Member(host, MemberEdit::Remove).of(DEFAULT_LOG));
        let stage = RemovalStage::Requested;
        self.offline_removal = Some(OfflineRemoval { host, stage });
        self.power_off(host, TrueTime(u64::MAX))
    }

    /// Starts the node if it is still down, and lets the keyspaces follow.
    fn end_offline_removal(&mut self, host: NodeIndex) -> CheckResult {
        self.offline_removal = None;
        self.power_on(host)
    }
}
