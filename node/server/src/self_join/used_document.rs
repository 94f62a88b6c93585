//! A14: checks with the peers that the incarnation in a join document has not started on another disk.
//!
//! [`control::join::judge_document`] decides.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use base::failure::FatalError;
use control::join::{DocumentVerdict, StartReport, judge_document};
use engine::guard::rejoin_instructions;
use quorum::NodeId;
use settings::Settings;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;
use transport::Transport;

use crate::calls::{self, CallClient};
use crate::options;
use crate::waiting::WaitingPage;

/// Pause between two rounds of calls.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Waits for evidence that `document` is unused, and fails if it is used. With `is_trusted`, asks only once.
pub(super) async fn check(
    settings: &Settings,
    transport: &Transport,
    waiting: &WaitingPage,
    document: &Path,
    is_trusted: bool,
) -> Result<(), FatalError> {
    let (me, caller) = (options::me(settings)?, CallClient::new(settings, transport.clone()));
    let introduced = settings.introduced.as_ref().unwrap_or(&settings.genesis);
    let (mut reports, mut reported) = (BTreeMap::new(), String::new());
    loop {
        let calls = caller.peers(introduced.members()).into_iter().map(|peer| {
            let caller = caller.clone();
            async move { (peer.node, caller.call(&peer, calls::HasStarted(me.incarnation.0)).await) }
        });
        let mut reasons = Vec::new();
        for (node, response) in JoinSet::from_iter(calls).join_all().await {
            match response {
                Ok(StartReport::Uninformed) => reasons.push(format!("node {node}: it is starting")),
                Ok(report) => _ = reports.insert(node, report),
                Err(error) => reasons.push(format!("node {node}: {error}")),
            }
        }
        reasons.sort();
        let missing = reasons.join("; ");
        match judge_document(introduced, me.node, &reports) {
            DocumentVerdict::Unused => return Ok(()),
            DocumentVerdict::Used(witness) => return Err(reject(settings, document, me.node, witness)),
            DocumentVerdict::Unknown if is_trusted => {
                warn!(
                    missing,
                    "using the join document unconfirmed, because of --trust-join-document"
                );
                return Ok(());
            }
            DocumentVerdict::Unknown if missing == reported => {}
            DocumentVerdict::Unknown => {
                let awaited = "waiting until enough members confirm that the join document is unused: start them. Only \
                               if this node has never started with it, --trust-join-document ends the wait";
                warn!(missing, "{awaited}");
                waiting.report(format!("{awaited}. Missing: {missing}"));
                reported = missing;
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn reject(settings: &Settings, document: &Path, me: NodeId, witness: NodeId) -> FatalError {
    FatalError(format!(
        "the join document {} is no longer valid: node {witness} reports that this node has run since it was written, \
         but there is no data in {}. If its volume is not mounted, mount it. If its disk was lost, remove the \
         document. {}",
        document.display(),
        settings.data_dir.display(),
        rejoin_instructions(me)
    ))
}
