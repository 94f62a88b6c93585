//! I13, the window: a leader proposes only in slots up to its announced chosen prefix plus `α` (L3 i). With fixed
//! membership this only bounds resources; with membership changes, safety depends on it.

use paxos::message;
use paxos::wire::Message;

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};

/// Checks a message that a node sends in a cluster with window `alpha`.
pub(crate) fn on_send(host: NodeIndex, message: &Message, alpha: u64) -> CheckResult {
    if let Message::Accept(message::Accept {
        ballot, slot, chosen, ..
    }) = message
    {
        ensure!(
            *slot <= chosen.plus(alpha),
            Window,
            "{host} proposes in slot {slot} under {ballot}, more than {alpha} above its chosen prefix {chosen}"
        );
    }
    Ok(())
}
