//! Disconnects this process from its peers if a newer incarnation of the same node is running elsewhere.
//!
//! This happens when a frozen machine wakes up after its node was replaced. Peers keep one connection for each node, so
//! the two processes would keep taking that connection from each other. The old process does not exit, because its
//! supervisor would keep restarting it.
//!
//! Without a response the process goes on, which is safe: members ignore the votes of a replaced incarnation (A8).
//!
//! A node that was only removed, or whose successor has not started, stays connected: a keyspace may still need its vote.

use std::time::Duration;

use engine::drain::{DrainHandle, DrainTimeouts};
use engine::requests::RequestHandle;
use paxos::MemberId;
use status::NodeStatus;
use tokio::time::{sleep, timeout};
use tracing::error;
use transport::Transport;

use crate::calls::{self, CallClient};

/// How long a node must be without a leader before it checks whether it is superseded, and the interval of further
/// checks. A node that learns of its removal checks at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Checks repeatedly whether this process is superseded, and returns after disconnecting it. `default` is the log with
/// the cluster's members, and `me` is this node's identity in it.
pub(crate) async fn disconnect_when_superseded(
    default: RequestHandle,
    me: MemberId,
    caller: CallClient,
    transport: Transport,
    drain: DrainHandle,
) {
    let is_dismissed = |status: &NodeStatus| status.may_stop.is_some();
    loop {
        // A process that is in contact with the leader is the current incarnation, so wait until that changes.
        default
            .wait_for_status(|status| status.leader.is_none() || is_dismissed(status))
            .await;
        let _ = timeout(CHECK_INTERVAL, default.wait_for_status(is_dismissed)).await;
        let status = default.status();
        if status.leader.is_some() && !is_dismissed(&status) {
            continue;
        }
        let mut responses = caller.gather(
            &caller.peers(status.newest_members()),
            calls::IsSuperseded(me.incarnation.0),
        );
        while let Some((node, is_superseded)) = responses.next().await {
            if is_superseded {
                error!(
                    incarnation = %me.incarnation,
                    reported_by = %node,
                    "process superseded: this node runs elsewhere under a later identity, so this process is no member any more: it disconnects from its peers \
                     and clients. Stop it, and do not use its data directory again"
                );
                transport.shutdown().await;
                // Drain the node, because its log may not have learned of the removal and would keep reporting that it
                // is ready.
                let at_once = DrainTimeouts {
                    linger: Duration::ZERO,
                    timeout: CHECK_INTERVAL,
                };
                drain.run(&default, at_once).await;
                return;
            }
        }
        if is_dismissed(&status) {
            sleep(CHECK_INTERVAL).await;
        }
    }
}
