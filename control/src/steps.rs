//! The steps of a requested change, and whether another change conflicts with it.
//!
//! The caller polls the log, passes each result to [`RequestedChange::advance`], and executes the returned [`Step`].
//! Other changes may be chosen meanwhile: leaders adapt weights to their goals, and new nodes promote themselves.

use std::collections::BTreeMap;

use quorum::{Configuration, ConfigurationErrors, Epoch, Member, MemberChange, NodeId};

use crate::system_chooser::{MemberFitError, SystemChooser};

/// A change that an administrator has requested. It may take several configurations.
#[derive(Clone, Debug)]
pub struct RequestedChange {
    /// The newest configuration that is known to be chosen.
    expected: Configuration,
    /// The members and the quorum system to reach.
    target: Configuration,
    /// The last requested configuration. It may be chosen long after its response was lost.
    requested: Option<Configuration>,
    /// The nodes that the change adds, removes or alters.
    changed_nodes: Vec<NodeId>,
    changes_system: bool,
    ends_goal: bool,
}

/// The state of a log at one poll.
#[derive(Clone, Debug)]
pub struct LogProgress<'a> {
    /// The newest configuration that any node knows.
    pub newest: &'a Configuration,
    /// Whether the previous configuration is still needed.
    pub is_changing: bool,
    /// Whether this is the log of `default`, whose members the keyspaces follow.
    pub is_default: bool,
    /// The log's chooser, which has its survival goal.
    pub chooser: SystemChooser,
    /// How many slots each member lags behind the leader, or `None` if the leader cannot tell. Empty if no leader has
    /// responded.
    pub lags: BTreeMap<NodeId, Option<u64>>,
}

/// What the caller does next.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Wait, because the nodes have not learned of a configuration that is chosen.
    AwaitNodes,
    /// Wait until the previous configuration is retired.
    AwaitRetirement,
    /// Wait for these learners. Each comes with its lag in slots, if that is known.
    AwaitLearners(Vec<(Member, Option<u64>)>),
    /// Request this configuration, and call [`RequestedChange::on_chosen`] if it is chosen.
    Request(Configuration),
    /// The newest configuration contains the change. Wait until its predecessor is retired and the keyspaces follow.
    Reached,
    /// The change is complete, and the keyspace's leader has begun its next one.
    Superseded,
}

/// The reason why a change cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// Another change came first, or has undone this one.
    #[error(
        "the configuration was changed concurrently: it is now epoch {epoch} ({system}). See `synod member list`, and \
         repeat the command if it is still wanted"
    )]
    Conflict {
        /// The newest epoch.
        epoch: Epoch,
        /// Its quorum system.
        system: String,
    },
    /// No valid configuration leads to the target.
    #[error(transparent)]
    Unfit(#[from] MemberFitError),
}

impl From<ConfigurationErrors> for StepError {
    fn from(faults: ConfigurationErrors) -> StepError {
        StepError::Unfit(faults.into())
    }
}

impl RequestedChange {
    /// Returns the change from `before` to the members and quorum system of `target`. `ends_goal` says whether it
    /// ends the log's survival goal.
    #[must_use]
    pub fn new(before: &Configuration, target: &Configuration, ends_goal: bool) -> RequestedChange {
        let changes = target.member_changes(before);
        RequestedChange {
            expected: before.clone(),
            target: target.clone(),
            requested: None,
            changed_nodes: changes.iter().map(|(member, _)| member.node).collect(),
            changes_system: before.spec() != target.spec(),
            ends_goal,
        }
    }

    /// Returns the newest configuration that is known to be chosen.
    #[must_use]
    pub fn expected(&self) -> &Configuration {
        &self.expected
    }

    /// Records that the configuration of a [`Step::Request`] is chosen.
    pub fn on_chosen(&mut self, configuration: Configuration) {
        self.expected = configuration;
    }

