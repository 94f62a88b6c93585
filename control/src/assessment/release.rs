//! M15: decides when etcd's `MemberRemove` may succeed, after which the node may be destroyed.
//!
//! The assessment has admitted the removal as the loss of a disk, but nodes and links may have failed since. So the
//! call waits until `default` has retired the node ([`is_complete`](super::is_complete)), and then for the keyspaces:
//! it polls those that [may need](Removal::may_be_needed_by) the node, until none [does](Removal::awaited_keyspaces).

use std::collections::BTreeSet;
use std::slice;

use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Phase, Voters};
use storage::machine::Keyspace;

use super::Subject;
use super::following::Transition;
use super::keyspace::unretired_copies;
use crate::mutant::{ControlMutant, mutated};
use crate::view::ClusterView;

/// The removal of a node that `default` has chosen.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    /// The removed node.
    pub node: NodeId,
    /// The node's last incarnation in `default`. A repeated call does not know it.
    pub disk: Option<Incarnation>,
    /// The epoch of a configuration of `default` that lacks the node.
    pub epoch: Epoch,
}

impl Removal {
    /// Returns whether a keyspace may need the node, as far as that is known without its leader.
    ///
    /// `cluster` is the newest configuration of `default`. `unretired` are the configurations of the caller's own
    /// replica of the keyspace, oldest first, and none if it has no replica.
    #[must_use]
    pub fn may_be_needed_by(&self, row: &Keyspace, cluster: &Configuration, unretired: &[Configuration]) -> bool {
        // M13: the replicas of a deleted keyspace are stopped, and the assessment has checked that it can be undeleted.
        if row.deleted.is_some() || self.is_added_again(cluster) || !unretired_copies(row).any(|it| it == self.node) {
            return false;
        }
        let Some(listed) = row.newest() else {
            return false;
        };

        let is_replaced = |member: &Member| self.is_replaced(row, cluster, member);
        let has_replica = |known: &Configuration| known.member(self.node).is_some_and(|it| !is_replaced(it));
        let own = unretired.last().filter(|own| own.epoch() >= listed.epoch());
        let may_have_replica = match own {
            Some(_) => unretired.iter().any(has_replica),
            // The catalogue lists a configuration before its predecessor is retired.
            None => !listed.member(self.node).is_some_and(is_replaced),
        };

        // M2: a keyspace with too few disks for a commit has lost its quorum with the node as without it.
        let newest = own.unwrap_or(&listed);
        let has_disk = |node| newest.member(node).is_some_and(|it| !is_replaced(it));
        may_have_replica && Voters::new(slice::from_ref(newest), has_disk).has_quorum(Phase::Two)
    }

    /// Returns the names of the keyspaces for which the call still waits. The view has those that
    /// [may need](Removal::may_be_needed_by) the node, polled after `default` has retired it.
    #[must_use]
    pub fn awaited_keyspaces(&self, view: &ClusterView) -> Vec<String> {
        if mutated(ControlMutant::ReleaseUnawaited) {
            return Vec::new();
        }

        let subjects = view.keyspaces.iter().filter_map(|log| Subject::of(view, log));
        let awaited = subjects.filter(|subject| self.is_needed_by(subject));
        awaited.map(|subject| subject.name().to_owned()).collect()
    }

    fn is_needed_by(&self, subject: &Subject<'_>) -> bool {
        let Some(row) = &subject.log.row else {
            return false;
        };
        // Without a leader, any replica may be needed for the election, or to connect the others.
        let Some(voting) = &subject.log.voting else {
            return !subject.is_lost();
        };

        let is_member = (subject.log.configurations.iter()).any(|known| known.member(self.node).is_some());
        if !is_member {
            return false;
        }

        // A node that is down adds nothing to a keyspace that commits. One that only abstains may still forward.
        let forwards = subject.find_separation_without(&BTreeSet::from([self.node])).is_some();
        if !voting.contains(&self.node) {
            return forwards || !subject.voters(voting).has_quorum(Phase::Two);
        }
        if subject.has_voter(self.node) {
            return true;
        }

        // A learner only forwards. A keyspace that cannot follow the cluster keeps it, possibly until an administrator
        // acts, so it is enough that such a keyspace has its paths without the learner.
        let started = subject.view.default.voting.as_ref().unwrap_or(voting);
        let is_following = Transition::predict(subject, row, subject.cluster).completes(voting, started);
        is_following || forwards
    }

    /// M3: returns whether the member's replica is on an earlier disk of its node.
    fn is_replaced(&self, row: &Keyspace, cluster: &Configuration, member: &Member) -> bool {
        let current = if member.node == self.node {
            self.disk
        } else {
            cluster.member(member.node).map(|it| it.incarnation)
        };
        row.disk_of(member).is_some_and(|disk| Some(disk) < current)
    }

    /// Returns whether a new member has the node's number. That change was assessed as the loss of the old disk (M3).
    fn is_added_again(&self, cluster: &Configuration) -> bool {
        cluster.epoch() > self.epoch && cluster.member(self.node).is_some()
    }
}
