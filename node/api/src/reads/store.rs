//! Reads of the node's own state for the API.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use paxos::Slot;
use storage::machine::auth::Auth;
use storage::machine::{Alarms, Copied, Hash, KvError, Page, Range, Revision, Summary, Txn, TxnReply, Wanted};
use storage::snapshot::Origin;
use tokio::sync::watch;

/// Why a read failed.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Unread {
    /// The client requested a compacted or future revision.
    Refused(KvError),
    /// The node is stopping, perhaps because of damage that this read has found.
    Ending,
}

impl From<KvError> for Unread {
    fn from(error: KvError) -> Unread {
        Unread::Refused(error)
    }
}

/// The state that this node has applied. Each call reads one revision of it, and returns that revision.
///
/// Long reads can be cancelled: after some tenths of a millisecond, and then regularly, an implementation asks whether to continue;
/// if not, it ends soon and returns nothing. A read of one key always completes.
///
/// If the state cannot be read, an implementation stops the node.
pub trait AppliedState: Send + Sync + 'static {
    /// The revision now.
    fn revision(&self) -> Revision;

    /// Turns true when the state is back where it was before this node started, or is known to be lost.
    fn restored(&self) -> watch::Receiver<bool>;

    /// Whether there is a state for serializable reads. There is none while a node that lost its state has not got it back, nor
    /// before the slot `required` is applied.
    fn is_whole(&self, required: Slot) -> bool;

    /// Reads a range into `page`; returns nothing if the page is full before the end.
    ///
    /// # Errors
    /// [`Unread`].
    fn range(
        &self,
        range: &Range,
        page: &mut dyn Page,
        wanted: Wanted<'_>,
    ) -> Result<Option<(Summary, Revision)>, Unread>;

    /// Evaluates a transaction that writes nothing.
    ///
    /// # Errors
    /// As [`AppliedState::range`].
    fn read_txn(&self, txn: &Txn, wanted: Wanted<'_>) -> Result<Option<(TxnReply, Revision)>, Unread>;

    /// Users and roles.
    fn auth(&self) -> Arc<Auth>;

    /// The alarms that are raised.
    fn alarms(&self) -> Arc<Alarms>;

    /// The progress of the restore or migration that has filled this store, if there was one.
    fn copied(&self) -> Option<Arc<Copied>> {
        None
    }

    /// The keys that are attached to a lease, in order.
    ///
    /// # Errors
    /// As [`AppliedState::range`].
    fn lease_keys(&self, lease: i64) -> Result<Vec<Bytes>, Unread>;

    /// The compacted revision up to which this node has removed old versions.
    fn swept(&self) -> watch::Receiver<i64>;

    /// A hash over all remaining versions up to a revision; 0 or less: all. Takes long.
    ///
    /// # Errors
    /// As [`AppliedState::range`].
    fn hash(&self, revision: i64, wanted: Wanted<'_>) -> Result<Option<Hash>, Unread>;

    /// Passes the pieces of a snapshot of the present state, and its revision, to `take`, until the end or until `take` stops it. Takes long.
    ///
    /// # Errors
    /// As [`AppliedState::range`].
    fn snapshot(&self, origin: Origin, take: &mut dyn FnMut(Revision, Bytes) -> bool) -> Result<(), Unread>;

    /// A folder for temporary files without a name.
    fn folder(&self) -> &Path;

    /// Releases the disk space of removed data. Takes long.
    ///
    /// # Errors
    /// As [`AppliedState::range`].
    fn reclaim(&self) -> Result<(), Unread>;
}
