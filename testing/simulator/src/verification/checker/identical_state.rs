//! I21, identical states: state machines that have applied the same slots have byte-identical tables (C2, C3). Checked
//! at the end of a run against the checker's own tables.

use paxos::Slot;

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};

/// Compares the digest of a node's tables after `slot` with the expected one.
pub(crate) fn check(host: NodeIndex, slot: Slot, tables: u64, expected: (Slot, u64)) -> CheckResult {
    ensure!(
        slot != expected.0 || tables == expected.1,
        IdenticalState,
        "the tables of {host} after slot {slot} are {tables:016x}, but the chosen prefix gives {:016x}",
        expected.1
    );
    Ok(())
}
