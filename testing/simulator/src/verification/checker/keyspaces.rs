//! S4: a keyspace copies its members from the configurations of the `default` keyspace, and never goes back to an older
//! configuration of `default` than one it has already copied.

use quorum::{Configuration, Epoch};

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::Ledger;

/// Tracks the membership changes of one keyspace.
#[derive(Default)]
pub(crate) struct KeyspaceMembershipChecker {
    /// The configurations that the keyspace's leaders requested, each with the epoch of `default` whose members it
    /// copies.
    requested: Vec<(Configuration, Epoch)>,
    /// The last epoch of this keyspace that was checked. The next field, `newest`, is the highest epoch of `default`
    /// that the keyspace had copied by then.
    checked_epoch: u64,
    newest: u64,
}

impl KeyspaceMembershipChecker {
    /// Records that a leader requests the configuration `next`, which copies the members of `default` at epoch
    /// `cluster`.
    pub(crate) fn on_requested(&mut self, next: &Configuration, cluster: Epoch) {
        self.requested.push((next.clone(), cluster));
    }

    /// Checks the changes that have taken effect since the last call.
    pub(crate) fn check(&mut self, ledger: &Ledger) -> CheckResult {
        for made in ledger.since(Epoch(self.checked_epoch)) {
            self.checked_epoch = made.epoch().0;
            let by = self.requested.iter().filter(|(next, _)| next == made);
            let Some(cluster) = by.map(|(_, cluster)| cluster.0).max() else {
                continue;
            };
            ensure!(
                cluster >= self.newest,
                Followed,
                "the members of epoch {} follow epoch {cluster} of `default`, and epoch {} was followed before",
                made.epoch(),
                self.newest
            );
            self.newest = cluster;
        }
        Ok(())
    }
}
