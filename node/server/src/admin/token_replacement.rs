//! Replaces a token of the nodes' token files (U17, U18). [`control::node_access`] decides.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use admin_api::tokens::ReplacementStatus;
use base::audit::Actor;
use base::clock::unix_time;
use control::node_access::{Replacement, ReplacementError, count_replacements, find_unconfirmed};
use quorum::NodeId;
use settings::token;
use status::{CredentialsStatus, NodeStatus};

use super::held_credentials;
use super::tokens::{TokenChangeError, local_records, propose};
use crate::calls;
use crate::directory::AdminState;

/// How long connected members may take to apply a replacement.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Records the replacement unless it has taken effect, and reports which members have applied it.
pub(crate) async fn replace(
    default: &AdminState,
    replacement: Replacement,
    creator: &Actor,
) -> Result<ReplacementStatus, TokenChangeError> {
    let file = default.admin_token_file.as_deref().ok_or(ReplacementError::NotInFile)?;
    let listed = Vec::from_iter(token::read_all(file)?.iter().map(|token| token.hash));
    let is_done = || Ok::<_, TokenChangeError>(replacement.is_done(&*local_records(default)?, &listed)?);

    default.requests.read_barrier(default.request_timeout).await?;
    if !is_done()? {
        // Such a node would go on accepting the old token, and would take a hash in its file for a token.
        let reports = ask_members(default, &default.requests.status()).await;
        if let Some((node, _)) = reports.iter().find(|(_, report)| report.is_none()) {
            return Err(TokenChangeError::OldRelease(*node));
        }
        propose(
            default,
            replacement.into_command(creator.name.clone(), unix_time().as_secs()),
        )
        .await?;
        if !is_done()? {
            return Err(TokenChangeError::TooMany);
        }
    }

    let needed = count_replacements(&*local_records(default)?);
    Ok(await_confirmations(default, needed).await)
}

async fn await_confirmations(default: &AdminState, needed: usize) -> ReplacementStatus {
    let (started_at, mut counts) = (Instant::now(), BTreeMap::new());
    loop {
        let status = default.requests.status();
        let reports = ask_members(default, &status).await.into_iter();
        counts.extend(reports.filter_map(|(node, report)| Some((node, report?.token_replacements))));

        let unconfirmed = find_unconfirmed(status.newest_members(), &counts, needed);
        let connected = status.connected_nodes();
        let may_confirm = unconfirmed.iter().any(|member| connected.contains(&member.node));
        if !may_confirm || started_at.elapsed() >= CONFIRMATION_TIMEOUT {
            let unconfirmed = unconfirmed.iter().map(|member| member.name.clone()).collect();
            return ReplacementStatus { unconfirmed };
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the reports of this node and of the members that respond. That of a release before 0.9.0 is `None`.
async fn ask_members(default: &AdminState, status: &NodeStatus) -> BTreeMap<NodeId, Option<CredentialsStatus>> {
    let mut reports = BTreeMap::from([(status.node, held_credentials::report(default))]);
    if let Some(caller) = &default.caller {
        let mut responses = caller.gather(&caller.connected_peers(status), calls::Overview);
        while let Some((node, overview)) = responses.next().await {
            reports.insert(node, overview.default.status.credentials);
        }
    }
    reports
}
