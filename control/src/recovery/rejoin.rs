//! R21: a rejoin undoes what the recovery has changed, once, and keeps what an administrator has changed since then.
//!
//! | the recovery has | the rejoin undoes that | unless |
//! |---|---|---|
//! | demoted a lost node | when it has caught up | it has another role now |
//! | promoted a survivor | with the last lost node | an earlier voter is gone, or a keyspace needs that survivor |
//! | replaced the quorum system | with the last lost node | the log has a goal, or another system, home or voter |

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Configuration, Member, NodeId, Proposal, Role, SystemSpec};
use storage::machine::Keyspaces;

use super::progress::LogProgress;
use super::record::{KeyspaceVerdict, LogChanges, LogRecord, RecoveryPhase, RecoveryRecord};
use crate::mutant::{ControlMutant, mutated};
use crate::system_chooser::{MemberFitError, SystemChooser};
use crate::view::{ClusterView, LogView};

/// What a replica knows about the log that it restores.
#[derive(Clone, Copy, Debug)]
pub struct RejoinView<'a> {
    /// The ID of the log.
    pub log: u64,
    /// Its only configuration.
    pub present: &'a Configuration,
    /// The configuration of `default`, at [`cluster_epoch`](super::RejoinProgress::cluster_epoch) or later.
    pub cluster: &'a Configuration,
    /// The log's home region, and for `default` the catalogue.
    pub keyspaces: &'a Keyspaces,
    /// Chooses the quorum system until the earlier one returns.
    pub chooser: &'a SystemChooser,
    /// The lost nodes that have caught up on new disks.
    pub returned: &'a BTreeSet<NodeId>,
}

/// The next step of a rejoin in one log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RejoinStep {
    /// The change, if one is needed.
    pub next: Option<Configuration>,
    /// What to record once that change is chosen.
    pub progress: LogProgress,
}

impl RecoveryRecord {
    /// Returns the next step in a log.
    ///
    /// # Errors
    /// Fails if an administrator has chosen a quorum system that has no place for the returned nodes.
    pub fn plan_rejoin(&self, view: &RejoinView) -> Result<RejoinStep, MemberFitError> {
        let (present, is_default) = (view.present, view.log == self.cluster_id);
        let Some((before, changes)) = self.pending_changes(view.log) else {
            return Ok(RejoinStep::default());
        };
        // S4: a keyspace would undo a role that contradicts the cluster's.
        let is_allowed = |node, role: Role| {
            let in_cluster = view.cluster.member(node);
            is_default || in_cluster.is_some_and(|member| member.role.votes() == role.votes())
        };
        let (mut members, mut is_complete) = (present.members().to_vec(), true);
        for (member, earlier) in before.assigned(&changes, Role::Learner, &mut members) {
            if self.has_lost(member.node) && !view.returned.contains(&member.node) {
                is_complete &= view.cluster.member(member.node).is_none();
            } else if is_allowed(member.node, earlier) && !(is_default && member.role.votes()) {
                // A keyspace may have promoted the node by itself, to its role in the cluster.
                member.role = earlier;
            }
        }
        if is_complete && before.voters().is_subset(&voters(&members)) {
            let mut demoted = members.clone();
            for (member, earlier) in before.assigned(&changes, Role::Voter, &mut demoted) {
                if member.role == Role::Voter && is_allowed(member.node, earlier) {
                    member.role = earlier;
                }
            }
            if keeps_leaders(view.keyspaces, &members, &demoted) {
                members = demoted;
            }
        }
        let earlier = before
            .with_earlier_system(present, &members)
            .filter(|earlier| is_complete && changes.explain(present, earlier, &view.keyspaces.home, view.chooser));
        let next = earlier.map_or_else(|| view.chooser.with_members(present, members), Ok)?;
        let restored = view.returned.clone();
        Ok(RejoinStep {
            next: (!next.is_same(present)).then_some(next),
            progress: LogProgress { restored, is_complete },
        })
    }

