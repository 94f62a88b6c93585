//! Chooses the quorum system that goes with a change of members.
//!
//! Weights and grids depend on node numbers, so they must change in the same configuration as the voters. The commands,
//! etcd's member API, self-join and the member sync of keyspaces all use [`SystemChooser`] for that.

mod exchange;
mod shrinking;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use quorum::goal::{GoalError, SurvivalGoal, Survive};
use quorum::latency::RoundTrips;
use quorum::resilience::FailureDomain;
use quorum::{Clause, Configuration, ConfigurationErrors, Incarnation, Member, NodeId, Proposal, Role, SystemSpec};
use storage::machine::Keyspace;

use self::exchange::exchanged_system;
use crate::durability::{is_waived, unaccepted_risk};
use crate::fatal_failures::new_data_loss;
use crate::view::LogView;

/// Chooses the quorum system for the next members of one log.
#[derive(Clone, Debug, Default)]
pub struct SystemChooser {
    /// The log's goal.
    pub goal: Option<ChooserGoal>,
    /// The log's home region; empty if it has none.
    pub home: String,
    /// The known round trips.
    pub round_trips: RoundTrips,
    /// See [`LogView::excluded_disks`].
    pub excluded_disks: BTreeMap<NodeId, Incarnation>,
}

/// The part of a log's goal from which its quorum system is derived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChooserGoal {
    /// The kind of failure domain whose loss the log must survive.
    pub survive: Survive,
    /// Whether the leader adapts the weights to the nodes that are lost.
    pub adapt: bool,
    /// The nodes that count as lost.
    pub lost: Vec<NodeId>,
}

impl ChooserGoal {
    /// Returns the goal for a log with this home region and these members. A home region in which no member may lead
    /// is ignored, because the keyspace is about to get another one.
    #[must_use]
    pub fn with_home(&self, home: &str, members: &[Member]) -> SurvivalGoal {
        let can_lead = members
            .iter()
            .any(|member| member.role.leads() && member.region == home);
        SurvivalGoal {
            survive: self.survive,
            home: can_lead.then(|| home.to_owned()),
            adapt: self.adapt,
        }
    }
}

/// The reason why no configuration has the wanted members.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberFitError {
    /// The members cannot meet the log's goal.
    #[error(
        "the new members could not meet the goal to survive a {survive}: {cause}. Change the members in another order, \
         or change or end the goal first: synod keyspace goal --help"
    )]
    Goal {
        /// The goal.
        survive: Survive,
        /// The reason why the members cannot meet it.
        cause: GoalError,
    },
    /// The log has no goal, and no weights for the new members survive what the current ones do.
    #[error(
        "the current weights survive the loss of a {survive}, and none for the new members would: {cause}. \
         To accept that, choose a system that names no nodes first: synod quorum apply --system majority"
    )]
    Weights {
        /// What the current weights survive.
        survive: Survive,
        /// The reason why the new members cannot survive it.
        cause: GoalError,
    },
    /// The members are invalid, or the quorum system does not fit them.
    #[error("{0}")]
    Invalid(ConfigurationErrors),
}

impl From<ConfigurationErrors> for MemberFitError {
    fn from(faults: ConfigurationErrors) -> MemberFitError {
        MemberFitError::Invalid(faults)
    }
}

impl SystemChooser {
    /// Returns the chooser for this log.
    #[must_use]
    pub fn of(log: &LogView, round_trips: &RoundTrips) -> SystemChooser {
        SystemChooser {
            goal: log.goal.as_ref().map(|goal| ChooserGoal {
                survive: goal.survive,
                adapt: goal.adapt,
                lost: goal.report.lost.clone(),
            }),
            home: log.home.clone(),
            round_trips: round_trips.clone(),
            excluded_disks: log.excluded_disks.clone(),
        }
    }

