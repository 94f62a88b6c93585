//! Determines whether an initial member that starts on an empty disk with `--bootstrap` has run before.
//!
//! A missing response proves nothing, because the peers that remember the node may be down or partitioned. So the node
//! bootstraps only when it forms an election quorum and a commit quorum together with the members that have no record
//! of it. A cluster cannot work with fewer members, so this wait does not delay the cluster's first write. The other
//! initial members wait in the same way, and meanwhile this node tells them that it has no record of them.
//!
//! Initial members that have all lost their disks would confirm each other. So the peers that connect to this node are
//! asked too, because they may be the present members. Their responses can only prevent a bootstrap.

use std::collections::BTreeSet;
use std::slice;
use std::time::Duration;

use quorum::{Configuration, NodeId, Voters};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::calls::{self, CallClient};
use crate::seeds::Seeds;
use crate::waiting::WaitingPage;

/// Pause between two rounds of calls.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

const PEER_ADVICE: &str = "start them, and let UDP reach their peer ports";

/// Waits until it is known whether this node has run before.
pub(super) async fn has_run_before(
    genesis: &Configuration,
    me: NodeId,
    caller: &CallClient,
    seeds: &mut Seeds,
    waiting: &WaitingPage,
) -> bool {
    let mut never = BTreeSet::from([me]);
    let mut reported = Vec::new();
    loop {
        let mut reasons = Vec::new();
        // Wait for all responses even after a quorum has responded, because one member that remembers this node is
        // enough to prove that it has run.
        let mut answers = caller.call_all(&seeds.all(), calls::HasRun);
        while let Some(answer) = answers.join_next().await {
            let Ok((peer, answer)) = answer else { continue };
            seeds.record(&peer, &answer);
            match answer {
                Ok(true) => return true,
                _ if !seeds.is_configured(&peer) => {}
                Ok(false) => _ = never.insert(peer.node),
                Err(error) => reasons.push(format!("node {}: {error}", peer.node)),
            }
        }
        let witnesses = Voters::new(slice::from_ref(genesis), |node| never.contains(&node));
        if witnesses.missing_quorum().is_none() {
            // A present member may have connected during this round.
            let late = caller.call_all(&seeds.inbound(), calls::HasRun).join_all().await;
            if late.iter().any(|(_, answer)| matches!(answer, Ok(true))) {
                return true;
            }
            info!(
                confirmed_by = never.len(),
                "bootstrapping: no initial member knows of an earlier run of this node"
            );
            return false;
        }
        reasons.sort();
        if reasons != reported {
            let (awaited, missing) = (
                "waiting to bootstrap until a quorum of the initial members confirms that this node has never run",
                reasons.join("; "),
            );
            warn!(missing, "{awaited}: {PEER_ADVICE}");
            waiting.report_unattended_bootstrap(format!("{awaited}: {PEER_ADVICE}. Missing: {missing}"));
            reported = reasons;
        }
        sleep(RETRY_INTERVAL).await;
    }
}
