//! Decides the value of a slot from the remaining disks.

use paxos::{Ballot, JournalEntry, Value};
use quorum::{Configuration, NodeId, NodeSet, QuorumSystem as _};

use crate::mutant::{ControlMutant, mutated};

/// The entry of a slot on one disk.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct DiskEntry {
    /// The node that the disk belongs to.
    pub(super) node: NodeId,
    /// The node's index in the configuration, if it is a member.
    pub(super) index: Option<u8>,
    /// Whether the slot is in this disk's chosen prefix.
    pub(super) knows_chosen: bool,
    /// The vote or chosen value in its journal.
    pub(super) logged: Option<JournalEntry>,
}

/// The outcome for one slot.
#[derive(Clone, PartialEq, Debug)]
pub enum SlotOutcome {
    /// This value is certainly chosen.
    Chosen(Value),
    /// This value has the highest ballot of all remaining votes. It may have been chosen. It is also possible that the
    /// lost disks chose another value in a higher ballot, or that nothing was chosen.
    Adopted {
        /// The value of the vote.
        value: Value,
        /// The ballot of the vote.
        ballot: Ballot,
        /// The nodes that have cast it.
        voters: Vec<NodeId>,
        /// The number of votes for other values in lower ballots.
        others: usize,
        /// Whether some value is known to be chosen in this slot. It may be a different one.
        known: bool,
    },
    /// A value is chosen, but no disk has it.
    Lost,
    /// No disk has a vote. A value may have been chosen on lost disks.
    Unknown,
}

impl SlotOutcome {
    /// Returns the value that the slot gets, if any disk has one.
    #[must_use]
    pub fn value(&self) -> Option<&Value> {
        match self {
            SlotOutcome::Chosen(value) | SlotOutcome::Adopted { value, .. } => Some(value),
            SlotOutcome::Lost | SlotOutcome::Unknown => None,
        }
    }
}

/// Two disks contradict each other. A crash cannot cause this, so one of the disks is corrupt.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("two disks contradict each other")]
pub struct ContradictionError;

/// R12: decides the value of a slot. `configuration` is the one that governs the slot, if it is known.
///
/// The decision follows the rule of phase 1 (L3 iii), although these disks need not form a phase-1 quorum. A vote on a
/// non-member's disk does not count towards a quorum, but it still shows which value was proposed in its ballot.
pub(super) fn decide(
    configuration: Option<&Configuration>,
    entries: &[DiskEntry],
) -> Result<SlotOutcome, ContradictionError> {
    let mut chosen: Option<&Value> = None;
    let mut mark_chosen = |value| match chosen.replace(value) {
        Some(other) if other != value => Err(ContradictionError),
        _ => Ok(()),
    };

    // A vote within a chosen prefix is for the chosen value, because a node stores any other value before it extends
    // that prefix (C1).
    for disk_entry in entries {
        match &disk_entry.logged {
            Some(JournalEntry::Learned(value)) => mark_chosen(value)?,
            Some(JournalEntry::Voted(_, value)) if disk_entry.knows_chosen => mark_chosen(value)?,
            _ => {}
        }
    }

    let mut votes: Vec<(Ballot, &Value, NodeId, Option<u8>)> = Vec::new();
    for disk_entry in entries {
        if let Some(JournalEntry::Voted(ballot, value)) = &disk_entry.logged {
            votes.push((*ballot, value, disk_entry.node, disk_entry.index));
        }
    }

    // L5: a value is chosen if a phase-2 quorum has voted for it in the same ballot.
    for (ballot, value, ..) in &votes {
        let mut voters = NodeSet::default();
        for (_, other, _, index) in votes.iter().filter(|(other, ..)| other == ballot) {
            // L4: a ballot has one value for each slot.
            if other != value {
                return Err(ContradictionError);
            }
            if let Some(index) = index {
                voters.insert(*index);
            }
        }
        if configuration.is_some_and(|configuration| configuration.is_phase2_quorum(voters)) {
            mark_chosen(value)?;
        }
    }

    if let Some(value) = chosen {
        return Ok(SlotOutcome::Chosen(value.clone()));
    }

    // L3 iii: once a value is chosen, every higher ballot proposes it. So a vote in a lower ballot than the highest
    // could replace a chosen value.
    let adopted = if mutated(ControlMutant::RecoveryAdoptsLowest) {
        votes.iter().min_by_key(|(ballot, ..)| *ballot)
    } else {
        votes.iter().max_by_key(|(ballot, ..)| *ballot)
    };

    let known = entries.iter().any(|disk_entry| disk_entry.knows_chosen);
    let Some((ballot, value, ..)) = adopted else {
        return Ok(if known { SlotOutcome::Lost } else { SlotOutcome::Unknown });
    };

    let of_ballot = votes.iter().filter(|(other, ..)| other == ballot);
    Ok(SlotOutcome::Adopted {
        value: (*value).clone(),
        ballot: *ballot,
        voters: of_ballot.map(|(_, _, node, _)| *node).collect(),
        others: votes.iter().filter(|(_, other, ..)| other != value).count(),
        known,
    })
}

