//! A newcomer makes itself a voter: once, so that an operator may demote it.

use std::path::PathBuf;
use std::time::Duration;

use client::survey::region::newly_decisive;
use paxos::Waivers;
use quorum::resilience::Domain;
use quorum::{Configuration, NodeId, Phase, QuorumSystem as _, Role};
use settings::Settings;
use settings::join::keep_text;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::absence::Logs;

/// The file in the data folder of a node that has not been a voter yet, and is to become one.
const MARK: &str = "promotion";

/// Pause between two attempts.
const AGAIN: Duration = Duration::from_secs(1);

/// Timeout for the change.
const PATIENCE: Duration = Duration::from_secs(10);

/// Notes in the new data folder that this node is to become a voter. A founder keeps the role that it has.
pub(super) fn note(settings: &Settings) -> std::io::Result<()> {
    let is_learner = settings.member().is_some_and(|me| me.role == Role::Learner);
    if !is_learner || settings.genesis.member(settings.node).is_some() {
        return Ok(());
    }
    let text =
        "This node has joined by itself. With self_join.role = \"voter\" it becomes one, and removes this file.\n";
    keep_text(&settings.data_dir, MARK, text)
}

/// Ends when this node votes, or at once if it is not to.
pub(super) async fn run(logs: Logs, data_dir: PathBuf) {
    let (mark, mut told) = (data_dir.join(MARK), String::new());
    while mark.exists() {
        sleep(AGAIN).await;
        let reason = match attempt(&logs).await {
            Ok(false) => continue,
            Ok(true) => match std::fs::remove_file(&mark) {
                Ok(()) => return info!("this node is a voter"),
                Err(error) => return warn!(%error, file = %mark.display(), "this node is a voter: remove that file"),
            },
            Err(reason) => reason,
        };
        if reason != told {
            warn!(%reason, "this node stays a learner for now");
            told = reason;
        }
    }
}

/// Whether this node votes now; false while it catches up.
async fn attempt(logs: &Logs) -> Result<bool, String> {
    let Some(present) = logs.default.status().governing().pop() else {
        return Ok(false);
    };
    match present.member(logs.me) {
        Some(me) if me.role.votes() => return Ok(true),
        Some(_) => {}
        None => return Ok(false),
    }
    let next = promoted(&present, logs.me).map_err(|reason| {
        format!("{reason}. An operator decides: synod member promote, or synod quorum apply with another system")
    })?;
    if !logs.is_level().await {
        return Ok(false);
    }
    let changed = logs.default.reconfigure(next, Waivers::NONE, PATIENCE).await;
    changed.map(|_| true).map_err(|failure| failure.to_string())
}

/// The configuration with this node as a voter, unless that is worse in any way. The leader checks the rest (R5, R7).
fn promoted(present: &Configuration, node: NodeId) -> Result<Configuration, String> {
    let mut proposal = present.proposal().clone();
    let me = proposal.members.iter_mut().filter(|member| member.node == node);
    me.for_each(|member| member.role = Role::Voter);
    let next = present.followed_by(proposal);
    let next = next.map_err(|faults| format!("the quorum system {} has no place for it: {faults}", present.spec()))?;
    let slack = |of: &Configuration, phase, domain| of.slack(phase, domain, of.universe()).ok();
    for (domain, phase) in Domain::ALL
        .into_iter()
        .flat_map(|domain| Phase::BOTH.map(|phase| (domain, phase)))
    {
        if slack(&next, phase, domain) < slack(present, phase, domain) {
            return Err(format!(
                "with its vote, {phase} would survive the loss of fewer {domain}s"
            ));
        }
    }
    newly_decisive(present, &next).map_or(Ok(next), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member for each letter, which names its region; the last is the learner.
    #[test]
    fn a_newcomer_votes_only_where_that_does_no_harm() {
        for (system, regions, objection) in [
            ("majority", "aaaa", None),
            ("majority", "aabbcc", None),
            ("majority", "aabbcb", Some("fewer zones")),
            ("zones 2x2/2x2", "aaabbbcccb", Some("has no place")),
            ("counts 4/2", "aabbcc", Some("has no place")),
        ] {
            let mut text = format!("system = \"{system}\"\n");
            for (node, region) in (1..).zip(regions.chars()) {
                text += &format!(
                    "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\naddress = \"h:{node}\"\n"
                );
            }
            let present: Configuration = toml::from_str(&(text + "role = \"learner\"")).expect("safe");
            match (promoted(&present, NodeId(regions.len() as u64)), objection) {
                (Ok(next), None) => assert_eq!(next.universe().len(), regions.len()),
                (Err(reason), Some(words)) if reason.contains(words) => {}
                other => panic!("{system} of {regions}: {other:?}"),
            }
        }
    }
}
