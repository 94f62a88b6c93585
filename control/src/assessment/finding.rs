//! The result of an assessment.

use std::fmt;

use quorum::goal::{GoalError, Survive};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, ConfigurationError, NodeId, Phase, Voters};
use storage::machine::PermitRejection;

use super::{AddedRisk, Risk, Warning};
use crate::system_chooser::MemberFitError;

/// The number of findings that the message of a refusal spells out.
const MAX_DESCRIBED_FINDINGS: usize = 5;

/// What a change would do to the logs that it affects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Assessment {
    /// What the logs would lose.
    pub findings: Vec<Finding>,
    /// The weaknesses that remain, and that need not be accepted.
    pub warnings: Vec<Warning>,
    /// The configurations that leaders would adopt by themselves as a result of the change.
    pub planned: Vec<PlannedChange>,
}

/// The configuration that a log's leader would move to.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedChange {
    /// The name of the keyspace.
    pub log: String,
    /// The configuration without the change.
    pub before: Configuration,
    /// The configuration with the change.
    pub after: Configuration,
}

/// What one log would lose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The name of the keyspace.
    pub log: String,
    /// What it would lose.
    pub problem: Problem,
}

/// The content of a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// No leader has responded, so the effect is unknown.
    NoLeader,
    /// The leader of the changed log has not answered the vote check.
    VotesUnknown,
    /// M17: the leader of `default` has not confirmed the members of the cluster, which decide where a placement leads.
    MembersUnknown,
    /// The log may need a replaced or removed disk for a configuration that the view lacks.
    Unconfirmed,
    /// M14: the log is changing its members, and may need the running node with this name for that.
    Unsettled(String),
    /// The node still votes with the disk that is to be replaced.
    StillRunning(NodeId),
    /// V2: the log needs the node while others are unavailable.
    NeededNow(PermitRejection),
    /// The log is unavailable while the node is stopped, although all other voters run. Waiting does not help.
    StopsWithNode(Phase),
    /// The new configuration needs this member, which is behind, not voting or in maintenance.
    MemberNotReady(NodeId),
    /// The log would have no quorum until other members return.
    Unavailable(MissingQuorum),
    /// The log would have no quorum until links work again, such as that between the nodes with these names.
    LinkDown([String; 2]),
    /// The log would have no quorum, even with all remaining nodes up.
    QuorumLost(MissingQuorum),
    /// Too few disks would hold a deleted keyspace to undelete it.
    UndeleteLost(MissingQuorum),
    /// A deleted keyspace could be undeleted only if nodes that are down return with their disks.
    UndeleteUncertain(MissingQuorum),
    /// The log would tolerate fewer failures.
    Weakened(AddedRisk),
    /// M20: the log would tolerate fewer failures until the voters that are down return.
    WeakenedWhileDown(AddedRisk),
    /// The keyspace could not adopt the new members.
    CannotFollow(FollowError),
    /// The keyspace's leader would undo the change of this node.
    FollowsCluster(NodeId),
    /// S6: the change adds this node, which is outside the placement.
    OutsidePlacement(NodeId),
    /// The leader would undo the change for the log's goal.
    UndoneByGoal(Survive),
    /// The new configuration does not meet the log's goal.
    BreaksGoal(Survive),
    /// The members cannot meet the requested goal.
    ImpossibleGoal(GoalError),
}

/// A quorum that a log lacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no quorum of {phase} without {}", .unavailable.join(", "))]
pub struct MissingQuorum {
    /// The phase.
    pub phase: Phase,
    /// The names of the voters that do not count.
    pub unavailable: Vec<String>,
}

/// The reason why a keyspace's leader cannot adopt the members of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowError {
    /// No node that may lead the keyspace remains.
    NoPossibleLeader,
    /// No quorum system is found for the members.
    NoSystem(MemberFitError),
    /// R7: the loss of one such domain could lose writes, which nobody has accepted for this keyspace.
    UnacceptedRisk(FailureDomain),
    /// M13: an interrupted deletion has left the keyspace sealed.
    Sealed,
}

/// The findings that prevent a change. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The findings whose risks are not accepted, or cannot be.
    pub findings: Vec<Finding>,
}

