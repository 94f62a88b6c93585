//! I7, evidence: every `Promise` and `Accepted` that a node sends is backed by its durable state at that moment, and a
//! promise omits no vote (A1, A2, A3, L9). `PromiseImpliesDurable`, `AcceptedImpliesDurable` in the model.

use paxos::wire::Message;
use paxos::{Ballot, JournalEntry, Slot, Vote, message};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::{Ledger, same_value};
use crate::world::store::JournalContents;

/// Checks a message sent by `host`, whose journal contains `store`. `durable` is the node's highest durable promise.
/// `asked` is the highest promise that the node has started to write, which may not be durable yet.
pub(crate) fn check(
    ledger: &mut Ledger,
    host: NodeIndex,
    message: &Message,
    store: &JournalContents,
    durable: Ballot,
    asked: Ballot,
) -> CheckResult {
    match message {
        Message::Promise(message::Promise {
            ballot,
            from,
            to,
            votes,
            chosen,
            ..
        }) => {
            let facts = ledger.ballot(*ballot);
            match to {
                None => {
                    facts.promised.insert(host.0);
                }
                Some(to) => {
                    let reach = facts.pages.entry(host.0).or_insert(*to);
                    *reach = (*reach).max(*to);
                }
            }
            ensure!(
                durable >= *ballot,
                Evidence,
                "{host} promises {ballot}, but durable is only {durable}"
            );
            for vote in votes {
                check_reported_vote(ledger, host, *ballot, vote)?;
            }
            check_page_complete(
                host,
                *ballot,
                (*from).max(chosen.next()),
                to.unwrap_or(store.log.last()),
                votes,
                store,
            )?;
        }
        Message::Accepted(message::Accepted { ballot, slot }) => {
            let learned = || matches!(store.log.at(*slot), Some(JournalEntry::Learned(_)));
            ensure!(
                ledger.has_voted_in(host, *slot, *ballot) || learned(),
                Evidence,
                "{host} says that it accepted in {ballot}, slot {slot}, but no such vote is durable there"
            );
        }
        Message::Reject(message::Reject { ballot, promised }) => {
            ensure!(
                durable >= *promised && promised > ballot,
                Evidence,
                "{host} refuses {ballot} for a promise of {promised}, but durable is {durable}"
            );
        }
        Message::HeartbeatAck(message::HeartbeatAck { ballot, .. }) => {
            ensure!(
                asked <= *ballot,
                Evidence,
                "{host} confirms that it promised nothing above {ballot}, but it promised {asked} (D1)"
            );
        }
        _ => {}
    }
    Ok(())
}

/// Checks that a vote in a promise is durable. A node may also report a chosen value as a vote in the promised ballot.
fn check_reported_vote(ledger: &Ledger, host: NodeIndex, ballot: Ballot, vote: &Vote) -> CheckResult {
    let learned = || {
        vote.ballot == ballot
            && ledger
                .chosen(vote.slot)
                .is_some_and(|value| same_value(value, &vote.value))
    };
    ensure!(
        ledger.has_voted(host, vote.slot, vote.ballot, &vote.value) || learned(),
        Evidence,
        "{host} reports in its promise of {ballot} a vote that is not durable there: {vote:?}"
    );
    Ok(())
}

/// Checks that a page of a promise is complete. For its slots `from` to `to`, it must report every durable vote in a
/// ballot below the promised one.
fn check_page_complete(
    host: NodeIndex,
    ballot: Ballot,
    from: Slot,
    to: Slot,
    votes: &[Vote],
    store: &JournalContents,
) -> CheckResult {
    let mut rest = votes.iter().peekable();
    for (slot, logged) in store.log.range(from, to) {
        let JournalEntry::Voted(voted, value) = logged else {
            continue;
        };
        if *voted >= ballot {
            continue;
        }
        while rest.next_if(|vote| vote.slot < slot).is_some() {}
        let there = rest
            .peek()
            .is_some_and(|vote| vote.slot == slot && vote.ballot == *voted && same_value(&vote.value, value));
        ensure!(
            there,
            Evidence,
            "{host} promises {ballot} for slots {from} to {to} without its durable vote in slot {slot} for {value:?} in {voted}"
        );
    }
    Ok(())
}
