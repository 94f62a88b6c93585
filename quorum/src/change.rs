//! Configuration changes: their effect on each member, and the reasons to reject them.
//!
//! Old and new quorums need not intersect, because every slot has exactly one configuration (R1). So validating a
//! change does not compare quorums. It checks that the epoch is the next one, that enough voters are existing members,
//! which may have caught up, and that the new quorums cannot lose acknowledged writes. Only the running cluster knows
//! whether a learner has really caught up, so this module only lists the members that need to.

use crate::resilience::{DurabilityHazard, FailureDomain};
use crate::{Configuration, Epoch, Incarnation, Member, QuorumSystem, Role};
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

/// The effect of a change on a member.
#[derive(Clone, Eq, PartialEq, Debug)]
pub enum MemberChange {
    /// The member is new.
    Joins(Role),
    /// The member is removed.
    Leaves,
    /// The member has a new disk: the same node with a new incarnation, which has promised nothing yet.
    Replaced {
        /// The old incarnation.
        from: Incarnation,
        /// The new incarnation.
        to: Incarnation,
    },
    /// A learner becomes a voter.
    Promoted,
    /// The member becomes a learner.
    Demoted,
    /// An acceptor becomes a voter, and may lead.
    MayLead,
    /// The member becomes an acceptor, which votes but never leads.
    OnlyVotes,
    /// The member's attributes change. Holds the names of the changed keys.
    Described(Vec<&'static str>),
}

impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MemberChange::Joins(role) => write!(f, "joins as {role}"),
            MemberChange::Leaves => f.write_str("leaves"),
            MemberChange::Replaced { from, to } => {
                write!(f, "comes back with a new disk (incarnation {from} becomes {to})")
            }
            MemberChange::Promoted => f.write_str("becomes a voter"),
            MemberChange::Demoted => f.write_str("becomes a learner"),
            MemberChange::MayLead => f.write_str("becomes a voter, and so may lead"),
            MemberChange::OnlyVotes => f.write_str("becomes an acceptor: it votes and does not lead"),
            MemberChange::Described(keys) => write!(f, "changes its {}", keys.join(", ")),
        }
    }
}

/// Why a change is rejected, or needs an administrator to accept a risk.
#[derive(Clone, Eq, PartialEq, Debug)]
#[non_exhaustive]
pub enum ChangeObstacle {
    /// The epoch is not the next one (R2): another change came first, or this change is already in force.
    NotNext {
        /// The newest epoch.
        newest: Epoch,
        /// The epoch of the change.
        proposed: Epoch,
    },
    /// The change alters the window, which is fixed when the cluster is bootstrapped (R2).
    OtherWindow {
        /// The window in slots.
        fixed: u64,
        /// The proposed value.
        proposed: u64,
    },
    /// The new configuration's phase 2 quorums all need a new member, which cannot have caught up yet (R5).
    Unready {
        /// The names of the new voters.
        newcomers: Vec<String>,
    },
    /// A member would return to an earlier incarnation.
    EarlierLife {
        /// The member's name.
        name: String,
        /// The member's current incarnation.
        present: Incarnation,
        /// The proposed value.
        proposed: Incarnation,
    },
    /// The change could lose acknowledged writes (R7). An administrator may accept that risk.
    Risk {
        /// The kind of failure domain that could lose writes: a node, which is one disk, or a zone.
        domain: FailureDomain,
        /// Each node or zone whose loss could lose writes.
        hazards: Vec<DurabilityHazard>,
    },
}

impl fmt::Display for ChangeObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangeObstacle::NotNext { newest, proposed } => write!(
                f,
                "epoch {proposed} does not follow the newest epoch, {newest}: the configuration has changed in the meantime"
            ),
            ChangeObstacle::OtherWindow { fixed, proposed } => write!(
                f,
                "alpha is fixed at {fixed} for the lifetime of the cluster and cannot be changed to {proposed}"
            ),
            ChangeObstacle::Unready { newcomers } => write!(
                f,
                "{} would be needed to commit but cannot have caught up: add new members as learners first, and promote them \
                 once they have caught up",
                newcomers.join(", ")
            ),
            ChangeObstacle::EarlierLife {
                name,
                present,
                proposed,
            } => write!(
                f,
                "{name} is in incarnation {present}; it cannot return to incarnation {proposed}"
            ),
            ChangeObstacle::Risk { domain, hazards } => {
                for (position, hazard) in hazards.iter().enumerate() {
                    let gap = if position == 0 { "" } else { "; " };
                    write!(f, "{gap}{hazard}")?;
                }
                let what = match domain {
                    FailureDomain::Node => "one disk",
                    FailureDomain::Zone | FailureDomain::Region => "one zone",
                };
                write!(f, ". So {what} could lose acknowledged writes")
            }
        }
    }
}

