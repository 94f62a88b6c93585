//! Sends the messages of a snapshot or backup to a client, and gives up on a client that has stopped reading.
//!
//! A download holds a copy of the store on the disk, and one of the few permits for backups. A client that stays
//! connected without reading must not keep the disk full, or block all later backups.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::etcdserverpb::SnapshotResponse;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, OwnedPermit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tonic::Status;
use tracing::warn;

use crate::Api;
use crate::request_memory::too_many_requests;

/// The number of messages that are read ahead of the client.
const READ_AHEAD_MESSAGES: usize = 4;

/// How long a client may read nothing.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Replaces [`STALL_TIMEOUT`] while the node rejects writes for lack of disk space.
const FULL_DISK_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Replaces both while another download waits for a permit.
const CONTENDED_STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a download waits for a permit. It suffices for a stalled download to time out and release its own.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of downloads that wait for a permit.
const MAX_WAITING_DOWNLOADS: usize = 16;
/// How often a waiting sender checks the timeouts.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) type SnapshotMessage = Result<SnapshotResponse, Status>;

/// Limits the number of concurrent downloads in one format.
pub(crate) struct DownloadLimit {
    running: Arc<Semaphore>,
    waiting: Semaphore,
}

impl DownloadLimit {
    pub(crate) fn new(downloads: usize) -> Arc<DownloadLimit> {
        Arc::new(DownloadLimit {
            running: Arc::new(Semaphore::new(downloads)),
            waiting: Semaphore::new(MAX_WAITING_DOWNLOADS),
        })
    }

    async fn acquire(&self) -> Result<OwnedSemaphorePermit, Status> {
        if let Ok(permit) = self.running.clone().try_acquire_owned() {
            return Ok(permit);
        }

        let _waiting = self.waiting.try_acquire().map_err(|_| too_many_requests())?;
        let permit = timeout(PERMIT_TIMEOUT, self.running.clone().acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(too_many_requests)
    }

    fn is_contended(&self) -> bool {
        self.waiting.available_permits() < MAX_WAITING_DOWNLOADS
    }
}

/// The sending side of a download, for a thread that may block.
pub(crate) struct SnapshotSender {
    api: Api,
    runtime: Handle,
    messages: mpsc::Sender<SnapshotMessage>,
    /// The queue's slot for an error, so that a truncated stream never ends as if it were complete. `None` once used.
    error_slot: Option<OwnedPermit<SnapshotMessage>>,
    limit: Arc<DownloadLimit>,
    _permit: OwnedSemaphorePermit,
}

impl SnapshotSender {
    /// Waits for a permit, and creates both sides of a download.
    pub(crate) async fn open(
        api: &Api,
        limit: &Arc<DownloadLimit>,
    ) -> Result<(SnapshotSender, mpsc::Receiver<SnapshotMessage>), Status> {
        let permit = limit.acquire().await?;

        let (messages, receiver) = mpsc::channel(READ_AHEAD_MESSAGES + 1);
        let sender = SnapshotSender {
            api: api.clone(),
            runtime: Handle::current(),
            error_slot: messages.clone().try_reserve_owned().ok(),
            messages,
            limit: limit.clone(),
            _permit: permit,
        };
        Ok((sender, receiver))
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

            let limit = self.stall_timeout();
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

    fn stall_timeout(&self) -> Duration {
        if self.limit.is_contended() {
            CONTENDED_STALL_TIMEOUT
        } else if self.api.status().disk.enough {
            STALL_TIMEOUT
        } else {
            FULL_DISK_STALL_TIMEOUT
        }
    }

    /// Ends the download with an error, unless it has already failed. Never blocks.
    pub(crate) fn fail(&mut self, status: Status) {
        if let Some(slot) = self.error_slot.take() {
            slot.send(Err(status));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tonic::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_a_permit_is_limited_in_number_and_in_time() {
        let limit = DownloadLimit::new(1);
        let _running = limit.acquire().await.unwrap();
        assert!(!limit.is_contended());

        let mut waiting = Box::pin(join_all((0..MAX_WAITING_DOWNLOADS).map(|_| limit.acquire())));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(limit.is_contended());
        assert!(limit.acquire().now_or_never().unwrap().is_err());

        for permit in waiting.await {
            assert_eq!(permit.unwrap_err().code(), Code::ResourceExhausted);
        }
        assert!(!limit.is_contended());
    }
}
