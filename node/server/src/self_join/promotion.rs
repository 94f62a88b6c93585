//! A new member promotes itself to a voter. It does so only once, so that an administrator can demote it later.

use std::path::{Path, PathBuf};
use std::slice;
use std::time::Duration;

use client::survey::region::new_region_risk;
use engine::requests::RequestError;
use paxos::RiskWaivers;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, NodeId, Phase, QuorumSystem as _, Role, Voters};
use settings::Settings;
use settings::join::write_atomically;
use status::{MemberFitError, SystemChooser};
use storage::machine::LogAvailability;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::cluster_logs::ClusterLogs;
use crate::maintenance::MissingQuorumError;

/// The marker file in the data directory of a node that has never been a voter and should become one.
pub(super) const MARKER: &str = "promotion";

/// Pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout for the change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why this node is still a learner.
#[derive(Debug, thiserror::Error)]
enum PromotionError {
    #[error("it has not learned of its admission yet")]
    NotMember,
    #[error("no leader of {0} answers")]
    NoLeader(String),
    #[error("it does not vote in {0} yet: it is catching up, or `synod keyspace list` at this node says why")]
    NotVoting(String),
    #[error("if it failed after its promotion, {0}")]
    WouldBeNeeded(MissingQuorumError),
    #[error("{0}. An administrator decides: synod member promote, or synod quorum apply with another system")]
    Harmful(#[from] UnsafePromotionError),
    #[error(transparent)]
    Change(#[from] RequestError),
}

/// How a promotion would make the quorum system worse.
#[derive(Debug, thiserror::Error)]
enum UnsafePromotionError {
    #[error("the quorum system {system} has no place for it: {faults}")]
    NoPlace {
        system: String,
        faults: Box<MemberFitError>,
    },
    #[error("with its vote, {0} would survive the loss of fewer {1}s")]
    LessSlack(Phase, FailureDomain),
    #[error("{0}")]
    DecisiveRegion(String),
}

/// Returns whether a node that has just been admitted should promote itself. `is_new` comes from the join handler, if
/// its build reports it.
///
/// A learner that has run before stays a learner, because an administrator may have demoted it. A node that the
/// settings list as a learner also stays one.
pub(super) fn is_due(settings: &Settings, is_new: Option<bool>) -> bool {
    let initial = settings.genesis.member(settings.node);
    let is_learner = settings.member().is_some_and(|me| me.role == Role::Learner);
    if !is_learner || initial.is_some_and(|initial| initial.role == Role::Learner) {
        return false;
    }
    let is_new = is_new.unwrap_or(initial.is_none());
    if !is_new && settings.self_join.as_ref().is_some_and(|self_join| self_join.promotes) {
        warn!("this node stays a learner, as it was before it lost its disk; `synod member promote` makes it a voter");
    }
    is_new
}

/// Returns the role after the promotion. An initial member that was removed and has rejoined gets the role from the
/// settings.
pub(super) fn target_role(settings: &Settings) -> Role {
    let initial = settings.genesis.member(settings.node).map(|member| member.role);
    initial.filter(|role| role.votes()).unwrap_or(Role::Voter)
}

pub(super) fn write_marker(data_dir: &Path) -> std::io::Result<()> {
    let text =
        "This node has joined by itself. With self_join.role = \"voter\" it becomes one, and removes this file.\n";
    write_atomically(data_dir, MARKER, text)
}

/// Retries the promotion until this node is a voter. Returns at once if there is no marker file.
pub(super) async fn run(logs: ClusterLogs, data_dir: PathBuf, role: Role) {
    let (marker, mut reported) = (data_dir.join(MARKER), String::new());
    while marker.exists() {
        sleep(RETRY_INTERVAL).await;
        match attempt(&logs, role).await {
            Ok(()) => match std::fs::remove_file(&marker) {
                Ok(()) => return info!("this node was promoted to voter"),
                Err(error) => {
                    return warn!(%error, file = %marker.display(), "promoted to voter, but failed to remove the marker file; remove it manually");
                }
            },
            Err(error) if error.to_string() == reported => {}
            Err(error) => {
                reported = error.to_string();
                warn!(
                    reason = reported,
                    "promotion to voter postponed, this node stays a learner for now"
                );
            }
        }
    }
}

/// Tries the promotion once. Succeeds if this node is a voter now.
async fn attempt(logs: &ClusterLogs, role: Role) -> Result<(), PromotionError> {
    let status = logs.default.status();
    let present = status.active_configurations().pop().filter(|_| !status.is_joining());
    let present = present.ok_or(PromotionError::NotMember)?;
    if present.member(logs.me).ok_or(PromotionError::NotMember)?.role.votes() {
        return Ok(());
    }
    let next = promoted(&present, logs.me, role, &SystemChooser::of(&status))?;
    let hearings = logs.poll_all().await;
    if let Some(hearing) = logs.first_without_own_vote(&hearings) {
        return Err(match hearing.heard {
            None => PromotionError::NoLeader(hearing.log.clone()),
            Some(_) => PromotionError::NotVoting(hearing.log.clone()),
        });
    }
    check_dispensable(&hearings[0], &next, logs.me).map_err(PromotionError::WouldBeNeeded)?;
    logs.default
        .reconfigure(next, RiskWaivers::NONE, CHANGE_TIMEOUT)
        .await?;
    Ok(())
}

/// V7: checks that the promotion does not make this node necessary for a quorum while another voter is unavailable. The
/// check is skipped if all voters are available, because otherwise a cluster could never grow from one voter to two.
fn check_dispensable(default: &LogAvailability, next: &Configuration, me: NodeId) -> Result<(), MissingQuorumError> {
    let after = Voters::new(slice::from_ref(next), |node| default.is_reachable(node));
    if after.unavailable().is_empty() {
        return Ok(());
    }
    MissingQuorumError::check(&default.log, &after.without(me))
}

/// Returns the configuration in which this node is a voter. Fails if that configuration is invalid or tolerates fewer
/// failures in any way. With a survival goal, it need only meet the goal. The leader makes the remaining checks (R5, R7).
fn promoted(
    present: &Configuration,
    node: NodeId,
    role: Role,
    chooser: &SystemChooser,
) -> Result<Configuration, UnsafePromotionError> {
    let mut proposal = present.proposal().clone();
    let me = proposal.members.iter_mut().filter(|member| member.node == node);
    me.for_each(|member| member.role = role);
    let next = chooser.with_members(present, proposal.members);
    let next = next.map_err(|faults| UnsafePromotionError::NoPlace {
        system: present.spec().to_string(),
        faults: Box::new(faults),
    })?;
    if chooser.goal.is_some() {
        return Ok(next);
    }
    let slack = |of: &Configuration, phase, domain| of.slack(phase, domain, of.universe()).ok();
    for (domain, phase) in FailureDomain::ALL
        .into_iter()
        .flat_map(|domain| Phase::BOTH.map(|phase| (domain, phase)))
    {
        if slack(&next, phase, domain) < slack(present, phase, domain) {
            return Err(UnsafePromotionError::LessSlack(phase, domain));
        }
    }
    new_region_risk(present, &next).map_or(Ok(next), |risk| Err(UnsafePromotionError::DecisiveRegion(risk)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a configuration with one member for each letter of `regions`. The letter is the member's region, and the
    /// last member is a learner.
    fn with_learner(system: &str, regions: &str) -> (Configuration, NodeId) {
        let mut text = format!("system = \"{system}\"\n");
        for (node, region) in (1..).zip(regions.chars()) {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
            );
        }
        let present = toml::from_str(&(text + "role = \"learner\"")).expect("safe");
        (present, NodeId(regions.len() as u64))
    }

    #[test]
    fn a_newcomer_votes_only_where_that_does_no_harm() {
        for (system, regions, objection) in [
            ("majority", "aaaa", None),
            ("majority", "aabbcc", None),
            ("majority", "aabbcb", Some("fewer zones")),
            ("zones 2x2/2x2", "aaabbbcccb", Some("has no place")),
            ("counts 4/2", "aabbcc", Some("has no place")),
        ] {
            let (present, learner) = with_learner(system, regions);
            match (
                promoted(&present, learner, Role::Voter, &SystemChooser::default()),
                objection,
            ) {
                (Ok(next), None) => assert_eq!(next.universe().len(), regions.len()),
                (Err(harm), Some(words)) if harm.to_string().contains(words) => {}
                other => panic!("{system} of {regions}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_promotion_waits_if_the_log_would_need_the_newcomer_in_place_of_a_voter_that_is_down() {
        for (regions, down, is_allowed) in [
            ("aa", 0, true),
            ("aaaa", 0, true),
            ("aaaa", 1, false),
            ("aaaaa", 1, true),
        ] {
            let (present, learner) = with_learner("majority", regions);
            let next = promoted(&present, learner, Role::Voter, &SystemChooser::default()).expect("no harm");
            let default = LogAvailability {
                log: "default".to_owned(),
                configurations: vec![present],
                heard: Some((down + 1..=learner.0).map(NodeId).collect()),
            };
            let checked = check_dispensable(&default, &next, learner);
            assert_eq!(checked.is_ok(), is_allowed, "{regions}, {down} down: {checked:?}");
        }
    }
}
