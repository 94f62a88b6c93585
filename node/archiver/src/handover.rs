//! Continues the archive across a change of the leader (H12).
//!
//! A leader that has started from a snapshot lacks the entries before it. No transfer waits for the bucket, so other
//! members upload those entries afterwards: a leader when it steps down, a replica when it is removed, and any follower
//! whose leader asks for them. If none of them does, the leader fetches the entries in its next round (H14).

use std::time::Duration;

use paxos::Slot;
use status::NodeStatus;
use tracing::info;

use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::task::{Archiver, ArchiverRole};

/// How long a leader waits for the archive to advance. A follower may first have to wait for a timeout and a retry.
pub(super) const WAIT: Duration = Duration::from_secs(45);
/// The same, if a new link shows that an upload is in progress.
const WAIT_FOR_UPLOAD: Duration = Duration::from_secs(600);
/// The rounds that do not count, because a follower needs them to learn of the wait.
const EXTRA_ROUNDS: u32 = 2;

/// A leader's wait for entries that it lacks.
#[derive(Copy, Clone)]
pub(super) struct EntryWait {
    /// The slot of the newest link when the wait began.
    first_link: Slot,
    archived: Slot,
    /// The number of listings that have shown this end of the archive. So an outage of the bucket does not count.
    rounds: u32,
}

impl Archiver {
    /// Counts a round in which the leader cannot continue after `archived`. Returns whether it keeps waiting.
    pub(super) async fn wait_for_entries(&mut self, archived: Slot) -> Result<bool, ArchiverError> {
        if self.source.default.replica().status().members.len() < 2 || mutated(ArchiverMutant::EntriesNotAwaited) {
            return Ok(false);
        }
        if self.uploader.entry_wait.is_none() {
            // This makes idle followers ask for a report, and gives their link a command that this journal has.
            self.source.append_empty_command().await?;
            info!(%archived, "cannot continue the archive from the journal, waiting for another member to upload");
        }
        self.source.discover_peers().await;
        let linked = self.chain.last_slot();
        let wait = self.uploader.entry_wait.get_or_insert(EntryWait {
            first_link: linked,
            archived,
            rounds: 0,
        });
        if wait.archived != archived {
            (wait.archived, wait.rounds) = (archived, 0);
        }
        let waited = self.destination.settings.interval * wait.rounds.saturating_sub(EXTRA_ROUNDS);
        wait.rounds += 1;
        let is_uploading = linked > archived.max(wait.first_link);
        Ok(waited < if is_uploading { WAIT_FOR_UPLOAD } else { WAIT })
    }

    /// Uploads what this follower has applied, if its journal continues the archive. With `flush`, that includes idle
    /// entries.
    pub(super) async fn upload_for_leader(&mut self, status: &NodeStatus, flush: bool) -> Result<(), ArchiverError> {
        let mut uploaded = Ok(());
        if !self.lacks_unarchived_slots(status) {
            self.role = ArchiverRole::Substitute;
            uploaded = self.upload(flush).await;
        }
        self.role = ArchiverRole::Follower;
        match uploaded {
            Err(ArchiverError::Behind | ArchiverError::OtherRecipients) => Ok(()),
            uploaded => uploaded,
        }
    }
}
