//! I8, adoption: a proposal `(b, s, v)` is consistent with the votes of some phase-1 quorum that promised `b` (L3 ii and
//! iii; P2c of *Paxos Made Simple*). `Adoption` in the model.
//!
//! The check uses the durable votes of the nodes that promised, not their reports or the leader's interpretation of
//! them.

use paxos::{Ballot, Slot, Value};
use quorum::NodeSet;

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::{Ledger, SlotFacts, same_value};

/// Checks a proposal that was just added to the ledger.
pub(crate) fn check(ledger: &Ledger, slot: Slot, ballot: Ballot, value: &Value) -> CheckResult {
    let promised = ledger.promised(ballot);
    ensure!(
        ledger.quorums(slot).is_phase1(promised),
        Adoption,
        "ballot {ballot} proposes {value:?} in slot {slot} with the promises of {promised:?} only, which are no phase-1 quorum"
    );
    let Some(facts) = ledger.slot(slot) else { return Ok(()) };
    if facts
        .proposals
        .iter()
        .all(|earlier| earlier.ballot >= ballot || earlier.voters.is_empty())
    {
        return Ok(());
    }
    // The proposal is valid in two cases. Either some phase-1 quorum has no vote below the ballot, so the leader may
    // propose any value. Or the leader adopted the value of an earlier vote, and some phase-1 quorum has no higher vote
    // than that one. The adopted vote may also come from a node that sent the page of its promise for this slot but
    // never completed the promise (L9). Adding that node to the quorum gives a larger quorum whose highest vote is for
    // the value.
    let free = ledger
        .quorums(slot)
        .is_phase1(without_votes_above(facts, promised, ballot, None));
    let spoke = ledger.promised_for(ballot, slot);
    let adopted = facts.proposals.iter().any(|earlier| {
        earlier.ballot < ballot
            && same_value(&earlier.value, value)
            && !(earlier.voters & without_votes_above(facts, spoke, ballot, Some(earlier.ballot))).is_empty()
            && ledger
                .quorums(slot)
                .is_phase1(without_votes_above(facts, promised, ballot, Some(earlier.ballot)))
    });
    if !free && !adopted {
        let votes: Vec<_> = facts
            .proposals
            .iter()
            .filter(|earlier| earlier.ballot < ballot)
            .map(|earlier| (earlier.ballot, &earlier.value, earlier.voters))
            .collect();
        ensure!(
            false,
            Adoption,
            "ballot {ballot}, promised by {promised:?}, proposes {value:?} in slot {slot}, where the votes are {votes:?}"
        );
    }
    Ok(())
}

/// Returns the nodes of `promised` that never voted in this slot in a ballot above `floor` and below `ballot`. The
/// vote of a replaced disk is not a vote of the member that has replaced it.
fn without_votes_above(facts: &SlotFacts, promised: NodeSet, ballot: Ballot, floor: Option<Ballot>) -> NodeSet {
    facts
        .proposals
        .iter()
        .filter(|earlier| earlier.ballot < ballot && floor.is_none_or(|floor| earlier.ballot > floor))
        .fold(promised, |silent, earlier| silent.minus(earlier.counted))
}
