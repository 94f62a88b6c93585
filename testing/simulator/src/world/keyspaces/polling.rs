//! Builds a node's [`ClusterView`] as the server does: a read barrier in `default`, and then a read barrier and a vote
//! check in every log. The parts of a view are therefore of different ages.

use control::view::{ClusterView, LogView};
use paxos::{Outcome, Slot};
use storage::machine::{Keyspace, MaintenancePermits};

use super::{DEFAULT_LOG, MultiLogCluster, catalogue_row};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation};
use crate::world::cluster::control_requests::{LogRequest, LogResponse, RequestHandle};

/// A poll in progress.
pub(super) struct ViewPoll {
    host: NodeIndex,
    /// The first entry is for `default`. The others are added after its read barrier.
    logs: Vec<LogPoll>,
    permits: MaintenancePermits,
}

struct LogPoll {
    log: usize,
    /// The node whose replica is asked.
    replica: NodeIndex,
    stage: PollStage,
    view: LogView,
}

#[derive(Copy, Clone)]
enum PollStage {
    Barrier(RequestHandle),
    VoteCheck(RequestHandle),
    Done,
}

pub(super) enum PollResult {
    Pending(ViewPoll),
    Complete(Box<ClusterView>),
    /// The polling node has stopped.
    Failed,
}

/// Returns the part of a view that the server would have polled.
pub(super) fn select(view: &ClusterView, is_selected: impl Fn(&Keyspace) -> bool) -> ClusterView {
    let mut view = view.clone();
    view.keyspaces.retain(|log| log.row.as_ref().is_some_and(&is_selected));
    view
}

impl MultiLogCluster {
    pub(super) fn begin_poll(&mut self, host: NodeIndex) -> Result<ViewPoll, Violation> {
        let default = LogPoll {
            log: DEFAULT_LOG,
            replica: host,
            stage: PollStage::Barrier(self.submit(DEFAULT_LOG, host, LogRequest::ReadBarrier)?),
            view: LogView::default(),
        };
        Ok(ViewPoll {
            host,
            logs: vec![default],
            permits: MaintenancePermits::default(),
        })
    }

    pub(super) fn continue_poll(&mut self, mut poll: ViewPoll) -> Result<PollResult, Violation> {
        let Some(default) = self.logs[DEFAULT_LOG].view(poll.host) else {
            return Ok(PollResult::Failed);
        };
        let awaits_barrier = |poll: &ViewPoll| matches!(poll.logs[DEFAULT_LOG].stage, PollStage::Barrier(_));
        let awaited_barrier = awaits_barrier(&poll);
        for log in &mut poll.logs {
            self.continue_log_poll(log)?;
        }
        if awaited_barrier && !awaits_barrier(&poll) {
            poll.permits = MaintenancePermits::clone(&default.permits);
            for log in self.keyspace_logs() {
                if let Some(row) = catalogue_row(log, &default.keyspaces) {
                    poll.logs.push(self.begin_log_poll(log, poll.host, row)?);
                }
            }
        }
        if !poll.logs.iter().all(|log| matches!(log.stage, PollStage::Done)) {
            return Ok(PollResult::Pending(poll));
        }
        for LogPoll { log, view, .. } in &mut poll.logs[DEFAULT_LOG + 1..] {
            let own = self.logs[*log].view(poll.host);
            let own = own.iter().flat_map(|own| own.status.configurations.entries());
            let listed = catalogue_row(*log, &default.keyspaces).and_then(|row| row.newest());
            for known in own.map(|(_, known)| known.clone()).chain(listed) {
                view.add_later(known);
            }
        }
        Ok(PollResult::Complete(Box::new(ClusterView {
            default: poll.logs.remove(DEFAULT_LOG).view,
            keyspaces: poll.logs.into_iter().map(|log| log.view).collect(),
            permits: poll.permits,
            round_trips: self.round_trips(poll.host, default.newest()),
            failed_links: self.failed_links(),
        })))
    }

    /// Returns the node that handles a request of `host` for a log: itself if it serves the log, or else a random
    /// member that does.
    pub(super) fn pick_replica(&mut self, log: usize, host: NodeIndex, view: &LogView) -> Option<NodeIndex> {
        let members = view.newest()?.members().iter().map(|member| NodeIndex::of(member.node));
        let running = Vec::from_iter(members.filter(|member| self.logs[log].view(*member).is_some()));
        if running.contains(&host) {
            return Some(host);
        }
        (!running.is_empty()).then(|| *self.random.pick(&running))
    }

    fn begin_log_poll(&mut self, log: usize, host: NodeIndex, row: Keyspace) -> Result<LogPoll, Violation> {
        let view = LogView {
            configurations: Vec::from_iter(row.newest()),
            row: Some(row),
            ..LogView::default()
        };
        let replica = self.pick_replica(log, host, &view).filter(|_| !view.is_deleted());
        let stage = match replica {
            Some(replica) => PollStage::Barrier(self.submit(log, replica, LogRequest::ReadBarrier)?),
            None => PollStage::Done,
        };
        Ok(LogPoll {
            log,
            replica: replica.unwrap_or(host),
            stage,
            view,
        })
    }

    fn continue_log_poll(&mut self, poll: &mut LogPoll) -> CheckResult {
        let (PollStage::Barrier(request) | PollStage::VoteCheck(request)) = poll.stage else {
            return Ok(());
        };
        let Some(response) = self.logs[poll.log].take_response(request) else {
            return Ok(());
        };
        if let PollStage::VoteCheck(_) = std::mem::replace(&mut poll.stage, PollStage::Done) {
            poll.view.voting = response.voters();
            return Ok(());
        }
        let Some(own) = self.logs[poll.log].view(poll.replica) else {
            return Ok(());
        };
        // A replica that reaches no leader may be behind the catalogue.
        (poll.view.configurations).retain(|listed| listed.epoch() > own.newest().epoch());
        let known = own.status.configurations.entries().iter();
        (poll.view.configurations).splice(0..0, known.map(|(_, configuration)| configuration.clone()));
        (poll.view.goal, poll.view.home) = (own.goal.as_deref().cloned(), own.keyspaces.home.clone());
        poll.view.is_sealed = own.keyspaces.sealed;
        poll.view.leader = own.status.leader.map(|ballot| ballot.leader);
        if let LogResponse::Answered(Outcome::Read(slot)) = response {
            self.record_start_slot(poll, slot);
            poll.stage = PollStage::VoteCheck(self.submit(poll.log, poll.replica, LogRequest::PollVoters)?);
        }
        Ok(())
    }

    /// V5: a process dates its start by its first linearizable read in `default`.
    fn record_start_slot(&mut self, poll: &LogPoll, slot: Slot) {
        if poll.log == DEFAULT_LOG {
            self.machines[poll.replica.index()]
                .process
                .start_slot
                .get_or_insert(slot);
        }
    }
}