    /// Takes note of a poll, and returns the next step.
    ///
    /// # Errors
    /// Fails if another change conflicts with this one, or if the next configuration would be invalid.
    pub fn advance(&mut self, log: &LogProgress<'_>) -> Result<Step, StepError> {
        let newest = log.newest;
        if newest.epoch() < self.expected.epoch() {
            return Ok(Step::AwaitNodes);
        }

        if self.is_request_chosen(log)
            && let Some(requested) = self.requested.take()
        {
            self.expected = requested;
        }

        if *newest != self.expected {
            let is_made = self.expected.is_same(&self.target);
            self.target = if self.is_reweighted(log) {
                self.rebase(log)?
            } else if is_promoted_towards(&self.expected, newest, &self.target) {
                newest.followed_by(self.target.proposal().clone())?
            } else if is_made && !log.is_default {
                return Ok(Step::Superseded);
            } else if is_made && self.is_kept_by(newest) {
                // The keyspaces follow the newest members, so the wait for them continues with those.
                newest.clone()
            } else {
                return Err(StepError::Conflict {
                    epoch: newest.epoch(),
                    system: newest.spec().to_string(),
                });
            };
            self.expected = newest.clone();
            self.requested = None;
        }

        if newest.is_same(&self.target) {
            return Ok(Step::Reached);
        }
        if log.is_changing {
            return Ok(Step::AwaitRetirement);
        }

        let next = newest.next_step_towards(&self.target)?;
        let lagging = find_lagging(log, &next);
        if !lagging.is_empty() {
            return Ok(Step::AwaitLearners(lagging));
        }
        self.requested = Some(next.clone());
        Ok(Step::Request(next))
    }

    /// Returns whether the last request has taken effect, even if its response was lost. Other changes may have
    /// followed before the next poll, and the log keeps no history, so it counts as chosen if they all kept its effect.
    fn is_request_chosen(&self, log: &LogProgress<'_>) -> bool {
        let Some(requested) = &self.requested else { return false };
        let newest = log.newest;
        if newest.epoch() <= requested.epoch() {
            return newest == requested;
        }

        let is_kept = |node: NodeId| match (requested.member(node), newest.member(node)) {
            // A learner that the request has added may have promoted itself.
            (Some(added), Some(later)) if !added.role.votes() && self.expected.member(node).is_none() => {
                added.incarnation == later.incarnation && added.address == later.address
            }
            (requested, later) => requested == later,
        };
        let keeps_system = if log.chooser.goal.is_some() {
            !self.ends_goal
        } else {
            let adapted = log.chooser.with_members(requested, newest.members().to_vec());
            requested.spec() == self.expected.spec()
                || requested.spec() == newest.spec()
                || adapted.is_ok_and(|adapted| adapted.spec() == newest.spec())
        };
        let changes = requested.member_changes(&self.expected);
        keeps_system && changes.iter().all(|(member, _)| is_kept(member.node))
    }

    /// Returns whether the newest configuration differs from the expected or the requested one only by what a leader
    /// changes for a survival goal.
    fn is_reweighted(&self, log: &LogProgress<'_>) -> bool {
        let mut known = std::iter::once(&self.expected).chain(&self.requested);
        log.chooser.goal.is_some() && known.any(|known| known.members() == log.newest.members())
    }

    /// Returns the target after the leader has changed the weights.
    fn rebase(&self, log: &LogProgress<'_>) -> Result<Configuration, MemberFitError> {
        if self.ends_goal {
            return Ok(log.newest.followed_by(self.target.proposal().clone())?);
        }
        log.chooser.with_members(log.newest, self.target.members().to_vec())
    }

    /// Returns whether a configuration that was chosen after the target still contains the change.
    fn is_kept_by(&self, later: &Configuration) -> bool {
        let is_kept = |node: &NodeId| later.member(*node) == self.target.member(*node);
        // Other members may need another system, so only a change of the system alone undoes this one's.
        let replaces_system = later.spec() != self.target.spec() && later.members() == self.target.members();
        self.changed_nodes.iter().all(is_kept) && !(self.changes_system && replaces_system)
    }
}

