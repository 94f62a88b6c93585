//! `POST /v1/reconfigure`: changes the configuration.
//!
//! The route takes a [`ChangeRequest`] as JSON and responds with a [`ChangeResponse`]. The leader validates the change,
//! whichever node receives the request. Repeating a request is safe, because its epoch identifies the configuration
//! that it replaces (R2). The content type must be JSON, which a cross-origin web page cannot send without a preflight
//! request.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use clap::ValueEnum;
use engine::peer_versions;
use engine::requests::{ConfigChange, RequestError};
use paxos::{ChangeRejection, RejectionReason, RiskWaivers};
use quorum::{Configuration, Proposal};
use serde::{Deserialize, Deserializer, Serialize};
use settings::normalize::normalize_member;
use status::{ConfigurationStatus, NodeStatus};
use storage::machine::GoalCommand;
use tracing::info;

use super::AdminState;

/// The requested configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequest {
    /// The new members and quorum system. The epoch must be the successor of the newest epoch. White space around names
    /// and regions is ignored.
    #[serde(deserialize_with = "deserialize_trimmed")]
    pub configuration: Proposal,
    /// The risks that the administrator accepts. A change with any other risk is rejected.
    #[serde(default)]
    pub accept: Vec<ChangeRisk>,
    /// Whether the change ends the log's survival goal. Otherwise it must keep the goal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub end_goal: bool,
}

fn deserialize_trimmed<'de, D: Deserializer<'de>>(text: D) -> Result<Proposal, D::Error> {
    let mut proposal = Proposal::deserialize(text)?;
    proposal.members.iter_mut().for_each(normalize_member);
    Ok(proposal)
}

