//! Executes an administrator's change of a log's configuration.

use admin_api::reconfigure::{ChangeRequest, ChangeResponse};
use control::assessment::Risk;
use control::member_names::check_names;
use engine::peer_versions;
use engine::requests::{ConfigChange, RequestError};
use paxos::{ChangeRejection, RejectionReason};
use quorum::{Configuration, Proposal};
use status::{ConfigurationStatus, NodeStatus};
use storage::machine::GoalCommand;
use tracing::info;

use crate::directory::AdminState;

/// Converts the result of the core into a response.
fn to_response(answer: Result<ConfigChange, RequestError>, status: &NodeStatus) -> ChangeResponse {
    match answer {
        Ok(done) => ChangeResponse::Chosen {
            epoch: done.epoch.0,
            slot: done.slot.0,
            from_slot: done.from.0,
        },
        Err(failure @ RequestError::Refused(refusal)) => ChangeResponse::Refused {
            reason: failure.with_advice(status),
            // Under a goal, the change that came first may be the leader's own, which changes only the weights.
            again: is_temporary(refusal) || (status.goal.is_some() && failure.is_concurrent_change()),
        },
        Err(
            failure @ (RequestError::MemberNotReady(_)
            | RequestError::StateIncomplete
            | RequestError::ChangeInProgress
            | RequestError::PeerUnchecked(_)
            | RequestError::ChangeLockLost),
        ) => ChangeResponse::Refused {
            reason: failure.with_advice(status),
            again: true,
        },
        Err(failure @ RequestError::OutsidePlacement(_)) => ChangeResponse::Refused {
            reason: failure.with_advice(status),
            again: false,
        },
        Err(failure) => ChangeResponse::Unknown {
            reason: failure.with_advice(status),
        },
    }
}

/// Returns whether a rejection is temporary.
fn is_temporary(refusal: RejectionReason) -> bool {
    match refusal {
        RejectionReason::NoLeader
        | RejectionReason::NoQuorum
        | RejectionReason::NotLeader
        | RejectionReason::Overloaded => true,
        RejectionReason::Change(objection) => matches!(
            objection,
            ChangeRejection::Pending { .. } | ChangeRejection::Unsettled { .. } | ChangeRejection::Behind { .. }
        ),
        RejectionReason::TooLarge | RejectionReason::NoSpace => false,
    }
}

/// The first wire version that supports every kind of quorum system. Older builds support only the basic kinds.
const ALL_SYSTEMS_SINCE: u16 = 6;

/// Returns an error message if a member's build is unknown, or too old to read this configuration from the log. This is
/// checked in advance, because a member cannot get past a log entry that it cannot read.
fn unsupported_reason(status: &NodeStatus, wanted: &Configuration) -> Option<String> {
    // Skip the check if the log already contains a quorum system that older builds cannot read. The check would then
    // protect no member, and would prevent replacing a dead one.
    let is_in_log = |newest: &ConfigurationStatus| !newest.configuration.system.is_legacy_compatible();
    if wanted.spec().is_legacy_compatible() || status.newest().is_some_and(is_in_log) {
        return None;
    }
    let what = format!("systems such as \"{}\"", wanted.spec());
    let reason = peer_versions::check(status, ALL_SYSTEMS_SINCE, &what).err()?;
    Some(format!(
        "{reason}. All builds support majority, counts, zones and grids"
    ))
}

/// Makes the change, and ends the survival goal with it if that is requested.
async fn make_change(
    state: &AdminState,
    configuration: Configuration,
    accept: &[Risk],
    end_goal: bool,
) -> Result<ConfigChange, RequestError> {
    let (requests, timeout) = (&state.requests, state.request_timeout);
    // Without a goal, nothing is written: an older build could not read the log entry.
    if end_goal && requests.status().goal.is_some() {
        let fingerprint = configuration.fingerprint();
        requests
            .propose(GoalCommand::EndWith { fingerprint }.encode(), timeout)
            .await?;
    }
    requests
        .reconfigure(configuration, Risk::waivers(accept), timeout)
        .await
}

