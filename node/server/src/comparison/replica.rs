//! Steps the comparator of one replica, and stores and logs the result.

use std::sync::Arc;
use std::time::Duration;

use control::comparison::{ComparisonAction, ComparisonStatus, ComparisonView, RepairBlocker, Standing};
use engine::comparison::LogComparison;
use engine::requests::{RequestError, RequestHandle};
use status::{NodeStatus, Role};
use storage::Store;
use storage::machine::LogCommand;
use tokio::task::spawn_blocking;
use tracing::{debug, error, info, warn};

use crate::directory::AdminState;

/// This node's replica of a log, during one round.
pub(super) struct LocalReplica {
    keyspace: String,
    pub(super) status: Arc<NodeStatus>,
    pub(super) comparison: Arc<LogComparison>,
    requests: RequestHandle,
    request_timeout: Duration,
    ready_lag: u64,
}

impl LocalReplica {
    /// Returns `None` unless this node knows that it is a member of the log.
    pub(super) fn new(keyspace: String, log: &AdminState) -> Option<LocalReplica> {
        let status = log.requests.status();
        (status.member(status.node).is_some() && !status.is_excluded()).then(|| LocalReplica {
            keyspace,
            status,
            comparison: log.comparison.clone(),
            requests: log.requests.clone(),
            request_timeout: log.request_timeout,
            ready_lag: log.ready_lag,
        })
    }

    /// Returns what to do, and whether the result of the comparison has changed.
    pub(super) async fn step(&self, now: Duration) -> (Option<ComparisonAction>, bool) {
        let view = ComparisonView {
            disk_blocker: self.find_disk_blocker().await,
            ..self.view(now)
        };
        let (before, action, after, record) = {
            let mut comparator = self.comparison.comparator();
            (
                comparator.status(),
                comparator.step(&view),
                comparator.status(),
                comparator.record().clone(),
            )
        };
        let has_changed =
            (before.standing, &before.differing, before.blocker) != (after.standing, &after.differing, after.blocker);
        if has_changed {
            self.log_change(&after);
        }
        if !self.comparison.file.contains(&record) {
            let comparison = self.comparison.clone();
            if let Ok(Err(error)) = spawn_blocking(move || comparison.save()).await {
                warn!(keyspace = self.keyspace, %error, "failed to store the result of the comparison, will retry");
                return (None, has_changed);
            }
        }
        (action, has_changed)
    }

    /// Requests a hash unless another replica has done so meanwhile, and waits for this node's result.
    pub(super) async fn hash_if_due(self, now: Duration) {
        if !self.comparison.comparator().claim_hash(&self.view(now)) {
            return;
        }
        match self
            .requests
            .propose(LogCommand::Hash.encode(), self.request_timeout)
            .await
        {
            Ok(_) => self.comparison.wait_for_hash().await,
            Err(error) => debug!(keyspace = self.keyspace, %error, "failed to request a hash of the rows, will retry"),
        }
    }

    fn view(&self, now: Duration) -> ComparisonView {
        let status = self.requests.status();
        let peers = status.members.iter().filter(|member| member.node != status.node);
        ComparisonView {
            now,
            unix_seconds: base::clock::unix_time().as_secs(),
            peers: peers.clone().map(|member| member.node).collect(),
            learners: peers.filter(|member| !member.voter).map(|member| member.node).collect(),
            is_leader: status.role == Role::Leader,
            can_propose: status.can_commit()
                && status.disk.enough
                && !status.state_incomplete
                && status.lag() <= self.ready_lag,
            trimmed: status.trimmed,
            disk_blocker: None,
        }
    }

    async fn find_disk_blocker(&self) -> Option<RepairBlocker> {
        if self.comparison.is_repair_requested() || self.comparison.comparator().standing() != Standing::Outvoted {
            return None;
        }
        let (dir, disk) = (self.comparison.file.dir().to_owned(), self.status.disk);
        if !matches!(
            spawn_blocking(move || Store::has_diverged_state(&dir)).await,
            Ok(Ok(false))
        ) {
            return Some(RepairBlocker::EvidenceExists);
        }
        let lacks_space = disk.free_bytes.saturating_sub(disk.reserve_bytes) < self.status.store_live_bytes;
        (disk.total_bytes > 0 && lacks_space).then_some(RepairBlocker::NoSpace)
    }

    fn log_change(&self, status: &ComparisonStatus) {
        if status.differing.is_empty() {
            info!(keyspace = self.keyspace, "replicas no longer differ");
            return;
        }
        error!(
            keyspace = self.keyspace,
            standing = ?status.standing,
            peers = ?Vec::from_iter(status.differing.iter().map(|peer| peer.0)),
            slot = status.mismatch_slot,
            agreed_slot = status.agreed_slot,
            blocker = status.blocker.map(tracing::field::display),
            "replicas have diverged"
        );
    }
}

/// Makes all replicas hash their rows, unless they are doing so. Returns a slot that this hash reaches, and no earlier
/// one does.
pub(crate) async fn request_hash(log: &AdminState) -> Result<u64, RequestError> {
    let before = log.comparison.comparator().status();
    if let Some(slot) = before.hashing_slot {
        return Ok(slot);
    }
    let earliest = log.state.applied().0.max(before.hashed_slot) + 1;
    log.requests
        .propose(LogCommand::Hash.encode(), log.request_timeout)
        .await?;
    let after = log.comparison.comparator().status();
    Ok(after.hashing_slot.unwrap_or(after.hashed_slot).max(earliest))
}
