//! A6: rejects a join document whose incarnation has already started on another disk.
//!
//! A10 trusts a disk once one peer confirms it, and that peer may have been down while the earlier disk was in use. So
//! a node asks all members before it creates its data directory. It does not wait for those that are down, because the
//! cluster may need this node for a quorum.

use std::path::Path;
use std::time::Duration;

use base::failure::FatalError;
use engine::guard::rejoin_instructions;
use settings::Settings;
use tokio::time::timeout;
use transport::Transport;

use crate::calls::{CallClient, CallRequest, CallResponse};
use crate::options;

/// A call takes up to three round trips.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Fails if a member knows that the incarnation in `document`, or a later one, has started.
pub(super) async fn check(settings: &Settings, transport: &Transport, document: &Path) -> Result<(), FatalError> {
    let (me, caller) = (options::me(settings)?, CallClient::new(settings, transport.clone()));
    let peers = caller.peers(settings.introduced.iter().flat_map(|introduced| introduced.members()));
    let request = CallRequest::IsSuperseded(me.incarnation.0.saturating_sub(1));
    let mut responses = caller.call_all(&peers, &request);
    let find_witness = async {
        while let Some(response) = responses.join_next().await {
            if let Ok((peer, Ok(CallResponse::IsSuperseded(true)))) = response {
                return Some(peer.node);
            }
        }
        None
    };
    let Ok(Some(witness)) = timeout(RESPONSE_TIMEOUT, find_witness).await else {
        return Ok(());
    };
    Err(FatalError(format!(
        "the join document {} is no longer valid: node {witness} reports that this node has run since it was written, but there is \
         no data in {}. If its volume is not mounted, mount it. If its disk was lost, remove the document. {}",
        document.display(),
        settings.data_dir.display(),
        rejoin_instructions(me.node)
    )))
}
