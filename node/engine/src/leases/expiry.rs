//! The leader's background task for leases: it proposes a lease term when this node becomes leader, and revokes expired
//! leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use paxos::{Ballot, Slot};
use status::{NodeStatus, Role};
use storage::machine::reply::{CommandResult, Reply};
use storage::machine::{Command, LeaseExpire, LeaseTerm};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use super::LeaseTable;
use crate::requests::RequestHandle;

/// The maximum number of leases that one command revokes. Revoking a lease deletes its keys, and client writes wait
/// meanwhile.
const MAX_BATCH: usize = 200;

/// The maximum number of commands in flight. Further expired leases stay valid until their turn comes.
const MAX_IN_FLIGHT: usize = 4;

/// The delay before retrying after the state machine has rejected an expiry.
const REJECTED_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Runs until `stop` becomes true.
pub async fn run(keeper: Arc<LeaseTable>, requests: RequestHandle, timeout: Duration, mut stop: watch::Receiver<bool>) {
    let mut ends = FuturesUnordered::new();
    let mut beginning = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            Some(()) = ends.next() => continue,
            Some(()) = beginning.next() => continue,
            () = keeper.wait_for_next_check() => {}
        }
        let status = requests.status();
        if let Some(term) = keeper.set_leader_ballot(leader_ballot(&status))
            && beginning.is_empty()
        {
            beginning.push(propose_term(term, requests.clone(), timeout));
        }
        // No lease may expire in three cases. Without a quorum, clients cannot renew their leases (K1). After a migration
        // rollback, the keyspace must stay equal to its backup. A diverged state may have the wrong leases.
        if !status.healthy || status.handed_back || status.is_quarantined() {
            continue;
        }
        while ends.len() < MAX_IN_FLIGHT
            && let Some((by, leases)) = keeper.take_expired(MAX_BATCH)
        {
            ends.push(propose_expiry(by, leases, keeper.clone(), requests.clone(), timeout));
        }
    }
}

/// Returns this node's ballot if it is the leader.
fn leader_ballot(status: &NodeStatus) -> Option<Ballot> {
    let leader = status.leader.filter(|_| status.role == Role::Leader)?;
    Some(Ballot {
        round: status.ballot_round,
        leader,
    })
}

fn term(ballot: Ballot) -> LeaseTerm {
    LeaseTerm {
        round: ballot.round,
        leader: ballot.leader.0,
    }
}

/// K3: proposes this leader's lease term.
async fn propose_term(ballot: Ballot, requests: RequestHandle, timeout: Duration) {
    let command = Command::LeaseTerm(term(ballot));
    match requests.propose(command.encode(), timeout).await {
        Ok(_) => info!(%ballot, "leader started tracking lease expiry"),
        Err(failure) => warn!(%ballot, error = %failure, "failed to start tracking lease expiry, will retry"),
    }
}

/// K4: proposes to revoke expired leases.
async fn propose_expiry(
    by: Ballot,
    leases: Vec<(i64, Slot)>,
    keeper: Arc<LeaseTable>,
    requests: RequestHandle,
    timeout: Duration,
) {
    let command = Command::LeaseExpire(LeaseExpire {
        term: term(by),
        leases: leases.iter().map(|(id, born)| (*id, born.0)).collect(),
    });
    match requests.propose(command.encode(), timeout).await {
        Ok(CommandResult {
            result: Ok(Reply::LeaseExpire { ended }),
            ..
        }) => keeper.count_expired(ended),
        // A deleted keyspace rejects the command until it is undeleted.
        Ok(_) => {
            sleep(REJECTED_RETRY_DELAY).await;
            keeper.retry_expiry(&leases);
        }
        Err(failure) => {
            warn!(leases = leases.len(), error = %failure, "failed to revoke expired leases, will retry");
            keeper.retry_expiry(&leases);
        }
    }
}
