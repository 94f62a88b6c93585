//! Evaluates the reports of all survivors: which logs need a recovery, and what each one loses.

use std::collections::{BTreeMap, BTreeSet};

use paxos::{DiskWatermark, MemberId};
use quorum::{Configuration, NodeId, Phase, Role};
use storage::machine::RecoveryCommand;

use super::changes::LogChanges;
use super::confirmation::Confirmations;
use super::error::RecoveryError;
use super::evidence::{DiskRecord, Lineage};
use super::installation::Installation;
use super::members::demote_lost;
use super::participant::Participant;
use super::plan::{Continuation, LogReplicas};
use super::progress::RejoinProgress;
use super::record::{KeyspaceLabel, KeyspaceVerdict, LogRecord, LostNode, RecoveryPhase, RecoveryRecord};
use super::report::{NodeReport, ReplicaSummary};
use crate::mutant::{ControlMutant, mutated};

/// What a recovery does with one keyspace.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyspaceOutcome {
    /// The ID of its log.
    pub log: u64,
    /// The keyspace.
    pub keyspace: KeyspaceLabel,
    /// What it loses in this attempt.
    pub verdict: KeyspaceVerdict,
    /// R15: what it has lost in all attempts since the last rejoin. The administrator may not have seen their results.
    pub overall_verdict: KeyspaceVerdict,
    /// Its configuration afterwards, if a replica survives.
    pub configuration: Option<Configuration>,
    /// Its leader, if that commits but could not be replaced. It must then make the change of
    /// [`demote_lost`].
    pub demoting_leader: Option<NodeId>,
    pub(super) installations: Vec<(NodeId, Installation)>,
    before: Option<Configuration>,
    defective: BTreeSet<NodeId>,
}

/// The reports of one round.
pub(super) struct Survey<'r> {
    cluster_id: u64,
    reports: &'r BTreeMap<NodeId, NodeReport>,
    /// The most advanced record that any survivor has.
    pub(super) latest: Option<&'r RecoveryRecord>,
    /// The newest configuration of `default`.
    cluster: Configuration,
}

impl<'r> Survey<'r> {
    /// Checks that the reports are those of all nodes but `lost`, and that they belong to one generation.
    pub(super) fn new(
        cluster_id: u64,
        reports: &'r BTreeMap<NodeId, NodeReport>,
        lost: &BTreeSet<NodeId>,
    ) -> Result<Survey<'r>, RecoveryError> {
        let disks = Vec::from_iter(reports.iter().map(|(node, report)| DiskRecord {
            node: *node,
            record: report.record.as_ref(),
            fenced_by: None,
        }));
        let lineage =
            Lineage::of(&disks).map_err(|mixed| RecoveryError::OtherGeneration(disks[mixed.excluded].node))?;
        let latest = lineage.latest();

        let default = reports.values().filter_map(|report| report.replicas.get(&cluster_id));
        let default = LogReplicas::new(cluster_id, lineage, default.collect()).ok_or(RecoveryError::NoDefault)?;
        let cluster = default.configurations.newest().clone();
        let name = |node: NodeId| match cluster.member(node) {
            Some(member) => format!("node {node} ({})", member.name),
            None => format!("node {node}"),
        };

        // R18: that node may have acknowledged writes since an earlier attempt.
        if let Some(node) = reports.values().find_map(|report| report.responding.first()) {
            return Err(match latest.map(|latest| latest.phase) {
                Some(RecoveryPhase::Installing) => RecoveryError::LostNodeReturned(name(*node)),
                _ => RecoveryError::LostNodeResponds(name(*node)),
            });
        }

        // R19: the survivors would be fenced too if they had reached a node of that recovery.
        let is_known =
            |id: &Option<u64>| latest.is_some_and(|latest| id.is_none_or(|id| latest.generation.contains(&id)));
        let mut fenced = reports.values().flat_map(|report| &report.fenced);
        if let Some((node, _)) = fenced.find(|(_, id)| !is_known(id)) {
            return Err(RecoveryError::SurvivorsExcluded(name(*node)));
        }

        // R18: a member that is neither a survivor nor named as lost was not probed, and may still serve clients.
        let mut members = cluster.members().iter().map(|member| member.node);
        if let Some(node) = members.find(|node| !reports.contains_key(node) && !lost.contains(node)) {
            return Err(RecoveryError::UnknownMember(name(node)));
        }

