//! Executes `synod recover --lost`.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use admin_api::recovery::{RecoverRequest, RecoverResponse, RecoveredKeyspace};
use base::random::random_u64;
use control::assessment::{Assessment, WarningReport};
use control::recovery::{
    Coordinator, KeyspaceOutcome, ProbeResponse, RecoveryError, RecoveryOrder, RecoveryOutcome, RecoveryPhase,
    RecoveryRecord, Request, Step, demote_lost,
};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeId, Phase, Voters};
use settings::keyspace::DEFAULT;
use storage::machine::{Command, Keyspace, KeyspaceChange};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::addresses::confirm_survivors;
use super::{ExecutionError, RecoveryService, select_nodes};
use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};
use crate::cluster_logs::LEADER_TIMEOUT;

/// How long a command waits for an earlier one on this node.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

impl RecoveryService {
    /// Makes one attempt. Cancelling it is safe, but leaves the recovery unfinished.
    pub(crate) async fn recover(self: Arc<Self>, request: RecoverRequest) -> Result<RecoverResponse, ExecutionError> {
        let _command = timeout(COMMAND_TIMEOUT, self.command.lock())
            .await
            .map_err(|_elapsed| ExecutionError::Busy)?;
        let (cluster, known) = (self.cluster()?, self.known_nodes()?);
        let mut lost = select_nodes(&known, &request.lost)?;
        lost.extend(self.find_removed_voters(&cluster, &known).await?);
        if lost.contains(&self.logs.me) {
            return Err(RecoveryError::LostNodeResponds(self.logs.default.status().name.clone()).into());
        }
        let order = RecoveryOrder {
            cluster_id: self.logs.cluster_id.0,
            attempt: random_u64().max(1),
            survivors: &BTreeSet::from_iter(cluster.members().iter().map(|member| member.node)) - &lost,
            lost,
            accept: request.accept,
            is_dry_run: request.dry_run,
        };
        let outcome = self.run_attempt(&order).await;
        if let (Err(error), false) = (&outcome, order.is_dry_run) {
            warn!(%error, "recovery failed");
            // A seal that this does not reach expires.
            for node in &order.survivors {
                tokio::spawn(self.call(*node, RecoveryCall::Step(Box::new(Request::Unseal(order.attempt)))));
            }
        }
        let (outcome, full_disks) = outcome?;
        let mut problems = BTreeMap::new();
        if !order.is_dry_run {
            (problems, ()) = tokio::join!(
                self.confirm_keyspaces(&outcome, &order.survivors),
                confirm_survivors(&self.state, &self.logs.caller, &cluster),
            );
            problems.extend(self.introduce_deleted(&outcome).await);
        }
        let record = outcome.record.as_ref();
        let is_unconfirmed = |own: RecoveryRecord| own.phase == RecoveryPhase::Finished && !own.is_confirmed();
        let keyspaces = outcome.keyspaces.iter().map(|keyspace| {
            let mut described = self.describe(keyspace, &order.survivors);
            described.problem = problems.remove(&described.name);
            described.resumes = outcome.resumes(keyspace);
            described
        });
        let lost = (cluster.members().iter()).filter(|member| order.lost.contains(&member.node));
        Ok(RecoverResponse {
            id: record
                .filter(|_| !(order.is_dry_run && outcome.is_needed))
                .map(|record| record.name()),
            changed: outcome.is_needed,
            unconfirmed: !order.is_dry_run && self.state.record().is_some_and(is_unconfirmed),
            not_fenced: lost
                .clone()
                .filter(|member| !record.is_some_and(|record| record.excludes(member.node, member.incarnation)))
                .map(|member| member.name.clone())
                .collect(),
            lost: lost.map(|member| member.name.clone()).collect(),
            full_disks: full_disks
                .iter()
                .filter_map(|node| Some(cluster.member(*node)?.name.clone()))
                .collect(),
            risks: outcome.risks.clone(),
            warnings: find_remaining_risks(&outcome, &order.survivors),
            keyspaces: keyspaces.collect(),
        })
    }

