//! Access to the current state of a log.
//!
//! A node that installs a snapshot closes its state before it opens the new one (C3), while readers and background
//! threads keep running. So they borrow the state here for each read, and release it afterwards.
//!
//! An open state may be [incomplete](StateHandle::is_complete): the journal is being replayed, the state was lost, or
//! the disk is new. The absence of a user, keyspace or permit from such a state means nothing.

use std::sync::Arc;
use std::time::Duration;

use control::node_access::ALL_CERTIFICATES;
use parking_lot::RwLock;
use paxos::Slot;
use quorum::NodeId;
use status::NodeStatus;
use storage::machine::auth::AuthState;
use storage::machine::{
    AccessRecords, AdoptedPlacement, Alarms, CopyProgress, KeyspacePolicy, Keyspaces, MaintenancePermits, Reader,
    Revision, ScrubResult, StillWanted,
};
use storage::tables::{RocksTables, TablesError};

/// How often a waiting reader checks whether the next state is open.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The handle to the state of one log.
#[derive(Default)]
pub struct StateHandle {
    now: RwLock<StateCell>,
}

#[derive(Default)]
struct StateCell {
    /// `None` while the state is being replaced.
    reader: Option<Reader<RocksTables>>,
    /// The number of states opened so far, including the current one.
    generation: u64,
    /// Whether the node is stopping, so that no further state will be opened.
    ended: bool,
    /// This field and the next six cache the last values of the previous state, for use while no state is open.
    revision: i64,
    applied: Slot,
    auth: Arc<AuthState>,
    alarms: Arc<Alarms>,
    policy: KeyspacePolicy,
    access: Option<Arc<AccessRecords>>,
    placement: Option<Arc<AdoptedPlacement>>,
    /// The highest slot that clients may have seen applied before the current state was opened.
    visible_slot: Slot,
    /// The slot that a node with a new disk must apply before its state stands for the cluster's.
    required_slot: Slot,
    /// The prefix that was chosen before this node had its first slot.
    missed_prefix: Slot,
}

/// The reason why no state can be read.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum NoStateError {
    /// The next state is not open yet, and the caller no longer waits for it.
    Cancelled,
    /// The node is stopping, so there will be no next state.
    Stopped,
}

impl StateHandle {
    /// Makes a newly opened state available to readers. `chosen` is the last slot of the journal's chosen prefix.
    pub fn set(&self, reader: Reader<RocksTables>, chosen: Slot) {
        let mut now = self.now.write();
        now.visible_slot = match now.generation {
            0 => chosen,
            // The state is being replaced within the same process. Clients of this node have seen only the slots that
            // were applied, so the chosen prefix does not matter.
            _ => now.visible_slot.max(now.applied),
        };
        now.reader = Some(reader);
        now.generation += 1;
    }

    /// Updates the slot that a node with a new disk must apply: the change that admitted it, and the prefix that it has
    /// missed by starting late. A node of a new cluster that is about to apply the first slot has missed nothing.
    pub fn update_required_slot(&self, status: &NodeStatus) {
        let now = self.now.read();
        // A missed prefix stays required after its first slots have been fetched.
        let missed = if status.chosen == 0 {
            Slot(status.known_chosen)
        } else {
            now.missed_prefix
        };
        let required = Slot(status.admitted_in).max(missed);
        if (now.missed_prefix, now.required_slot) != (missed, required) {
            drop(now);
            let mut now = self.now.write();
            (now.missed_prefix, now.required_slot) = (missed, required);
        }
    }

    /// Takes the state away from readers so that it can be closed. Long reads are interrupted, and continue on the next
    /// state.
    pub fn withdraw(&self) {
        let mut now = self.now.write();
        let Some(reader) = now.reader.take() else { return };
        let progress = reader.progress();
        (now.revision, now.applied) = (progress.revision.0, progress.applied);
        now.auth = reader.auth();
        now.alarms = reader.alarms();
        now.policy = reader.policy();
        now.access = Some(reader.access());
        now.placement = reader.placement();
        drop(now);
        reader.interrupt();
    }

    /// Takes the state away from readers permanently, because the node is stopping.
    pub fn close(&self) {
        self.now.write().ended = true;
        self.withdraw();
    }

