//! `synod recover --rejoin`: repeats its request until the nodes are back, and shows the progress.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use admin_api::recovery::{RejoinRequest, RejoinResponse};
use anyhow::{Result, bail};
use client::admin::{AdminClient, AdminError, FailureKind, calls};
use client::survey::cluster_status::Endpoints;

use crate::change::outcome::Outcomes;
use crate::output::print_assessed_result;

/// The bounds of the pause between two requests. It grows with the wait, because each request polls all keyspaces.
const MIN_PAUSE: Duration = Duration::from_millis(300);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// How long the first request may take, even if the wait is shorter. A node reports a missing quorum within that time.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest wait while no endpoint has served the command, which may be due to a wrong address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn run(mut client: AdminClient, nodes: &Endpoints, request: &RejoinRequest, wait: Duration) -> Result<()> {
    let response = await_completion(&mut client, request, wait)?;
    let mut rest = match response.still_lost.join(", ") {
        names if names.is_empty() => "The recovery is complete.".to_owned(),
        names => format!("The recovery is complete once the other lost nodes have rejoined: {names}."),
    };
    rest.extend(response.kept.iter().map(|line| format!("\n{line}.")));
    rest.extend(response.risks.iter().map(|line| format!("\n{line}")));
    if !response.deleted.is_empty() {
        rest += &format!(
            "\nThese deleted keyspaces remain only on the survivors: {}. If you undelete one, repeat this command.",
            response.deleted.join(", ")
        );
    }
    let outcomes = Outcomes::fetch_all(nodes, &mut client);
    let text = format!("Rejoined: {}. {rest}", request.nodes.join(", "));
    print_assessed_result(&text, outcomes.add_warnings(&response));
    outcomes.print_text();
    Ok(())
}

/// Repeats the request for `wait`, also while the cluster has no quorum.
fn await_completion(client: &mut AdminClient, request: &RejoinRequest, wait: Duration) -> Result<RejoinResponse> {
    let (begun, mut shown, mut has_responded) = (Instant::now(), Vec::new(), false);
    let mut limit = wait.max(FIRST_REQUEST_TIMEOUT);
    while let Some(result) = send_within(client, request, limit) {
        has_responded |= result
            .as_ref()
            .err()
            .is_none_or(|error| error.has(FailureKind::TryLater));
        let waiting = match result {
            Ok(response) if response.waiting.is_empty() => return Ok(response),
            Ok(response) => response.waiting,
            Err(error) if error.is_transient() && (has_responded || begun.elapsed() < CONNECT_TIMEOUT) => {
                vec![error.reason()]
            }
            Err(error) => return Err(error.into()),
        };
        for reason in waiting.iter().filter(|reason| !shown.contains(*reason)) {
            eprintln!("waiting: {reason}");
        }
        shown = waiting;

        let pause = (begun.elapsed() / 20).clamp(MIN_PAUSE, MAX_PAUSE);
        thread::sleep(pause.min(wait.saturating_sub(begun.elapsed())));
        limit = wait.saturating_sub(begun.elapsed());
        if limit.is_zero() {
            break;
        }
    }

    let reason = shown
        .first()
        .map_or("no node has finished the request: see `synod status`", String::as_str);
    bail!("the rejoin is not complete within --wait: {reason}. Repeat the command to continue")
}

/// Returns `None` after `limit`. The client's own timeouts apply to each endpoint, so they do not bound a request.
fn send_within(
    client: &mut AdminClient,
    request: &RejoinRequest,
    limit: Duration,
) -> Option<Result<RejoinResponse, AdminError>> {
    let (sender, receiver) = mpsc::sync_channel(1);
    let (mut own, call) = (client.clone(), calls::rejoin(request));
    thread::spawn(move || {
        let result = own.send(&call);
        let _ = sender.send((own, result));
    });

    let (used, result) = receiver.recv_timeout(limit).ok()?;
    *client = used;
    Some(result)
}
