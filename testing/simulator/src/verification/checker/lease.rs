//! I15, leader leases: while a node holds a leader lease, no other node may lead with a higher ballot. Slots that the
//! lease holder knows to be chosen are exempt (D3, E4). The check runs whenever another node is elected or completes
//! phase 1 for a new configuration, and it evaluates each lease with its holder's own clock.
//!
//! D6, staleness: if a node reports that its state is at most a certain age, that state includes every write that
//! clients had seen that long ago.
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
    /// The epoch of the configuration that governs the slot after the node's chosen prefix.
    pub(crate) open: Epoch,
}

/// Checks that no lease in `holders` forbids `host` to start leading with `ballot` in the slots of epoch `opened`. A
/// lease does not forbid leading in epochs before the holder's `open` epoch, because all their slots are already
/// chosen.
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

/// D10: checks that a read lease cannot serve stale data. The lease lets `host` serve the state at slot `prefix`, so
/// `shown`, the highest slot that any node may have applied, must not be later.
pub(crate) fn on_read_lease(host: NodeIndex, prefix: Slot, shown: Slot) -> CheckResult {
    ensure!(
        shown <= prefix,
        Stale,
        "{host} holds a read lease of slot {prefix}, but slot {shown} is applied"
    );
    Ok(())
}

/// D6: checks a node's report that its state, at slot `applied`, is no older than `stale`. The state must include
/// `seen`, the highest slot that clients had seen `stale` ago according to the slowest clock.
pub(crate) fn on_stale(host: NodeIndex, applied: Slot, stale: Duration, seen: Slot) -> CheckResult {
    ensure!(
        seen <= applied,
        Stale,
        "{host} has applied {applied} and says that this is at most {stale:?} old, but slot {seen} had been seen by then"
    );
    Ok(())
}
