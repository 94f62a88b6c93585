//! Serves an administrator's request to create the cluster, by asking every initial member to prepare its disk.

use std::sync::Arc;
use std::time::Duration;

use quorum::NodeId;
use settings::Settings;
use tokio::sync::Mutex;
use tokio::time::timeout;
use transport::PeerAddress;

use super::{Preparation, PrepareError, Preparer};
use crate::calls::{self, CallClient, CallError};

/// How long a running request may delay the start of the node.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why not all initial members are prepared.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootstrapError {
    /// The request has changed nothing.
    #[error(transparent)]
    Own(PrepareError),
    /// This node is prepared, and other members may be.
    #[error("node {0}: {1}")]
    Peer(NodeId, CallError),
}

impl BootstrapError {
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            BootstrapError::Own(error) => error.is_retryable(),
            BootstrapError::Peer(_, error) => !matches!(error, CallError::Never(_)),
        }
    }
}

/// Prepares the disks of this node and its peers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Coordinator {
    own: Preparer,
    caller: CallClient,
    peers: Arc<[PeerAddress]>,
    /// Held during a request.
    running: Arc<Mutex<()>>,
}

impl Coordinator {
    pub(super) fn new(settings: &Settings, caller: CallClient, own: Preparer) -> Coordinator {
        let seeds = settings.seeds().into_iter();
        Coordinator {
            own,
            caller,
            peers: seeds.map(|(node, address)| PeerAddress { node, address }).collect(),
            running: Arc::default(),
        }
    }

    /// Returns this node's ticket once all initial members are prepared. A dry run checks only this node, which asks
    /// the others whether they have data.
    pub(crate) async fn prepare_all(&self, preparation: Preparation) -> Result<String, BootstrapError> {
        let _running = self.running.lock().await;
        let (is_dry_run, call) = (preparation.is_dry_run, calls::PrepareDisk(preparation.restore));
        let ticket = self.own.prepare(preparation).await.map_err(BootstrapError::Own)?;
        if is_dry_run {
            return Ok(ticket);
        }

        let responses = self.caller.call_all(&self.peers, call).join_all().await;
        let errors = responses
            .into_iter()
            .filter_map(|(peer, response)| Some(BootstrapError::Peer(peer.node, response.err()?)));
        errors.min_by_key(BootstrapError::is_retryable).map_or(Ok(ticket), Err)
    }

    /// Lets a running request end before the admin port closes.
    pub(super) async fn finish_requests(&self) {
        let _ = timeout(FINISH_TIMEOUT, self.running.lock()).await;
    }
}