/// The risks of a configuration change that an administrator may accept (R5, R7).
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeRisk {
    /// Too few new members have caught up, so commits may wait until they have
    Behind,
    /// The loss of one disk can lose acknowledged writes
    OneDisk,
    /// The loss of one zone can lose acknowledged writes
    OneZone,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum ChangeResponse {
    /// The change was chosen and takes effect.
    Chosen {
        /// The epoch of the new configuration.
        epoch: u64,
        /// The slot in which the change was chosen.
        slot: u64,
        /// The first slot that the new configuration governs.
        from_slot: u64,
    },
    /// The change was rejected, and certainly not made.
    Refused {
        /// The reason, followed by a suggested fix.
        reason: String,
        /// Whether the same request may succeed a little later.
        again: bool,
    },
    /// The outcome is unknown. The status shows whether the change was made.
    Unknown {
        /// The reason why the outcome is unknown.
        reason: String,
    },
}

/// Converts the accepted risks into the core's waivers. Accepting `OneDisk` implies accepting `OneZone`, because losing
/// a zone also loses its disks.
#[must_use]
pub fn waivers(accept: &[ChangeRisk]) -> RiskWaivers {
    let accepts = |risk| accept.contains(&risk);
    RiskWaivers {
        behind: accepts(ChangeRisk::Behind),
        one_disk: accepts(ChangeRisk::OneDisk),
        one_zone: accepts(ChangeRisk::OneZone) || accepts(ChangeRisk::OneDisk),
    }
}

impl ChangeResponse {
    /// Converts the result of the core into a response.
    #[must_use]
    pub fn of(answer: Result<ConfigChange, RequestError>, status: &NodeStatus) -> ChangeResponse {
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
            Err(failure @ (RequestError::MemberNotReady(_) | RequestError::StateIncomplete)) => {
                ChangeResponse::Refused {
                    reason: failure.with_advice(status),
                    again: true,
                }
            }
            Err(
                failure @ (RequestError::FollowsCluster(_)
                | RequestError::OutsidePlacement(_)
                | RequestError::NeededByPlacement(_)),
            ) => ChangeResponse::Refused {
                reason: failure.with_advice(status),
                again: false,
            },
            Err(failure) => ChangeResponse::Unknown {
                reason: failure.with_advice(status),
            },
        }
    }

    fn code(&self) -> StatusCode {
        match self {
            ChangeResponse::Chosen { .. } => StatusCode::OK,
            ChangeResponse::Refused { again: false, .. } => StatusCode::CONFLICT,
            ChangeResponse::Refused { again: true, .. } | ChangeResponse::Unknown { .. } => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        }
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

/// Returns an error message if the change conflicts with the log's survival goal, so that the leader would undo it or
/// could no longer meet the goal.
fn goal_conflict(status: &NodeStatus, wanted: &Configuration) -> Option<String> {
    let (goal, newest) = (status.goal.as_ref()?, status.active_configurations().pop()?);
    // The leader rejects a change whose epoch is not the next one.
    if wanted.epoch().0 <= newest.epoch().0 {
        return None;
    }
    let fault = if wanted.members() == newest.members() && wanted.spec() != newest.spec() {
        "the leader would undo this change"
    } else if wanted.spec() == newest.spec() && !goal.with_home("", newest.members()).is_met_by(&newest) {
        // The goal is not in force yet, and this change does not make that worse.
        return None;
    } else if !goal.with_home("", wanted.members()).is_met_by(wanted) {
        "this configuration does not meet it"
    } else {
        return None;
    };
    Some(format!(
        "the quorum system is derived from the goal to survive a {}, and {fault}. End the goal first \
         (synod keyspace goal NAME --none), or with this change (\"end_goal\": true)",
        goal.survive
    ))
}

/// Makes the change, and ends the survival goal with it if that is requested.
async fn make_change(
    pages: &AdminState,
    configuration: Configuration,
    accept: &[ChangeRisk],
    end_goal: bool,
) -> Result<ConfigChange, RequestError> {
    let (requests, timeout) = (&pages.requests, pages.request_timeout);
    // Without a goal, nothing is written: an older build could not read the log entry.
    if end_goal && requests.status().goal.is_some() {
        let fingerprint = configuration.fingerprint();
        requests
            .propose(GoalCommand::EndWith { fingerprint }.encode(), timeout)
            .await?;
    }
    requests.reconfigure(configuration, waivers(accept), timeout).await
}

pub(super) async fn reconfigure(State(pages): State<Arc<AdminState>>, Json(request): Json<ChangeRequest>) -> Response {
    let namesake = |wanted: &Configuration| pages.others.as_ref()?.host_name_conflict(wanted.members());
    let response = match Configuration::new(request.configuration) {
        Ok(configuration) if let Some(reason) = namesake(&configuration) => {
            ChangeResponse::Refused { reason, again: false }
        }
        Ok(configuration) if let Some(reason) = unsupported_reason(&pages.requests.status(), &configuration) => {
            ChangeResponse::Refused { reason, again: false }
        }
        Ok(configuration)
            if !request.end_goal
                && let Some(reason) = goal_conflict(&pages.requests.status(), &configuration) =>
        {
            ChangeResponse::Refused { reason, again: false }
        }
        Ok(configuration) => {
            info!(epoch = %configuration.epoch(), system = %configuration.spec(), accept = ?request.accept, end_goal = request.end_goal, "configuration change requested");
            let asked = make_change(&pages, configuration, &request.accept, request.end_goal);
            ChangeResponse::of(asked.await, &pages.requests.status())
        }
        Err(faults) => ChangeResponse::Refused {
            reason: format!(
                "{faults}. Correct the configuration; `synod quorum check FILE` tests one without a cluster"
            ),
            again: false,
        },
    };
    info!(outcome = ?response, "configuration change request finished");
    (response.code(), Json(response)).into_response()
}

#[cfg(test)]
mod tests {
    use paxos::{Slot, UnknownOutcome};
    use quorum::Epoch;
    use status::MemberStatus;

    use super::*;

    #[test]
    fn only_temporary_rejections_are_retryable() {
        let response = |answer| ChangeResponse::of(answer, &NodeStatus::default());
        let refused = |refusal| response(Err(RequestError::Refused(refusal)));
        let unsettled = refused(RejectionReason::Change(ChangeRejection::Unsettled { newest: Epoch(3) }));
        assert!(
            matches!(unsettled, ChangeResponse::Refused { again: true, .. }),
            "{unsettled:?}"
        );
        let zone = refused(RejectionReason::Change(ChangeRejection::OneZone {
            node: quorum::NodeId(1),
        }));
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
            node,
            name: format!("n{node}"),
            spoke,
            voter: true,
            ..MemberStatus::default()
        }
    }

    #[test]
    fn members_that_could_not_read_a_system_are_named() {
        let mut status = NodeStatus {
            node: 1,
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
            node: 1,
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
        assert_eq!(waivers(&[]), RiskWaivers::NONE);
        let disk = waivers(&[ChangeRisk::OneDisk]);
        assert!(disk.one_disk && disk.one_zone && !disk.behind);
        let request: Result<ChangeRequest, _> =
            serde_json::from_str(r#"{"configuration":{"member":[]},"accept":["one-planet"]}"#);
        assert!(request.is_err());
    }
}