impl Assessment {
    /// Decides whether the change may be made.
    ///
    /// # Errors
    /// Returns the findings that `accepted` does not cover.
    pub fn admit(&self, accepted: &[Risk]) -> Result<(), Refusal> {
        // M14 does not wait for a keyspace that the administrator gives up, but still for the others.
        let is_given_up = |log: &str| {
            let mut own = self.findings.iter().filter(|finding| finding.log == log);
            Risk::NoQuorum.is_accepted(accepted)
                && own.any(|finding| matches!(finding.risk(), Some(Risk::NoQuorum | Risk::KeyspaceStuck)))
        };
        let is_waived =
            |finding: &Finding| matches!(finding.problem, Problem::Unsettled(_)) && is_given_up(&finding.log);

        let open = (self.findings.iter()).filter(|finding| !finding.is_accepted(accepted) && !is_waived(finding));
        let findings: Vec<Finding> = open.cloned().collect();
        if findings.is_empty() {
            return Ok(());
        }
        Err(Refusal { findings })
    }

    /// Returns the risks that a client of etcd's member API accepts implicitly, because it cannot name any. It judges
    /// the fault tolerance of `log`, which it changes, by itself. It knows nothing about other logs.
    #[must_use]
    pub fn risks_judged_by_client(&self, log: &str) -> Vec<Risk> {
        let own = self.findings.iter().filter(|finding| finding.log == log);
        let risks = own.filter_map(|finding| match &finding.problem {
            Problem::Weakened(added) | Problem::WeakenedWhileDown(added) if !added.risk.has_waiver() => {
                Some(added.risk)
            }
            _ => None,
        });
        risks.collect()
    }

    pub(super) fn add(&mut self, log: &str, problem: Problem) {
        let log = log.to_owned();
        let finding = Finding { log, problem };
        // Several checks may name the same failed link.
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    pub(super) fn plan(&mut self, log: &str, before: &Configuration, after: &Configuration) {
        if !before.is_same(after) {
            self.planned.push(PlannedChange {
                log: log.to_owned(),
                before: before.clone(),
                after: after.clone(),
            });
        }
    }
}

impl MissingQuorum {
    /// Returns a quorum that `voters` lack to commit or to elect a leader.
    #[must_use]
    pub fn of(voters: &Voters) -> Option<MissingQuorum> {
        Some(MissingQuorum {
            phase: voters.missing_quorum()?,
            unavailable: voters.unavailable().iter().map(|member| member.name.clone()).collect(),
        })
    }

    /// Returns a quorum that `after` lacks, unless `before` is no better.
    pub(super) fn newly(before: &Voters, after: &Voters) -> Option<MissingQuorum> {
        // M2: a log that already lacks a quorum must not block its own repair. But one that cannot elect still commits
        // under its present leader (M10), so it has that to lose.
        let stops_commits = before.has_quorum(Phase::Two) && !after.has_quorum(Phase::Two);
        if stops_commits || before.missing_quorum().is_none() {
            MissingQuorum::of(after)
        } else {
            None
        }
    }
}

impl Finding {
    /// Returns the risk that accepts this finding; `None` if it cannot be accepted.
    #[must_use]
    pub fn risk(&self) -> Option<Risk> {
        match &self.problem {
            Problem::MemberNotReady(_)
            | Problem::Unavailable(_)
            | Problem::UndeleteUncertain(_)
            | Problem::LinkDown(_)
            | Problem::Unconfirmed
            | Problem::Unsettled(_)
            | Problem::VotesUnknown => Some(Risk::Behind),
            Problem::StopsWithNode(_) => Some(Risk::OneNodeStops),
            Problem::QuorumLost(_) | Problem::UndeleteLost(_) => Some(Risk::NoQuorum),
            Problem::Weakened(added) | Problem::WeakenedWhileDown(added) => Some(added.risk),
            Problem::CannotFollow(_) => Some(Risk::KeyspaceStuck),
            Problem::NoLeader
            | Problem::MembersUnknown
            | Problem::StillRunning(_)
            | Problem::NeededNow(_)
            | Problem::FollowsCluster(_)
            | Problem::OutsidePlacement(_)
            | Problem::UndoneByGoal(_)
            | Problem::BreaksGoal(_)
            | Problem::ImpossibleGoal(_) => None,
        }
    }

