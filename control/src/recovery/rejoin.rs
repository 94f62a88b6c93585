//! R21: a rejoin undoes what the recovery has changed, once, and keeps what an administrator has changed since then.
//!
//! | the recovery has | the rejoin undoes that | unless |
//! |---|---|---|
//! | demoted a lost node | when it has caught up | it has another role now |
//! | promoted a survivor | with the last lost node | an earlier voter is gone, or a keyspace needs that survivor |
//! | replaced the system | with the last lost node | it is kept, or the log has a goal, another system, home or voter |

use std::collections::BTreeSet;

use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeId, Role};

use super::changes::voters;
use super::members::majority_of;
use super::progress::LogProgress;
use super::record::{KeyspaceVerdict, RecoveryPhase, RecoveryRecord};
use crate::fatal_failures::{Effect, fatal_units};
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
    /// The home region in its state.
    pub home: &'a str,
    /// For `default`: the other keyspaces, which follow its members.
    pub keyspaces: &'a [LogView],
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
        let present = view.present;
        let is_default = view.log == self.cluster_id;
        let Some((before, changes)) = self.pending_changes(view.log) else {
            return Ok(RejoinStep::default());
        };

        // S4: a keyspace would undo a role that contradicts the cluster's.
        let is_allowed = |node, role: Role| {
            let in_cluster = view.cluster.member(node);
            is_default || in_cluster.is_some_and(|member| member.role.votes() == role.votes())
        };

        let mut members = present.members().to_vec();
        let mut is_complete = true;
        for member in &mut members {
            let Some(&earlier) = changes.demoted.get(&member.node) else {
                continue;
            };
            if self.has_lost(member.node) && !view.returned.contains(&member.node) {
                is_complete &= view.cluster.member(member.node).is_none();
            } else if is_allowed(member.node, earlier) && !(is_default && member.role.votes()) {
                // A keyspace may have promoted the node by itself, to its role in the cluster.
                member.role = earlier;
            }
        }

        // A keyspace demotes a standby only after `default` has, which waits for the last lost node of the cluster.
        let awaits_cluster = |(node, earlier): (&NodeId, &Role)| !is_allowed(*node, *earlier);
        is_complete &= !(changes.promoted.iter().any(awaits_cluster) && self.awaits_rejoin(self.cluster_id));

        // The promoted survivors keep their votes until all earlier voters have theirs again. Otherwise the log could
        // be left with too few voters.
        if is_complete && self.keeps_voters(before) && before.voters().is_subset(&voters(&members)) {
            let mut demoted = members.clone();
            for member in demoted.iter_mut().filter(|member| member.role == Role::Voter) {
                if let Some(&earlier) = changes.promoted.get(&member.node)
                    && is_allowed(member.node, earlier)
                {
                    member.role = earlier;
                }
            }
            if demoted != members && !self.needs_promoted(view, &members, &demoted) {
                members = demoted;
            }
        }

        let earlier = if is_complete {
            self.with_earlier_system(before, present, &members, view.home, view.chooser)
        } else {
            None
        };
        let next = match earlier {
            Some(earlier) => earlier,
            None => view.chooser.with_members(present, members)?,
        };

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

        let name = log.name();
        let system = present.spec().to_string();
        let mut lines = Vec::new();
        if log.goal.is_none() && log.voting.is_some() && system != before.system {
            let earlier = &before.system;
            lines.push(format!(
                "{name} keeps the quorum system {system}; before the recovery it had {earlier}"
            ));
        }

        if log.row.is_some() {
            return lines;
        }
        for member in present.members() {
            if let Some(earlier) = before.role(member.node)
                && earlier != member.role
            {
                let name = &member.name;
                let role = member.role;
                lines.push(format!(
                    "{name} keeps the role {role}; before the recovery it had the role {earlier}"
                ));
            }
        }
        lines
    }

    /// Names the risk if one region can commit alone in a log that has not got back its earlier quorum system, such as
    /// one that was created after the recovery. Nobody has accepted that risk for the returned nodes.
    #[must_use]
    pub fn describe_region_risk(&self, view: &ClusterView, log: &LogView) -> Option<String> {
        if log.goal.is_some() || log.voting.is_none() {
            return None;
        }
        let present = log.newest()?;

        // A keyspace may have yet to promote the returned nodes.
        let chooser = SystemChooser::of(log, &view.round_trips);
        let followed = log.row.as_ref().zip(view.default.newest());
        let followed = followed.and_then(|(row, cluster)| chooser.follow(row, present, cluster).ok());
        let target = followed.as_ref().unwrap_or(present);

        let earlier = self.logs.get(&self.id_of(log));
        if earlier.is_some_and(|earlier| earlier.system == target.spec().to_string()) {
            return None;
        }

        let region = fatal_units(target, FailureDomain::Region, Effect::LosesWrites)
            .into_iter()
            .next()?
            .name;
        let votes_elsewhere = |member: &Member| member.role.votes() && member.region != region;
        if !target.members().iter().any(votes_elsewhere) {
            return None;
        }

        let name = log.name();
        Some(format!(
            "WARNING: {region} can commit alone in {name}, so its loss can lose acknowledged writes. To find \
             another quorum system: synod quorum plan --keyspace {name}"
        ))
    }

    /// Returns whether a log has got a placement, goal, quorum system or home that works with the `promoted` members,
    /// but not with the `demoted` ones.
    fn needs_promoted(&self, view: &RejoinView, promoted: &[Member], demoted: &[Member]) -> bool {
        let clusters = [promoted, demoted].map(|members| majority_of(view.present, members.to_vec()));
        let [Ok(promoted), Ok(demoted)] = &clusters else {
            return true;
        };

        let gets_worse = |log: u64, home: &str, follow: &dyn Fn(&Configuration) -> Option<Configuration>| {
            let recorded = self
                .logs
                .get(&log)
                .and_then(|before| before.changes.as_ref()?.home.as_deref());
            let leads_at_new_home = |next: Configuration| {
                let mut leaders = next.members().iter().filter(|member| member.role.leads());
                recorded != Some(home) && leaders.any(|member| member.region == home)
            };
            follow(demoted).map(leads_at_new_home) < follow(promoted).map(leads_at_new_home)
        };

        let own = |next: &Configuration| view.chooser.with_members(view.present, next.members().to_vec()).ok();
        gets_worse(view.log, view.home, &own)
            || view.keyspaces.iter().any(|log| {
                let chooser = SystemChooser::of(log, &view.chooser.round_trips);
                let follow = |next: &Configuration| chooser.follow(log.row.as_ref()?, log.newest()?, next).ok();
                gets_worse(self.id_of(log), &log.home, &follow)
            })
    }
}