/// Returns whether `newest` differs from `expected` only by promotions that `target` has too.
#[must_use]
pub fn is_promoted_towards(expected: &Configuration, newest: &Configuration, target: &Configuration) -> bool {
    let changes = newest.member_changes(expected);
    let is_wanted = |(member, changes): &(Member, Vec<MemberChange>)| {
        *changes == [MemberChange::Promoted] && target.member(member.node).is_some_and(|it| it.role == member.role)
    };
    newest.spec() == expected.spec() && !changes.is_empty() && changes.iter().all(is_wanted)
}

/// Returns the learners that `next` promotes, and that are not known to be within `alpha` slots of the leader.
fn find_lagging(log: &LogProgress<'_>, next: &Configuration) -> Vec<(Member, Option<u64>)> {
    let mut lagging = Vec::new();
    for member in next.new_voters(log.newest) {
        let is_learner = log.newest.index_of(member.node, member.incarnation).is_some();
        if let Some(lag) = log.lags.get(&member.node)
            && is_learner
            && lag.is_none_or(|slots| slots > log.newest.alpha())
        {
            lagging.push((member.clone(), *lag));
        }
    }
    lagging
}

#[cfg(test)]
mod tests {
    use quorum::Proposal;
    use quorum::goal::Survive;

    use super::*;
    use crate::permits::testing::member;
    use crate::system_chooser::ChooserGoal;

    /// Returns a configuration with one [`member`] for each letter. A dash skips a node number.
    fn configuration(epoch: u64, system: &str, regions: &str) -> Configuration {
        let letters = (1..).zip(regions.chars()).filter(|(_, region)| *region != '-');
        let proposal = Proposal {
            epoch: Epoch(epoch),
            alpha: 16,
            system: system.parse().expect("a quorum system"),
            members: letters.map(|(node, region)| member(node, region)).collect(),
        };
        Configuration::new(proposal).expect("safe")
    }