    /// R18: returns the nodes that have left the cluster and still vote in a keyspace. They cannot take part in a
    /// recovery, so they count as lost, and must not run.
    async fn find_removed_voters(
        self: &Arc<Self>,
        cluster: &Configuration,
        known: &[Member],
    ) -> Result<BTreeSet<NodeId>, ExecutionError> {
        let keyspaces = self.logs.state.keyspaces().unwrap_or_default();
        let rows = keyspaces.catalogue.values().filter(|row| row.deleted.is_none());
        let mut removed = BTreeSet::new();
        for listed in rows.filter_map(Keyspace::newest) {
            let voters = listed.members().iter().filter(|member| member.role.votes());
            removed.extend(
                voters
                    .map(|member| member.node)
                    .filter(|node| cluster.member(*node).is_none()),
            );
        }
        if removed.is_empty() {
            return Ok(removed);
        }
        let responses = self.probe(removed.clone()).await?;
        let runs = |member: &&Member| matches!(responses.get(&member.node), Some(ProbeResponse::Running(_)));
        match known.iter().find(runs) {
            Some(member) => Err(ExecutionError::RemovedVoterRuns(member.name.clone())),
            None => Ok(removed),
        }
    }

    /// Returns the outcome, and the survivors whose disks are then full.
    async fn run_attempt(
        self: &Arc<Self>,
        order: &RecoveryOrder,
    ) -> Result<(RecoveryOutcome, Vec<NodeId>), ExecutionError> {
        let (mut coordinator, mut reports, mut has_fenced) = (Coordinator::new(order.clone()), BTreeMap::new(), false);
        let mut full_disks = Vec::new();
        loop {
            let step = coordinator.advance(&std::mem::take(&mut reports))?;
            if let Some(check) = coordinator.take_space_check() {
                full_disks = self.check_space(&check).await?;
            }
            let requests = match step {
                Step::Done(outcome) => return Ok((*outcome, full_disks)),
                Step::Send(requests) => requests,
                Step::Wait(duration) => {
                    sleep(duration).await;
                    continue;
                }
            };
            has_fenced |= requests.values().any(|request| matches!(request, Request::Fence(_)));
            let calls = Vec::from_iter(
                requests
                    .into_iter()
                    .map(|(node, request)| (node, RecoveryCall::Step(Box::new(request)))),
            );
            for (node, reply) in self.call_each(calls).await {
                match reply {
                    Ok(RecoveryReply::Report(report)) => _ = reports.insert(node, *report),
                    Ok(RecoveryReply::Done) => {}
                    Ok(_) => return Err(ExecutionError::UnexpectedResponse),
                    Err(error) if has_fenced => return Err(ExecutionError::Interrupted(error.into())),
                    Err(error) => return Err(ExecutionError::NotStarted(error.into())),
                }
            }
        }
    }

    /// Has a replica of each keyspace wait until it commits. Returns the errors of those that do not.
    async fn confirm_keyspaces(
        self: &Arc<Self>,
        outcome: &RecoveryOutcome,
        survivors: &BTreeSet<NodeId>,
    ) -> BTreeMap<String, String> {
        let mut assigned = BTreeMap::<NodeId, BTreeMap<String, bool>>::new();
        for log in outcome.keyspaces.iter().filter(|log| self.deleted_row(log).is_none()) {
            let voter = surviving_voters(log.configuration.as_ref(), survivors)
                .next()
                .map(|member| member.node);
            if let Some(node) = log.demoting_leader.or(voter) {
                assigned
                    .entry(node)
                    .or_default()
                    .insert(log.keyspace.name.clone(), log.demoting_leader.is_some());
            }
        }
        let calls = Vec::from_iter(
            assigned
                .iter()
                .map(|(node, keyspaces)| (*node, RecoveryCall::Confirm(keyspaces.clone()))),
        );
        let mut problems = BTreeMap::new();
        for (node, reply) in self.call_each(calls).await {
            match reply {
                Ok(RecoveryReply::Pending(pending)) => problems.extend(pending),
                other => {
                    let reason = other.err().unwrap_or(ExecutionError::UnexpectedResponse).to_string();
                    problems.extend(assigned[&node].keys().map(|name| (name.clone(), reason.clone())));
                }
            }
        }
        problems
    }