    /// Returns whether a rejoin may still change this log.
    #[must_use]
    pub fn awaits_rejoin(&self, log: u64) -> bool {
        // A deleted keyspace is restored after the end. That needs the progress, which release 0.5 does not record.
        let has_ended = self.phase == RecoveryPhase::Rejoined && !self.progress.is_complete(self.cluster_id);
        let is_open = !has_ended && !self.progress.is_complete(log) || mutated(ControlMutant::RejoinRepeats);
        is_open && (self.logs.get(&log)).is_some_and(|log| log.verdict != KeyspaceVerdict::NoReplica)
    }

    /// Returns whether `node` has yet to get its role back in this log.
    #[must_use]
    pub fn awaits_node(&self, log: u64, node: NodeId) -> bool {
        self.awaits_rejoin(log) && !self.progress.has_restored(log, node)
    }

    /// Returns a keyspace in which a node that rejoins has not caught up yet.
    #[must_use]
    pub fn awaited_keyspace<'v>(&self, view: &'v ClusterView, node: NodeId) -> Option<&'v str> {
        let awaited = view.logs().find(|log| {
            // A keyspace that was created after the recovery gets its voters from `default`.
            let id = Some(self.id_of(log)).filter(|id| self.logs.contains_key(id));
            let is_member = log.newest().is_some_and(|newest| newest.member(node).is_some());
            is_member && !log.is_deleted() && !log.votes(node) && self.awaits_node(id.unwrap_or(self.cluster_id), node)
        });
        awaited.map(LogView::name)
    }

    /// Returns the ID of a log.
    #[must_use]
    pub fn id_of(&self, log: &LogView) -> u64 {
        log.row.as_ref().map_or(self.cluster_id, |row| row.id)
    }

    /// Describes how a log differs from what it was before the recovery.
    #[must_use]
    pub fn describe_kept(&self, log: &LogView) -> Vec<String> {
        let Some((before, present)) = self.logs.get(&self.id_of(log)).zip(log.newest()) else {
            return Vec::new();
        };
        let (name, system, mut lines) = (log.name(), present.spec().to_string(), Vec::new());
        if log.goal.is_none() && log.voting.is_some() && system != before.system {
            let earlier = &before.system;
            lines.push(format!(
                "{name} keeps the quorum system {system}; before the recovery it had {earlier}"
            ));
        }
        for member in present.members().iter().filter(|_| log.row.is_none()) {
            if let Some(earlier) = before.role(member.node).filter(|earlier| *earlier != member.role) {
                let (name, role) = (&member.name, member.role);
                lines.push(format!(
                    "{name} keeps the role {role}; before the recovery it had the role {earlier}"
                ));
            }
        }
        lines
    }

    /// Returns the changes of a log that are not undone yet.
    fn pending_changes(&self, log: u64) -> Option<(&LogRecord, LogChanges)> {
        let before = self.logs.get(&log).filter(|_| self.awaits_rejoin(log))?;
        let mut changes = before.changes.clone().unwrap_or_else(|| self.infer_changes(before));
        (changes.roles).retain(|node, role| role.votes() || !self.progress.has_restored(log, *node));
        Some((before, changes))
    }

    /// Returns the changes of a recovery by release 0.5, which has recorded only the state before them.
    fn infer_changes(&self, before: &LogRecord) -> LogChanges {
        let mut survivors = before.roles.iter().filter(|(node, _)| !self.has_lost(*node));
        let had_leader = survivors.any(|(_, role)| role.leads());
        let roles = before
            .roles
            .iter()
            .filter_map(|(node, role)| match self.has_lost(*node) {
                true => role.votes().then_some((*node, Role::Learner)),
                false => (!had_leader).then_some((*node, Role::Voter)),
            });
        LogChanges {
            roles: roles.collect(),
            replaces_system: true,
            home: None,
        }
    }

    /// Adds the changes of this recovery that are still in effect to `next`, which the following one has recorded for the
    /// configuration `present`.
    pub(super) fn carry_over(&self, log: u64, present: &Configuration, next: &mut LogRecord) {
        let Some((before, pending)) = self.pending_changes(log) else {
            return;
        };
        let (changes, mut members) = (next.changes.get_or_insert_default(), present.members().to_vec());
        for assigned in [Role::Learner, Role::Voter] {
            for (member, earlier) in before.assigned(&pending, assigned, &mut members) {
                if member.role == assigned || (log != self.cluster_id && assigned == Role::Learner) {
                    member.role = earlier;
                    changes.roles.entry(member.node).or_insert(assigned);
                }
            }
        }
        next.roles = members.iter().map(|member| (member.node, member.role)).collect();
        let chooser = SystemChooser {
            home: changes.home.clone().or(pending.home.clone()).unwrap_or_default(),
            ..SystemChooser::default()
        };
        let earlier = before.with_earlier_system(present, &members);
        if earlier.is_some_and(|earlier| pending.explain(present, &earlier, &chooser.home, &chooser)) {
            next.system.clone_from(&before.system);
            changes.replaces_system |= pending.replaces_system;
        }
    }
}

