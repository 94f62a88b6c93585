//! The state of a recovery from a lost quorum, and the command that comes next.

use std::time::Duration;

use base::shell::option;
use control::recovery::{RecoveryPhase, RecoveryRecord};
use control::verdict::{Reason, Verdict};
use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::{ConnectionErrorStatus, NodeStatus, RejectionStatus};

/// The start of the advice in an outage. Commands recognise it, also from other releases, so it must not change.
const OUTAGE_ADVICE: &str = "If the nodes that are down will not return soon, see what a recovery would lose";

/// A part of the warning about a lost node that is not fenced. Commands recognise it too.
const SPLIT_BRAIN: &str = "(split brain)";

/// How long a lost node may run in another generation without that warning. It needs a moment to learn of the recovery.
const FENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the warning that `peer` runs a finished recovery, which does not apply to this node.
#[must_use]
pub fn describe_foreign_recovery(recovery: &str, peer: NodeId, address: &str) -> String {
    format!(
        "WARNING: node {peer} at {address} runs recovery {recovery}, which this side has not continued {SPLIT_BRAIN}. \
         If it is an exercise or was abandoned, stop its nodes. Otherwise see \
         docs/reference/behaviour/recovery.md#split-brain"
    )
}

/// Returns the warning that `peer` belongs to another cluster with this one's name and CA.
#[must_use]
pub fn describe_namesake(peer: NodeId, address: &str) -> String {
    format!(
        "WARNING: node {peer} at {address} belongs to another cluster with the same name, and one of the two takes the \
         other's node for its member {SPLIT_BRAIN}. See \
         docs/reference/behaviour/installation.md#two-clusters-with-one-name"
    )
}

/// Returns whether a verdict's advice is a warning that both sides of a recovery run, or two clusters with one name.
#[must_use]
pub fn warns_of_split_brain(advice: &str) -> bool {
    advice.contains(SPLIT_BRAIN)
}

/// Returns whether a verdict's advice mentions the start of a recovery.
#[must_use]
pub fn suggests_recovery(advice: &str) -> bool {
    advice.contains(OUTAGE_ADVICE)
}

/// Corrects `advice` to begin a recovery, if some of the nodes that count as `down` are `running`.
#[must_use]
pub fn put_repair_first(advice: &str, down: &[String], running: &[&str]) -> String {
    let Some(start) = advice.find(OUTAGE_ADVICE).filter(|_| !running.is_empty()) else {
        return advice.to_owned();
    };
    let next = if running.len() < down.len() {
        &advice[start..]
    } else {
        "A disaster recovery is only for nodes that do not run"
    };
    format!("First repair the connections to {}. {next}", running.join(", "))
}

/// A recovery whose lost nodes have neither rejoined nor been removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryStatus {
    /// Its ID.
    pub id: String,
    /// Whether the recovered keyspaces run again.
    pub finished: bool,
    /// The names of the lost nodes.
    pub lost: Vec<String>,
    /// Those of them that are not readmitted yet.
    #[serde(skip)]
    excluded: Vec<String>,
    /// Those of them that have yet to get their roles back.
    #[serde(skip)]
    unrestored: Vec<String>,
}

impl NodeStatus {
    /// Derives [`NodeStatus::recovery`] and [`NodeStatus::excluded_disks`] from the node's record.
    pub fn set_recovery(&mut self, record: Option<&RecoveryRecord>) {
        self.excluded_disks = record.map(RecoveryRecord::excluded_disks).unwrap_or_default();
        let members = self.newest().map_or(&[][..], |newest| &newest.configuration.members);
        let recovery = record
            .filter(|record| record.cluster_id == self.cluster_id)
            .map(|record| RecoveryStatus {
                id: record.name(),
                finished: record.phase > RecoveryPhase::Installing,
                excluded: members
                    .iter()
                    .filter(|member| record.excludes(member.node, member.incarnation))
                    .map(|member| member.name.clone())
                    .collect(),
                unrestored: record
                    .awaited(members)
                    .iter()
                    .filter(|member| record.awaits_node(record.cluster_id, member.node))
                    .map(|member| member.name.clone())
                    .collect(),
                lost: record
                    .awaited(members)
                    .iter()
                    .map(|member| member.name.clone())
                    .collect(),
            });
        self.recovery = recovery.filter(|recovery| !recovery.lost.is_empty());
    }