    /// S4: returns the configuration with which a keyspace follows the `cluster`. It promotes no disk that a recovery
    /// has excluded, because the other promotions would wait for it.
    ///
    /// # Errors
    /// Fails if no quorum system is found for the members.
    pub fn follow(
        &self,
        row: &Keyspace,
        present: &Configuration,
        cluster: &Configuration,
    ) -> Result<Configuration, MemberFitError> {
        let target = |followed: &Configuration| -> Result<Configuration, MemberFitError> {
            let kept = row.target_configuration_with(present, followed, |members| self.system_for(present, members))?;
            if !self.falls_back_to_majority(present, kept.members()) {
                return Ok(kept);
            }

            // R7: the leader would not make a change with a risk that nobody has accepted, and would keep the voters
            // that have left.
            let use_majority = |_: &[Member]| Ok::<_, MemberFitError>(Some(SystemSpec::Majority));
            let majority = row.target_configuration_with(present, followed, use_majority)?;
            let is_blocked = unaccepted_risk(row, present, &majority, cluster).is_some();

            // M17: R7 covers neither regions nor a second zone, and a leader also follows changes that nobody assesses,
            // as in a recovery.
            let adds_risk = |earlier: &Configuration| {
                new_data_loss([earlier, &majority])
                    .is_some_and(|(domain, _)| domain == FailureDomain::Region || !is_waived(row, cluster, domain))
            };
            if is_blocked || (adds_risk(present) && adds_risk(&kept)) {
                return Ok(kept);
            }
            Ok(majority)
        };

        let stays_learner = |member: &Member| {
            self.excluded_disks.get(&member.node) >= Some(&member.incarnation)
                && member.role.votes()
                && !present.member(member.node).is_some_and(|own| own.role.votes())
        };

        if cluster.members().iter().any(stays_learner) {
            let mut available = cluster.proposal().clone();
            available.system = SystemSpec::Majority;
            for member in &mut available.members {
                if stays_learner(member) {
                    member.role = Role::Learner;
                }
            }

            // Otherwise the keyspace needs those nodes, and waits for their rejoin.
            if let Ok(Ok(target)) = Configuration::new(available).as_ref().map(target) {
                return Ok(target);
            }
        }

        target(cluster)
    }

    /// M16: returns whether a keyspace replaces the quorum sizes of `present` with majorities for these members.
    ///
    /// Smaller sizes would do as well. But the keyspace would keep their phase 2 when it grows again, and one region
    /// could then commit alone.
    pub(crate) fn falls_back_to_majority(&self, present: &Configuration, members: &[Member]) -> bool {
        self.goal.is_none() && shrinking::sizes_become_fragile(present, members)
    }

    /// Returns whether `present` has the system that is derived for its members from the weights of `earlier`.
    pub(crate) fn is_derived_from(&self, present: &Configuration, earlier: &Configuration) -> bool {
        let Some((goal, home)) = self.implied_goal(earlier) else {
            return false;
        };

        let members = &self.as_judged(earlier, present.members());
        let goal = goal.with_home(&home, members);
        let derived = goal.derive(members, &[], Some(present.spec()), &self.round_trips);
        derived.is_ok_and(|derived| derived == *present.spec())
    }

    /// Returns the configuration that follows `present` with these members.
    ///
    /// # Errors
    /// Fails if the members are invalid, or if no quorum system is found for them.
    pub fn with_members(&self, present: &Configuration, members: Vec<Member>) -> Result<Configuration, MemberFitError> {
        let system = self.system_for(present, &members)?;
        successor(present, system.unwrap_or_else(|| present.spec().clone()), members)
    }

    /// Like [`SystemChooser::with_members`], for members that an administrator has named. In an exchange of voters, the
    /// new ones also inherit weights and places in rules, unless the log has a goal.
    ///
    /// # Errors
    /// Fails if the members are invalid, or if no quorum system is found for them.
    pub fn with_named_members(
        &self,
        present: &Configuration,
        members: Vec<Member>,
    ) -> Result<Configuration, MemberFitError> {
        match exchanged_system(present, &members) {
            Some(system) if self.goal.is_none() => successor(present, system, members),
            _ => self.with_members(present, members),
        }
    }

