//! What a keyspace must do next so that its members follow those of the cluster (S4) and its placement (S5).

use std::collections::BTreeMap;

use bytes::Bytes;
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId};
use storage::machine::{Command, GoalRecord, Keyspace, KeyspaceChange, PlacementStep};

use super::{Blocker, CatalogueView, LeaderView, MemberSource, Purpose, Reconfiguration};
use crate::durability::unaccepted_risk;
use crate::mutant::{ControlMutant, mutated};
use crate::system_chooser::{MemberFitError, SystemChooser};

/// Returns the configuration that a keyspace should reach. `present` is its newest configuration, which the catalogue
/// must have, and `cluster` is that of `default`.
///
/// # Errors
/// Returns the blocker if the keyspace cannot follow the cluster until an administrator acts.
pub fn target(
    row: &Keyspace,
    present: &Configuration,
    cluster: &Configuration,
    chooser: &SystemChooser,
) -> Result<Configuration, Blocker> {
    let may_lead = |member: &Member| member.role.leads() && cluster.member(member.node).is_some();
    if !present.members().iter().any(may_lead) {
        return Err(Blocker::LeaderRemoved);
    }

    let target = chooser.follow(row, present, cluster);
    let target = target.map_err(|error| blocker_for(present, error))?;

    // R7: nobody has asked for this change, so it may add only a risk that an administrator has accepted.
    if !target.is_same(present)
        && let Some(domain) = unaccepted_risk(row, present, &target, cluster)
    {
        let system = present.spec().to_string();
        let domain = domain.to_string();
        return Err(Blocker::UnacceptedRisk { system, domain });
    }

    Ok(target)
}

/// Returns the members of `present` that must catch up before they vote in `target`.
#[must_use]
pub fn awaited(present: &Configuration, target: &Configuration) -> Vec<NodeId> {
    let is_member = |member: &&Member| {
        let is_replaced_voter = present.member(member.node).is_some_and(|known| known.role.votes());
        is_replaced_voter || present.index_of(member.node, member.incarnation).is_some()
    };
    let new_voters = target.new_voters(present).into_iter();
    new_voters.filter(is_member).map(|member| member.node).collect()
}

/// Returns `present` with only the learners that `next` adds, if `next` also promotes members. A promotion waits for as
/// long as its node is down, and that node's successor must be able to catch up meanwhile.
///
/// The voters and the quorum system stay the same, so the assessment need not predict this step.
fn with_new_learners(present: &Configuration, next: &Configuration) -> Option<Configuration> {
    let is_added = |member: &&Member| !member.role.votes() && present.member(member.node).is_none();
    let learners: Vec<Member> = next.members().iter().filter(is_added).cloned().collect();
    if learners.is_empty() || awaited(present, next).is_empty() {
        return None;
    }

    let mut proposal = present.proposal().clone();
    proposal.members.extend(learners);
    // This fails if a learner has the name or the address of a member that `next` removes.
    present.followed_by(proposal).ok()
}

/// Returns the command that records `present` in the catalogue, if that has only older configurations. New members
/// start only once they find themselves there.
pub(crate) fn introduction(row: &Keyspace, present: &Configuration) -> Option<Bytes> {
    if row.newest().is_some_and(|known| known.epoch() >= present.epoch()) {
        return None;
    }
    Some(Command::Keyspace(KeyspaceChange::introduce(row.number, present.clone())).encode())
}

/// Returns whether the replica on `node` must record new configurations in the catalogue in place of `leader`, the
/// healthy leader that it knows. A leader that has left the cluster cannot, and may need the new members to commit.
#[must_use]
pub fn records_for_leader(node: NodeId, leader: Option<NodeId>, cluster: Option<&Configuration>) -> bool {
    leader.is_none_or(|leader| leader != node && cluster.is_some_and(|cluster| cluster.member(leader).is_none()))
}

fn blocker_for(present: &Configuration, error: MemberFitError) -> Blocker {
    match error {
        MemberFitError::Goal { survive, cause } => Blocker::GoalUnmet {
            survive,
            cause: cause.to_string(),
        },
        error => Blocker::SystemMismatch {
            system: present.spec().to_string(),
            cause: error.to_string(),
        },
    }
}

/// The next steps for the members of a log. The default value means that they are at their target.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct MemberPlan {
    /// The command that the log of `default` needs.
    pub(crate) catalogue: Option<Bytes>,
    /// S5: the command with which the keyspace's log adopts a new placement.
    pub(crate) adoption: Option<Bytes>,
    /// The next change, and the command that the keyspace's log must commit before it (S4, S5).
    pub(crate) change: Option<(Reconfiguration, Bytes)>,
    /// The part of `change` that adds learners, which is made by itself while `change` is blocked.
    pub(crate) learners: Option<(Reconfiguration, Bytes)>,
    pub(crate) blocker: Option<Blocker>,
}

