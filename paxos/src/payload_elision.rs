//! Omits from a proposal the payloads that its receiver forwarded itself (rule N9).
//!
//! A client's command crosses the wide-area link to the leader, and would cross it again as part of a proposal. But the
//! node that forwarded the command keeps it until it is answered. So the proposal to that node has only the IDs of its
//! own commands, and a checksum of the complete value. If the node lacks one of these commands, it ignores the proposal
//! as if it were lost, and the retransmission has all payloads (N2).
//!
//! Values that an earlier leader may have proposed are sent with all payloads, because the nodes that forwarded their
//! commands may no longer have them.

use alloc::vec::Vec;

use bytes::Bytes;
use quorum::NodeId;

use crate::context::Context;
use crate::mutant::{Mutant, mutated};
use crate::proposals::ProposalTracker;
use crate::value::{Batch, Command, CommandId, Value};

impl Value {
    /// Returns a non-cryptographic checksum of the value.
    pub(crate) fn checksum(&self) -> u64 {
        let Value::Commands(batch) = self else { return 0 };
        let (words, rest) = batch.as_bytes().as_chunks();
        let mut sum = batch.as_bytes().len() as u64;
        let mut add = |word: [u8; 8]| {
            sum = (sum ^ u64::from_le_bytes(word)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            sum ^= sum >> 32;
        };
        for word in words {
            add(*word);
        }

        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        add(last);
        sum
    }

    /// Returns a copy of this value in which `payload` supplies the payload of each command from node `of`. Returns
    /// `None` if `payload` fails for one of them.
    fn with_payloads(&self, of: NodeId, mut payload: impl FnMut(&CommandId) -> Option<Bytes>) -> Option<Value> {
        let Value::Commands(batch) = self else {
            return Some(self.clone());
        };

        let commands: Option<Vec<Command>> = batch
            .iter()
            .map(|command| match command.id.origin == of {
                true => payload(&command.id).map(|payload| Command { payload, ..command }),
                false => Some(command),
            })
            .collect();
        Some(Value::Commands(Batch::pack(&commands?)))
    }

    /// Returns the value without the payloads of the commands that node `of` has forwarded.
    pub(crate) fn without_payloads(&self, of: NodeId) -> Value {
        self.with_payloads(of, |_| Some(Bytes::new()))
            .expect("each command has a payload, if an empty one")
    }
}

impl ProposalTracker {
    /// N9: restores the payloads of this node's own commands in `value`. Returns `None` if one is missing or the
    /// checksum differs.
    pub(crate) fn restore_payloads(&self, cx: &Context, value: &Value, checksum: u64) -> Option<Value> {
        let forwarded = |id: &CommandId| {
            if id.boot != cx.options.boot {
                return None;
            }
            self.outstanding.payload(id.sequence)
        };

        let guess = mutated(Mutant::PayloadsGuessed);
        let whole = value.with_payloads(cx.me().node, |id| forwarded(id).or(guess.then(Bytes::new)))?;
        // A vote for other bytes than the leader's would give the slot two values in one ballot (L4).
        (whole.checksum() == checksum || guess).then_some(whole)
    }
}
