//! `synod recover --rejoin`: repeats its request until the nodes are back, and shows the progress.

use std::time::{Duration, Instant};

use admin_api::recovery::RejoinRequest;
use anyhow::{Result, ensure};
use client::admin::{AdminClient, calls};

use crate::output::print_result;
use crate::quorum::cluster_status::Endpoints;
use crate::quorum::outcome::Outcomes;

/// The bounds of the pause between two requests. It grows with the wait, because each request polls all keyspaces.
const MIN_PAUSE: Duration = Duration::from_millis(300);
const MAX_PAUSE: Duration = Duration::from_secs(10);

pub(super) fn run(mut client: AdminClient, nodes: &Endpoints, request: &RejoinRequest, wait: Duration) -> Result<()> {
    let call = calls::rejoin(request);
    let (begun, mut shown) = (Instant::now(), Vec::new());
    let response = loop {
        let response = client.send(&call)?;
        if response.waiting.is_empty() {
            break response;
        }
        for reason in response.waiting.iter().filter(|reason| !shown.contains(*reason)) {
            eprintln!("waiting: {reason}");
        }
        shown = response.waiting;
        ensure!(
            begun.elapsed() < wait,
            "the rejoin is not complete: {}. Repeat the command to continue",
            shown[0]
        );
        std::thread::sleep((begun.elapsed() / 20).clamp(MIN_PAUSE, MAX_PAUSE));
    };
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
    print_result(text, outcomes.add_warnings(&response));
    outcomes.print();
    Ok(())
}