        Ok(Survey {
            cluster_id,
            reports,
            latest,
            cluster,
        })
    }

    /// Returns a recovery that has finished without every survivor having learned so.
    pub(super) fn unreleased(&self) -> Option<u64> {
        let latest = self.latest?;
        let mut records = self.reports.values().filter_map(|report| report.record.as_ref());
        let is_finished = latest.phase > RecoveryPhase::Installing;
        if is_finished && records.any(|record| record.phase == RecoveryPhase::Installing) {
            return Some(latest.id());
        }
        None
    }

    /// Returns the latest record while its lost nodes have neither rejoined nor been removed.
    pub(super) fn open_record(&self) -> Option<&'r RecoveryRecord> {
        self.latest.filter(|latest| {
            latest.phase == RecoveryPhase::Installing || !latest.awaited(self.cluster.members()).is_empty()
        })
    }

    /// Returns the logs that cannot commit, and those that an unfinished attempt may have written to (R15).
    pub(super) fn broken_logs(&self) -> BTreeSet<u64> {
        let is_broken = |log: &u64| {
            let has_leader = self
                .replicas(*log)
                .is_some_and(|replicas| replicas.working_leader().is_some());
            self.cannot_restart(*log) && (!has_leader || self.unfinished(*log).is_some())
        };
        self.keyspaces().into_keys().filter(is_broken).collect()
    }

    /// Returns whether a log has replicas that need a recovery once they have stopped.
    pub(super) fn cannot_restart(&self, log: u64) -> bool {
        let replicas = self.replicas(log);
        replicas.is_some_and(|replicas| self.unfinished(log).is_some() || !replicas.can_elect())
    }

    /// Plans the recovery of the `broken` logs, and returns the outcomes of all keyspaces, starting with `default`.
    pub(super) fn plan(&self, attempt: u64, broken: &BTreeSet<u64>) -> Result<Vec<KeyspaceOutcome>, RecoveryError> {
        let mut outcomes = Vec::new();
        for (log, keyspace) in self.keyspaces() {
            let replicas = self.replicas(log);
            let present = replicas
                .as_ref()
                .map(|replicas| replicas.configurations.newest().clone());
            let mut outcome = KeyspaceOutcome {
                log,
                keyspace,
                verdict: KeyspaceVerdict::Unaffected,
                overall_verdict: KeyspaceVerdict::Unaffected,
                configuration: present.clone(),
                demoting_leader: None,
                installations: Vec::new(),
                before: present,
                defective: BTreeSet::new(),
            };

            match replicas {
                None => outcome.verdict = KeyspaceVerdict::NoReplica,
                Some(replicas) if broken.contains(&log) => self.plan_log(attempt, &replicas, &mut outcome)?,
                Some(replicas) => {
                    // A leader that still commits can demote the lost nodes by an ordinary change, without a seal.
                    if let Some(leader) = replicas.working_leader()
                        && !replicas.have_quorum(Phase::One)
                    {
                        outcome.demoting_leader = Some(leader);
                    }
                }
            }
            assert!(
                outcome.installations.is_empty() || broken.contains(&log),
                "R13: the plan writes to log {log}, but only {broken:?} are sealed"
            );

            let earlier = match self.latest {
                Some(latest) if !mutated(ControlMutant::RecoveryHidesLoss) => latest.open_findings(log),
                _ => None,
            };
            outcome.overall_verdict = outcome.verdict.with_earlier(earlier);
            outcomes.push(outcome);
        }

        // The record takes the cluster's members from the first outcome.
        outcomes.sort_by_key(|outcome| (outcome.log != self.cluster_id, outcome.keyspace.name.clone()));
        let first = outcomes.first().map(|outcome| outcome.log);
        assert!(
            first == Some(self.cluster_id),
            "the outcomes begin with log {first:?}, and `default` is {}",
            self.cluster_id
        );
        Ok(outcomes)
    }

    fn plan_log(
        &self,
        attempt: u64,
        replicas: &LogReplicas,
        outcome: &mut KeyspaceOutcome,
    ) -> Result<(), RecoveryError> {
        let is_default = outcome.log == self.cluster_id;
        let number = outcome.keyspace.number;
        let kept = replicas
            .merge()
            .map_err(|_| RecoveryError::Contradiction(outcome.keyspace.name.clone()))?;

        // R15: the entries of an unfinished attempt look chosen, and hide what it could not prove.
        let verdict = match self.unfinished(outcome.log) {
            Some(earlier) if !mutated(ControlMutant::RecoveryForgetsLoss) => kept.verdict.with_earlier(Some(earlier)),
            _ => kept.verdict,
        };

        // H7: in `default` itself, `followed` is the ID of the archive's history.
        let others = self.summaries().filter(|replica| replica.keyspace.number != number);
        let referenced = others.map(|replica| match &replica.references {
            references if is_default => references.followed,
            references => references.epochs.get(&number).copied().unwrap_or_default(),
        });

        let replaceable = if is_default {
            BTreeSet::new()
        } else {
            self.reports.keys().copied().collect()
        };
        let continuation = Continuation {
            attempt,
            command: self.command(verdict, is_default),
            referenced_epoch: referenced.max().unwrap_or_default(),
            replaceable: &replaceable,
        };

        match replicas.plan(&kept, &continuation) {
            Ok((configuration, installations)) => {
                outcome.verdict = verdict;
                outcome.installations = installations;
                outcome.defective = kept.defective;
                outcome.configuration = Some(configuration);
                outcome.before = Some(kept.configurations.newest().clone());
            }
            Err(errors) if is_default => return Err(RecoveryError::InvalidMembers(errors)),
            // Only empty or replaced replicas remain, which must not prevent the recovery of other keyspaces.
            Err(_) => {
                outcome.verdict = KeyspaceVerdict::NoReplica;
                outcome.configuration = None;
            }
        }
        Ok(())
    }

    fn command(&self, verdict: KeyspaceVerdict, is_default: bool) -> RecoveryCommand {
        if verdict == KeyspaceVerdict::NoLoss || mutated(ControlMutant::RecoveryKeepsRevision) {
            return RecoveryCommand::NoLoss;
        }

        // R17: the catalogue may have lost a placement that a keyspace has adopted, and that keyspace rejects every
        // older version (S5).
        let mut adopted = Vec::new();
        if is_default {
            let placements = self
                .summaries()
                .filter_map(|replica| Some((replica.keyspace.number, replica.references.placement.clone()?)));
            adopted.extend(placements);
        }

        // The map keeps the last value of each key.
        adopted.sort_by_key(|(_, (version, _))| *version);
        RecoveryCommand::PossibleLoss {
            placements: adopted.into_iter().collect(),
        }
    }

    /// Returns the record of an attempt with these outcomes.
    pub(super) fn record(&self, attempt: u64, outcomes: &[KeyspaceOutcome]) -> RecoveryRecord {
        let cluster = outcomes.first().and_then(|default| default.configuration.as_ref());
        let members = cluster.unwrap_or(&self.cluster).members().iter();
        let lost = members
            .filter(|member| !self.reports.contains_key(&member.node))
            .map(|member| LostNode {
                node: member.node,
                incarnation: member.incarnation,
                name: member.name.clone(),
            });

        // A node whose rejoin is under way is a survivor, but has yet to get its role back.
        let rejoining = self
            .open_record()
            .into_iter()
            .flat_map(|record| record.lost.iter().filter(|lost| record.has_lost(lost.node)));
        let rejoining = rejoining.filter(|lost| self.reports.contains_key(&lost.node)).cloned();

        let is_lossy = |outcome: &KeyspaceOutcome| outcome.verdict.possible_loss_after().is_some();
        let lossy = self.latest.iter().flat_map(|latest| latest.lossy.iter().copied());
        let record = RecoveryRecord {
            lossy: lossy.chain(outcomes.iter().any(is_lossy).then_some(attempt)).collect(),
            cluster_id: self.cluster_id,
            generation: self
                .latest
                .iter()
                .flat_map(|latest| latest.generation.iter().copied())
                .chain([attempt])
                .collect(),
            phase: RecoveryPhase::Installing,
            survivors: self.reports.keys().copied().collect(),
            lost: lost.chain(rejoining).collect(),
            logs: self.log_records(outcomes),
            earlier_survivors: BTreeMap::from_iter(self.latest.iter().flat_map(|latest| {
                (latest.earlier_survivors.clone().into_iter()).chain([(latest.id(), latest.survivors.clone())])
            })),
            earlier_fenced: self
                .latest
                .map(RecoveryRecord::list_fenced_keyspaces)
                .unwrap_or_default(),
            sealed_watermarks: self.sealed_watermarks(attempt, outcomes),
            // Each survivor adds those that it knows when it stores the record.
            confirmations: Confirmations::default(),
            progress: RejoinProgress::default(),
        };

        assert!(
            record.descends_from(self.latest),
            "R14: generation {:?} does not continue {:?}",
            record.generation,
            self.latest.map(|latest| &latest.generation)
        );
        record
    }

    /// R14: returns the watermarks at which this attempt and the earlier ones have sealed `default`.
    fn sealed_watermarks(
        &self,
        attempt: u64,
        outcomes: &[KeyspaceOutcome],
    ) -> BTreeMap<u64, Vec<(MemberId, DiskWatermark)>> {
        let earlier = self.latest.map(|latest| latest.sealed_watermarks.clone());
        let mut watermarks = earlier.unwrap_or_default();

        // A replica that keeps running can still report a higher watermark to the lost nodes.
        if outcomes
            .first()
            .is_some_and(|default| !default.installations.is_empty())
        {
            let replicas = self
                .reports
                .values()
                .filter_map(|report| report.replicas.get(&self.cluster_id));
            watermarks.insert(
                attempt,
                replicas.map(|replica| (replica.member, replica.watermark())).collect(),
            );
        }
        watermarks
    }

    /// R21: returns what this attempt and the earlier ones have changed in each log.
    fn log_records(&self, outcomes: &[KeyspaceOutcome]) -> BTreeMap<u64, LogRecord> {
        // Each survivor may know another part of the rejoin's progress, so all of it is merged.
        let rejoined = self.latest.filter(|latest| latest.phase == RecoveryPhase::Rejoined);
        let mut earlier = Participant::new(self.open_record().or(rejoined).cloned());
        for record in self.reports.values().flat_map(|report| &report.record) {
            earlier.add_progress(record.id(), &record.progress);
        }

        // S4: a keyspace follows the roles in `default`, so the rejoin must undo those changes there too.
        let cluster = outcomes
            .first()
            .map(|default| self.changes(default))
            .unwrap_or_default();
        let record = |outcome: &KeyspaceOutcome| {
            let before = outcome.before.as_ref();
            let is_sealed = !outcome.installations.is_empty();
            let members = before.map_or(&[][..], Configuration::members);

            let mut changes = self.changes(outcome);
            for (nodes, role) in [(&cluster.demoted, Role::Learner), (&cluster.promoted, Role::Voter)] {
                for member in members.iter().filter(|member| nodes.contains_key(&member.node)) {
                    changes.assign(member.node, member.role, role);
                }
            }

            let appended = match &outcome.configuration {
                Some(next) if is_sealed => Some(next.epoch().0),
                _ => None,
            };

            let mut log = LogRecord {
                keyspace: outcome.keyspace.clone(),
                verdict: outcome.overall_verdict,
                is_sealed,
                system: before.map(|before| before.spec().to_string()).unwrap_or_default(),
                roles: members.iter().map(|member| (member.node, member.role)).collect(),
                defective: outcome.defective.clone(),
                changes: Some(changes),
                epoch: appended
                    .or_else(|| Some(self.latest?.logs.get(&outcome.log)?.epoch))
                    .unwrap_or_default(),
            };

            if let Some((earlier, before)) = earlier.record().zip(before) {
                earlier.carry_over(outcome.log, before, &mut log);
            }
            (outcome.log, log)
        };
        outcomes.iter().map(record).collect()
    }

    /// Returns what this attempt changes in one log.
    fn changes(&self, outcome: &KeyspaceOutcome) -> LogChanges {
        let before = outcome.before.as_ref();
        let after = match outcome.demoting_leader.and(before) {
            Some(before) => demote_lost(before, &self.reports.keys().copied().collect())
                .ok()
                .flatten(),
            None if outcome.installations.is_empty() => None,
            None => outcome.configuration.clone(),
        };

        let replicas = self
            .reports
            .values()
            .filter_map(|report| report.replicas.get(&outcome.log));
        let newest = replicas.max_by_key(|replica| replica.applied);
        let mut changes = LogChanges {
            replaces_system: after.is_some(),
            home: newest.and_then(|newest| newest.home.clone()),
            had_goal: newest.is_some_and(|newest| newest.has_goal),
            ..LogChanges::default()
        };

        for member in after.iter().flat_map(Configuration::members) {
            if let Some(known) = before.and_then(|before| before.member(member.node)) {
                changes.assign(member.node, known.role, member.role);
            }
        }
        changes
    }

    /// Returns the keyspaces of the newest catalogue, and those of which a survivor has a replica.
    fn keyspaces(&self) -> BTreeMap<u64, KeyspaceLabel> {
        let applied = |report: &&NodeReport| report.replicas.get(&self.cluster_id).map(|default| default.applied);
        let mut keyspaces = self
            .reports
            .values()
            .max_by_key(applied)
            .map(|newest| newest.catalogue.clone())
            .unwrap_or_default();

        let replicas = self.reports.values().flat_map(|report| &report.replicas);
        keyspaces.extend(replicas.map(|(log, replica)| (*log, replica.keyspace.clone())));
        keyspaces
    }

    fn unfinished(&self, log: u64) -> Option<&LogRecord> {
        self.latest?.unfinished(log)
    }

    fn replicas(&self, log: u64) -> Option<LogReplicas<'r>> {
        let replicas = self.reports.values().filter_map(|report| report.replicas.get(&log));
        LogReplicas::new(log, Lineage::Current(self.latest), replicas.collect())
    }

    pub(super) fn summaries(&self) -> impl Iterator<Item = &'r ReplicaSummary> {
        self.reports.values().flat_map(|report| report.replicas.values())
    }
}