    /// Returns the sentence that names the next command, during a recovery or an outage that may need one.
    #[must_use]
    pub fn recovery_advice(&self, verdict: &Verdict) -> Option<String> {
        // A new cluster whose nodes are still starting has nothing to recover.
        let mut keyspaces = verdict.keyspaces.iter().filter(|_| self.chosen > 0);
        let lacks_quorum = keyspaces.any(|keyspace| keyspace.reason == Some(Reason::NoQuorum));
        let lost = self.recovery.as_ref().map_or(&[][..], |recovery| &recovery.lost);
        let excluded = self.recovery.as_ref().map_or(&[][..], |recovery| &recovery.excluded);
        let unrestored = self.recovery.as_ref().map_or(&[][..], |recovery| &recovery.unrestored);
        // The last steps of a rejoin may be left although all nodes have their roles.
        let names = self.abbreviate(if unrestored.is_empty() { lost } else { unrestored });
        let mut returned = self.members.iter().filter(|member| lost.contains(&member.name));
        let unfenced = returned.find(|member| member.rejection.as_ref().is_some_and(shows_missing_fence));
        if self.recovery.as_ref().is_some_and(|recovery| !recovery.finished) {
            let option = option("--lost", self.abbreviate(excluded));
            Some(format!(
                "A recovery has not finished. If its command has ended, repeat it: synod recover {option} --yes"
            ))
        } else if let Some(member) = unfenced {
            Some(format!(
                "WARNING: {} runs, and is not fenced {SPLIT_BRAIN}. Stop one side: that node cannot tell this side \
                 from a copy, was recovered separately, has removed or replaced the survivors, or needs an upgrade. \
                 See docs/reference/behaviour/recovery.md#split-brain",
                member.name
            ))
        } else if lacks_quorum && verdict.down.iter().any(|name| !excluded.contains(name)) {
            let running = self.members.iter().filter(|member| {
                let error = member.connection_error.as_ref();
                verdict.down.contains(&member.name) && error.is_some_and(ConnectionErrorStatus::shows_running_process)
            });
            let running = Vec::from_iter(running.map(|member| member.name.as_str()));
            let option = option("--lost", self.abbreviate(&verdict.down));
            let advice = format!("{OUTAGE_ADVICE}: synod recover {option} --dry-run");
            Some(put_repair_first(&advice, &verdict.down, &running))
        } else {
            let option = option("--rejoin", &names);
            let command = format!("synod recover {option} --yes");
            (!lost.is_empty())
                .then(|| format!("The cluster was recovered without {names}. Once those nodes run again: {command}"))
        }
    }

    /// Joins the names of members with commas. A region stands for all its members, unless its name has a comma.
    fn abbreviate(&self, names: &[String]) -> String {
        let mut parts = Vec::new();
        for member in self.members.iter().filter(|member| names.contains(&member.name)) {
            let mut neighbours = self.members.iter().filter(|other| other.region == member.region);
            let is_whole = neighbours.all(|other| names.contains(&other.name));
            let part = if is_whole && !member.region.contains(',') {
                &member.region
            } else {
                &member.name
            };
            if !parts.contains(&part.as_str()) {
                parts.push(part);
            }
        }
        parts.join(",")
    }
}

/// A fenced node rejects no connection, but the last rejection before its fence is reported until the next attempt.
fn shows_missing_fence(rejection: &RejectionStatus) -> bool {
    rejection.reason == "wrong_cluster" && rejection.duration >= FENCE_TIMEOUT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_mismatch_shows_a_missing_fence() {
        let rejections = [("wrong_cluster", 0), ("wrong_cluster", 5), ("expired", 5)];
        let warns = rejections.map(|(reason, seconds)| {
            shows_missing_fence(&RejectionStatus {
                reason: reason.to_owned(),
                message: String::new(),
                duration: Duration::from_secs(seconds),
            })
        });
        assert_eq!(warns, [false, true, false]);
    }
}
