//! A replica's state as a number, so that an exploration recognizes the states that it has visited.

use core::hash::{Hash, Hasher};

use crate::replica::Replica;

impl Replica {
    /// Feeds `into` all that decides what this replica does next, if every span in its options is zero and its clock
    /// stands still: then no random number matters, and of a write only whether it is durable.
    ///
    /// # Panics
    /// If it has something left to say: [`Replica::next_output`] comes first.
    pub fn fingerprint(&self, into: &mut impl Hasher) {
        let Replica {
            cx,
            role,
            acceptor,
            election,
            succession,
            reconfiguration,
            extents,
            // Without leases nothing is lent, and the age of the state decides nothing.
            leases: _,
            leader_clock: _,
            lending: _,
            learner,
            witness,
            catch_up,
            snapshots,
            trimming,
            proposals,
            reads,
            questions,
        } = self;
        cx.fingerprint(into);
        acceptor.fingerprint(cx.persisted(), into);
        extents.fingerprint(cx.persisted(), into);
        (role, election, succession, reconfiguration).hash(into);
        (learner, witness, catch_up, snapshots, trimming).hash(into);
        (proposals, reads, questions).hash(into);
    }
}