impl Configuration {
    /// Returns the effect on every affected member, in the order of node numbers.
    #[must_use]
    pub fn member_changes(&self, before: &Configuration) -> Vec<(Member, Vec<MemberChange>)> {
        let mut member_changes: Vec<(Member, Vec<MemberChange>)> = Vec::new();
        for member in self.members() {
            let fate = match before.member(member.node) {
                None => vec![MemberChange::Joins(member.role)],
                Some(known) => changes_of_member(known, member),
            };
            member_changes.push((member.clone(), fate));
        }
        for member in before.members() {
            if self.member(member.node).is_none() {
                member_changes.push((member.clone(), vec![MemberChange::Leaves]));
            }
        }
        member_changes.retain(|(_, member_changes)| !member_changes.is_empty());
        member_changes.sort_by_key(|(member, _)| member.node);
        member_changes
    }

    /// Returns the voters that did not vote in `before`. Each of them must have caught up, unless the new configuration
    /// has a phase 2 quorum without it (R5).
    #[must_use]
    pub fn new_voters(&self, before: &Configuration) -> Vec<&Member> {
        let voted = |member: &Member| {
            let index = before.index_of(member.node, member.incarnation);
            index.is_some_and(|index| before.is_voter(index))
        };
        self.members()
            .iter()
            .filter(|member| member.role.votes() && !voted(member))
            .collect()
    }

    /// Returns the smallest domain whose loss could lose acknowledged writes of this configuration (R7): a node, with
    /// its disk, or a zone.
    #[must_use]
    pub fn risk(&self) -> Option<FailureDomain> {
        self.hazards().first().map(|hazard| hazard.domain)
    }

    /// Returns all obstacles to replacing `before` with this configuration that can be found by comparing the two. A
    /// risk that `before` already has is not an obstacle.
    #[must_use]
    pub fn obstacles(&self, before: &Configuration) -> Vec<ChangeObstacle> {
        let mut obstacles = vec![];
        if self.epoch().0 != before.epoch().0 + 1 {
            obstacles.push(ChangeObstacle::NotNext {
                newest: before.epoch(),
                proposed: self.epoch(),
            });
        }
        if self.alpha() != before.alpha() {
            obstacles.push(ChangeObstacle::OtherWindow {
                fixed: before.alpha(),
                proposed: self.alpha(),
            });
        }
        for member in self.members() {
            let present = before.member(member.node);
            if let Some(present) = present
                && member.incarnation < present.incarnation
            {
                obstacles.push(ChangeObstacle::EarlierLife {
                    name: member.name.to_string(),
                    present: present.incarnation,
                    proposed: member.incarnation,
                });
            }
        }
        let known = |member: &Member| before.index_of(member.node, member.incarnation).is_some();
        let ready = (0u8..).zip(self.members()).filter(|(_, member)| known(member));
        if !self.is_phase2_quorum(ready.map(|(index, _)| index).collect()) {
            let newcomers = self.new_voters(before).into_iter().filter(|member| !known(member));
            obstacles.push(ChangeObstacle::Unready {
                newcomers: newcomers.map(|member| member.name.to_string()).collect(),
            });
        }
        let hazards = self.hazards();
        // The risk of losing writes with one node is worse than that of losing them with one zone. If the cluster
        // already has a risk, an administrator has accepted that risk and all lesser ones.
        let accepted = before.risk();
        if let Some(domain) = hazards.first().map(|hazard| hazard.domain)
            && accepted.is_none_or(|accepted| domain < accepted)
        {
            obstacles.push(ChangeObstacle::Risk { domain, hazards });
        }
        obstacles
    }
}

fn changes_of_member(before: &Member, after: &Member) -> Vec<MemberChange> {
    let mut fates = vec![];
    if before.incarnation != after.incarnation {
        fates.push(MemberChange::Replaced {
            from: before.incarnation,
            to: after.incarnation,
        });
    }
    match (before.role, after.role) {
        (Role::Learner, Role::Voter) => fates.push(MemberChange::Promoted),
        (Role::Acceptor, Role::Voter) => fates.push(MemberChange::MayLead),
        (Role::Voter | Role::Learner, Role::Acceptor) => fates.push(MemberChange::OnlyVotes),
        (Role::Voter | Role::Acceptor, Role::Learner) => fates.push(MemberChange::Demoted),
        _ => {}
    }
    let keys: Vec<&'static str> = [
        ("name", before.name != after.name),
        ("region", before.region != after.region),
        ("zone", before.zone != after.zone),
        ("address", before.address != after.address),
        ("client_url", before.client_url != after.client_url),
    ]
    .into_iter()
    .filter_map(|(key, differs)| differs.then_some(key))
    .collect();
    if !keys.is_empty() {
        fates.push(MemberChange::Described(keys));
    }
    fates
}
