//! Ballot rounds and process numbers that no other incarnation of the same node can use (rules L12, X4).
//!
//! Ballots and command IDs name a node, but not its incarnation. A new disk has no record of the numbers that the old
//! one has used, and the old one may still be running. So each incarnation takes its numbers from a set of its own.

use quorum::Incarnation;

use crate::ballot::Ballot;
use crate::member::MemberId;
use crate::mutant::wrong;

/// A tagged number ends in the last seven decimal digits of an incarnation. Incarnations follow the epochs, which start
/// at about two million or less.
const TAG_MODULUS: u64 = 10_000_000;

/// The size of the range of process numbers that belongs to one incarnation.
const PROCESS_RANGE: u64 = 1 << 40;

/// The start of the first range. Data of release 0.3 or earlier has Unix times in microseconds, which are below it.
const FIRST_PROCESS_NUMBER: u64 = 1 << 54;

/// The wall clock's resolution within a range. Half of a range then lasts until the year 2144.
const MICROS_PER_PROCESS_NUMBER: u64 = 10_000;

/// Returns the digits that distinguish this incarnation's numbers from those of the node's other incarnations.
pub(crate) fn tag(incarnation: Incarnation) -> u64 {
    incarnation.0 % TAG_MODULUS
}

/// Returns a number above `last` that ends in the incarnation's tag, and is at least `TAG_MODULUS`.
fn next_tagged(incarnation: Incarnation, last: u64) -> u64 {
    (last / TAG_MODULUS + 1) * TAG_MODULUS + tag(incarnation)
}

/// L12: returns a ballot of `member` above `highest`. The rounds below `TAG_MODULUS` belong to first incarnations, and
/// all later rounds are tagged.
pub(crate) fn next_ballot(member: MemberId, highest: Ballot) -> Ballot {
    let mut ballot = highest.next_for(member.node);
    if member.incarnation != Incarnation(1) || ballot.round >= TAG_MODULUS {
        wrong!(IncarnationsShareBallots => return ballot);
        ballot.round = next_tagged(member.incarnation, highest.round);
    }
    ballot
}

/// X4: returns the number of a new process. It is above `last`, the node's highest process number in its journal and its
/// state, and no other incarnation can take it.
///
/// A higher incarnation has higher numbers, so its commands take effect whatever its predecessor has used (X1). The
/// wall clock, `unix_micros`, matters only if the disk was rolled back and has forgotten its last processes.
#[must_use]
pub fn next_process_number(incarnation: Incarnation, last: u64, unix_micros: u64) -> u64 {
    wrong!(IncarnationsShareProcesses => return unix_micros.max(last + 1));
    let start = FIRST_PROCESS_NUMBER + tag(incarnation) * PROCESS_RANGE;
    let by_clock = start + (unix_micros / MICROS_PER_PROCESS_NUMBER).min(PROCESS_RANGE / 2);
    let number = by_clock.max(last + 1).next_multiple_of(2);

    if number < start + PROCESS_RANGE {
        return number;
    }
    // The state has commands of a higher incarnation. That one uses only the even numbers of its range.
    next_tagged(incarnation, last / 2) * 2 + 1
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::vec::Vec;

    use quorum::NodeId;

    use super::*;
    use crate::mutant::{Mutant, set};

    const INCARNATIONS: [u64; 5] = [1, 2, 3, 1_000_001, (1 << 21) + 5];
    const NOW: u64 = 1_800_000_000_000_000;

    /// Lets every incarnation continue from every number that is reached within three steps. Returns whether two
    /// incarnations take the same number.
    fn has_collision(starts: &[u64], next: impl Fn(Incarnation, u64) -> u64) -> bool {
        let mut owners = BTreeMap::new();
        for _ in 0..3 {
            for last in starts.iter().chain(owners.keys()).copied().collect::<Vec<_>>() {
                for incarnation in INCARNATIONS {
                    let number = next(Incarnation(incarnation), last);
                    assert!(number > last, "{number} does not follow {last}");
                    if *owners.entry(number).or_insert(incarnation) != incarnation {
                        return true;
                    }
                }
            }
        }
        false
    }

    #[test]
    fn incarnations_share_no_ballot() {
        let node = NodeId(4);
        let next =
            |incarnation, round| next_ballot(MemberId { node, incarnation }, Ballot { round, leader: node }).round;
        let starts = [0, 7, TAG_MODULUS - 2];
        assert!(!has_collision(&starts, next));
        assert_eq!((next(Incarnation(1), 7), next(Incarnation(3), 7)), (8, 10_000_003));
        set(Some(Mutant::IncarnationsShareBallots));
        assert!(has_collision(&starts, next));
    }

    #[test]
    fn incarnations_share_no_process_number() {
        let collides = |clock| {
            has_collision(&[0, NOW], |incarnation, last| {
                next_process_number(incarnation, last, clock)
            })
        };
        assert_eq!([0, NOW, u64::MAX].map(collides), [false; 3]);
        set(Some(Mutant::IncarnationsShareProcesses));
        assert!(collides(0));
    }

    #[test]
    fn a_new_disk_supersedes_the_old_one_whatever_the_clocks_say() {
        let old = next_process_number(Incarnation(1), NOW * 4, u64::MAX);
        assert!(next_process_number(Incarnation(2), 0, 0) > old);
    }

    #[test]
    fn a_rolled_back_disk_does_not_repeat_a_process_number() {
        let copied = next_process_number(Incarnation(1), 0, NOW);
        let [forgotten, next] =
            [1, 2].map(|seconds| next_process_number(Incarnation(1), copied, NOW + seconds * 1_000_000));
        assert!(next > forgotten);
    }
}
