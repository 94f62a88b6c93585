//! The drain of a node: before it stops, its clients move to other nodes.
//!
//! If a node just stops, requests from balancers fail until they notice. With a drain they notice first: the node fails
//! `/readyz`, hands leadership over (E4), continues to serve clients for a while, then accepts no more clients and finishes
//! their requests. It votes until it is stopped, and only a restart ends a drain.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use status::Role;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};
use tracing::{info, warn};

use crate::requests::Requests;

/// Interval in which a drained node checks whether it leads again: the others may have elected it.
const AGAIN: Duration = Duration::from_secs(1);

/// Maximum time for another node to take over.
pub const HAND_OVER: Duration = Duration::from_secs(2);

/// How to drain.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// Time to continue serving while balancers notice that this node is not ready.
    pub linger: Duration,
    /// Maximum time for the whole drain, including `linger`.
    pub timeout: Duration,
}

/// The progress of a drain.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drained {
    /// Whether no client is left.
    pub done: bool,
    /// Whether this node still leads, because no other could take over.
    pub leads: bool,
    /// Requests without an answer yet.
    pub waiting: usize,
}

/// Drains this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Drain {
    begun: watch::Sender<bool>,
    shut: watch::Sender<bool>,
    empty: watch::Receiver<bool>,
}

/// The drain's effects on the other parts of the node.
#[derive(Debug)]
pub struct Signs {
    /// Turns true when a drain begins.
    pub begun: watch::Receiver<bool>,
    /// Turns true when the node must serve no more clients.
    pub shut: watch::Receiver<bool>,
    /// Notified when the last client is gone.
    pub empty: watch::Sender<bool>,
}

impl Drain {
    /// A node that is not drained.
    #[must_use]
    pub fn new() -> (Drain, Signs) {
        let (begun, beginning) = watch::channel(false);
        let (shut, shutting) = watch::channel(false);
        let (emptied, empty) = watch::channel(false);
        let signs = Signs {
            begun: beginning,
            shut: shutting,
            empty: emptied,
        };
        (Drain { begun, shut, empty }, signs)
    }

    /// Stops serving clients, for a drain or without one.
    pub fn shut(&self) {
        self.shut.send_replace(true);
    }

    /// Drains the node, and resolves when its clients are gone or the time is over; unfinished requests then continue. A
    /// second call waits for the same drain.
    pub async fn run(&self, requests: &Requests, timeouts: Timeouts) -> Drained {
        let now = Instant::now();
        let (linger, end) = (now + timeouts.linger, now + timeouts.timeout);
        if !self.begun.send_replace(true) {
            info!(linger = ?timeouts.linger, timeout = ?timeouts.timeout, "draining: this node sends its clients elsewhere");
            tokio::spawn(keep_from_leading(requests.clone()));
        }
        leave_to_another(requests).await;
        sleep(linger.saturating_duration_since(Instant::now())).await;
        // It may have been a candidate when the drain began, and have become the leader since.
        leave_to_another(requests).await;
        self.shut();
        let mut empty = self.empty.clone();
        let done = matches!(timeout_at(end, empty.wait_for(|empty| *empty)).await, Ok(Ok(_)));
        let waiting = requests.waiting();
        if done {
            info!("drained: no client is left");
        } else {
            warn!(waiting, "the time to drain is over, and clients are left");
        }
        Drained {
            done,
            leads: requests.status().role == Role::Leader,
            waiting,
        }
    }
}

/// E4: a leader hands over before it stops, if another node can lead: its clients see a pause of about two round trips.
pub async fn leave_to_another(requests: &Requests) {
    if requests.status().role != Role::Leader {
        return;
    }
    match requests.hand_over(None, HAND_OVER).await {
        Ok(to) => info!(%to, "another node leads"),
        Err(stayed) => info!(reason = %stayed, "this node is about to stop, and no other node has taken over"),
    }
}

/// Hands leadership over whenever a drained node has it again. Ends with the runtime.
pub async fn keep_from_leading(requests: Requests) {
    let mut rounds = interval(AGAIN);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The drain itself does the first hand-over.
    rounds.tick().await;
    loop {
        rounds.tick().await;
        leave_to_another(&requests).await;
    }
}

#[cfg(test)]
mod tests {
    use base::clock::Clock;
    use status::NodeStatus;

    use super::*;

    fn timeouts(linger: u64, timeout: u64) -> Timeouts {
        Timeouts {
            linger: Duration::from_millis(linger),
            timeout: Duration::from_millis(timeout),
        }
    }

    #[tokio::test]
    async fn a_drain_ends_when_the_last_client_is_gone() {
        let (requests, _inbox) = crate::requests::open(Clock::start(), 1, NodeStatus::default());
        let (drain, mut signs) = Drain::new();
        let clients = tokio::spawn(async move {
            assert!(signs.begun.wait_for(|begun| *begun).await.is_ok());
            assert!(signs.shut.wait_for(|shut| *shut).await.is_ok());
            signs.empty.send_replace(true);
        });
        let drained = drain.run(&requests, timeouts(1, 60_000)).await;
        clients.await.expect("no panic");
        assert!(drained.done && !drained.leads, "{drained:?}");
        // A second request is answered at once.
        assert_eq!(drain.run(&requests, timeouts(0, 60_000)).await, drained);
    }

    #[tokio::test]
    async fn clients_that_stay_do_not_hold_the_answer_up_for_ever() {
        let (requests, _inbox) = crate::requests::open(Clock::start(), 1, NodeStatus::default());
        let (drain, signs) = Drain::new();
        let drained = drain.run(&requests, timeouts(0, 1)).await;
        assert!(!drained.done && *signs.shut.borrow(), "{drained:?}");
    }
}
