//! G1, survival goals: a configuration that was proposed under a goal meets it with all members up, whichever nodes its
//! leader believed to be lost. Every voter keeps a vote. G2: the members that vote when it is proposed have its quorums.
//!
//! The check of G1 removes each zone or region in turn, and does not use the analysis that the policy relies on.

use quorum::goal::Survive;
use quorum::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem};

use crate::verification::checker::{CheckResult, ensure};

/// Checks a change that a leader proposes. `votes` tells which members it hears and are not in maintenance.
pub(crate) fn on_proposed(
    present: &Configuration,
    next: &Configuration,
    votes: impl Fn(NodeId) -> bool,
) -> CheckResult {
    for configuration in [present, next] {
        let voting = (0..)
            .zip(configuration.members())
            .filter(|(_, member)| votes(member.node));
        let voting: NodeSet = voting.map(|(index, _)| index).collect();
        ensure!(
            configuration.is_phase1_quorum(voting) && configuration.is_phase2_quorum(voting),
            GoalChange,
            "epoch {} is proposed, although the members that vote lack a quorum of {}",
            next.epoch(),
            configuration.spec()
        );
    }
    Ok(())
}

/// Checks that a configuration meets a goal.
pub(crate) fn check_met(configuration: &Configuration, survive: Survive) -> CheckResult {
    let (epoch, system, members) = (configuration.epoch(), configuration.spec(), configuration.members());
    let those = |which: &dyn Fn(&Member) -> bool| -> NodeSet {
        let matching = (0..).zip(members).filter(|(_, member)| which(member));
        matching.map(|(index, _)| index).collect()
    };
    let voters = those(&|member| member.role.votes());
    ensure!(
        configuration.rule(Phase::Two).leaves() == voters,
        Goal,
        "in epoch {epoch}, {system} does not give every voter a vote"
    );
    for member in members {
        let lost =
            those(&|other| other.region == member.region && (survive == Survive::Region || other.zone == member.zone));
        let (left, name) = (voters.minus(lost), &member.name);
        ensure!(
            !configuration.is_phase2_quorum(lost),
            Goal,
            "in epoch {epoch}, {system} can acknowledge a write within the {survive} of {name}"
        );
        ensure!(
            configuration.is_phase1_quorum(left)
                && configuration.is_phase2_quorum(left)
                && !left.is_disjoint(configuration.leaders()),
            Goal,
            "in epoch {epoch}, {system} does not survive the loss of the {survive} of {name}"
        );
    }
    Ok(())
}
