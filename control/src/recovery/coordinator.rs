//! The rounds of one attempt to recover. A round begins only when every survivor has completed the previous one.
//!
//! | round | each survivor | after a failure |
//! |---|---|---|
//! | survey | probes the lost nodes (R18), and reports | nothing has changed |
//! | seal | stops the broken logs, and reports again (R13) | the logs run again |
//! | fence | stores the record, and disconnects the lost nodes (R14) | another attempt is needed |
//! | install | writes the planned entries, once all leases have expired (R16) | another attempt is needed (R15) |
//! | release | restarts the logs (R16) | the other survivors learn of the release from their peers |
//!
//! # The executor's contract
//!
//! It calls [`Coordinator::advance`] until the result is [`Step::Done`]. It sends each request at most once. If a request
//! or `advance` fails, it sends [`Request::Unseal`] to the survivors, and drops the coordinator. Before each
//! step it evaluates [`Coordinator::take_space_check`], whose error also ends the attempt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::error::RecoveryError;
use super::installation::Installation;
use super::record::{KeyspaceVerdict, RecoveryPhase, RecoveryRecord, RecoveryRisk};
use super::report::NodeReport;
use super::space::SpaceCheck;
use super::survey::{KeyspaceOutcome, Survey};
use crate::mutant::{ControlMutant, mutated};

/// What an administrator has asked for.
#[derive(Clone, Debug)]
pub struct RecoveryOrder {
    /// The ID of the log of `default`.
    pub cluster_id: u64,
    /// A random number other than 0, which identifies the attempt.
    pub attempt: u64,
    /// The nodes that are lost.
    pub lost: BTreeSet<NodeId>,
    /// All other members.
    pub survivors: BTreeSet<NodeId>,
    /// The accepted risks.
    pub accept: Vec<RecoveryRisk>,
    /// Whether to stop after the survey.
    pub is_dry_run: bool,
}

/// A request to a survivor. Nodes of different builds exchange it as JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Probe these lost nodes, and report.
    Survey(BTreeSet<NodeId>),
    /// [`Participant::seal`](super::Participant::seal) for this attempt and these logs, and report once they have stopped.
    Seal(u64, BTreeSet<u64>),
    /// [`Participant::unseal`](super::Participant::unseal).
    Unseal(u64),
    /// [`Participant::fence`](super::Participant::fence).
    Fence(Box<RecoveryRecord>),
    /// Write to the journals of these logs for this attempt.
    Install(u64, BTreeMap<u64, Installation>),
    /// [`Participant::advance`](super::Participant::advance).
    Advance(u64, RecoveryPhase),
}

/// What the executor must do next.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Send these requests, and wait for all responses.
    Send(BTreeMap<NodeId, Request>),
    /// Let this time pass.
    Wait(Duration),
    /// The attempt has ended.
    Done(Box<RecoveryOutcome>),
}

/// What an attempt has done, or would do.
#[derive(Clone, Debug, PartialEq)]
pub struct RecoveryOutcome {
    /// All keyspaces, starting with `default`.
    pub keyspaces: Vec<KeyspaceOutcome>,
    /// Whether any of them needs the attempt. Otherwise it fences no node.
    pub is_needed: bool,
    /// The risks that it takes.
    pub risks: Vec<RecoveryRisk>,
    /// Its record if it is needed, and otherwise that of an earlier recovery whose nodes have not rejoined.
    pub record: Option<RecoveryRecord>,
}

impl RecoveryOutcome {
    /// Returns whether a keyspace without a surviving replica resumes when its nodes return, because no recovery has
    /// fenced them.
    #[must_use]
    pub fn resumes(&self, keyspace: &KeyspaceOutcome) -> bool {
        let recorded = self.record.as_ref().and_then(|record| record.logs.get(&keyspace.log));
        keyspace.verdict == KeyspaceVerdict::NoReplica && recorded.is_none_or(|log| log.verdict != keyspace.verdict)
    }
}

#[derive(Clone, Debug)]
enum Stage {
    Start,
    Surveying,
    Sealing {
        logs: BTreeSet<u64>,
        /// The recovery that the survey has found.
        predecessor: Option<u64>,
    },
    Executing(VecDeque<Step>),
}

/// Decides the requests of one attempt.
#[derive(Clone, Debug)]
pub struct Coordinator {
    order: RecoveryOrder,
    stage: Stage,
    space_check: Option<SpaceCheck>,
}

impl Coordinator {
    /// Creates the coordinator of a new attempt.
    #[must_use]
    pub fn new(order: RecoveryOrder) -> Coordinator {
        Coordinator {
            order,
            stage: Stage::Start,
            space_check: None,
        }
    }

    /// Returns the check that must pass before the last step is executed, if that has followed a survey.
    pub fn take_space_check(&mut self) -> Option<SpaceCheck> {
        self.space_check.take()
    }

