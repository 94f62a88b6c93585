//! Hand-overs of leadership, requested by an operator or by a node that stops.

use std::fmt;
use std::time::Duration;

use paxos::{Doubt, Stays};
use quorum::NodeId;

use super::{Failure, Requests, request};

/// Why leadership did not move.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Stayed {
    /// The core's reason.
    Refused(Stays),
    /// The node is overloaded, or stops.
    Unasked,
    /// There was no answer in time.
    TimedOut,
}

impl fmt::Display for Stayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stayed::Refused(reason) => reason.fmt(f),
            Stayed::Unasked => f.write_str("the node that was asked is overloaded, or stopping"),
            Stayed::TimedOut => f.write_str("no answer came in time"),
        }
    }
}

impl std::error::Error for Stayed {}

impl Requests {
    /// Moves leadership to the given node, or to the best one, and resolves when this node follows the new leader (E4).
    ///
    /// # Errors
    /// [`Stayed`]: the leader has not changed, except after [`Stayed::TimedOut`], when this is unknown.
    pub async fn hand_over(&self, to: Option<NodeId>, deadline: Duration) -> Result<NodeId, Stayed> {
        match self.call(request::HandOver(to), self.until(deadline)).await {
            Ok(answer) => answer.map_err(Stayed::Refused),
            Err(Failure::Unknown(Doubt::TimedOut)) => Err(Stayed::TimedOut),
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
                panic!("no wish")
            };
            let outcome = match to {
                NodeId(2) => Outcome::HandedOver(to),
                _ => Outcome::Stays(Stays::Busy),
            };
            inbox.waiters.outcome(id, outcome);
        }
        assert_eq!(two.await.expect("no panic"), Ok(NodeId(2)));
        assert_eq!(three.await.expect("no panic"), Err(Stayed::Refused(Stays::Busy)));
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
