//! M15: etcd's `MemberRemove` after `default` has chosen it. The node is destroyed as soon as the call would succeed.

use std::collections::BTreeSet;

use control::assessment::{Removal, is_complete};
use paxos::Outcome;
use quorum::Configuration;

use super::commands::{CommandKind, MemberEdit};
use super::operations::Operation;
use super::polling::{PollResult, ViewPoll, select};
use super::{DEFAULT_LOG, MultiLogCluster, catalogue_row, keyspace_name};
use crate::node_index::NodeIndex;
use crate::verification::checker::Violation;
use crate::verification::coverage::CoveragePoint;
use crate::world::clock::TrueTime;
use crate::world::cluster::control_requests::LogResponse;
use crate::world::cluster::logs::ProcessView;

/// The timeout of `MemberRemove`, in election timeouts.
const REMOVAL_TIMEOUTS: u32 = 16;

/// A call that waits until no log needs the node.
pub(super) struct PendingRemoval {
    removal: Removal,
    deadline: TrueTime,
    /// The poll in progress, with the numbers of the keyspaces that it is for.
    poll: Option<(ViewPoll, BTreeSet<u64>)>,
}

impl MultiLogCluster {
    /// Returns the rest of an operation that has got this response, if it is a `MemberRemove`.
    pub(super) fn pending_removal(&self, operation: &Operation, response: &LogResponse) -> Option<PendingRemoval> {
        let (Operation::Admin { command, .. }, LogResponse::Answered(Outcome::Reconfigured { epoch, .. })) =
            (operation, response)
        else {
            return None;
        };
        let CommandKind::Member(host, MemberEdit::Remove) = command.kind else {
            return None;
        };
        if command.log != DEFAULT_LOG || !self.plan.destroys_removed() {
            return None;
        }

        let configurations = self.logs[DEFAULT_LOG].ledger().configurations();
        let before = configurations.filter(|(_, known)| known.epoch() < *epoch).last();
        let removal = Removal {
            node: host.node(),
            disk: before.and_then(|(_, known)| Some(known.member(host.node())?.incarnation)),
            epoch: *epoch,
        };
        Some(PendingRemoval {
            removal,
            deadline: self.now + self.plan.tuning.election_timeout * REMOVAL_TIMEOUTS,
            poll: None,
        })
    }

    /// Takes one step of the call at `host`. Returns `None` once it has ended.
    pub(super) fn continue_removal(
        &mut self,
        host: NodeIndex,
        mut pending: PendingRemoval,
    ) -> Result<Option<PendingRemoval>, Violation> {
        let (default, removal) = (&self.logs[DEFAULT_LOG], pending.removal);
        let removed = NodeIndex::of(removal.node);
        // The node may already have been added again, with another disk.
        let is_pending = self.now < pending.deadline && default.id(removed).incarnation.0 <= removal.epoch.0;
        let Some(own) = default.view(host).filter(|_| is_pending) else {
            return Ok(None);
        };
        let is_retired =
            is_complete(removal.epoch, unretired(&own)) || (host == removed && own.status.may_stop.is_some());
        if !is_retired {
            return Ok(Some(pending));
        }

        let candidates = self.find_candidates(host, &own, removal);
        if !candidates.is_empty() && !self.poll_release(host, &mut pending, candidates)? {
            return Ok(Some(pending));
        }
        self.log_control(|| format!("{removed} is destroyed after its removal"));
        self.tally.coverage.hit(CoveragePoint::RemovedNodeDestroyed);
        self.destroy_disk(removed).map(|()| None)
    }

    /// Returns the keyspaces that may need the node, as far as the replicas of `host` tell.
    fn find_candidates(&self, host: NodeIndex, default: &ProcessView, removal: Removal) -> BTreeSet<u64> {
        let may_need = |log: &usize| {
            let replica = self.logs[*log].view(host);
            let unretired = Vec::from_iter(replica.iter().flat_map(unretired).cloned());
            let row = catalogue_row(*log, &default.keyspaces);
            row.is_some_and(|row| removal.may_be_needed_by(&row, default.newest(), &unretired))
                && (host.node() != removal.node || self.logs_needing(host).iter().any(|it| it == keyspace_name(*log)))
        };
        self.keyspace_logs().filter(may_need).map(|log| log as u64).collect()
    }

    /// Begins or continues a poll of the candidates. Returns whether it has shown that none needs the node.
    fn poll_release(
        &mut self,
        host: NodeIndex,
        pending: &mut PendingRemoval,
        candidates: BTreeSet<u64>,
    ) -> Result<bool, Violation> {
        let Some((poll, polled)) = pending.poll.take() else {
            pending.poll = Some((self.begin_poll(host)?, candidates));
            return Ok(false);
        };
        match self.continue_poll(poll)? {
            PollResult::Pending(poll) => pending.poll = Some((poll, polled)),
            PollResult::Failed => {}
            PollResult::Complete(view) => {
                let mut view = select(&view, |row| polled.contains(&row.number));
                view.default.voting.take_if(|_| host.node() == pending.removal.node);
                return Ok(view.default.newest().is_some() && pending.removal.awaited_keyspaces(&view).is_empty());
            }
        }
        Ok(false)
    }
}

fn unretired(own: &ProcessView) -> impl Iterator<Item = &Configuration> {
    own.status.configurations.entries().iter().map(|(_, known)| known)
}
