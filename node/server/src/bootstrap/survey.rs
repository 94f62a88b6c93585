//! One round of calls, in which a member with an empty disk asks its peers about their disks.

use std::collections::BTreeMap;

use control::join::{EmptyDiskStep, PeerDisk, judge_empty_disk};
use tokio::task::JoinSet;
use transport::PeerAddress;

use crate::calls::{self, CallClient, CallError};
use crate::seeds::Seeds;

/// The result of a round.
pub(super) struct Survey {
    pub(super) step: EmptyDiskStep,
    /// The configured peers that have not reported, each with the reason.
    pub(super) missing: String,
}

impl Survey {
    /// Asks the configured peers, and those that connect to this node, because they may be the present members.
    pub(super) async fn run(caller: &CallClient, seeds: &Seeds, is_prepared: bool) -> Survey {
        let configured = seeds.configured_nodes();
        let (mut reports, mut reasons) = (BTreeMap::new(), Vec::new());
        let mut calls = JoinSet::from_iter(seeds.all().into_iter().map(|peer| {
            let caller = caller.clone();
            async move { (ask(&caller, &peer).await, peer) }
        }));

        let mut step = judge_empty_disk(is_prepared, &configured, &reports);
        while !matches!(step, EmptyDiskStep::Rejoin(_))
            && let Some(joined) = calls.join_next().await
        {
            let Ok((response, peer)) = joined else { continue };
            match response {
                // Another machine with the same number does not speak for a configured peer.
                Ok(report) if report.has_data() || seeds.is_configured(&peer) => {
                    let known = reports.entry(peer.node).or_insert(report);
                    *known = report.max(*known);
                }
                Err(error) if seeds.is_configured(&peer) => reasons.push(describe_failure(&peer, &error)),
                _ => {}
            }
            step = judge_empty_disk(is_prepared, &configured, &reports);
        }

        reasons.sort();
        let missing = reasons.join("; ");
        Survey { step, missing }
    }
}

async fn ask(caller: &CallClient, peer: &PeerAddress) -> Result<PeerDisk, CallError> {
    match caller.call(peer, calls::ReportDisk).await {
        Ok(true) => return Ok(PeerDisk::Prepared),
        Ok(false) => return Ok(PeerDisk::Empty),
        // Only a node with data knows of revocations.
        Err(error) if caller.is_revoked(&error) => return Ok(PeerDisk::Witness),
        Err(error) if error.is_starting() || !error.is_response() => return Err(error),
        // A node with data declines the call, also if it is fenced.
        Err(_) => {}
    }

    Ok(match caller.call(peer, calls::HasRun).await {
        Ok(true) => PeerDisk::Witness,
        Ok(false) => PeerDisk::NoRecord,
        Err(_) => PeerDisk::Uninformed,
    })
}

fn describe_failure(peer: &PeerAddress, error: &CallError) -> String {
    let node = peer.node;
    if error.is_response() {
        format!("node {node}: it was started with --bootstrap, which all initial members need, or none")
    } else {
        format!("node {node}: {error}")
    }
}
