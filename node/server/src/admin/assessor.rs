//! Collects what the assessment of an administrator's change needs, and runs it.

use std::collections::BTreeSet;
use std::time::Duration;

use control::assessment::{Assessment, Change, Reconfiguration, Removal, assess, may_affect};
use control::view::{ClusterView, DEFAULT_KEYSPACE, LogView};
use engine::requests::{AssessmentFuture, ChangeAssessor, LockFuture, ReleaseFuture, RequestError};
use paxos::{ChangeRejection, RejectionReason};
use quorum::{Configuration, Member, NodeId};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use transport::PeerAddress;

use super::{change_lock, release};
use crate::cluster_logs::{ClusterLogs, ViewError};

/// How long a member has to respond at its peer address. It leaves time for the change within etcdctl's timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The assessor of all logs of this node.
pub(crate) struct ClusterAssessor(pub(crate) ClusterLogs);

impl ChangeAssessor for ClusterAssessor {
    fn has_state(&self) -> bool {
        self.0.state.keyspaces().is_some()
    }

    fn lock(&self, log: String) -> LockFuture<'_> {
        Box::pin(async move { change_lock::acquire(&self.0, &log).await })
    }

    fn assess(&self, change: Change) -> AssessmentFuture<'_> {
        Box::pin(self.poll_and_assess(change))
    }

    fn wait_for_release(&self, removal: Removal) -> ReleaseFuture<'_> {
        Box::pin(release::wait_for_release(&self.0, removal))
    }
}

impl ClusterAssessor {
    async fn poll_and_assess(&self, mut change: Change) -> Result<Assessment, RequestError> {
        let view = match &mut change {
            Change::Reconfigure(change) if change.log == DEFAULT_KEYSPACE => self.poll_for_members(change).await,
            Change::Reconfigure(Reconfiguration { log, .. })
            | Change::Place { log, .. }
            | Change::SetGoal { log, .. } => self.0.view_of(|row| row.name == *log).await,
            Change::Stop(_) | Change::ReplaceDisk(_) | Change::Promote { .. } => self.0.view().await,
        };
        let view = view.map_err(|_| RequestError::StateIncomplete)?;
        // R2: the change can take effect only after the configuration with which it is compared here.
        if let Change::Reconfigure(change) = &change
            && let Some(newest) = view
                .log(&change.log)
                .and_then(LogView::newest)
                .map(Configuration::epoch)
            && newest.0 + 1 != change.next.epoch().0
        {
            return Err(RequestError::Refused(RejectionReason::Change(ChangeRejection::Epoch {
                newest,
            })));
        }
        // Deriving the quorum systems of many keyspaces takes too long for the runtime's threads.
        let assessment = spawn_blocking(move || assess(&view, &change)).await;
        assessment.map_err(|_| RequestError::Stopping)
    }

    /// Returns the view for a change of `default`, and records in the change which addresses do not work.
    async fn poll_for_members(&self, change: &mut Reconfiguration) -> Result<ClusterView, ViewError> {
        let present = self.0.default.status().active_configurations().pop().ok_or(ViewError)?;
        let is_predecessor = present.epoch().0 + 1 == change.next.epoch().0;
        let links = self.0.failed_links();
        let (view, unreachable) = tokio::join!(
            self.0
                .view_of(|row| !is_predecessor || may_affect(row, &present, &change.next, &links)),
            self.find_unreachable(&present, &change.next)
        );
        change.unreachable = unreachable;
        let mut view = view?;
        // The log has just served a read, so it has a leader. Its vote check may still have timed out.
        view.default.voting.get_or_insert_with(|| {
            let (status, nodes) = (
                self.0.default.status(),
                present.members().iter().map(|member| member.node),
            );
            nodes.filter(|node| status.votes(*node)).collect()
        });
        Ok(view)
    }

    /// If a member moves to another address with its disk, returns the members that do not respond at their addresses
    /// in `next`. The others are called too, because a connection can outlast an earlier change of an address.
    async fn find_unreachable(&self, present: &Configuration, next: &Configuration) -> BTreeSet<NodeId> {
        let stays = |member: &&Member| present.index_of(member.node, member.incarnation).is_some();
        let moves = |member: &&Member| {
            stays(member)
                && present
                    .member(member.node)
                    .is_some_and(|known| known.address != member.address)
        };
        if !next.members().iter().any(|member| moves(&member)) {
            return BTreeSet::new();
        }
        let mut peers = self.0.caller.peers(next.members().iter().filter(stays));
        peers.extend(next.member(self.0.me).map(|member| PeerAddress {
            node: member.node,
            address: member.address.clone(),
        }));
        self.0.caller.wait_for_first_lookups(&peers).await;
        let tests = peers.into_iter().map(|peer| {
            let caller = self.0.caller.clone();
            async move { (timeout(PROBE_TIMEOUT, caller.test_address(&peer)).await != Ok(true)).then_some(peer.node) }
        });
        let unreachable = JoinSet::from_iter(tests).join_all().await;
        unreachable.into_iter().flatten().collect()
    }
}