/// What a plan depends on. Round trips are not included, so their jitter neither costs work nor restarts a change.
#[derive(Clone, Debug)]
struct PlanInputs {
    versions: (Epoch, bool, Epoch, Option<u64>),
    row: Keyspace,
    goal: Option<GoalRecord>,
    home: String,
    excluded_disks: BTreeMap<NodeId, Incarnation>,
}

/// Plans again only when the inputs have changed.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberPlanner {
    cached: Option<(PlanInputs, MemberPlan)>,
}

impl MemberPlanner {
    pub(crate) fn plan(&mut self, view: &LeaderView) -> MemberPlan {
        let catalogue = match &view.members {
            MemberSource::Administrator => return MemberPlan::default(),
            MemberSource::Unknown => return MemberPlan::blocked(Blocker::CatalogueUnknown),
            MemberSource::Catalogue(catalogue) => catalogue,
        };

        let cluster = catalogue.cluster;
        let disk = catalogue.disk;
        // S4: a node that has left `default` gets no more updates, so it would follow outdated members.
        if catalogue.may_stop || cluster.index_of(disk.node, disk.incarnation).is_none() {
            return MemberPlan::blocked(Blocker::LeaderRemoved);
        }

        let adopted = catalogue.adopted.map(|adopted| adopted.version);
        let versions = (view.present.epoch(), view.is_changing, cluster.epoch(), adopted);
        if let Some((inputs, plan)) = &self.cached
            && inputs.versions == versions
            && inputs.excluded_disks == catalogue.excluded_disks
            && (&inputs.row, inputs.goal.as_ref(), inputs.home.as_str()) == (catalogue.row, view.goal, view.home)
        {
            return plan.clone();
        }

        let inputs = PlanInputs {
            versions,
            row: catalogue.row.clone(),
            goal: view.goal.cloned(),
            home: view.home.to_owned(),
            excluded_disks: catalogue.excluded_disks.clone(),
        };
        let plan = MemberPlan::new(view, catalogue).unwrap_or_else(MemberPlan::blocked);
        self.cached = Some((inputs, plan.clone()));
        plan
    }
}

impl MemberPlan {
    fn blocked(blocker: Blocker) -> MemberPlan {
        MemberPlan {
            blocker: Some(blocker),
            ..MemberPlan::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == MemberPlan::default()
    }

    fn new(view: &LeaderView, catalogue: &CatalogueView) -> Result<MemberPlan, Blocker> {
        let present = view.present;
        let row = catalogue.row;
        let cluster = catalogue.cluster;

        let mut plan = MemberPlan {
            catalogue: introduction(row, present),
            ..MemberPlan::default()
        };
        if row.needs_adoption(catalogue.adopted) {
            // The placement may bring a new home, from which a goal derives the quorum system.
            plan.adoption = Some(row.follow_command(cluster.epoch()));
        }

        // Both come before any change: new members start only once the catalogue lists them, and the adopted version
        // makes the log reject a step towards an older placement (S5).
        if !plan.is_empty() {
            return Ok(plan);
        }

        // R6: the next change waits until the previous configuration is retired.
        if view.is_changing {
            return Err(Blocker::ChangeInProgress { epoch: present.epoch() });
        }

        let chooser = SystemChooser::of(&view.to_log_view(), &view.round_trips);
        let target = target(row, present, cluster, &chooser)?;
        if target.is_same(present) {
            match row.placement_step(catalogue.adopted, present) {
                // S5: a change that was prepared under an older placement may still be in flight. A change to the same
                // members takes its epoch, so that it has no effect (R2).
                PlacementStep::Fence => {}
                PlacementStep::Done if mutated(ControlMutant::ReconfiguredAtTarget) => {}
                PlacementStep::Done => return Ok(plan),
                PlacementStep::Settle(command) => {
                    plan.catalogue = Some(command.encode());
                    return Ok(plan);
                }
            }
        }

        let next = present.next_step_towards(&target);
        let reconfiguration = Reconfiguration {
            next: next.map_err(|errors| blocker_for(present, errors.into()))?,
            waivers: row.waivers(cluster),
            purpose: Purpose::Members {
                cluster: cluster.epoch(),
                placement: row.placement.as_ref().map(|placement| placement.version),
            },
        };
        let command = row.follow_command(cluster.epoch());
        if let Some(next) = with_new_learners(present, &reconfiguration.next) {
            let addition = Reconfiguration {
                next,
                ..reconfiguration.clone()
            };
            plan.learners = Some((addition, command.clone()));
        }
        plan.change = Some((reconfiguration, command));
        Ok(plan)
    }
}
