//! Hashes a replica's state, so that a model checker can recognize states that it has already visited.

use core::hash::{Hash, Hasher};

use crate::replica::Replica;

impl Replica {
    /// Hashes everything that determines this replica's future behaviour, provided that all durations in its options
    /// are zero and its clock does not advance. Under those conditions random numbers have no effect, and all that
    /// matters about a write is whether it is durable.
    ///
    /// # Panics
    /// If the replica has pending outputs. Drain [`Replica::poll_output`] first.
    pub fn fingerprint(&self, into: &mut impl Hasher) {
        let Replica {
            cx,
            role,
            acceptor,
            election,
            succession,
            reconfiguration,
            watermarks,
            // Not hashed: without leases no read lease is granted, and ages are zero.
            storage_wait: _,
            leases: _,
            freshness: _,
            leader_clock: _,
            read_leases: _,
            learner,
            witness,
            catch_up,
            snapshots,
            trimming,
            proposals,
            reads,
            queries,
        } = self;

        cx.fingerprint(into);
        acceptor.fingerprint(cx.persisted(), into);
        watermarks.fingerprint(cx.persisted(), into);
        (role, election, succession, reconfiguration).hash(into);
        (learner, witness, catch_up, snapshots, trimming).hash(into);
        (proposals, reads, queries).hash(into);
    }
}
