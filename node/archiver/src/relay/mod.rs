//! Lets an uploader read the entries that it lacks from the journals of other replicas (H14).
//!
//! Those replicas may be unable to upload: they are outside the keyspace's new regions, or have other keys. Entries
//! only go to a member inside the placement, which uploads them with its own credentials and keys.

mod client;
pub(crate) mod messages;
mod server;

use parking_lot::Mutex;
use paxos::Slot;
use quorum::NodeId;
use storage::machine::PlacementBackup;

use messages::{Demand, PeerState, PreviousEnd};

/// What an archiver publishes for its responses.
#[derive(Clone)]
pub(super) struct PublishedState {
    pub(super) choice: PlacementBackup,
    /// The end of the archive at that destination.
    pub(super) end: Option<Slot>,
    pub(super) previous_end: Option<PreviousEnd>,
    pub(super) demand: Demand,
    pub(super) is_leader: bool,
    pub(super) is_next_mark_late: bool,
    pub(super) clock_corrected_at: Option<Slot>,
}

/// The state of one log's relay. It outlives a change of the destination.
#[derive(Default)]
pub(super) struct Relay(Mutex<RelayState>);

#[derive(Default)]
struct RelayState {
    published: Option<PublishedState>,
    /// The replicas that are asked for entries, in this order.
    peers: Vec<(NodeId, PeerState)>,
    /// The last slot that was sent to another replica.
    sent: u64,
}

impl Relay {
    /// Sets the archiver's state, or `None` if the log is not archived.
    pub(super) fn publish(&self, published: Option<PublishedState>) {
        let mut state = self.0.lock();
        if published.as_ref().is_none_or(|own| own.demand == Demand::None) {
            state.peers.clear();
        }
        state.published = published;
    }

    pub(super) fn last_sent_slot(&self) -> Slot {
        Slot(self.0.lock().sent)
    }
}
