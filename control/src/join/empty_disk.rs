//! A15: what an initial member does with an empty disk, and when `synod bootstrap` may create the cluster.
//!
//! An empty disk is either new or has replaced a lost one, and the peers' memory cannot tell which: they may have
//! missed the earlier disk. So the permission to start under the initial identity is stored on the disk, and is lost
//! with it.
//!
//! 1. At an administrator's request, a member *prepares* its disk, if all other members report that they have no data.
//!    It asks them itself, after its own start, so any member that has run with an earlier disk would be found.
//! 2. A prepared member creates its store once all are prepared, or once another one has created its store.
//!
//! No member has data until all are prepared. Beside a member with data, a prepared disk therefore belongs to an
//! interrupted bootstrap, and any other empty disk is a lost one.

use std::collections::{BTreeMap, BTreeSet};

use quorum::NodeId;

use crate::mutant::{ControlMutant, mutated};

/// What a peer has reported about its disk. If two machines respond for one node, the greater report counts.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerDisk {
    /// It has no data.
    Empty,
    /// It has no data, and is prepared.
    Prepared,
    /// It has data, but cannot tell whether the asking node has run.
    Uninformed,
    /// It has data, and no record of the asking node.
    NoRecord,
    /// It has data, and knows that the asking node has run, or was replaced or removed.
    Witness,
}

impl PeerDisk {
    /// Returns whether the peer belongs to an existing cluster.
    #[must_use]
    pub fn has_data(self) -> bool {
        self > PeerDisk::Prepared
    }
}

/// The next step of an initial member without data.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum EmptyDiskStep {
    /// Wait for more responses, or for more members to be prepared.
    Wait,
    /// Wait for an administrator, whose request prepares the disk.
    MayPrepare,
    /// Create the store under the initial identity.
    Create,
    /// This peer has data, so the node needs a new identity. No further report changes that.
    Rejoin(NodeId),
}

/// Decides by the `reports` of one round of calls. `peers` has the other initial members, and any further seeds.
#[must_use]
pub fn judge_empty_disk(
    is_prepared: bool,
    peers: &BTreeSet<NodeId>,
    reports: &BTreeMap<NodeId, PeerDisk>,
) -> EmptyDiskStep {
    let has_begun = reports.values().any(|report| *report == PeerDisk::NoRecord);
    let is_prepared = is_prepared || (has_begun && mutated(ControlMutant::UnpreparedDiskStarts));
    let excludes = |report: PeerDisk| report == PeerDisk::Witness || (report.has_data() && !is_prepared);
    if let Some((peer, _)) = reports.iter().find(|(_, report)| excludes(**report)) {
        return EmptyDiskStep::Rejoin(*peer);
    }

    if is_prepared {
        let are_all_prepared = peers.iter().all(|peer| reports.get(peer) == Some(&PeerDisk::Prepared));
        return if has_begun || are_all_prepared {
            EmptyDiskStep::Create
        } else {
            EmptyDiskStep::Wait
        };
    }

    // A member that does not respond may have data.
    if peers.iter().all(|peer| reports.contains_key(peer)) || mutated(ControlMutant::SilenceMeansEmpty) {
        EmptyDiskStep::MayPrepare
    } else {
        EmptyDiskStep::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::EmptyDiskStep::{Create, MayPrepare, Rejoin, Wait};
    use super::PeerDisk::{Empty, NoRecord, Prepared, Uninformed, Witness};
    use super::*;
    use crate::mutant;

    /// The disk of each of three members, and whether the member has run since the cluster last had no data at all.
    /// No member remembers another one, which is the worst case.
    type Disks = [(PeerDisk, bool); 3];

    /// Returns the disks after `me` has acted, as if an administrator had asked it. `responding` is a set of bits.
    fn step(mut disks: Disks, me: usize, responding: usize) -> Disks {
        let others = (0..3).filter(|index| *index != me);
        let peers = others.clone().map(|index| NodeId(index as u64)).collect();
        let responders = others.filter(|index| responding & (1 << index) != 0);
        let reports = responders.map(|index| (NodeId(index as u64), disks[index].0)).collect();
        let (disk, has_run) = disks[me];
        match judge_empty_disk(disk == Prepared, &peers, &reports) {
            _ if disk.has_data() => {}
            MayPrepare => disks[me].0 = Prepared,
            Create => {
                assert!(!has_run, "member {me} votes again after it lost its disk: {disks:?}");
                disks[me] = (NoRecord, true);
            }
            Wait | Rejoin(_) => {}
        }
        disks
    }

    fn lose_disk(mut disks: Disks, me: usize) -> Disks {
        disks[me].0 = Empty;
        if disks.iter().any(|(disk, _)| disk.has_data()) {
            disks
        } else {
            disks.map(|(disk, _)| (disk, false))
        }
    }

    /// Returns all states that any order of steps and lost responses can reach.
    fn explore(loses_disks: bool) -> BTreeSet<Disks> {
        let (mut seen, mut open) = (BTreeSet::new(), vec![[(Empty, false); 3]]);
        while let Some(disks) = open.pop() {
            if !seen.insert(disks) {
                continue;
            }
            for me in 0..3 {
                open.extend((0..8).map(|responding| step(disks, me, responding)));
                open.extend(loses_disks.then(|| lose_disk(disks, me)));
            }
        }
        seen
    }

    #[test]
    fn a_lost_disk_never_votes_again_while_any_member_has_data() {
        assert!(explore(true).contains(&[(NoRecord, true), (Empty, true), (Prepared, false)]));
    }

    #[test]
    #[should_panic(expected = "votes again after it lost its disk")]
    fn a_bootstrap_despite_a_silent_member_is_detected() {
        mutant::set(Some(ControlMutant::SilenceMeansEmpty));
        explore(true);
    }

    #[test]
    #[should_panic(expected = "votes again after it lost its disk")]
    fn a_start_without_preparation_is_detected() {
        mutant::set(Some(ControlMutant::UnpreparedDiskStarts));
        explore(true);
    }

    #[test]
    fn a_repetition_finishes_a_bootstrap_that_was_interrupted_at_any_step() {
        for interrupted in explore(false) {
            let finished = (0..6).fold(interrupted, |disks, turn| step(disks, turn % 3, 0b111));
            assert_eq!(finished, [(NoRecord, true); 3], "{interrupted:?}");
        }
    }

    #[test]
    fn any_peer_with_data_counts_although_it_is_no_initial_member() {
        let peers = BTreeSet::from([NodeId(2)]);
        for (is_prepared, initial, later, expected) in [
            (false, Empty, Uninformed, Rejoin(NodeId(4))),
            (true, Prepared, Witness, Rejoin(NodeId(4))),
            (true, NoRecord, Witness, Rejoin(NodeId(4))),
            (true, Empty, Uninformed, Wait),
        ] {
            let reports = BTreeMap::from([(NodeId(2), initial), (NodeId(4), later)]);
            assert_eq!(judge_empty_disk(is_prepared, &peers, &reports), expected, "{reports:?}");
        }
    }
}
