//! Decides whether a keyspace has the quorum system of its resource.
//!
//! A quorum system is written for certain voters. When the keyspace follows the cluster to other voters, its leader
//! derives the system for them: other sizes, majorities (M16), or a grid in which a new voter has its predecessor's
//! place. The operator does not see every step, so it cannot repeat that derivation. It records the voters with which
//! the keyspace had the resource's system, and leaves the system to the nodes while the voters are others.

use std::collections::BTreeSet;

use quorum::{Member, NodeId, Proposal, SystemSpec};
use serde::{Deserialize, Serialize};

use super::{KeyspaceContext, KeyspaceListing, Owner};

/// A resource's quorum system, and the last voters with which the keyspace has had it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AppliedSystem {
    system: String,
    voters: BTreeSet<NodeId>,
}

impl KeyspaceContext<'_> {
    /// Returns whether the keyspace has the system in `text`, or one that the nodes have derived from it.
    pub(super) fn follows_system(&self, text: &str, owner: &Owner, listed: &KeyspaceListing) -> bool {
        let is_derived = |applied: &AppliedSystem| applied.system == text && applied.voters != self.voters(listed);
        // The system of a recovery lasts only until the rejoin.
        let applied = owner.applied_system.as_ref().filter(|_| self.synod.recovery.is_none());
        self.has_system(text, listed) || applied.is_some_and(is_derived)
    }

    /// Returns the record for the system in `text`, on which all regions agree. `recorded` is the previous one.
    pub(super) fn applied_system(
        &self,
        text: &str,
        recorded: Option<AppliedSystem>,
        listed: &KeyspaceListing,
    ) -> Option<AppliedSystem> {
        let recorded = recorded.filter(|applied| applied.system == text);
        // A region without a replica only estimates the voters, so it does not overwrite another region's record.
        let may_record = recorded.is_none() || self.log(&listed.name).is_some();
        if !may_record || !self.has_system(text, listed) {
            return recorded;
        }

        Some(AppliedSystem {
            system: text.to_owned(),
            voters: self.voters(listed),
        })
    }

    fn has_system(&self, text: &str, listed: &KeyspaceListing) -> bool {
        let members = self.present_members(listed);
        let Ok(system) = SystemSpec::read(text, &members) else {
            return false;
        };
        let Some(log) = self.log(&listed.name) else {
            return listed
                .quorum_system
                .parse()
                .is_ok_and(|present: SystemSpec| present == system);
        };

        let wanted = log.newest.followed_by(Proposal {
            system,
            ..log.newest.proposal().clone()
        });
        wanted.is_ok_and(|wanted| wanted.spec() == log.newest.spec())
    }

    fn voters(&self, listed: &KeyspaceListing) -> BTreeSet<NodeId> {
        let members = self.present_members(listed).into_iter();
        let voters = members.filter(|member| member.role.votes());
        voters.map(|member| member.node).collect()
    }

    /// Returns the keyspace's members. Without a replica in this region, they have their roles in the cluster.
    fn present_members(&self, listed: &KeyspaceListing) -> Vec<Member> {
        if let Some(log) = self.log(&listed.name) {
            return log.newest.members().to_vec();
        }

        let mut members = self.synod.default.newest.members().to_vec();
        members.retain(|member| listed.members.contains(&member.name));
        members
    }
}
