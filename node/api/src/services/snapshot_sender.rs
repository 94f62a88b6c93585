//! Sends the messages of a snapshot or backup to a client, and gives up on a client that has stopped reading.
//!
//! A download holds a copy of the store on the disk, and one of the few permits for backups. A client that stays
//! connected without reading must not keep the disk full, or block all later backups.

use std::time::{Duration, Instant};

use proto::etcdserverpb::SnapshotResponse;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, OwnedPermit};
use tokio::time::timeout;
use tonic::Status;
use tracing::warn;

use crate::Api;

/// The number of messages that are read ahead of the client.
const READ_AHEAD_MESSAGES: usize = 4;

/// How long a client may read nothing.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Replaces [`STALL_TIMEOUT`] while the node rejects writes for lack of disk space.
const FULL_DISK_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a waiting sender checks the timeouts.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) type SnapshotMessage = Result<SnapshotResponse, Status>;

/// The sending side of a download, for a thread that may block.
pub(crate) struct SnapshotSender {
    api: Api,
    runtime: Handle,
    messages: mpsc::Sender<SnapshotMessage>,
    /// The queue's slot for an error, so that a truncated stream never ends as if it were complete. `None` once used.
    error_slot: Option<OwnedPermit<SnapshotMessage>>,
}

impl SnapshotSender {
    /// Creates both sides of a download. Must be called within the tokio runtime.
    pub(crate) fn channel(api: &Api) -> (SnapshotSender, mpsc::Receiver<SnapshotMessage>) {
        let (messages, receiver) = mpsc::channel(READ_AHEAD_MESSAGES + 1);
        let sender = SnapshotSender {
            api: api.clone(),
            runtime: Handle::current(),
            error_slot: messages.clone().try_reserve_owned().ok(),
            messages,
        };
        (sender, receiver)
    }

    /// Returns whether the client has disconnected, or the download has failed.
    pub(crate) fn is_closed(&self) -> bool {
        self.error_slot.is_none() || self.messages.is_closed()
    }

    /// Blocks until the message is queued. Returns `false` if the download has ended instead.
    pub(crate) fn send(&mut self, response: SnapshotResponse) -> bool {
        let begun = Instant::now();
        while !self.is_closed() {
            let free_slot = async { timeout(POLL_INTERVAL, self.messages.reserve()).await };
            if let Ok(Ok(slot)) = self.runtime.block_on(free_slot) {
                slot.send(Ok(response));
                return true;
            }
            let limit = if self.api.status().disk.enough {
                STALL_TIMEOUT
            } else {
                FULL_DISK_STALL_TIMEOUT
            };
            if begun.elapsed() >= limit {
                let seconds = limit.as_secs();
                warn!(
                    seconds,
                    "cancelled a snapshot download, because the client stopped reading"
                );
                self.fail(Status::deadline_exceeded(format!(
                    "synod: the snapshot was cancelled, because the client read nothing for {seconds} s"
                )));
            }
        }
        false
    }

    /// Ends the download with an error, unless it has already failed. Never blocks.
    pub(crate) fn fail(&mut self, status: Status) {
        if let Some(slot) = self.error_slot.take() {
            slot.send(Err(status));
        }
    }
}
