//! Tracks the log entries that a replica has fetched from peers, because they have every error of those peers (C16).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::{Comparator, Standing};
use crate::mutant::{ControlMutant, mutated};

/// A range of slots that includes all fetched entries which no comparison has confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FetchedEntries {
    sources: BTreeSet<NodeId>,
    first: u64,
    pub(super) last: u64,
}

impl Comparator {
    /// Records that `peer` supplies the entries of `page`, and has those up to `available`. Returns whether the record
    /// must be stored before the journal's next write.
    pub fn on_fetched(&mut self, peer: NodeId, page: RangeInclusive<u64>, available: u64) -> bool {
        let first = *page.start().max(&(self.applied() + 1));
        let page_end = *page.end();
        let is_covered = |fetched: &FetchedEntries| {
            fetched.sources.contains(&peer) && fetched.first <= first && page_end <= fetched.last
        };
        if first > page_end
            || self.record.fetched.as_ref().is_some_and(is_covered)
            || mutated(ControlMutant::FetchedLogOutvotes)
        {
            return false;
        }

        // The range includes the following pages, so that they need not wait for the record again.
        let sources = BTreeSet::new();
        let last = page_end.max(available);
        let fetched = self
            .record
            .fetched
            .get_or_insert(FetchedEntries { sources, first, last });
        fetched.first = fetched.first.min(first);
        fetched.last = fetched.last.max(last);
        fetched.sources.insert(peer);
        true
    }

    /// C14: returns whether `peer` must fetch the entry of `slot` elsewhere. Even an outvoted replica serves the
    /// entries that it may be alone in knowing to be chosen, because no leader could be elected without them (L7).
    #[must_use]
    pub fn withholds_entry(&self, peer: NodeId, slot: u64) -> bool {
        let standing = self.standing();
        if !standing.is_quarantined() || mutated(ControlMutant::OutvotedLogServed) {
            return false;
        }

        // A peer that has compared this slot asks for it only if a crash made it forget that the slot is chosen.
        let is_contradicted = standing == Standing::Outvoted
            && slot <= self.record.mismatch_slot
            && !self.record.state.mismatches.contains_key(&peer);
        let mut others = self.reports.iter().filter(|(other, _)| **other != peer);
        is_contradicted || others.any(|(_, report)| !report.standing.is_suspect() && report.applied() >= slot)
    }

    /// Confirms the entries up to `slot` of this replica, and of the peers that match it there.
    pub(super) fn confirm_fetched(&mut self, slot: u64, matches: impl Fn(NodeId) -> bool) {
        let peers = self.reports.iter_mut().filter(|(peer, _)| matches(**peer));
        let of_peers = peers.map(|(_, report)| &mut report.fetched);
        for fetched in of_peers.chain([&mut self.record.fetched]) {
            fetched.take_if(|fetched| {
                fetched.first = fetched.first.max(slot + 1);
                fetched.first > fetched.last
            });
        }
    }

    /// Returns a lower bound of the number of faulty nodes that it takes to make all `replicas` wrong at `slot`.
    pub(super) fn count_independent(&self, replicas: &[NodeId], slot: u64) -> usize {
        let peers = self.reports.iter().map(|(peer, report)| (*peer, &report.fetched));
        let all = peers.chain([(self.node, &self.record.fetched)]);
        let fetched = all.map(|(node, fetched)| (node, fetched.as_ref().filter(|fetched| fetched.first <= slot)));
        let fetched = fetched.collect();

        let mut origins = Vec::from_iter(replicas.iter().filter_map(|replica| find_origins(*replica, &fetched)));
        origins.sort_by_key(BTreeSet::len);

        // Replicas whose origins are disjoint cannot share an error. A greedy choice may find too few of them, which
        // can only keep a mismatch undecided.
        let mut counted = BTreeSet::new();
        let mut count = 0;
        for nodes in origins {
            if nodes.is_disjoint(&counted) {
                counted.extend(nodes);
                count += 1;
            }
        }
        count
    }
}

/// Returns the nodes whose errors `replica` may have, or `None` if one of them has not reported its own sources.
fn find_origins(replica: NodeId, fetched: &BTreeMap<NodeId, Option<&FetchedEntries>>) -> Option<BTreeSet<NodeId>> {
    let mut origins = BTreeSet::new();
    let mut pending = vec![replica];
    while let Some(node) = pending.pop() {
        if origins.insert(node) {
            pending.extend(fetched.get(&node)?.iter().flat_map(|fetched| &fetched.sources));
        }
    }
    Some(origins)
}
