//! Sends configuration changes to nodes, which may be older than this build.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use client::survey::admin::{AdminCredentials, post};
use control::assessment::AssessmentReport;
use quorum::Configuration;
use server::http::reconfigure::{ChangeRequest, ChangeResponse};

use super::cluster_status::{ClusterStatus, Endpoints};

const PATH: &str = "/v1/reconfigure";

/// The timeout for a response. It is longer than a node takes to assess a change and to propose it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The status with which a node rejects fields that it does not know.
const UNPROCESSABLE: u16 = 422;

/// The status with which a node rejects a change that cannot succeed later.
const CONFLICT: u16 = 409;

/// Requests a change. A node that does not assess changes gets only the fields and risks that it knows.
pub(super) fn send(
    endpoint: &str,
    mut request: ChangeRequest,
    credentials: &AdminCredentials,
) -> Result<ChangeResponse> {
    match post(
        endpoint,
        PATH,
        &serde_json::to_string(&request)?,
        credentials,
        REQUEST_TIMEOUT,
    ) {
        Ok((UNPROCESSABLE, _)) if request.strict => {
            request.strict = false;
            request.accept.retain(|risk| risk.has_waiver());
            send(endpoint, request, credentials)
        }
        Ok((401 | 403, body)) => bail!("{endpoint}: {}", body.trim()),
        Ok((_, body)) => {
            serde_json::from_str(&body).map_err(|_| anyhow!("unexpected response from {endpoint}: {}", body.trim()))
        }
        Err(error) => Ok(ChangeResponse::Unknown {
            reason: error.to_string(),
        }),
    }
}

/// Asks `targets` in turn to assess a change. If none does, prints a warning and returns `None`. A node still assesses
/// the change itself before it makes it.
pub(super) fn fetch_assessment(
    live: &ClusterStatus,
    targets: &Endpoints,
    credentials: &AdminCredentials,
    next: &Configuration,
    end_goal: bool,
) -> Result<Option<AssessmentReport>> {
    let request = serde_json::to_string(&ChangeRequest {
        configuration: next.proposal().clone(),
        accept: Vec::new(),
        end_goal,
        strict: true,
        dry_run: true,
    })?;
    let mut cause = "none of the endpoints responds with a replica".to_owned();
    for (endpoint, status) in live
        .nodes
        .iter()
        .filter(|(endpoint, _)| targets.endpoints.contains(endpoint))
    {
        if status.leader.is_none() {
            cause = format!("{endpoint} knows no leader");
            continue;
        }
        cause = match post(endpoint, PATH, &request, credentials, REQUEST_TIMEOUT) {
            Ok((UNPROCESSABLE, _)) => format!("{endpoint} runs an older version"),
            Ok((code, body)) => match serde_json::from_str(&body) {
                Ok(ChangeResponse::Assessed(report)) => return Ok(Some(report)),
                Ok(ChangeResponse::Refused { reason, .. }) if code == CONFLICT => {
                    bail!("epoch {} is rejected: {reason}", next.epoch())
                }
                Ok(ChangeResponse::Refused { reason, .. }) => reason,
                _ => format!("unexpected response from {endpoint}: {}", body.trim()),
            },
            Err(error) => error.to_string(),
        };
    }
    eprintln!("warning: the effect on other keyspaces is not shown, because no node has assessed the change: {cause}");
    Ok(None)
}