    fn polled(newest: &Configuration) -> LogProgress<'_> {
        LogProgress {
            newest,
            is_changing: false,
            is_default: true,
            chooser: SystemChooser::default(),
            lags: BTreeMap::new(),
        }
    }

    /// Returns a change whose only configuration is chosen.
    fn chosen(before: &Configuration, target: &Configuration) -> RequestedChange {
        let mut change = RequestedChange::new(before, target, false);
        assert_eq!(change.advance(&polled(before)), Ok(Step::Request(target.clone())));
        change.on_chosen(target.clone());
        change
    }

    #[test]
    fn a_later_change_is_a_conflict_only_if_it_undoes_the_requested_one() {
        let before = configuration(1, "majority", "abcdA");
        for (target, later, is_kept) in [
            (("majority", "-bcdA"), ("majority", "-bcda"), true),
            (("majority", "-bcdA"), ("majority", "-bcdAB"), true),
            (("majority", "-bcdA"), ("counts 3/1", "-bcdA"), true),
            (("majority", "-bcdA"), ("majority", "AbcdA"), false),
            (("majority", "AbcdA"), ("majority", "Abcda"), true),
            (("majority", "AbcdA"), ("majority", "abcdA"), false),
            (("counts 4/2", "abcdA"), ("counts 4/2", "abcda"), true),
            (("counts 4/2", "abcdA"), ("majority", "abcdA"), false),
        ] {
            let mut change = chosen(&before, &configuration(2, target.0, target.1));
            match (change.advance(&polled(&configuration(3, later.0, later.1))), is_kept) {
                (Ok(Step::Reached), true) | (Err(StepError::Conflict { .. }), false) => {}
                other => panic!("{target:?}, then {later:?}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_lost_response_is_no_conflict_if_a_later_configuration_contains_the_change() {
        let before = configuration(1, "majority", "abcdA");
        for (target, (epoch, system, regions), is_kept) in [
            (("majority", "-bcdA"), (3, "majority", "-bcda"), true),
            (("majority", "AbcdA"), (4, "majority", "AbcdaB"), true),
            (("counts 4/2", "abcdA"), (3, "counts 4/2", "abcda"), true),
            (("majority", "-bcdA"), (2, "majority", "abcda"), false),
            (("majority", "-bcdA"), (3, "majority", "abcdaB"), false),
            (("majority", "AbcdA"), (3, "majority", "abcdaB"), false),
            (("counts 4/2", "abcdA"), (3, "majority", "abcdaB"), false),
        ] {
            for is_default in [true, false] {
                let mut change = RequestedChange::new(&before, &configuration(2, target.0, target.1), false);
                assert!(matches!(change.advance(&polled(&before)), Ok(Step::Request(_))));

                let later = configuration(epoch, system, regions);
                let mut log = polled(&later);
                log.is_default = is_default;
                match (change.advance(&log), is_kept) {
                    (Ok(Step::Reached | Step::Superseded), true) | (Err(StepError::Conflict { .. }), false) => {}
                    other => panic!("{target:?}, then {system} of {regions}: {other:?}"),
                }
            }
        }
    }

    #[test]
    fn a_new_voter_may_promote_itself_after_the_response_to_its_addition_was_lost() {
        let before = configuration(1, "majority", "abc");
        let mut change = RequestedChange::new(&before, &configuration(2, "majority", "abcd"), false);
        let Ok(Step::Request(added)) = change.advance(&polled(&before)) else {
            panic!("the learner is not requested");
        };

        let mut promoted = added.proposal().clone();
        promoted.members[3].role = quorum::Role::Voter;
        let promoted = added.followed_by(promoted).expect("safe");
        assert_eq!(change.advance(&polled(&promoted)), Ok(Step::Reached));
    }

    #[test]
    fn a_change_of_a_keyspace_ends_when_its_leader_begins_the_next() {
        let before = configuration(1, "majority", "abcdA");
        let mut change = chosen(&before, &configuration(2, "majority", "-bcdA"));
        assert_eq!(change.advance(&polled(&before)), Ok(Step::AwaitNodes));

        let later = configuration(3, "majority", "-bcda");
        let mut log = polled(&later);
        log.is_default = false;
        assert_eq!(change.advance(&log), Ok(Step::Superseded));
    }

    #[test]
    fn an_earlier_change_is_a_conflict_unless_it_makes_the_same_promotions() {
        let before = configuration(1, "majority", "abcABC");
        let target = configuration(2, "majority", "abcabC");
        for (system, regions, is_compatible) in [
            ("majority", "abcaBC", true),
            ("majority", "abcabC", true),
            ("majority", "abcABC", false),
            ("majority", "abcaBc", false),
            ("majority", "abcaB", false),
            ("counts 3/2", "abcaBC", false),
        ] {
            let newest = configuration(2, system, regions);
            let step = RequestedChange::new(&before, &target, false).advance(&polled(&newest));
            assert_eq!(step.is_ok(), is_compatible, "{system}: {regions}");
        }
    }

    #[test]
    fn a_system_that_the_leader_derives_for_its_goal_is_no_conflict() {
        let before = configuration(1, "majority", "abcd");
        let mut change = RequestedChange::new(&before, &configuration(2, "counts 4/2", "abcd"), true);
        let derived = configuration(2, "counts 3/2", "abcd");
        let mut log = polled(&derived);
        log.chooser.goal = Some(ChooserGoal {
            survive: Survive::Region,
            adapt: false,
            lost: Vec::new(),
        });
        let next = configuration(3, "counts 4/2", "abcd");
        assert_eq!(change.advance(&log), Ok(Step::Request(next)));
    }

    #[test]
    fn a_promotion_waits_for_the_previous_change_and_for_the_learner() {
        let before = configuration(1, "majority", "abcD");
        let target = configuration(2, "majority", "abcd");
        let mut change = RequestedChange::new(&before, &target, false);
        for (is_changing, lag, expected) in [
            (true, Some(0), Step::AwaitRetirement),
            (false, None, Step::AwaitLearners(vec![(member(4, 'd'), None)])),
            (false, Some(17), Step::AwaitLearners(vec![(member(4, 'd'), Some(17))])),
            (false, Some(16), Step::Request(target.clone())),
        ] {
            let mut log = polled(&before);
            log.is_changing = is_changing;
            log.lags.insert(NodeId(4), lag);
            assert_eq!(change.advance(&log), Ok(expected));
        }

        // The response to the request is lost.
        assert_eq!(change.advance(&polled(&target)), Ok(Step::Reached));
    }
}
