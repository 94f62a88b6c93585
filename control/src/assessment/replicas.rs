//! Which replicas of a log still exist, and which of them vote.

use std::collections::BTreeSet;
use std::slice;

use quorum::goal::Survive;
use quorum::{Configuration, Member, NodeId, Phase, Voters};

use super::down_voters::DownVoterRisk;
use super::tolerance::risks_of_automatic_change;
use super::{Assessment, MissingQuorum, Problem, Risk, Subject, added_risks};
use crate::mutant::{ControlMutant, mutated};

impl<'a> Subject<'a> {
    /// M1: returns the keyspaces that a change of the cluster's nodes may affect.
    pub(super) fn keyspaces(&self) -> impl Iterator<Item = Subject<'a>> {
        let (view, is_automatic) = (self.view, self.is_automatic);
        let logs = view.keyspaces.iter();
        logs.filter(|log| !(log.is_deleted() && mutated(ControlMutant::DeletedUnassessed)))
            .filter_map(move |log| Subject::of(view, log))
            .map(move |subject| Subject {
                is_automatic,
                ..subject
            })
    }

    /// Returns the newest entry of each member of the configurations that are not retired.
    fn members(&self) -> impl Iterator<Item = &'a Member> {
        let mut seen = BTreeSet::new();
        let older = self.log.configurations.iter().rev().flat_map(Configuration::members);
        let members = self.present.members().iter().chain(older);
        members.filter(move |member| seen.insert(member.node))
    }

    /// Returns whether the node is a voter in a configuration that is not retired.
    pub(super) fn has_voter(&self, node: NodeId) -> bool {
        let mut entries = self.log.configurations.iter().filter_map(|known| known.member(node));
        entries.any(|member| member.role.votes())
    }

    /// M3: returns the members whose disks still hold the log. A node that was removed from the cluster counts only
    /// while it votes.
    pub(super) fn holders(&self) -> BTreeSet<NodeId> {
        let listed = self.log.row.as_ref().and_then(|row| row.newest());
        let holds = |member: &&Member| {
            let Some(current) = self.cluster.member(member.node) else {
                return self.log.votes(member.node);
            };

            let disk = self.log.row.as_ref().and_then(|row| row.disk_of(member));
            let is_listed = listed
                .as_ref()
                .is_some_and(|listed| listed.index_of(member.node, member.incarnation).is_some());
            if disk.is_none() && is_listed {
                // S1: the member was recorded while its node was not in the cluster, so no disk may start it.
                return false;
            }

            // The view of `default` may be older than the catalogue.
            disk.is_none_or(|disk| disk >= current.incarnation) || mutated(ControlMutant::ReplacedDiskCounted)
        };

        self.members().filter(holds).map(|member| member.node).collect()
    }

    /// Returns whether a leader has confirmed a quorum of phase 2. Otherwise the log may need any member that is silent.
    fn commits(&self) -> bool {
        let voting = self.log.voting.as_ref();
        voting.is_some_and(|voting| self.voters(voting).has_quorum(Phase::Two))
    }

    /// Returns whether a leader has confirmed the quorums of both phases, without the disks that are being replaced (M3).
    fn has_quorums(&self) -> bool {
        self.log.voting.is_some() && self.voters(&self.voting()).missing_quorum().is_none()
    }

    /// Returns the members that have left the cluster and may still vote, unless the log has its quorums now.
    pub(super) fn possible_holders(&self) -> BTreeSet<NodeId> {
        let nodes = self.members().map(|member| member.node);
        nodes
            .filter(|node| self.cluster.member(*node).is_none() && !self.has_quorums())
            .collect()
    }

    /// Returns the voters that the log has at best with these nodes. Unless it has its quorums now, the members that
    /// have left the cluster may still vote, and all earlier configurations may be retired.
    fn best_case(&self, nodes: &BTreeSet<NodeId>) -> Voters {
        if self.has_quorums() {
            return self.voters(nodes);
        }

        let may_vote = |node| nodes.contains(&node) || self.cluster.member(node).is_none();
        Voters::new(slice::from_ref(self.present), may_vote)
    }

    /// Returns the holders that vote now. A keyspace without a leader may be about to elect one, so its members are
    /// assumed to vote if they do in `default`.
    pub(super) fn voting(&self) -> BTreeSet<NodeId> {
        match self.log.voting.as_ref().or(self.view.default.voting.as_ref()) {
            Some(voting) => &self.holders() & voting,
            None => self.holders(),
        }
    }

    /// Returns whether the node votes in this log or in `default`. Removing or replacing any other node is a repair.
    pub(super) fn runs(&self, node: NodeId) -> bool {
        self.log.votes(node) || self.view.default.votes(node)
    }

    /// V6: returns the nodes that may stop at any moment.
    pub(super) fn in_maintenance(&self) -> BTreeSet<NodeId> {
        self.view.permits.nodes.keys().copied().collect()
    }

    /// R6: a replica that is behind may list older configurations, but all except the last two are retired.
    fn unretired(&self) -> impl Iterator<Item = &Configuration> {
        let configurations = self.log.configurations.iter();
        configurations.filter(|known| known.epoch().0 + 1 >= self.present.epoch().0)
    }

    pub(super) fn voters(&self, nodes: &BTreeSet<NodeId>) -> Voters {
        let configurations = Vec::from_iter(self.unretired().cloned());
        Voters::new(&configurations, |node| nodes.contains(&node))
    }

    /// Returns a quorum that `nodes` have only together with some of `lost`. Removed members may complete the
    /// quorum now, but cannot be relied on afterwards.
    pub(super) fn quorum_needing(&self, nodes: &BTreeSet<NodeId>, lost: &BTreeSet<NodeId>) -> Option<MissingQuorum> {
        let candidates = nodes | &self.possible_holders();
        if !candidates.intersection(lost).any(|node| self.has_voter(*node)) {
            return None;
        }

        let remaining = nodes - lost;
        // Each configuration also counts by itself: the other one may be retired, or get its quorums, at any moment.
        let needed_by = |configuration| {
            let voters =
                |nodes: &BTreeSet<NodeId>| Voters::new(slice::from_ref(configuration), |node| nodes.contains(&node));
            MissingQuorum::newly(&voters(nodes), &voters(&remaining))
        };

        MissingQuorum::newly(&self.best_case(nodes), &self.voters(&remaining))
            .or_else(|| self.unretired().find_map(needed_by))
    }

    /// Returns a quorum that the log has now, and would lack without `lost`, at once or when the nodes in maintenance
    /// stop.
    pub(super) fn current_quorum_needing(&self, lost: &BTreeSet<NodeId>) -> Option<MissingQuorum> {
        let voting = self.voting();
        self.quorum_needing(&voting, lost)
            .or_else(|| self.quorum_needing(&(&voting - &self.in_maintenance()), lost))
    }

    /// Returns a quorum that the log lacks now, if one of the `lost` disks may still vote. Nobody knows which of the
    /// nodes that are down will return with their disks, so the log may need that one.
    pub(super) fn uncertain_quorum(&self, lost: &BTreeSet<NodeId>) -> Option<MissingQuorum> {
        let voting = self.voting();
        let may_vote = |node: &NodeId| self.has_voter(*node) && (voting.contains(node) || !self.commits());
        if !lost.iter().any(may_vote) {
            return None;
        }
        MissingQuorum::of(&self.voters(&voting))
    }

    /// Checks whether a deleted keyspace could be undeleted without the disks of `lost`. A node that is down may have
    /// lost its disk as well.
    pub(super) fn find_undelete_loss(&self, lost: &BTreeSet<NodeId>) -> Option<Problem> {
        if let Some(missing) = self.quorum_needing(&self.holders(), lost) {
            return Some(Problem::UndeleteLost(missing));
        }

        self.quorum_needing(&(&self.voting() | lost), lost)
            .or_else(|| self.uncertain_quorum(&(lost & &self.holders())))
            .map(Problem::UndeleteUncertain)
    }

    /// M2: returns whether the log has no leader, and its newest known configuration has too few disks to elect one.
    pub(super) fn is_lost(&self) -> bool {
        self.log.voting.is_none() && self.best_case(&self.holders()).missing_quorum().is_some()
    }

    /// Returns the members that their peers would no longer reach. A single voter needs no peer.
    pub(super) fn disconnected(&self, unreachable: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        if self.members().filter(|member| self.has_voter(member.node)).count() == 1 {
            return BTreeSet::new();
        }
        unreachable & &self.voting()
    }

    /// Returns the failure that the log's goal is to survive.
    pub(super) fn survive(&self) -> Option<Survive> {
        self.log.goal.as_ref().map(|goal| goal.survive)
    }

    /// M17: adds the risks that `after` has and `before` has not. `survive` is the log's goal afterwards. The goal to
    /// survive a zone includes the decision not to survive a region, so that is only a warning.
    pub(super) fn compare_tolerance(
        &self,
        before: &Configuration,
        after: &Configuration,
        survive: Option<Survive>,
        assessment: &mut Assessment,
    ) {
        let down = self.down();
        let is_open = |risk| is_open_under(survive, risk);
        let mut added = if self.is_automatic {
            risks_of_automatic_change(before, after, &down)
        } else {
            added_risks(before, after, &down)
        };
        added.retain(|added| is_open(added.risk));

        assessment.warn_of_risks(self.name(), [before, after], &added);
        if survive.is_none() {
            assessment.warn_of_fragile_system(self.name(), [before, after]);
        }

        let mut link_problem = self.find_link_problem(before, after);
        link_problem.take_if(|problem| matches!(problem, Problem::Weakened(added) if !is_open(added.risk)));
        for problem in added.into_iter().map(Problem::Weakened).chain(link_problem) {
            assessment.add(self.name(), problem);
        }

        self.compare_while_down([before, after], is_open, assessment);
    }

    /// M20: adds the risk that the change has because voters are down. It is only a warning unless it `is_open`.
    pub(super) fn compare_while_down(
        &self,
        change: [&Configuration; 2],
        is_open: impl Fn(Risk) -> bool,
        assessment: &mut Assessment,
    ) {
        // The replicas of a deleted keyspace are stopped anyway.
        if self.log.is_deleted() {
            return;
        }

        // A leader that is about to promote a learner waits until that votes.
        let mut down = self.down();
        down.retain(|node| self.has_voter(*node));
        let Some(found) = DownVoterRisk::find(change, &down) else {
            return;
        };

        match found.to_finding().filter(|added| is_open(added.risk)) {
            Some(added) => assessment.add(self.name(), Problem::WeakenedWhileDown(added)),
            None => assessment.warn_of_down_voters(self.name(), found),
        }
    }

    /// Returns the members that do not vote now.
    fn down(&self) -> Vec<NodeId> {
        let voting = self.voting();
        let nodes = self.members().map(|member| member.node);
        nodes.filter(|node| !voting.contains(node)).collect()
    }
}

/// Returns whether a log with this goal has yet to accept a risk.
pub(super) fn is_open_under(survive: Option<Survive>, risk: Risk) -> bool {
    survive != Some(Survive::Zone) || !risk.is_accepted(&[Risk::OneRegion])
}
