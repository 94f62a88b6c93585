//! S5 to S8, placement: a keyspace stays in its regions once the catalogue says that it is there, no change adds a
//! member outside them, and no replica stops or is erased while the log needs it.
//!
//! The checks use only the chosen values and the retirements, and none of the functions with which nodes decide.

use std::collections::{BTreeMap, BTreeSet};

use paxos::{MemberId, Slot};
use quorum::{Incarnation, Member, NodeId};
use storage::machine::Placement;

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::Ledger;

/// A placement that a keyspace's log has adopted.
#[derive(Clone, Debug)]
pub(crate) struct Adoption {
    pub(crate) slot: Slot,
    pub(crate) version: u64,
    /// Empty for all nodes.
    pub(crate) regions: BTreeSet<String>,
}

/// Checks the placements of one keyspace.
#[derive(Default)]
pub(crate) struct PlacementChecker {
    /// The number of configuration changes that have been checked.
    checked_changes: usize,
    /// The highest incarnation that each node has erased.
    erased: BTreeMap<NodeId, Incarnation>,
}

impl PlacementChecker {
    /// S6: checks the changes that have taken effect since the last call. A change was prepared after its predecessor
    /// was chosen, so each member that it adds must be inside a placement that was in force between the two.
    pub(crate) fn check_changes(&mut self, ledger: &Ledger, adoptions: &[Adoption]) -> CheckResult {
        let changes = ledger.configurations().zip(ledger.configurations().skip(1));
        for ((from, present), (to, next)) in changes.skip(self.checked_changes) {
            self.checked_changes += 1;
            let Some(first) = adoptions.iter().rposition(|adoption| adoption.slot < from) else {
                continue;
            };
            let in_force = || adoptions[first..].iter().filter(|adoption| adoption.slot < to);
            let is_added = |member: &&Member| present.index_of(member.node, member.incarnation).is_none();
            for member in next.members().iter().filter(is_added) {
                ensure!(
                    in_force().any(|adoption| is_inside(member, &adoption.regions)),
                    NoOutsider,
                    "epoch {} adds {} of region {}, which is outside the placements since epoch {}: {:?}",
                    next.epoch(),
                    member.name,
                    member.region,
                    present.epoch(),
                    in_force().collect::<Vec<_>>()
                );
            }
        }
        Ok(())
    }

    /// S8: checks a node that erases its replica.
    pub(crate) fn on_erase(&mut self, ledger: &Ledger, who: MemberId) -> CheckResult {
        let erased = self.erased.entry(who.node).or_insert(who.incarnation);
        *erased = who.incarnation.max(*erased);
        ensure!(
            !ledger.is_member(who),
            ErasedRetired,
            "{who:?} erases its replica, but is a member of a configuration that is not retired"
        );
        Ok(())
    }

    /// S8: checks a node that starts with an empty directory.
    pub(crate) fn on_begin(&self, who: MemberId) -> CheckResult {
        let erased = self.erased.get(&who.node);
        ensure!(
            erased < Some(&who.incarnation),
            ErasedRetired,
            "{who:?} starts with an empty directory, but has erased {erased:?}"
        );
        Ok(())
    }

    /// Returns whether a node has ever erased a replica of this keyspace.
    pub(crate) fn has_erased(&self, node: NodeId) -> bool {
        self.erased.contains_key(&node)
    }
}

/// S5: checks a keyspace against the newest placement that is chosen in the log of `default`.
pub(crate) fn check_met(ledger: &Ledger, placement: &Placement) -> CheckResult {
    if !placement.met {
        return Ok(());
    }
    let regions = &placement.rule.regions;
    for configuration in ledger.unretired() {
        for member in configuration.members() {
            ensure!(
                is_inside(member, regions),
                PlacementHolds,
                "version {} of the placement, {regions:?}, counts as met, but epoch {} has {} of region {}",
                placement.version,
                configuration.epoch(),
                member.name,
                member.region
            );
        }
    }
    Ok(())
}

/// S7: checks a replica that stops.
pub(crate) fn on_stop(ledger: &Ledger, who: MemberId) -> CheckResult {
    ensure!(
        !ledger.is_member(who),
        StoppedRetired,
        "{who:?} stops, but is a member of a configuration that is not retired"
    );
    Ok(())
}

fn is_inside(member: &Member, regions: &BTreeSet<String>) -> bool {
    regions.is_empty() || regions.contains(&member.region)
}