    /// Returns whether one of the `accepted` risks covers this finding.
    #[must_use]
    pub fn is_accepted(&self, accepted: &[Risk]) -> bool {
        // Whoever accepts that a deleted keyspace is lost also accepts that it may be.
        let is_given_up = matches!(self.problem, Problem::UndeleteUncertain(_)) && Risk::NoQuorum.is_accepted(accepted);
        is_given_up || self.risk().is_some_and(|risk| risk.is_accepted(accepted))
    }

    /// Returns whether the finding depends on which nodes run now, so that waiting may resolve it.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(
            self.problem,
            Problem::NoLeader
                | Problem::Unconfirmed
                | Problem::Unsettled(_)
                | Problem::VotesUnknown
                | Problem::MembersUnknown
                | Problem::StillRunning(_)
                | Problem::NeededNow(_)
                | Problem::MemberNotReady(_)
                | Problem::Unavailable(_)
                | Problem::UndeleteUncertain(_)
                | Problem::LinkDown(_)
                | Problem::WeakenedWhileDown(_)
        )
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = &self.log;
        let goal_conflict = |survive: &Survive, conflict: &str| {
            format!(
                "the quorum system is derived from the goal to survive a {survive}, and {conflict}. End the goal first \
                 (synod keyspace goal {log} --none), or with this change (\"end_goal\": true)"
            )
        };

        f.write_str(&match &self.problem {
            Problem::NoLeader => format!("no leader of {log} answers, so {log} may need it"),
            Problem::Unconfirmed => format!(
                "{log} may need the node's disk until it has a leader, has enough voters for an election, and has updated its members"
            ),
            Problem::Unsettled(name) => format!(
                "{log} is changing its members, and may need {name} for that. `synod status` shows which node it waits \
                 for. If that node cannot catch up, repair it, or demote it: synod member demote NODE"
            ),
            Problem::VotesUnknown => format!("the leader of {log} has not reported which members vote"),
            Problem::MembersUnknown => {
                format!("the leader of default does not respond, so it is unknown on which nodes {log} would be")
            }
            Problem::StillRunning(node) => format!("node {node} still votes in {log}"),
            Problem::NeededNow(rejection) => rejection.to_string(),
            Problem::StopsWithNode(phase) => format!("{log} has no quorum of {phase} while the node is stopped"),
            Problem::MemberNotReady(node) => {
                format!("{log} would need node {node}, which has not caught up with the leader, or does not vote")
            }
            Problem::Unavailable(missing) | Problem::UndeleteUncertain(missing) => format!("{log} has {missing}"),
            Problem::LinkDown([one, other]) => {
                format!("{log} would have no quorum, because the link between {one} and {other} is down")
            }
            Problem::QuorumLost(missing) => format!("{log} would stop, even with all other nodes up: it has {missing}"),
            Problem::UndeleteLost(missing) => format!(
                "the deleted keyspace {log} could not be undeleted any more: it has {missing}. Undelete it first \
                 (synod keyspace undelete {log}), or erase it (synod keyspace purge {log})"
            ),
            Problem::Weakened(added) | Problem::WeakenedWhileDown(added) => format!("in {log}, {}", added.description),
            Problem::CannotFollow(error) => format!("the keyspace {log} could not update its members: {}", error.describe(log)),
            Problem::FollowsCluster(node) => format!(
                "{log} has the members of the cluster, so this change of node {node} would be undone at once. Make the \
                 change without --keyspace, and all keyspaces follow. To restrict one to regions: \
                 synod keyspace place {log} --regions REGIONS"
            ),
            Problem::OutsidePlacement(node) => format!(
                "node {node} is outside the regions in which {log} is placed. To add the node's region: \
                 synod keyspace place {log} --regions REGIONS. \
                 If {log} still has the node's old region: synod member update {node} --keyspace {log} --region REGION"
            ),
            Problem::UndoneByGoal(survive) => goal_conflict(survive, "the leader would undo this change"),
            Problem::BreaksGoal(survive) => goal_conflict(survive, "this configuration does not meet it"),
            Problem::ImpossibleGoal(error) => format!("{log} cannot meet this goal: {error}"),
        })
    }
}

