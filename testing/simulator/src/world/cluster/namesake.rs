//! A16: a wiped node is bootstrapped again, and the leader of that second cluster reaches this one's members.
//!
//! Both clusters begin with the same configuration, so their members, ballots and slots coincide. The worst case is a
//! leader that proposes another value in each of this cluster's ballots and slots, and whose message arrives first.

use paxos::effect::Input;
use paxos::message::Accept;
use paxos::wire::{Envelope, Message};
use paxos::{ClusterId, Value};

use super::Cluster;
use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::verification::coverage::Fault;

impl Cluster {
    /// Delivers the other cluster's counterpart of this message, once a disk was wiped. This draws no random number.
    ///
    /// Returns whether it replaces the message. A node that got both under one ID would stop at an assertion, whereas
    /// one that misses its own leader's diverges silently.
    pub(super) fn deliver_from_namesake(&mut self, host: NodeIndex, envelope: &Envelope) -> bool {
        let Message::Accept(accept) = &envelope.message else {
            return false;
        };
        if accept.value == Value::Noop || self.spec.is_some() || self.tally.faults.get(Fault::Wiped) == 0 {
            return false;
        }

        let shares_id = self.plan.has_mutant(Mutant::NamesakeSharesId);
        let foreign = Envelope {
            cluster: ClusterId(envelope.cluster.0 + u64::from(!shares_id)),
            message: Message::Accept(Accept {
                value: Value::Noop,
                ..accept.clone()
            }),
            ..*envelope
        };
        self.step(host, Input::Receive(foreign));
        shares_id
    }
}
