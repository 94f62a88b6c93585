//! Leadership transfers, requested by an administrator or by a node that is stopping.

use std::fmt;
use std::time::Duration;

use paxos::{TransferRejection, UnknownOutcome};
use quorum::NodeId;

use super::{RequestError, RequestHandle, request};

/// The reason why a leadership transfer failed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum TransferError {
    /// The core rejected the transfer.
    Refused(TransferRejection),
    /// The request never reached the core, because the node is overloaded or stopping.
    NotSubmitted,
    /// The transfer timed out.
    TimedOut,
}

impl fmt::Display for TransferError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TransferError::Refused(reason) => reason.fmt(f),
            TransferError::NotSubmitted => f.write_str("the node is overloaded or stopping"),
            TransferError::TimedOut => f.write_str("the request timed out"),
        }
    }
}

impl std::error::Error for TransferError {}

impl RequestHandle {
    /// Transfers leadership to `to`, or by default to the best candidate (E4). Resolves when this node follows the new
    /// leader.
    ///
    /// # Errors
    /// After [`TransferError::TimedOut`] the outcome is unknown. After any other error the leader has not changed.
    pub async fn transfer_leadership(&self, to: Option<NodeId>, timeout: Duration) -> Result<NodeId, TransferError> {
        match self.call(request::TransferRequest(to), self.deadlines(timeout)).await {
            Ok(answer) => answer.map_err(TransferError::Refused),
            Err(RequestError::Unknown(UnknownOutcome::TimedOut)) => Err(TransferError::TimedOut),
            Err(_) => Err(TransferError::NotSubmitted),
        }
    }
}

#[cfg(test)]
mod tests {
    use base::clock::Clock;
    use paxos::Outcome;
    use paxos::effect::Input;
    use status::NodeStatus;

    use super::*;

    #[tokio::test]
    async fn each_transfer_request_gets_its_own_outcome() {
        let (requests, mut inbox) = crate::requests::open(Clock::start(), 8, NodeStatus::default());
        let request_transfer = |to: u64| {
            let requests = requests.clone();
            tokio::spawn(async move {
                requests
                    .transfer_leadership(Some(NodeId(to)), Duration::from_secs(60))
                    .await
            })
        };
        let (two, three) = (request_transfer(2), request_transfer(3));
        for _ in 0..2 {
            let Some(Input::TransferLeadership { id, to: Some(to) }) = inbox.inputs.recv().await else {
                panic!("expected a transfer request")
            };
            let outcome = match to {
                NodeId(2) => Outcome::HandedOver(to),
                _ => Outcome::Stays(TransferRejection::Busy),
            };
            inbox.waiters.outcome(id, outcome);
        }
        assert_eq!(two.await.expect("no panic"), Ok(NodeId(2)));
        assert_eq!(
            three.await.expect("no panic"),
            Err(TransferError::Refused(TransferRejection::Busy))
        );
        let late = requests.transfer_leadership(None, Duration::from_millis(1)).await;
        assert_eq!(late, Err(TransferError::TimedOut));
        requests.close();
        drop(inbox);
        assert_eq!(
            requests.transfer_leadership(None, Duration::from_secs(60)).await,
            Err(TransferError::NotSubmitted)
        );
    }
}
