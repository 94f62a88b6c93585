//! I13, configurations: the configurations that a node knows are determined by the chosen values alone, so they are the
//! same on all nodes. At most one change is pending (R1, R2). An old configuration is retired only after a phase-2
//! quorum of the new configuration has durably recorded the old one's slots as chosen (R6). A state machine stores the
//! configurations as of its applied slot (C3). A removed member is never added again (R9).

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

/// C3: checks the configurations that are stored in the state of a starting node. They must equal those of the log at
/// slot `applied`. `kept` is `None` if the configuration did not change up to that slot.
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

/// Checks a leader's report that all configurations before `epoch` are retired. Given a slot, `keepers` returns the
/// nodes that have at some time durably recorded that all earlier slots are chosen.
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
