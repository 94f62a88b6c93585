//! I15, leader leases: while a node would serve a read under its lease, no other node leads with a higher ballot in
//! slots that the holder does not know to be chosen (D3, E4). Checked, using each node's own clock, at the moment when
//! another node is elected or opens the slots of a configuration.
//!
//! D6: a state includes every write that clients had seen at the time that its reported staleness implies.
//!
//! D10: while a node holds a read lease for a slot, no node applies a later slot.

use std::time::Duration;

use paxos::{Ballot, Slot};
use quorum::Epoch;

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};

/// A node that would serve a read under a leader lease.
#[derive(Debug)]
pub(crate) struct LeaseHolder {
    pub(crate) host: NodeIndex,
    /// The ballot in which the node leads.
    pub(crate) ballot: Ballot,
    /// The epoch that governs the first slot that the node does not know to be chosen.
    pub(crate) open: Epoch,
}

/// Checks that `host` may start leading with `ballot` in the slots of epoch `opened`, while `holders` hold leases. All
/// slots before a holder's first open slot are already chosen, so a second leader for only those slots is harmless.
pub(crate) fn on_leading(host: NodeIndex, ballot: Ballot, opened: Epoch, holders: &[LeaseHolder]) -> CheckResult {
    let beside = holders
        .iter()
        .find(|holder| holder.host != host && holder.ballot < ballot && opened >= holder.open);
    ensure!(
        beside.is_none(),
        Lease,
        "{host} leads under {ballot} in epoch {opened} while {beside:?} still holds a lease"
    );
    Ok(())
}

/// Checks a read lease with which `host` would serve the state after `prefix`, while some node may have applied
/// `shown`.
pub(crate) fn on_read_lease(host: NodeIndex, prefix: Slot, shown: Slot) -> CheckResult {
    ensure!(
        shown <= prefix,
        Stale,
        "{host} holds a read lease of slot {prefix}, but slot {shown} is applied"
    );
    Ok(())
}

/// Checks a node's report that its state, at slot `applied`, is at most `stale` old. `seen` is the slot that clients
/// had seen that long ago, measured by the slowest clock.
pub(crate) fn on_stale(host: NodeIndex, applied: Slot, stale: Duration, seen: Slot) -> CheckResult {
    ensure!(
        seen <= applied,
        Stale,
        "{host} has applied {applied} and says that this is at most {stale:?} old, but slot {seen} had been seen by then"
    );
    Ok(())
}
