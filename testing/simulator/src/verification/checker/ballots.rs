//! L1, ballots: a candidate uses only its own ballots, its promise is durable before it sends any `Prepare`, and no
//! later process reuses the ballot. Their number is bounded: endless campaigns indicate a bug in leader election
//! (E2).

use paxos::wire::Message;
use paxos::{Ballot, LeaseRelease, message};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::Ledger;

/// A number of ballots that no correct run reaches.
const MAX_BALLOTS: usize = 1_000_000;

/// Checks a message sent by process `boot` of `host`, whose highest durable promise is `durable`.
pub(crate) fn check(
    ledger: &mut Ledger,
    host: NodeIndex,
    boot: u64,
    durable: Ballot,
    message: &Message,
) -> CheckResult {
    let (Message::Prepare(message::Prepare { ballot, .. })
    | Message::HandOver(message::HandOver {
        release: LeaseRelease { ballot, .. },
        ..
    })
    | Message::Accept(message::Accept { ballot, .. })
    | Message::Heartbeat(message::Heartbeat { ballot, .. })
    | Message::Commit(message::Commit { ballot, .. })) = message
    else {
        return Ok(());
    };
    ensure!(
        ballot.leader == host.node(),
        Ballots,
        "{host} uses ballot {ballot}, which is not its own"
    );
    ensure!(
        ledger.ballot_count() < MAX_BALLOTS,
        Ballots,
        "{host} has reached ballot {ballot}: campaigns do not end"
    );
    let facts = ledger.ballot(*ballot);
    let by = *facts.used_by.get_or_insert(boot);
    ensure!(
        by == boot,
        Ballots,
        "process {boot} of {host} uses ballot {ballot}, which process {by} began"
    );
    ensure!(
        durable >= *ballot,
        Ballots,
        "{host} uses ballot {ballot}, but durably promised only {durable}"
    );
    // From now on the candidate counts as having promised its own ballot. It needs no `Promise` message, because the
    // promise is durable and the candidate can read its own votes.
    facts.promised.insert(host.0);
    Ok(())
}