impl LogRecord {
    fn role(&self, node: NodeId) -> Option<Role> {
        self.roles
            .iter()
            .find_map(|(known, role)| (*known == node).then_some(*role))
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        let voters = self.roles.iter().filter(|(_, role)| role.votes());
        voters.map(|(node, _)| *node).collect()
    }

    /// Returns the members to which the recovery has assigned `role`, each with its earlier role.
    fn assigned<'m>(
        &self,
        changes: &LogChanges,
        role: Role,
        members: &'m mut [Member],
    ) -> impl Iterator<Item = (&'m mut Member, Role)> {
        let assigned = (members.iter_mut()).filter(move |member| changes.roles.get(&member.node) == Some(&role));
        assigned.filter_map(|member| self.role(member.node).map(|earlier| (member, earlier)))
    }

    /// Returns the successor of `present` with the earlier system. Its risks were accepted only for the earlier voters.
    fn with_earlier_system(&self, present: &Configuration, members: &[Member]) -> Option<Configuration> {
        let proposal = Proposal {
            system: self.system.parse().ok().filter(|_| voters(members) == self.voters())?,
            members: members.to_vec(),
            ..present.proposal().clone()
        };
        present.followed_by(proposal).ok()
    }
}

impl LogChanges {
    /// Returns the roles that differ in `after`.
    pub(super) fn roles_between(before: &Configuration, after: &Configuration) -> BTreeMap<NodeId, Role> {
        let differs = |member: &&Member| {
            before
                .member(member.node)
                .is_some_and(|known| known.role != member.role)
        };
        (after.members().iter().filter(differs))
            .map(|member| (member.node, member.role))
            .collect()
    }

    /// Returns whether these changes, and no administrator, have led from the system of `earlier` to that of `present`.
    fn explain(&self, present: &Configuration, earlier: &Configuration, home: &str, chooser: &SystemChooser) -> bool {
        if chooser.goal.is_some() || self.home.as_ref().is_some_and(|recorded| recorded != home) {
            false
        } else if self.replaces_system && *present.spec() == SystemSpec::Majority {
            true
        } else {
            // A keyspace that was not interrupted derives other weights when it follows the cluster's members.
            (!self.replaces_system || self.home.is_none())
                && !self.roles.is_empty()
                && chooser.is_derived_from(present, earlier)
        }
    }
}

fn voters(members: &[Member]) -> BTreeSet<NodeId> {
    let voters = members.iter().filter(|member| member.role.votes());
    voters.map(|member| member.node).collect()
}

/// Returns whether the log has a possible leader among `after`, and each keyspace that has a voter among `before` keeps one.
fn keeps_leaders(keyspaces: &Keyspaces, before: &[Member], after: &[Member]) -> bool {
    after.iter().any(|member| member.role.leads())
        && keyspaces.catalogue.values().all(|row| {
            let votes = |member: &Member| member.role.votes() && row.allows(&member.region);
            after.iter().any(votes) || !before.iter().any(votes)
        })
}
