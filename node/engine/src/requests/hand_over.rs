//! Leadership transfers, requested by an administrator or by a node that is stopping.

use std::fmt;
use std::time::Duration;

use paxos::{UnknownOutcome, TransferRejection};
use quorum::NodeId;

use super::{Failure, Requests, request};

/// The reason why a leadership transfer failed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Stayed {
    /// The core rejected the transfer.
    Refused(TransferRejection),
    /// The request never reached the core, because the node is overloaded or stopping.
    Unasked,
    /// The transfer timed out.
    TimedOut,
}

impl fmt::Display for Stayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stayed::Refused(reason) => reason.fmt(f),
            Stayed::Unasked => f.write_str("the node is overloaded or stopping"),
            Stayed::TimedOut => f.write_str("the request timed out"),
        }
    }
}

impl std::error::Error for Stayed {}

impl Requests {
    /// Transfers leadership to `to`, or by default to the best candidate (E4). Resolves when this node follows the new
    /// leader.
    ///
    /// # Errors
    /// After [`TransferError::TimedOut`] the outcome is unknown. After any other error the leader has not changed.
    pub async fn hand_over(&self, to: Option<NodeId>, deadline: Duration) -> Result<NodeId, Stayed> {
        match self.call(request::HandOver(to), self.until(deadline)).await {
            Ok(answer) => answer.map_err(Stayed::Refused),
            Err(Failure::Unknown(UnknownOutcome::TimedOut)) => Err(Stayed::TimedOut),
            Err(_) => Err(Stayed::Unasked),
        }
    }
}

#[cfg(test)]
mod tests {
    use base::clock::Clock;
    use paxos::{Input, Outcome};
    use status::NodeStatus;

    use super::*;

    #[tokio::test]
    async fn each_wish_is_told_its_own_outcome() {
        let (requests, mut inbox) = crate::requests::open(Clock::start(), 8, NodeStatus::default());
        let wish = |to: u64| {
            let requests = requests.clone();
            tokio::spawn(async move { requests.hand_over(Some(NodeId(to)), Duration::from_secs(60)).await })
        };
        let (two, three) = (wish(2), wish(3));
        for _ in 0..2 {
            let Some(Input::HandOver { id, to: Some(to) }) = inbox.inputs.recv().await else {
                panic!("expected a transfer request")
            };
            let outcome = match to {
                NodeId(2) => Outcome::HandedOver(to),
                _ => Outcome::Stays(TransferRejection::Busy),
            };
            inbox.waiters.outcome(id, outcome);
        }
        assert_eq!(two.await.expect("no panic"), Ok(NodeId(2)));
        assert_eq!(three.await.expect("no panic"), Err(Stayed::Refused(TransferRejection::Busy)));
        let late = requests.hand_over(None, Duration::from_millis(1)).await;
        assert_eq!(late, Err(Stayed::TimedOut));
        requests.close();
        drop(inbox);
        assert_eq!(
            requests.hand_over(None, Duration::from_secs(60)).await,
            Err(Stayed::Unasked)
        );
    }
}