/// Returns an error message if `next` adds a node to the cluster that could never connect.
fn find_revoked_newcomer(state: &AdminState, next: &Configuration) -> Option<String> {
    let (default, status) = (&state.others.as_ref()?.present, state.requests.status());
    let mut nodes = next.members().iter().map(|member| member.node);
    let node = nodes.find(|node| status.member(*node).is_none() && default.is_node_revoked(*node))?;
    Some(format!(
        "all certificates of node {node} are revoked. Use another number, or accept a new certificate: synod member allow {node} --issued-since FILE"
    ))
}

/// Returns the requested configuration, or the reason why the nodes cannot use it.
fn validate(state: &AdminState, proposal: Proposal) -> Result<Configuration, String> {
    let next = Configuration::new(proposal).map_err(|faults| {
        format!("{faults}. Correct the configuration; `synod quorum check FILE` tests one without a cluster")
    })?;
    let status = state.requests.status();
    check_names(status.newest_members(), next.members(), status.genesis.as_ref()).map_err(|error| error.to_string())?;
    let conflict = state
        .others
        .as_ref()
        .and_then(|others| others.host_name_conflict(next.members()));
    conflict
        .or_else(|| find_revoked_newcomer(state, &next))
        .or_else(|| unsupported_reason(&status, &next))
        .map_or(Ok(next), Err)
}

/// Assesses the change, and makes it if its risks are accepted.
pub(crate) async fn execute(state: &AdminState, request: ChangeRequest) -> ChangeResponse {
    if request.dry_run {
        return assess_and_change(state, request).await;
    }
    let Proposal { epoch, system, .. } = &request.configuration;
    info!(%epoch, %system, accept = ?request.accept, end_goal = request.end_goal, "configuration change requested");
    let response = assess_and_change(state, request).await;
    info!(outcome = ?response, "configuration change request finished");
    response
}

async fn assess_and_change(state: &AdminState, request: ChangeRequest) -> ChangeResponse {
    let requests = &state.requests;
    let next = match validate(state, request.configuration) {
        Ok(next) => next,
        Err(reason) => return ChangeResponse::Refused { reason, again: false },
    };
    let assessed = match requests
        .assess_reconfiguration(&next, request.end_goal, state.request_timeout)
        .await
    {
        Ok(assessed) if request.dry_run => return ChangeResponse::Assessed(assessed.report()),
        Ok(assessed) => assessed,
        Err(error) => return to_response(Err(error), &requests.status()),
    };
    let mut accepted = request.accept;
    let command = if request.strict {
        "the command"
    } else {
        accepted.extend(assessed.risks_judged_by_client());
        "a `synod` CLI of the nodes' version"
    };
    if let Err(refusal) = assessed.admit(&accepted) {
        if let ([_], Some(node)) = (&refusal.findings[..], refusal.unready_member()) {
            return to_response(Err(RequestError::MemberNotReady(node)), &requests.status());
        }
        let mut reason = refusal.with_advice(command);
        if let Some(node) = refusal.unready_member() {
            reason = format!("{reason}. {}", requests.status().wait_advice(node));
        }
        return ChangeResponse::Refused {
            reason,
            again: refusal.is_temporary(),
        };
    }
    let outcome = match assessed.lock.confirm().await {
        Ok(lock) => {
            lock.hold_during(make_change(state, next, &accepted, request.end_goal))
                .await
        }
        Err(lost) => Err(lost),
    };
    to_response(outcome, &requests.status())
}

#[cfg(test)]
mod tests {
    use paxos::{RiskWaivers, Slot, UnknownOutcome};
    use quorum::{Epoch, NodeId};
    use status::MemberStatus;

    use super::*;

