//! I17, trimming: a journal is trimmed only up to the slot that the node's own state machine has flushed. A node's
//! reports of what is flushed, locally or on all members, are correct (C4, A7).

use paxos::wire::Message;
use paxos::{Slot, message};
use quorum::NodeSet;

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};

/// Checks a request to trim a journal up to `trimmed`.
pub(crate) fn on_trim(host: NodeIndex, trimmed: Slot, flushed: Slot) -> CheckResult {
    ensure!(
        trimmed <= flushed,
        Trimming,
        "{host} trims its journal to {trimmed}, but its state machine is durable only up to {flushed}"
    );
    Ok(())
}

/// Checks the flushed slots that a sent message reports. `flushed` is the durable slot of each node's state machine. A
/// claim about all members is checked only against `always`, the nodes that belong to every configuration, because the
/// sender may not know about the others.
pub(crate) fn on_send(host: NodeIndex, message: &Message, flushed: &[Slot], always: NodeSet) -> CheckResult {
    match message {
        Message::HeartbeatAck(message::HeartbeatAck { flushed: reported, .. }) => {
            let fact = flushed[host.index()];
            ensure!(
                *reported <= fact,
                Trimming,
                "{host} says that its state is durable up to {reported}, but it is up to {fact}"
            );
        }
        Message::Heartbeat(message::Heartbeat { everywhere, .. }) => {
            let members = always.iter().map(|member| flushed[usize::from(member)]);
            let least = members.min().unwrap_or(*everywhere);
            ensure!(
                *everywhere <= least,
                Trimming,
                "{host} says that every member's state is durable up to {everywhere}, but one is only up to {least}"
            );
        }
        _ => {}
    }
    Ok(())
}
