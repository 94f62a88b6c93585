//! Proposes the leader's term, and the ends of expired leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use paxos::{Ballot, Slot};
use quorum::NodeId;
use status::{NodeStatus, Role};
use storage::machine::{Applied, Command, LeaseExpire, LeaseTerm, Reply};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use super::Keeper;
use crate::requests::Requests;

/// Maximum number of leases in one command: each deletes its keys, and clients wait meanwhile.
const BATCH: usize = 200;

/// Maximum number of commands in flight. Further expired leases wait, and still exist.
const AT_ONCE: usize = 4;

/// Pause after the state machine has refused to end leases.
const REFUSED: Duration = Duration::from_secs(5);

/// Runs until `stop` turns true.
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
        // Without a quorum no keep-alive can be confirmed either, so no lease may end (K1). A keyspace that was handed back to etcd must
        // stay equal to its backup.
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

/// The ballot under which this node leads.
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

/// K3: proposes this node's term.
async fn begin(ballot: Ballot, requests: Requests, patience: Duration) {
    let command = Command::LeaseTerm(term(ballot));
    match requests.propose(command.encode(), patience).await {
        Ok(_) => info!(%ballot, "this node keeps the time of the clients' leases"),
        Err(failure) => warn!(%ballot, %failure, "this node does not keep the time of leases yet; it will try again"),
    }
}

/// K4: proposes the end of expired leases.
async fn end(by: Ballot, leases: Vec<(i64, Slot)>, keeper: Arc<Keeper>, requests: Requests, patience: Duration) {
    let command = Command::LeaseExpire(LeaseExpire {
        term: term(by),
        leases: leases.iter().map(|(id, born)| (*id, born.0)).collect(),
    });
    match requests.propose(command.encode(), patience).await {
        Ok(Applied {
            result: Ok(Reply::LeaseExpire { ended }),
            ..
        }) => keeper.expired(ended),
        // A deleted keyspace refuses it until it is served again.
        Ok(_) => {
            sleep(REFUSED).await;
            keeper.again(&leases);
        }
        Err(failure) => {
            warn!(leases = leases.len(), %failure, "some expired leases still exist; their end is proposed again");
            keeper.again(&leases);
        }
    }
}
