//! An assessment in the form that nodes send to clients.

use serde::{Deserialize, Serialize};

use super::finding::is_unsettled;
use super::{Assessment, Problem, Risk};

/// An [`Assessment`] as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssessmentReport {
    /// The findings. One that several keyspaces share is listed once.
    pub findings: Vec<FindingReport>,
    /// The warnings, grouped in the same way.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<WarningReport>,
    /// The keyspaces whose members would change as a result, grouped by the change.
    pub following: Vec<FollowingReport>,
}

/// A finding, with all keyspaces that have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingReport {
    /// The names of the keyspaces.
    pub keyspaces: Vec<String>,
    /// The description.
    pub reason: String,
    /// The risk that accepts the finding; `None` if it cannot be accepted.
    pub accept_risk: Option<Risk>,
    /// Whether waiting may resolve the finding.
    pub temporary: bool,
}

/// A warning, with all keyspaces that have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarningReport {
    /// The names of the keyspaces.
    pub keyspaces: Vec<String>,
    /// The description.
    pub reason: String,
    /// The name of the risk, if it has one.
    pub risk: Option<Risk>,
}

/// A change of members that keyspaces would make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowingReport {
    /// The names of the keyspaces.
    pub keyspaces: Vec<String>,
    /// The changes, such as `n3 leaves`.
    pub changes: Vec<String>,
}

impl Assessment {
    /// Returns the report for a change of the keyspace `log`.
    #[must_use]
    pub fn report(&self, log: &str) -> AssessmentReport {
        let mut report = AssessmentReport::default();
        for finding in &self.findings {
            let reason = match &finding.problem {
                Problem::Weakened(added) | Problem::WeakenedWhileDown(added) => added.description.clone(),
                _ => finding.to_string(),
            };
            let temporary = finding.is_temporary() || is_unsettled(&self.findings, &finding.log);

            match report.findings.iter_mut().find(|known| known.reason == reason) {
                Some(known) => {
                    known.keyspaces.push(finding.log.clone());
                    known.temporary &= temporary;
                }
                None => report.findings.push(FindingReport {
                    keyspaces: vec![finding.log.clone()],
                    reason,
                    accept_risk: finding.risk(),
                    temporary,
                }),
            }
        }

        for warning in &self.warnings {
            match report
                .warnings
                .iter_mut()
                .find(|known| known.reason == warning.description)
            {
                Some(known) => known.keyspaces.push(warning.log.clone()),
                None => report.warnings.push(WarningReport {
                    keyspaces: vec![warning.log.clone()],
                    reason: warning.description.clone(),
                    risk: warning.risk,
                }),
            }
        }

        for planned in self.planned.iter().filter(|planned| planned.log != log) {
            let mut changes = Vec::new();
            for (member, member_changes) in planned.after.member_changes(&planned.before) {
                changes.extend(member_changes.iter().map(|change| format!("{} {change}", member.name)));
            }

            match report.following.iter_mut().find(|known| known.changes == changes) {
                Some(known) => known.keyspaces.push(planned.log.clone()),
                None => report.following.push(FollowingReport {
                    keyspaces: vec![planned.log.clone()],
                    changes,
                }),
            }
        }

        report
    }
}
