//! Draining: before a node stops, its clients move to other nodes.
//!
//! If a node just stops, requests from load balancers fail until the balancers notice. A drain lets them notice first:
//! the node fails `/readyz`, transfers leadership (E4) and keeps serving clients for a while. Then it accepts no new
//! clients and finishes the open requests. The node keeps voting until it is stopped, and only a restart ends a drain.
//! Until then its reluctance keeps leadership away from it in every log (E13).

use std::time::Duration;

use status::{DrainResult, Role};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{info, warn};

use crate::requests::RequestHandle;

/// The timeout for a leadership transfer.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a drain waits for the status to show it.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeouts of a drain.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct DrainTimeouts {
    /// How long to keep serving while load balancers notice that this node is not ready.
    pub linger: Duration,
    /// Maximum time for the whole drain, including `linger`.
    pub timeout: Duration,
}

/// The handle that drains this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DrainHandle {
    begun: watch::Sender<bool>,
    shut: watch::Sender<bool>,
    empty: watch::Receiver<bool>,
}

/// The channels between a drain and the other parts of the node.
#[derive(Debug)]
pub struct DrainSignals {
    /// Becomes true when a drain begins.
    pub begun: watch::Receiver<bool>,
    /// Becomes true when the node must stop serving clients.
    pub shut: watch::Receiver<bool>,
    /// Set to true by the client port when the last client has disconnected.
    pub empty: watch::Sender<bool>,
}

impl DrainHandle {
    /// Creates the handle and its signals for a node that is not being drained.
    #[must_use]
    pub fn new() -> (DrainHandle, DrainSignals) {
        let (begun, beginning) = watch::channel(false);
        let (shut, shutting) = watch::channel(false);
        let (emptied, empty) = watch::channel(false);
        let signs = DrainSignals {
            begun: beginning,
            shut: shutting,
            empty: emptied,
        };
        (DrainHandle { begun, shut, empty }, signs)
    }

    /// Signals the client ports to stop serving, with or without a drain.
    pub fn shut(&self) {
        self.shut.send_replace(true);
    }

    /// Drains the node. Resolves when all clients have disconnected or the timeout expires; unfinished requests then
    /// continue. A second call waits for the same drain.
    pub async fn run(&self, requests: &RequestHandle, timeouts: DrainTimeouts) -> DrainResult {
        let now = Instant::now();
        let (linger, end) = (now + timeouts.linger, now + timeouts.timeout);
        if !self.begun.send_replace(true) {
            info!(linger = ?timeouts.linger, timeout = ?timeouts.timeout, "drain started");
        }
        give_up_leadership(requests).await;
        // Probes read the published status. A driver that hangs must not prevent the drain.
        let _ = timeout_at(
            end.min(now + STATUS_TIMEOUT),
            requests.wait_for_status(|status| status.draining),
        )
        .await;
        sleep(linger.saturating_duration_since(Instant::now())).await;
        // The node may have been a candidate when the drain began, and have become the leader since.
        give_up_leadership(requests).await;
        self.shut();
        let mut empty = self.empty.clone();
        let done = matches!(timeout_at(end, empty.wait_for(|empty| *empty)).await, Ok(Ok(_)));
        let waiting = requests.waiting();
        if done {
            info!("drain complete, all clients disconnected");
        } else {
            warn!(waiting, "drain timed out with clients still connected");
        }
        DrainResult {
            done,
            leads: requests.status().role == Role::Leader,
            waiting,
        }
    }
}

/// E4: transfers leadership if this node is the leader and another node is able to take over. Clients see a pause of
/// about two round trips.
pub async fn give_up_leadership(requests: &RequestHandle) {
    let status = requests.status();
    let is_only_member = matches!(&status.members[..], [only] if only.node == status.node);
    if status.role != Role::Leader || is_only_member {
        return;
    }
    match requests.transfer_leadership(None, TRANSFER_TIMEOUT).await {
        Ok(to) => info!(%to, "leadership transferred before shutdown"),
        Err(stayed) => info!(reason = %stayed, "leadership transfer before shutdown failed"),
    }
}

#[cfg(test)]
mod tests {
    use base::clock::Clock;
    use status::NodeStatus;

    use super::*;

    fn timeouts(linger: u64, timeout: u64) -> DrainTimeouts {
        DrainTimeouts {
            linger: Duration::from_millis(linger),
            timeout: Duration::from_millis(timeout),
        }
    }

    #[tokio::test]
    async fn a_drain_ends_when_the_last_client_is_gone() {
        let (requests, _inbox) = crate::requests::open(Clock::start(), 1, NodeStatus::default());
        let (drain, mut signs) = DrainHandle::new();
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
    async fn a_drain_times_out_if_clients_stay_connected() {
        let (requests, _inbox) = crate::requests::open(Clock::start(), 1, NodeStatus::default());
        let (drain, signs) = DrainHandle::new();
        let drained = drain.run(&requests, timeouts(0, 1)).await;
        assert!(!drained.done && *signs.shut.borrow(), "{drained:?}");
    }
}