    /// Derives the quorum system for `members`. Returns `None` if none is derived, because the voters stay the same, or
    /// because the log has no goal, no weights that name nodes, and no grid whose voters are exchanged.
    ///
    /// Without a goal, the new weights survive the same kind of loss as the current ones, and add no risk.
    ///
    /// # Errors
    /// Fails if the members are invalid, or cannot survive that loss.
    pub fn system_for(
        &self,
        present: &Configuration,
        members: &[Member],
    ) -> Result<Option<SystemSpec>, MemberFitError> {
        let before = voters(present.members());
        let after = voters(members);
        let same_nodes = before.iter().map(|it| it.node).eq(after.iter().map(|it| it.node));
        let same_places = || {
            let mut pairs = before.iter().zip(&after);
            pairs.all(|(old, new)| (old.role, &old.region, &old.zone) == (new.role, &new.region, &new.zone))
        };

        let is_grid = matches!(present.spec(), SystemSpec::Grid { .. } | SystemSpec::GridOf { .. });
        let (goal, home) = match &self.goal {
            Some(_) if same_nodes && same_places() => return Ok(None),
            Some(goal) => (goal.clone(), self.home.clone()),
            None if same_nodes => return Ok(None),
            None if is_grid => return Ok(exchanged_system(present, members)),
            None => match self.implied_goal(present) {
                Some(implied) => implied,
                None => return Ok(None),
            },
        };

        let members = &self.as_judged(present, members);
        let survive = goal.survive;
        let wanted = goal.with_home(&home, members);
        let derive = |lost: &[NodeId]| wanted.derive(members, lost, Some(present.spec()), &self.round_trips);
        let lost = after.iter().map(|member| member.node);
        let lost: Vec<NodeId> = lost.filter(|node| goal.lost.contains(node)).collect();
        let derived = match derive(&lost) {
            // The leader decides whether it can make a change that needs lost nodes (R5).
            Err(GoalError::TooManyLost { .. }) => derive(&[]),
            derived => derived,
        };

        // After a recovery, the voters may be unable to meet the goal. A majority of more voters is then still better.
        if derived.is_err()
            && *present.spec() == SystemSpec::Majority
            && after.len() > before.len()
            && before.iter().all(|voter| after.contains(voter))
            && (goal.with_home(&home, present.members()))
                .derive(present.members(), &[], None, &self.round_trips)
                .is_err()
        {
            return Ok(None);
        }

        derived.map(Some).map_err(|cause| match cause {
            GoalError::InvalidMembers(faults) => MemberFitError::Invalid(faults),
            cause if self.goal.is_some() => MemberFitError::Goal { survive, cause },
            cause => MemberFitError::Weights { survive, cause },
        })
    }

    /// Returns the goal and the home region that weights of single nodes amount to, if they meet a goal.
    fn implied_goal(&self, present: &Configuration) -> Option<(ChooserGoal, String)> {
        let SystemSpec::Weighted { of, .. } = present.spec() else {
            return None;
        };
        if !of.iter().all(|(_, clause)| matches!(clause, Clause::Node(_))) {
            return None;
        }

        // Only weights with which a region already commits alone may be replaced by others of that kind.
        let (survive, home) = match present.hazards_of(FailureDomain::Region).into_iter().next() {
            Some(hazard) => (Survive::Zone, hazard.unit.name),
            None => (Survive::Region, self.home.clone()),
        };

        let goal = SurvivalGoal {
            survive,
            home: None,
            adapt: false,
        };
        let judged = Configuration::new(Proposal {
            members: self.as_judged(present, present.members()),
            ..present.proposal().clone()
        });
        if !goal.is_met_by(&judged.ok()?) {
            return None;
        }

        let implied = ChooserGoal {
            survive,
            adapt: false,
            lost: Vec::new(),
        };
        Some((implied, home))
    }

    /// Returns the members as the derivation must see them. Weights without a goal may let one zone commit alone, as
    /// in a cluster without zone labels. That risk is accepted, so each node then counts as a zone of its own.
    fn as_judged(&self, present: &Configuration, members: &[Member]) -> Vec<Member> {
        let mut members = members.to_vec();
        if self.goal.is_none() && present.risk() == Some(FailureDomain::Zone) {
            for member in &mut members {
                member.zone = format!("node-{}", member.node);
            }
        }
        members
    }
}

/// Returns the configuration that follows `present` with this system and these members.
fn successor(
    present: &Configuration,
    system: SystemSpec,
    members: Vec<Member>,
) -> Result<Configuration, MemberFitError> {
    Ok(present.followed_by(Proposal {
        system,
        members,
        ..present.proposal().clone()
    })?)
}

/// Returns the voting members in the order of their numbers.
fn voters(members: &[Member]) -> Vec<&Member> {
    let mut voters: Vec<&Member> = members.iter().filter(|member| member.role.votes()).collect();
    voters.sort_by_key(|member| member.node);
    voters
}