    #[test]
    fn only_temporary_rejections_are_retryable() {
        let response = |answer| to_response(answer, &NodeStatus::default());
        let refused = |refusal| response(Err(RequestError::Refused(refusal)));
        let unsettled = refused(RejectionReason::Change(ChangeRejection::Unsettled { newest: Epoch(3) }));
        assert!(
            matches!(unsettled, ChangeResponse::Refused { again: true, .. }),
            "{unsettled:?}"
        );
        let zone = refused(RejectionReason::Change(ChangeRejection::OneZone { node: NodeId(1) }));
        assert!(matches!(zone, ChangeResponse::Refused { again: false, .. }), "{zone:?}");
        assert!(matches!(
            response(Err(RequestError::Unknown(UnknownOutcome::TimedOut))),
            ChangeResponse::Unknown { .. }
        ));
        let done = ConfigChange {
            epoch: Epoch(2),
            slot: Slot(7),
            from: Slot(23),
        };
        let text = serde_json::to_string(&response(Ok(done))).expect("plain data");
        assert_eq!(text, r#"{"outcome":"chosen","epoch":2,"slot":7,"from_slot":23}"#);
    }

    fn configuration(system: &str) -> Configuration {
        let mut text = format!("system = \"{system}\"\n");
        for node in 1..=3 {
            text += &format!("[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"h:{node}\"\n");
        }
        toml::from_str(&text).expect("safe")
    }

    fn member(node: u64, spoke: Option<u16>) -> MemberStatus {
        MemberStatus {
            node: NodeId(node),
            name: format!("n{node}"),
            spoke,
            voter: true,
            ..MemberStatus::default()
        }
    }

    #[test]
    fn members_that_could_not_read_a_system_are_named() {
        let mut status = NodeStatus {
            node: NodeId(1),
            members: vec![member(1, None), member(2, Some(5)), member(3, None)],
            ..NodeStatus::default()
        };
        assert_eq!(unsupported_reason(&status, &configuration("counts 2/2")), None);
        let weighted = configuration("weighted 2 of (1, 2, 3)");
        let reason = unsupported_reason(&status, &weighted).expect("two could not");
        assert!(reason.contains("n2 speaks wire version 5"), "{reason}");
        status.members[1].spoke = Some(ALL_SYSTEMS_SINCE);
        assert!(unsupported_reason(&status, &weighted).is_some_and(|reason| reason.contains("never reached n3")));
        status.members[2].spoke = Some(ALL_SYSTEMS_SINCE);
        assert_eq!(unsupported_reason(&status, &weighted), None);
    }

    #[test]
    fn a_dead_member_is_no_obstacle_if_the_log_has_such_a_system_already() {
        let status = |system: &str| NodeStatus {
            node: NodeId(1),
            members: vec![member(1, None), member(2, Some(ALL_SYSTEMS_SINCE)), member(3, None)],
            configurations: vec![ConfigurationStatus {
                from_slot: 1,
                configuration: configuration(system).proposal().clone(),
            }],
            ..NodeStatus::default()
        };
        let wanted = configuration("2 of (1, 2, 3)");
        assert_eq!(unsupported_reason(&status("weighted 2 of (1, 2, 3)"), &wanted), None);
        assert!(unsupported_reason(&status("majority"), &wanted).is_some());
    }

    #[test]
    fn a_blank_behind_a_region_makes_no_other_region() {
        let member = |node: u64, region: &str| serde_json::json!({ "node": node, "name": format!("n{node}"), "region": region, "address": format!(" http://h:{node}/") });
        let members = [member(1, "eu"), member(2, "eu "), member(3, "\u{a0}eu")];
        let request = serde_json::json!({ "configuration": { "member": members } });
        let request: ChangeRequest = serde_json::from_value(request).expect("a valid request");
        let members = request.configuration.members;
        assert!(
            members
                .iter()
                .all(|member| (&*member.region, &*member.zone) == ("eu", "eu"))
        );
        assert_eq!(members[2].address, "h:3");
    }

    #[test]
    fn nothing_is_accepted_that_was_not_named() {
        assert_eq!(Risk::waivers(&[]), RiskWaivers::NONE);
        let disk = Risk::waivers(&[Risk::OneDisk]);
        assert!(disk.one_disk && disk.one_zone && !disk.behind);
        let request: Result<ChangeRequest, _> =
            serde_json::from_str(r#"{"configuration":{"member":[]},"accept":["one-planet"]}"#);
        assert!(request.is_err());
    }
}
