//! The ordinary changes and checks that a replica makes in its logs after a recovery, and in a rejoin.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use admin_api::reconfigure::{ChangeRequest, ChangeResponse};
use control::assessment::Risk;
use control::recovery::{RecoveryRecord, RejoinProgress, RejoinView, SupersededError, demote_lost};
use control::system_chooser::MemberFitError;
use engine::requests::RequestError;
use paxos::{RejectionReason, RiskWaivers};
use quorum::NodeId;
use settings::keyspace::DEFAULT;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{ExecutionError, RecoveryService};
use crate::admin::reconfigure;
use crate::cluster_logs::LEADER_TIMEOUT;
use crate::directory::AdminState;

/// How long one call works on its keyspaces. It is well below the timeout of a call.
const WORK_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl RecoveryService {
    /// Waits until these keyspaces commit, and returns the error of each one that does not.
    pub(super) async fn confirm_all(self: &Arc<Self>, keyspaces: BTreeMap<String, bool>) -> BTreeMap<String, String> {
        let (mut checks, deadline) = (JoinSet::new(), Instant::now() + WORK_TIMEOUT);
        for (name, demotes) in keyspaces {
            let service = self.clone();
            checks.spawn(async move {
                loop {
                    let error = service.confirm(&name, demotes).await.err()?;
                    if Instant::now() > deadline {
                        return Some((name, error.to_string()));
                    }
                    sleep(RETRY_DELAY).await;
                }
            });
        }
        checks.join_all().await.into_iter().flatten().collect()
    }

    async fn confirm(&self, name: &str, demotes: bool) -> Result<(), ExecutionError> {
        let requests = &self.admin_state(name)?.requests;
        requests.read_barrier(LEADER_TIMEOUT).await?;
        let status = requests.status();
        if let Some(record) = demotes.then(|| self.state.record()).flatten() {
            let present = status.active_configurations().pop().ok_or(ExecutionError::Starting)?;
            if let Some(next) = demote_lost(&present, &record.survivors).map_err(MemberFitError::from)? {
                let waivers = RiskWaivers::required_by(&next);
                requests.reconfigure_unlocked(next, waivers, LEADER_TIMEOUT).await?;
                return Err(ExecutionError::Changing);
            }
        }
        if status.is_changing() {
            return Err(ExecutionError::Changing);
        }
        if !status.can_commit() && !status.commits_only_deletions() {
            return Err(RequestError::Refused(RejectionReason::NoQuorum).into());
        }
        Ok(())
    }

    /// Takes the next step of a rejoin in each of these logs, and returns what the unfinished ones wait for.
    pub(super) async fn restore_all(
        self: Arc<Self>,
        logs: Vec<u64>,
        returned: BTreeSet<NodeId>,
    ) -> Result<BTreeMap<String, String>, ExecutionError> {
        let (record, deadline) = (
            self.state.record().ok_or(SupersededError)?,
            Instant::now() + WORK_TIMEOUT,
        );
        let (mut pending, mut progress) = (BTreeMap::new(), RejoinProgress::default());
        for (log, before) in logs.iter().filter_map(|log| record.logs.get_key_value(log)) {
            let result = match Instant::now() < deadline {
                true => self.restore_log(&record, *log, &returned, &mut progress).await,
                false => Err(ExecutionError::Changing),
            };
            pending.extend(
                result
                    .err()
                    .map(|error| (before.keyspace.name.clone(), error.to_string())),
            );
        }
        self.add_progress(record.id(), &progress).await?;
        Ok(pending)
    }

    async fn restore_log(
        &self,
        record: &RecoveryRecord,
        id: u64,
        returned: &BTreeSet<NodeId>,
        progress: &mut RejoinProgress,
    ) -> Result<(), ExecutionError> {
        let (log, cluster) = (self.admin_state(&record.logs[&id].keyspace.name)?, self.cluster()?);
        let status = log.requests.status();
        let is_current = !status.is_changing() && cluster.epoch().0 >= record.progress.cluster_epoch;
        let present = status.active_configurations().pop().filter(|_| is_current);
        let present = present.ok_or(ExecutionError::Changing)?;
        let keyspaces = self.logs.poll_keyspaces(|_| id == record.cluster_id).await;
        let step = record.plan_rejoin(&RejoinView {
            log: id,
            present: &present,
            cluster: &cluster,
            home: &log.state.keyspaces().ok_or(ExecutionError::Starting)?.home,
            keyspaces: &keyspaces.map_err(|_incomplete| ExecutionError::Starting)?,
            chooser: &status.system_chooser(),
            returned,
        });
        let step = step.map_err(ExecutionError::NoPlace)?;
        if let Some(next) = &step.next {
            let request = ChangeRequest {
                configuration: next.proposal().clone(),
                // The log had these voters and this system before, so their fault tolerance was accepted. A keyspace
                // without a surviving replica cannot follow.
                accept: vec![Risk::OneDisk, Risk::KeyspaceStuck],
                end_goal: false,
                strict: Default::default(),
                dry_run: false,
            };
            if let ChangeResponse::Refused { reason, .. } | ChangeResponse::Unknown { reason } =
                reconfigure::execute(&log, request).await
            {
                return Err(ExecutionError::ChangeRefused(reason));
            }
        }
        progress.add(id, &step.progress);
        if id == record.cluster_id {
            progress.cluster_epoch = step.next.as_ref().unwrap_or(&present).epoch().0;
        }
        step.next.map_or(Ok(()), |_| Err(ExecutionError::Changing))
    }

    pub(super) fn admin_state(&self, keyspace: &str) -> Result<Arc<AdminState>, ExecutionError> {
        match keyspace {
            DEFAULT => Ok(self.default.clone()),
            other => Ok(self.logs.directory.open(other)?.admin_state),
        }
    }
}
