//! Predicts the configurations through which a keyspace's leader follows the cluster's members and the placement.

use std::collections::BTreeSet;
use std::{iter, slice};

use quorum::{Configuration, Member, NodeId, Phase, Voters};
use storage::machine::Keyspace;

use super::readiness::MemberVotes;
use super::{FollowError, MissingQuorum, Subject};
use crate::durability::unaccepted_risk;
use crate::mutant::{ControlMutant, mutated};
use crate::system_chooser::SystemChooser;
use crate::view::is_new;

/// A leader replaces disks, adds learners, and changes the voters. One more round finds that nothing is left to do.
const MAX_ROUNDS: usize = 4;

/// The changes that a keyspace's leader would make.
pub(super) struct Transition<'a> {
    subject: &'a Subject<'a>,
    cluster: &'a Configuration,
    steps: Vec<Configuration>,
    /// The reason why the leader stops before it has reached the members, if it does.
    pub(super) error: Option<FollowError>,
}

impl<'a> Transition<'a> {
    /// Predicts the changes for this catalogue entry and these members of the cluster.
    pub(super) fn predict(subject: &'a Subject<'a>, row: &Keyspace, cluster: &'a Configuration) -> Transition<'a> {
        Transition::predict_after(Vec::new(), subject, row, cluster)
    }

    /// Predicts all changes if the leader completes this transition before it learns of `row` and `cluster`.
    pub(super) fn followed_by(&self, row: &Keyspace, cluster: &'a Configuration) -> Transition<'a> {
        Transition::predict_after(self.steps.clone(), self.subject, row, cluster)
    }

    fn predict_after(
        steps: Vec<Configuration>,
        subject: &'a Subject<'a>,
        row: &Keyspace,
        cluster: &'a Configuration,
    ) -> Transition<'a> {
        let mut transition = Transition {
            subject,
            cluster,
            steps,
            error: None,
        };
        transition.error = transition.add_steps(row.clone()).err();
        transition
    }

    fn add_steps(&mut self, mut row: Keyspace) -> Result<(), FollowError> {
        let subject = self.subject;
        let cluster = self.cluster;

        // An acceptor of the cluster may be a voter in the keyspace.
        let leads_now = |node| subject.present.member(node).is_some_and(|own| own.role.leads());
        let may_lead = |member: &Member| member.role.leads() || (member.role.votes() && leads_now(member.node));
        let is_allowed = |member: &Member| may_lead(member) && row.allows(&member.region);
        if !cluster.members().iter().any(is_allowed) || self.leaders().next().is_none() {
            return Err(FollowError::NoPossibleLeader);
        }

        let mut chooser = SystemChooser::of(subject.log, &subject.view.round_trips);
        // The leader adopts a new placement, with its home, before it changes the members (S5).
        let unmet = row.placement.as_ref().filter(|placement| !placement.met);
        if let Some(home) = unmet.and_then(|placement| placement.rule.home.as_ref()) {
            chooser.home.clone_from(home);
        }

        for earlier in iter::once(subject.present).chain(&self.steps) {
            row.record_disks(earlier, subject.cluster);
        }
        for _ in 0..MAX_ROUNDS {
            let present = self.end();
            let target = chooser.follow(&row, present, cluster).map_err(FollowError::NoSystem)?;
            if target.is_same(present) {
                break;
            }
            if let Some(domain) = unaccepted_risk(&row, present, &target, cluster) {
                return Err(FollowError::UnacceptedRisk(domain));
            }

            let next = present.next_step_towards(&target);
            let next = next.map_err(|errors| FollowError::NoSystem(errors.into()))?;
            row.record_disks(&next, cluster);
            self.steps.push(next);
        }
        Ok(())
    }

    /// Returns the members that could make the changes. A node that has left the cluster makes none, and neither does
    /// one whose disk is replaced (M3).
    fn leaders(&self) -> impl Iterator<Item = NodeId> {
        let holders = self.subject.holders();
        let members = self.subject.present.members().iter();
        members
            .filter(|member| member.role.leads())
            .map(|member| member.node)
            .filter(move |node| holders.contains(node) && self.cluster.member(*node).is_some())
            .filter(|node| {
                !is_new(self.subject.cluster, self.cluster, *node) || mutated(ControlMutant::ReplacedDiskVotes)
            })
    }

    /// Returns the last configuration that the leader reaches.
    pub(super) fn end(&self) -> &Configuration {
        self.steps.last().unwrap_or(self.subject.present)
    }

    /// Returns the configurations that the leader has yet to choose.
    pub(super) fn steps(&self) -> &[Configuration] {
        &self.steps
    }

    /// M3: returns a quorum that one of the steps would lack without the disks that are lost. The leader may take that
    /// step before it learns of the loss.
    pub(super) fn quorum_needing(&self, is_lost: impl Fn(NodeId) -> bool) -> Option<MissingQuorum> {
        self.steps.iter().find_map(|step| {
            let voting = self.voting_in(step);
            let votes = |node| voting.contains(&node);
            let step = slice::from_ref(step);

            let missing = |votes: &dyn Fn(NodeId) -> bool| {
                // M2: the loss is not the cause if the step lacks a quorum anyway.
                if Voters::new(step, votes).missing_quorum().is_some() {
                    return None;
                }
                MissingQuorum::of(&Voters::new(step, |node| votes(node) && !is_lost(node)))
            };

            // A member that has missed this vote check may have answered the leader's.
            missing(&votes).or_else(|| missing(&|node| votes(node) || self.subject.runs(node) || !is_lost(node)))
        })
    }

    /// Returns the nodes that would vote in a step: those that vote now, and the running ones that get a new replica.
    fn voting_in(&self, step: &Configuration) -> BTreeSet<NodeId> {
        let members = step.members().iter().map(|member| member.node);
        let starting = members.filter(|node| is_new(self.subject.present, step, *node) && self.subject.runs(*node));
        self.subject.voting().into_iter().chain(starting).collect()
    }

    /// V7: returns whether the leader can make all changes with the votes of these members. New members count once they
    /// are added, if they are in `started`.
    pub(super) fn completes(&self, voting: &BTreeSet<NodeId>, started: &BTreeSet<NodeId>) -> bool {
        let voters = self.subject.voters(voting);
        // A leader that has responded is elected already. Without one, the log also needs a quorum of phase 1.
        let can_begin = voters.has_quorum(Phase::Two)
            && (self.subject.log.voting.is_some() || voters.has_quorum(Phase::One))
            && self.leaders().any(|node| voting.contains(&node));

        let mut present = self.subject.present;
        let mut voting = voting.clone();
        for next in &self.steps {
            let votes = MemberVotes {
                leader: self.subject.log.leader,
                voting: &voting,
                in_maintenance: &BTreeSet::new(),
            };
            if votes.find_missing_quorum(present, next, started).is_some()
                || votes.find_unready(present, next).is_some()
            {
                return false;
            }

            voting.extend(started.iter().filter(|node| is_new(present, next, **node)));
            present = next;
        }

        can_begin && self.error.is_none() && !self.subject.log.is_sealed
    }
}
