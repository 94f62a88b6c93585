//! I13, configurations: the configurations that a node knows follow from the chosen values alone and are the same on
//! all nodes, and at most one is pending (R1, R2). An old configuration is retired only when a phase-2 quorum of the
//! new one has durably recorded its slots as chosen (R6). A state contains the configurations as of its slot (C3), and
//! a removed member never returns (R9).

use paxos::{Configurations, Slot};
use quorum::{Epoch, NodeSet};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::Ledger;

/// Checks the configurations that a node records or reports.
pub(crate) fn check(ledger: &Ledger, host: NodeIndex, known: &Configurations) -> CheckResult {
    for (from, configuration) in known.entries() {
        ensure!(
            ledger.governs(*from, configuration),
            Configurations,
            "{host} has epoch {} in force from slot {from}, which does not follow from the log",
            configuration.epoch()
        );
        let returned = ledger.readded_member(configuration);
        ensure!(
            returned.is_none(),
            Configurations,
            "epoch {} adds {returned:?}, which was removed earlier",
            configuration.epoch()
        );
    }
    Ok(())
}

/// Checks the configurations in the state at `applied` with which a node starts. `kept` is `None` if there was no
/// change up to that slot (C3).
pub(crate) fn on_state(ledger: &Ledger, host: NodeIndex, applied: Slot, kept: Option<Configurations>) -> CheckResult {
    let all = ledger.as_of(applied);
    let first_only = all.entries().len() == 1 && all.newest_from() == Slot(1);
    let right = kept.as_ref().map_or(first_only, |kept| *kept == all);
    ensure!(
        right,
        Configurations,
        "{host} has a state of slot {applied} that keeps {kept:?}, where the log says {all:?}"
    );
    Ok(())
}

/// Checks a leader's report that all configurations before `epoch` are retired. `keepers` returns the nodes that have
/// ever durably recorded all slots before a given one as chosen.
pub(crate) fn on_retired(
    ledger: &Ledger,
    host: NodeIndex,
    epoch: Epoch,
    keepers: impl Fn(Slot) -> NodeSet,
) -> CheckResult {
    let keepers = ledger.could_retire(epoch, keepers);
    ensure!(
        keepers == Some(true),
        Configurations,
        "{host} retires all configurations before epoch {epoch}, but no phase-2 quorum of that epoch ever had the old slots on disk as chosen"
    );
    Ok(())
}