    /// Records the new members of deleted keyspaces in the catalogue, because they have no leader that would.
    async fn introduce_deleted(&self, outcome: &RecoveryOutcome) -> BTreeMap<String, String> {
        let mut problems = BTreeMap::new();
        for log in &outcome.keyspaces {
            if let Some((row, next)) = self.deleted_row(log).zip(log.configuration.clone())
                && row.newest().is_none_or(|known| known.epoch() < next.epoch())
            {
                let command = Command::Keyspace(KeyspaceChange::introduce(row.number, next)).encode();
                if let Err(error) = self.logs.default.propose(command, LEADER_TIMEOUT).await {
                    problems.insert(row.name, error.to_string());
                }
            }
        }
        problems
    }

    fn describe(&self, log: &KeyspaceOutcome, survivors: &BTreeSet<NodeId>) -> RecoveredKeyspace {
        let configuration = final_configuration(log, survivors);
        let after = configuration.as_ref();
        let tolerated_failures = after.and_then(|after| {
            let voters = Voters::new(slice::from_ref(after), |node| survivors.contains(&node));
            Phase::BOTH
                .map(|phase| voters.slack(phase, FailureDomain::Node).ok().flatten())
                .into_iter()
                .min()?
        });
        RecoveredKeyspace {
            name: log.keyspace.name.clone(),
            verdict: log.overall_verdict,
            from_earlier_recovery: log.overall_verdict != log.verdict,
            resumes: false,
            deleted: self.deleted_row(log).is_some(),
            voters: surviving_voters(after, survivors)
                .map(|member| member.name.clone())
                .collect(),
            tolerated_failures,
            problem: None,
        }
    }

    /// Returns the catalogue's entry if the keyspace is deleted. It waits while the state of `default` is reopened.
    fn deleted_row(&self, log: &KeyspaceOutcome) -> Option<Keyspace> {
        let keyspaces = tokio::task::block_in_place(|| self.logs.state.reader(&|| true))
            .ok()?
            .keyspaces();
        let row = keyspaces.catalogue.get(&log.keyspace.name);
        row.filter(|row| row.id == log.log && row.deleted.is_some()).cloned()
    }
}

/// Returns the configuration that a keyspace has after the recovery, if a replica survives.
fn final_configuration(log: &KeyspaceOutcome, survivors: &BTreeSet<NodeId>) -> Option<Configuration> {
    let present = log.configuration.as_ref();
    let demoted = present
        .filter(|_| log.demoting_leader.is_some())
        .and_then(|present| demote_lost(present, survivors).ok()?);
    demoted.or_else(|| present.cloned())
}

/// M17: returns the risks that the recovery leaves. It does not change a keyspace in which lost nodes still vote.
fn find_remaining_risks(outcome: &RecoveryOutcome, survivors: &BTreeSet<NodeId>) -> Vec<WarningReport> {
    let is_lost_voter = |member: &Member| member.role.votes() && !survivors.contains(&member.node);
    let mut assessment = Assessment::default();
    for log in &outcome.keyspaces {
        if let Some(after) = final_configuration(log, survivors)
            && !after.members().iter().any(is_lost_voter)
        {
            assessment.warn_of_present_risks(&log.keyspace.name, &after);
        }
    }
    assessment.report(DEFAULT).warnings
}

fn surviving_voters<'c>(
    configuration: Option<&'c Configuration>,
    survivors: &BTreeSet<NodeId>,
) -> impl Iterator<Item = &'c quorum::Member> {
    let members = configuration.into_iter().flat_map(Configuration::members);
    members.filter(|member| member.role.votes() && survivors.contains(&member.node))
}