impl FollowError {
    /// Returns the reason, followed by a suggested fix.
    fn describe(&self, log: &str) -> String {
        match self {
            FollowError::Sealed => {
                format!("its deletion or undeletion was interrupted. First: synod keyspace undelete {log}")
            }
            FollowError::NoPossibleLeader => format!(
                "it would have no possible leader in its regions. Add another node there first, or move the keyspace \
                 (synod keyspace place {log} --regions REGIONS)"
            ),
            FollowError::NoSystem(MemberFitError::Goal { survive, cause }) => format!(
                "they could not meet its goal to survive a {survive}: {cause}. Add members, or change or end \
                 that goal first (synod keyspace goal {log} --none)"
            ),
            FollowError::NoSystem(MemberFitError::Weights { survive, cause }) => format!(
                "no weights for them survive the loss of a {survive}: {cause}. Choose another quorum system first \
                 (synod quorum apply --keyspace {log} --system majority)"
            ),
            FollowError::NoSystem(MemberFitError::Invalid(errors))
                if errors.as_slice().contains(&ConfigurationError::NoVoters) =>
            {
                format!(
                    "it would have no possible leader. Let one of its acceptors lead first \
                 (synod member role --keyspace {log} MEMBER voter)"
                )
            }
            FollowError::NoSystem(MemberFitError::Invalid(errors)) => format!(
                "its quorum system does not fit them: {errors}. Choose another one first \
                 (synod quorum apply --keyspace {log} --system majority)"
            ),
            FollowError::UnacceptedRisk(domain) => format!(
                "the loss of one {domain} could then lose acknowledged writes. Give it more nodes or larger quorums first, \
                 or accept that for this keyspace (synod keyspace place {log} --regions REGIONS --accept-risk {})",
                Risk::data_loss(*domain)
            ),
        }
    }
}

impl Refusal {
    /// Returns whether the leader of `log` is certain to reject the change for the same reasons, because they depend
    /// only on the two configurations (R7).
    #[must_use]
    pub fn is_checked_by_leader(&self, log: &str) -> bool {
        self.findings.iter().all(|finding| {
            finding.log == log && matches!(&finding.problem, Problem::Weakened(added) if added.is_checked_by_leader)
        })
    }

    /// Returns a member for which the changed log itself has to wait.
    #[must_use]
    pub fn unready_member(&self) -> Option<NodeId> {
        self.findings.iter().find_map(|finding| match finding.problem {
            Problem::MemberNotReady(node) => Some(node),
            _ => None,
        })
    }

    /// Returns the message, followed by the options with which `command` would accept the findings.
    #[must_use]
    pub fn with_advice(&self, command: &str) -> String {
        let risks: Vec<&str> = self.risks().into_iter().map(Risk::name).collect();
        if risks.is_empty() {
            return self.to_string();
        }

        format!(
            "{self}. To accept that, use {command} with --accept-risk {}",
            risks.join(" --accept-risk ")
        )
    }

    /// Returns whether the same request may succeed later.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        (self.findings.iter()).all(|finding| finding.is_temporary() || is_unsettled(&self.findings, &finding.log))
    }

    /// Returns whether all findings are those of keyspaces that are changing their members.
    #[must_use]
    pub fn awaits_keyspaces(&self) -> bool {
        self.findings
            .iter()
            .all(|finding| is_unsettled(&self.findings, &finding.log))
    }

    /// Returns the further risks with which the change would be admitted; none if a finding cannot be accepted.
    #[must_use]
    pub fn risks(&self) -> Vec<Risk> {
        let risks: Option<Vec<Risk>> = self.findings.iter().map(Finding::risk).collect();
        Risk::covering(risks.unwrap_or_default())
    }
}

/// M14: returns whether a keyspace is changing its members. All its findings are then temporary, because they describe
/// a configuration that it is about to leave.
pub(super) fn is_unsettled(findings: &[Finding], log: &str) -> bool {
    (findings.iter()).any(|finding| finding.log == log && matches!(finding.problem, Problem::Unsettled(_)))
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (described, rest) = self.findings.split_at(self.findings.len().min(MAX_DESCRIBED_FINDINGS));
        f.write_str(&Vec::from_iter(described.iter().map(Finding::to_string)).join("; "))?;

        let mut logs: Vec<&str> = rest.iter().map(|finding| finding.log.as_str()).collect();
        logs.dedup();
        if !logs.is_empty() {
            write!(f, "; also affected: {}", logs.join(", "))?;
        }
        Ok(())
    }
}

impl std::error::Error for Refusal {}
