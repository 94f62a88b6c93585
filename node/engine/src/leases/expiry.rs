//! The leader's task that proposes its lease term, and revokes expired leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use paxos::{Ballot, Slot};
use quorum::NodeId;
use status::{NodeStatus, Role};
use storage::machine::{CommandResult, Command, LeaseExpire, LeaseTerm, Reply};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use super::Keeper;
use crate::requests::Requests;

/// The maximum number of leases in one command. Each lease deletes its keys, and clients wait meanwhile.
const BATCH: usize = 200;

/// The maximum number of commands in flight. Further expired leases wait, and continue to exist.
const AT_ONCE: usize = 4;

/// The delay before retrying after the state machine has rejected an expiry.
const REFUSED: Duration = Duration::from_secs(5);

/// Runs until `stop` becomes true.
pub async fn run(keeper: Arc<Keeper>, requests: Requests, patience: Duration, mut stop: watch::Receiver<bool>) {
    let mut ends = FuturesUnordered::new();
    let mut beginning = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            Some(()) = ends.next() => continue,
            Some(()) = beginning.next() => continue,
            () = keeper.rest() => {}
        }
        let status = requests.status();
        if let Some(term) = keeper.lead(leads(&status))
            && beginning.is_empty()
        {
            beginning.push(begin(term, requests.clone(), patience));
        }
        // Without a quorum no keep-alive can be confirmed either, so no lease may expire (K1). A keyspace whose
        // migration was rolled back must stay equal to its backup.
        if !status.healthy || status.handed_back {
            continue;
        }
        while ends.len() < AT_ONCE
            && let Some((by, leases)) = keeper.overdue(BATCH)
        {
            ends.push(end(by, leases, keeper.clone(), requests.clone(), patience));
        }
    }
}

/// Returns this node's ballot if it is the leader.
fn leads(status: &NodeStatus) -> Option<Ballot> {
    let leader = status.leader.filter(|_| status.role == Role::Leader)?;
    Some(Ballot {
        round: status.ballot_round,
        leader: NodeId(leader),
    })
}

fn term(ballot: Ballot) -> LeaseTerm {
    LeaseTerm {
        round: ballot.round,
        leader: ballot.leader.0,
    }
}

/// K3: proposes this leader's lease term.
async fn begin(ballot: Ballot, requests: Requests, patience: Duration) {
    let command = Command::LeaseTerm(term(ballot));
    match requests.propose(command.encode(), patience).await {
        Ok(_) => info!(%ballot, "leader started tracking lease expiry"),
        Err(failure) => warn!(%ballot, %failure, "failed to start tracking lease expiry, will retry"),
    }
}

/// K4: proposes to revoke expired leases.
async fn end(by: Ballot, leases: Vec<(i64, Slot)>, keeper: Arc<Keeper>, requests: Requests, patience: Duration) {
    let command = Command::LeaseExpire(LeaseExpire {
        term: term(by),
        leases: leases.iter().map(|(id, born)| (*id, born.0)).collect(),
    });
    match requests.propose(command.encode(), patience).await {
        Ok(CommandResult {
            result: Ok(Reply::LeaseExpire { ended }),
            ..
        }) => keeper.expired(ended),
        // A deleted keyspace rejects the command until it is undeleted.
        Ok(_) => {
            sleep(REFUSED).await;
            keeper.again(&leases);
        }
        Err(failure) => {
            warn!(leases = leases.len(), %failure, "failed to revoke expired leases, will retry");
            keeper.again(&leases);
        }
    }
}
