//! R21: what recoveries have changed in a log, and which of those changes are still in effect.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Configuration, Member, NodeId, Proposal, Role, SystemSpec};
use serde::{Deserialize, Serialize};

use super::record::{LogRecord, RecoveryRecord};
use crate::fatal_failures::adds_only_regional_data_loss;
use crate::system_chooser::SystemChooser;

/// What recoveries have changed in the configuration of one log, directly or because it follows `default`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogChanges {
    /// The nodes that they have made learners, each with its role before that.
    pub demoted: BTreeMap<NodeId, Role>,
    /// The survivors that they have made voters, each with its role before that. A later one may have demoted them.
    pub promoted: BTreeMap<NodeId, Role>,
    /// Whether they have replaced the quorum system with majorities.
    pub replaces_system: bool,
    /// The home region for which the earlier system was chosen, if it is known.
    pub home: Option<String>,
    /// Whether a goal had derived the earlier system, which therefore never returns by itself.
    #[serde(default)]
    pub had_goal: bool,
}

impl LogChanges {
    /// Records that `node`, which had the role `before`, gets the role `after`.
    pub(super) fn assign(&mut self, node: NodeId, before: Role, after: Role) {
        match after {
            _ if before == after => {}
            Role::Learner => _ = self.demoted.insert(node, before),
            _ => _ = self.promoted.insert(node, before),
        }
    }

    /// Returns whether a keyspace with the configuration `earlier` gets the system of `present` by itself, when it
    /// follows these demotions and then the rejoin.
    fn derive(&self, earlier: &Configuration, present: &Configuration, chooser: &SystemChooser) -> bool {
        let mut members = earlier.members().to_vec();
        for member in &mut members {
            if self.demoted.contains_key(&member.node) {
                member.role = Role::Learner;
            }
        }

        if *present.spec() == SystemSpec::Majority && chooser.falls_back_to_majority(earlier, &members) {
            return true;
        }

        let Ok(reduced) = chooser.with_members(earlier, members) else {
            return false;
        };
        !self.demoted.is_empty() && (reduced.spec() == present.spec() || chooser.is_derived_from(present, &reduced))
    }
}

impl RecoveryRecord {
    /// Returns the changes of a log that are not undone yet.
    pub(super) fn pending_changes(&self, log: u64) -> Option<(&LogRecord, LogChanges)> {
        let before = self.logs.get(&log)?;
        if !self.awaits_rejoin(log) {
            return None;
        }

        // R21: undoing a change twice would revert what an administrator has decided since. The number of a removed
        // node may belong to another node now.
        let mut changes = self.changes(before);
        let progress = &self.progress;
        changes
            .demoted
            .retain(|node, _| !progress.removed.contains(node) && !progress.has_restored(log, *node));
        changes.promoted.retain(|node, _| !progress.removed.contains(node));
        Some((before, changes))
    }

    /// Returns all changes of a log. Release 0.5 has recorded only the state before them.
    fn changes(&self, before: &LogRecord) -> LogChanges {
        if let Some(changes) = &before.changes {
            return changes.clone();
        }

        let is_lost = |node| self.lost.iter().any(|lost| lost.node == node);
        let had_leader = before.roles.iter().any(|(node, role)| role.leads() && !is_lost(*node));
        let mut changes = LogChanges {
            replaces_system: true,
            ..LogChanges::default()
        };
        for &(node, role) in &before.roles {
            if is_lost(node) {
                changes.assign(node, role, Role::Learner);
            } else if !had_leader {
                changes.assign(node, role, Role::Voter);
            }
        }
        changes
    }

    /// Returns whether no lost voter of a log was removed. Its number may belong to another node now.
    pub(super) fn keeps_voters(&self, before: &LogRecord) -> bool {
        before.voters().is_disjoint(&self.progress.removed)
    }

    /// Returns the successor of `present` with these members and the earlier quorum system, unless an administrator has
    /// kept or changed the system, or changed the goal or the `home`. The system's risks were accepted only for the
    /// earlier voters.
    pub(super) fn with_earlier_system(
        &self,
        before: &LogRecord,
        present: &Configuration,
        members: &[Member],
        home: &str,
        chooser: &SystemChooser,
    ) -> Option<Configuration> {
        let changes = self.changes(before);
        let is_decided = self.progress.keeps_systems || chooser.goal.is_some() || changes.had_goal;
        if is_decided || !self.keeps_voters(before) || voters(members) != before.voters() {
            return None;
        }

        let proposal = Proposal {
            system: before.system.parse().ok()?,
            members: members.to_vec(),
            ..present.proposal().clone()
        };
        let earlier = present.followed_by(proposal).ok()?;

        // A new home does not accept a risk that the earlier system was free of.
        let has_moved = changes.home.as_ref().is_some_and(|recorded| recorded != home);
        let adds_risk = |kept: Configuration| adds_only_regional_data_loss(&earlier, &kept);
        if has_moved && !chooser.with_members(present, members.to_vec()).is_ok_and(adds_risk) {
            return None;
        }

        // R21: a system that the recovery has not caused is an administrator's choice, and stays.
        let is_provisional = (changes.replaces_system && *present.spec() == SystemSpec::Majority)
            || (!before.is_sealed && changes.derive(&earlier, present, chooser));
        is_provisional.then_some(earlier)
    }

    /// Adds the changes of this recovery that are still in effect to `next`, which the following one has recorded for
    /// the configuration `present`.
    pub(super) fn carry_over(&self, log: u64, present: &Configuration, next: &mut LogRecord) {
        let Some((before, pending)) = self.pending_changes(log) else {
            return;
        };

        let changes = next.changes.get_or_insert_default();
        let mut members = present.members().to_vec();
        for Member { node, role, .. } in &mut members {
            // A keyspace promotes a node by itself, so that is no decision of an administrator.
            if let Some(&earlier) = pending.demoted.get(node)
                && (!role.votes() || log != self.cluster_id)
            {
                *role = earlier;
                match changes.promoted.get_mut(node) {
                    Some(before_promotion) => *before_promotion = earlier,
                    None => _ = changes.demoted.insert(*node, earlier),
                }
            }

            if let Some(&earlier) = pending.promoted.get(node)
                && *role == Role::Voter
                && self.keeps_voters(before)
            {
                *role = earlier;
                changes.promoted.insert(*node, earlier);
            }
        }
        next.roles = members.iter().map(|member| (member.node, member.role)).collect();

        let chooser = SystemChooser {
            home: changes.home.clone().or(pending.home).unwrap_or_default(),
            ..SystemChooser::default()
        };
        let earlier = self.with_earlier_system(before, present, &members, &chooser.home, &chooser);
        if earlier.is_some() {
            next.system.clone_from(&before.system);
            changes.replaces_system |= pending.replaces_system;
        }
    }
}

impl LogRecord {
    /// Returns the role that a node had before the recoveries, if it was a member.
    #[must_use]
    pub fn role(&self, node: NodeId) -> Option<Role> {
        self.roles
            .iter()
            .find_map(|(known, role)| (*known == node).then_some(*role))
    }

    pub(super) fn voters(&self) -> BTreeSet<NodeId> {
        let voters = self.roles.iter().filter(|(_, role)| role.votes());
        voters.map(|(node, _)| *node).collect()
    }
}

pub(super) fn voters(members: &[Member]) -> BTreeSet<NodeId> {
    let voters = members.iter().filter(|member| member.role.votes());
    voters.map(|member| member.node).collect()
}