    /// Returns a reader of the state, which must be held for one read only. While the state is being replaced, this
    /// blocks for as long as `wanted` returns true.
    ///
    /// # Errors
    /// Returns [`NoStateError::Cancelled`] if `wanted` returns false, and [`NoStateError::Stopped`] if the node is
    /// stopping.
    pub fn reader(&self, wanted: StillWanted<'_>) -> Result<Reader<RocksTables>, NoStateError> {
        loop {
            let now = self.now.read();
            if let Some(reader) = &now.reader {
                return Ok(reader.clone());
            }
            if now.ended {
                return Err(NoStateError::Stopped);
            }
            drop(now);
            if !wanted() {
                return Err(NoStateError::Cancelled);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns whether no state is open, because it is being replaced or the node is stopping.
    #[must_use]
    pub fn is_unavailable(&self) -> bool {
        self.now.read().reader.is_none()
    }

    /// Returns the number of states opened so far, including the current one.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.now.read().generation
    }

    /// Returns the store's revision, which never decreases.
    #[must_use]
    pub fn revision(&self) -> Revision {
        let now = self.now.read();
        let revision = now.reader.as_ref().map_or(now.revision, |reader| reader.revision().0);
        Revision(revision)
    }

    /// Returns the last applied slot.
    #[must_use]
    pub fn applied(&self) -> Slot {
        self.now.read().applied()
    }

    /// Returns the users and roles.
    #[must_use]
    pub fn auth(&self) -> Arc<AuthState> {
        let now = self.now.read();
        match &now.reader {
            Some(reader) => reader.auth(),
            None => Arc::clone(&now.auth),
        }
    }

    /// Returns the keyspace's policy.
    #[must_use]
    pub fn policy(&self) -> KeyspacePolicy {
        let now = self.now.read();
        now.reader.as_ref().map_or(now.policy, Reader::policy)
    }

    /// The alarms that are raised.
    #[must_use]
    pub fn alarms(&self) -> Arc<Alarms> {
        let now = self.now.read();
        match &now.reader {
            Some(reader) => reader.alarms(),
            None => Arc::clone(&now.alarms),
        }
    }

    /// Returns the progress of a restore or migration into this state. Returns `None` if there never was such an
    /// import, or if no state is open.
    #[must_use]
    pub fn import_progress(&self) -> Option<Arc<CopyProgress>> {
        self.now.read().reader.as_ref().and_then(Reader::copy_progress)
    }

    /// Returns the keyspace catalogue, or `None` while no complete state is open.
    #[must_use]
    pub fn keyspaces(&self) -> Option<Arc<Keyspaces>> {
        self.now.read().complete_reader().map(Reader::keyspaces)
    }

    /// Returns the placement that the log has adopted, if there is one.
    #[must_use]
    pub fn placement(&self) -> Option<Arc<AdoptedPlacement>> {
        let now = self.now.read();
        now.reader
            .as_ref()
            .map_or_else(|| now.placement.clone(), Reader::placement)
    }

    /// Returns whether all certificates of a node are known to be revoked, so that no new member can use its number.
    #[must_use]
    pub fn is_node_revoked(&self, node: NodeId) -> bool {
        let revocation = self.access().and_then(|all| all.revoked_nodes.get(&node).copied());
        revocation.is_some_and(|revocation| revocation.issued_before == ALL_CERTIFICATES)
    }

    /// Returns the maintenance permits, or `None` while no complete state is open.
    #[must_use]
    pub fn permits(&self) -> Option<Arc<MaintenancePermits>> {
        self.now.read().complete_reader().map(Reader::maintenance_permits)
    }

    /// Returns the admin tokens and revoked certificates, or `None` while the state is incomplete, because it may then
    /// lack a revocation that this node has already enforced.
    #[must_use]
    pub fn access(&self) -> Option<Arc<AccessRecords>> {
        let now = self.now.read();
        if !now.is_complete() {
            return None;
        }
        now.reader.as_ref().map(Reader::access).or_else(|| now.access.clone())
    }

    /// Returns whether the state has applied every slot that clients may already have seen on this node, and the
    /// [required slot](StateHandle::update_required_slot). A complete state may still lag behind the leader's.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.now.read().is_complete()
    }

    /// Calls [`Reader::scrub`]. Returns `None` while no state is open.
    pub fn examine(&self, from: &[u8], max_bytes: u64) -> Result<Option<ScrubResult>, TablesError> {
        let Ok(reader) = self.reader(&|| false) else {
            return Ok(None);
        };
        match reader.scrub(from, max_bytes) {
            Err(TablesError::Closing) => Ok(None),
            examined => examined.map(Some),
        }
    }

    /// Calls [`Reader::check_health`]. Succeeds while no state is open.
    pub fn check_health(&self) -> Result<(), TablesError> {
        self.reader(&|| false).map_or(Ok(()), |reader| reader.check_health())
    }
}

impl StateCell {
    fn is_complete(&self) -> bool {
        self.applied() >= self.visible_slot.max(self.required_slot)
    }

    fn complete_reader(&self) -> Option<&Reader<RocksTables>> {
        self.reader.as_ref().filter(|_| self.is_complete())
    }

    fn applied(&self) -> Slot {
        self.reader.as_ref().map_or(self.applied, Reader::applied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_starts_late_needs_more_than_the_no_ops_of_the_first_election() {
        let state = StateHandle::default();
        for (chosen, known_chosen, required) in [(0, 0, 0), (0, 900, 900), (256, 950, 900)] {
            state.update_required_slot(&NodeStatus {
                chosen,
                known_chosen,
                ..NodeStatus::default()
            });
            assert_eq!(state.now.read().required_slot, Slot(required));
        }
    }
}