    /// Returns the next step. `reports` are the responses to the previous one, if it has asked for any.
    ///
    /// # Errors
    /// Returns the reason why the attempt must end. No survivor has stored anything for it then.
    ///
    /// # Panics
    /// Panics after [`Step::Done`].
    pub fn advance(&mut self, reports: &BTreeMap<NodeId, NodeReport>) -> Result<Step, RecoveryError> {
        let RecoveryOrder {
            cluster_id,
            attempt,
            ref lost,
            is_dry_run,
            ..
        } = self.order;

        let (stage, step) = match std::mem::replace(&mut self.stage, Stage::Start) {
            Stage::Start => (Stage::Surveying, self.to_all(&Request::Survey(lost.clone()))),
            Stage::Surveying => {
                let survey = Survey::new(cluster_id, reports, lost)?;
                // R16: a survivor that has missed the release still keeps its logs sealed, so they would look broken.
                if !is_dry_run && let Some(earlier) = survey.unreleased() {
                    return Ok(self.to_all(&Request::Advance(earlier, RecoveryPhase::Finished)));
                }

                let logs = survey.broken_logs();
                let predecessor = survey.latest.map(RecoveryRecord::id);
                let outcome = self.plan(&survey, &logs)?;
                self.space_check = if outcome.is_needed {
                    Some(SpaceCheck::new(reports, &outcome.keyspaces))
                } else {
                    None
                };

                if is_dry_run || !outcome.is_needed {
                    (Stage::Executing(VecDeque::new()), Step::Done(outcome.into()))
                } else {
                    let step = self.to_all(&Request::Seal(attempt, logs.clone()));
                    (Stage::Sealing { logs, predecessor }, step)
                }
            }
            Stage::Sealing { mut logs, predecessor } => {
                // R13: only reports from after the seal count, because a replica may have voted since the survey.
                let survey = Survey::new(cluster_id, reports, lost)?;
                if survey.latest.map(RecoveryRecord::id) != predecessor {
                    return Err(RecoveryError::Concurrent);
                }

                // Running replicas report at different times, so one may have looked outdated (R19).
                logs.retain(|log| survey.cannot_restart(*log));
                let lease = survey.summaries().map(|replica| replica.lease).max();
                let outcome = self.plan(&survey, &logs)?;
                self.stage = Stage::Executing(self.steps(outcome, lease.unwrap_or_default()));
                return self.advance(reports);
            }
            Stage::Executing(mut steps) => {
                let step = steps.pop_front().expect("the attempt has ended");
                (Stage::Executing(steps), step)
            }
        };

        self.stage = stage;
        Ok(step)
    }

    fn plan(&self, survey: &Survey, broken: &BTreeSet<u64>) -> Result<RecoveryOutcome, RecoveryError> {
        let keyspaces = survey.plan(self.order.attempt, broken)?;

        // R15: an unfinished attempt keeps its logs sealed until another one finishes.
        let is_unfinished = survey
            .latest
            .is_some_and(|latest| latest.phase == RecoveryPhase::Installing);
        let has_work = |log: &KeyspaceOutcome| !log.installations.is_empty() || log.demoting_leader.is_some();
        let is_needed = is_unfinished || keyspaces.iter().any(has_work);

        let mut risks = BTreeSet::new();
        if is_needed {
            risks.extend(keyspaces.iter().filter_map(|log| log.verdict.risk()));
        }
        let risks = Vec::from_iter(risks);

        if !self.order.is_dry_run && !risks.iter().all(|risk| self.order.accept.contains(risk)) {
            return Err(RecoveryError::UnacceptedRisks(risks));
        }

        let record = if is_needed {
            Some(survey.record(self.order.attempt, &keyspaces))
        } else {
            survey.open_record().cloned()
        };
        Ok(RecoveryOutcome {
            keyspaces,
            is_needed,
            risks,
            record,
        })
    }

    /// Returns the steps that follow the seal.
    fn steps(&self, outcome: RecoveryOutcome, lease: Duration) -> VecDeque<Step> {
        let attempt = self.order.attempt;
        let record = match &outcome.record {
            Some(record) if outcome.is_needed => record.clone(),
            _ => return [self.to_all(&Request::Unseal(attempt)), Step::Done(outcome.into())].into(),
        };
        assert!(
            record.id() == attempt && record.phase == RecoveryPhase::Installing,
            "R14: attempt {attempt} fences with the record of {} in phase {:?}",
            record.id(),
            record.phase
        );

        let mut writes = BTreeMap::<NodeId, BTreeMap<u64, Installation>>::new();
        for keyspace in &outcome.keyspaces {
            for (node, installation) in &keyspace.installations {
                writes
                    .entry(*node)
                    .or_default()
                    .insert(keyspace.log, installation.clone());
            }
        }
        if mutated(ControlMutant::RecoveryReleasesEarly) {
            writes = writes.pop_first().into_iter().collect();
        }

        // R16: a lost leader may serve reads until the leases that the survivors have granted expire, and would miss
        // new writes. The margin covers the drift of the coordinator's clock.
        let wait = if mutated(ControlMutant::RecoveryIgnoresLeases) {
            Duration::ZERO
        } else {
            lease + lease / 4
        };

        // R14: one survivor at a time, so that two attempts cannot each store their record on some of them.
        let fence = |node: &NodeId| Step::Send([(*node, Request::Fence(record.clone().into()))].into());
        let mut steps = VecDeque::from_iter(self.order.survivors.iter().map(fence));

        let installs = writes
            .into_iter()
            .map(|(node, logs)| (node, Request::Install(attempt, logs)));
        steps.extend([
            Step::Wait(wait),
            Step::Send(installs.collect()),
            self.to_all(&Request::Advance(attempt, RecoveryPhase::Finished)),
            Step::Done(outcome.into()),
        ]);
        steps
    }

    fn to_all(&self, request: &Request) -> Step {
        let survivors = self.order.survivors.iter();
        Step::Send(survivors.map(|node| (*node, request.clone())).collect())
    }
}
