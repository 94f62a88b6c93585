//! Prevents a configuration change from readmitting the identity of a former member (rule R9).
//!
//! The other nodes may lack the watermark of a removed member (A10). If that member returned under its old identity
//! with a stale copy of its disk, it would be trusted although it has lost promises and votes.
//!
//! No list of former members is kept. A new node's incarnation is the epoch of the change that adds it, so the
//! incarnations of removed members are normally below the next epoch. The exceptions are incarnations that an
//! administrator chose or that a keyspace inherited, which can be higher. A former member with such an incarnation is
//! recognized in one of two ways: an initial member appears in the first configuration, and for any other member every
//! node keeps its watermark.
//!
//! The leader checks this rule before it proposes. It is not part of R2, because logs that were written without the
//! rule must keep their meaning.

use quorum::{Configuration, NodeId};

use crate::configurations::index_of;
use crate::context::Context;
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};
use crate::numbering::tag;
use crate::watermark::Watermarks;

impl Context {
    /// R9: returns whether the member's incarnation is at least the minimum that the next configuration change requires
    /// of a new member.
    pub(crate) fn is_ahead(&self, member: MemberId) -> bool {
        member.incarnation >= self.configurations.newest().least_incarnation(member.node)
    }
}

impl Watermarks {
    /// R9: returns a node that `next` adds under an identity that may have been a member before.
    pub(crate) fn find_returning_member(&self, cx: &Context, next: &Configuration) -> Option<NodeId> {
        let members = next.members().iter().map(MemberId::of);
        let mut new = members.filter(|member| !cx.configurations.knows_newest(*member));
        let returning = new.find(|member| self.may_have_left(cx, *member) && !mutated(Mutant::MemberReturns));
        returning.map(|member| member.node)
    }

    fn may_have_left(&self, cx: &Context, member: MemberId) -> bool {
        let genesis = &cx.options.genesis;
        let changed = cx.configurations.newest().epoch() > genesis.epoch();

        // L12, X4: incarnations with the same tag would use the same ballots and process numbers.
        let replaced = cx.configurations.newest().member(member.node);
        let shares_tag = replaced.is_some_and(|replaced| tag(replaced.incarnation) == tag(member.incarnation));
        shares_tag || (changed && !cx.is_ahead(member)) || index_of(genesis, member).is_some() || self.remembers(member)
    }
}
