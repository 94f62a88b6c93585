//! Which identities a change may take in: none that has been a member before (rule R9).
//!
//! The others forget the extent of a member that has left (A10). Back under its old identity, on an old copy of its disk, it would be
//! trusted although it has forgotten promises and votes.
//!
//! No list of former members is kept. A new node gets the epoch of its change as its incarnation, so the incarnations of all that have
//! left are lower than the next epoch. An operator's own numbers, and those that a keyspace inherits, can be ahead of the epoch: founders
//! are in the first configuration, and of the others each node keeps the extent.
//!
//! The leader decides this before it proposes. R2 does not: logs that were written without this rule must keep their meaning.

use quorum::{Configuration, NodeId};

use crate::configurations::index_of;
use crate::context::Context;
use crate::extent::Extents;
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};

impl Context {
    /// R9: whether the incarnation is high enough for the next change, so that the number alone cannot keep this identity out.
    pub(crate) fn is_ahead(&self, member: MemberId) -> bool {
        member.incarnation >= self.configurations.newest().least_incarnation(member.node)
    }
}

impl Extents {
    /// R9: a node that `next` takes in under an identity that may have been a member before.
    pub(crate) fn returning(&self, cx: &Context, next: &Configuration) -> Option<NodeId> {
        let members = next.members().iter().map(MemberId::of);
        let mut new = members.filter(|member| !cx.configurations.knows_newest(*member));
        let returning = new.find(|member| self.may_have_left(cx, *member) && !mutated(Mutant::MemberReturns));
        returning.map(|member| member.node)
    }

    fn may_have_left(&self, cx: &Context, member: MemberId) -> bool {
        let genesis = &cx.options.genesis;
        let changed = cx.configurations.newest().epoch() > genesis.epoch();
        (changed && !cx.is_ahead(member)) || index_of(genesis, member).is_some() || self.remembers(member)
    }
}
