//! The state of a recovery from a lost quorum, and the command that comes next.

use control::recovery::{RecoveryPhase, RecoveryRecord};
use control::verdict::{Reason, Verdict};
use serde::{Deserialize, Serialize};

use super::{ConnectionErrorStatus, NodeStatus};

/// The start of the advice in an outage. Commands recognise it, also from other releases, so it must not change.
const OUTAGE_ADVICE: &str = "If the nodes that are down will not return soon, see what a recovery would lose";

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
        let unfenced = self.members.iter().find(|member| {
            lost.contains(&member.name)
                && member
                    .rejection
                    .as_ref()
                    .is_some_and(|rejection| rejection.reason == "wrong_cluster")
        });
        if self.recovery.as_ref().is_some_and(|recovery| !recovery.finished) {
            let names = self.abbreviate(excluded);
            Some(format!(
                "A recovery has not finished. If its command has ended, repeat it: synod recover --lost {names} --yes"
            ))
        } else if let Some(member) = unfenced {
            Some(format!(
                "WARNING: {} runs, and is not fenced. If this lasts, stop it: it was recovered separately (split brain), or needs an upgrade",
                member.name
            ))
        } else if lacks_quorum && verdict.down.iter().any(|name| !excluded.contains(name)) {
            let running = self.members.iter().filter(|member| {
                let error = member.connection_error.as_ref();
                verdict.down.contains(&member.name) && error.is_some_and(ConnectionErrorStatus::shows_running_process)
            });
            let running = Vec::from_iter(running.map(|member| member.name.as_str()));
            let down = self.abbreviate(&verdict.down);
            let advice = format!("{OUTAGE_ADVICE}: synod recover --lost {down} --dry-run");
            Some(put_repair_first(&advice, &verdict.down, &running))
        } else {
            (!lost.is_empty()).then(|| format!("The cluster was recovered without {names}. Once those nodes run again: synod recover --rejoin {names} --yes"))
        }
    }

    /// Joins the names of members with commas. A region stands for all its members.
    fn abbreviate(&self, names: &[String]) -> String {
        let mut parts = Vec::new();
        for member in self.members.iter().filter(|member| names.contains(&member.name)) {
            let mut neighbours = self.members.iter().filter(|other| other.region == member.region);
            let is_whole = neighbours.all(|other| names.contains(&other.name));
            let part = if is_whole { &member.region } else { &member.name };
            if !parts.contains(&part.as_str()) {
                parts.push(part);
            }
        }
        parts.join(",")
    }
}