#[cfg(test)]
mod tests {
    use paxos::{Batch, Command, CommandId};
    use quorum::{Epoch, Incarnation, Member, Proposal, Role};

    use super::*;

    fn members(count: u64) -> Configuration {
        let member = |node| Member {
            node: NodeId(node),
            incarnation: Incarnation(1),
            name: format!("n{node}"),
            region: "r".to_owned(),
            zone: "z".to_owned(),
            address: format!("127.0.0.1:{}", 7000 + node),
            client_url: String::new(),
            role: Role::Voter,
        };
        let proposal = Proposal {
            epoch: Epoch(1),
            alpha: 16,
            system: "majority".parse().expect("a system"),
            members: (1..=count).map(member).collect(),
        };
        Configuration::new(proposal).expect("a valid configuration")
    }

    fn value(number: u64) -> Value {
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: number,
        };
        let payload = vec![1].into();
        Value::Commands(Batch::pack(&[Command { id, payload }]))
    }

    fn ballot(round: u64) -> Ballot {
        Ballot {
            round,
            leader: NodeId(1),
        }
    }

    fn disk_entry(node: u64, knows_chosen: bool, logged: Option<JournalEntry>) -> DiskEntry {
        DiskEntry {
            node: NodeId(node),
            index: Some(node as u8 - 1),
            knows_chosen,
            logged,
        }
    }

    fn vote(node: u64, round: u64, number: u64) -> DiskEntry {
        disk_entry(node, false, Some(JournalEntry::Voted(ballot(round), value(number))))
    }

    #[test]
    fn a_value_that_one_disk_knows_as_chosen_is_chosen() {
        let five = members(5);
        let learned = disk_entry(1, false, Some(JournalEntry::Learned(value(7))));
        assert_eq!(decide(Some(&five), &[learned]), Ok(SlotOutcome::Chosen(value(7))));
        let known = disk_entry(2, true, Some(JournalEntry::Voted(ballot(1), value(7))));
        // Votes in later ballots are for the chosen value, and votes in earlier ballots do not affect the result.
        let others = [vote(3, 9, 7), vote(4, 1, 7)];
        let all = [std::slice::from_ref(&known), &others].concat();
        assert_eq!(decide(Some(&five), &all), Ok(SlotOutcome::Chosen(value(7))));
        assert_eq!(
            decide(Some(&five), &[vote(5, 0, 3), known.clone()]),
            Ok(SlotOutcome::Chosen(value(7)))
        );
        assert_eq!(
            decide(
                Some(&five),
                &[known, disk_entry(1, false, Some(JournalEntry::Learned(value(8))))]
            ),
            Err(ContradictionError)
        );
    }

    #[test]
    fn only_a_quorum_of_votes_in_one_ballot_chooses_a_value() {
        let five = members(5);
        let three = [vote(1, 2, 7), vote(2, 2, 7), vote(3, 2, 7)];
        assert_eq!(decide(Some(&five), &three), Ok(SlotOutcome::Chosen(value(7))));
        let mixed = [vote(1, 2, 7), vote(2, 2, 7), vote(3, 3, 8)];
        let adopted = SlotOutcome::Adopted {
            value: value(8),
            ballot: ballot(3),
            voters: vec![NodeId(3)],
            others: 2,
            known: false,
        };
        assert_eq!(decide(Some(&five), &mixed), Ok(adopted));
        assert_eq!(
            decide(Some(&five), &[vote(1, 2, 7), vote(2, 2, 8)]),
            Err(ContradictionError),
            "L4: one value in a ballot and slot"
        );
    }

    #[test]
    fn a_non_members_vote_is_evidence_but_counts_in_no_quorum() {
        let three = members(3);
        let former = DiskEntry {
            index: None,
            ..vote(9, 2, 7)
        };
        let votes = [vote(1, 2, 7), former];
        let outcome = decide(Some(&three), &votes);
        assert!(
            matches!(&outcome, Ok(SlotOutcome::Adopted { value: of, .. }) if *of == value(7)),
            "{outcome:?}"
        );
        let outcome = decide(None, &[vote(1, 2, 7), vote(2, 2, 7), vote(3, 2, 7)]);
        assert!(
            matches!(outcome, Ok(SlotOutcome::Adopted { .. })),
            "no quorum without a configuration: {outcome:?}"
        );
    }

    #[test]
    fn a_chosen_value_on_no_disk_is_lost() {
        let five = members(5);
        let blind = disk_entry(1, true, None);
        assert_eq!(decide(Some(&five), std::slice::from_ref(&blind)), Ok(SlotOutcome::Lost));
        let outcome = decide(Some(&five), &[blind, vote(2, 9, 3)]);
        assert!(
            matches!(outcome, Ok(SlotOutcome::Adopted { known: true, .. })),
            "the best guess is reported as a guess: {outcome:?}"
        );
        assert_eq!(
            decide(Some(&five), &[disk_entry(1, false, None)]),
            Ok(SlotOutcome::Unknown)
        );
    }
}
