//! The leader's state, borrowed together with the other components that the leader uses.
//!
//! A [`LeaderContext`] exists only while its node leads, so its methods need not check the role, and cannot change it.
//! Anything that may end the leadership term, or that writes to the disk, is a method of [`Replica`].

use crate::acceptor::Acceptor;
use crate::clock_rate::LeaderClock;
use crate::context::Context;
use crate::election::Election;
use crate::extent::Extents;
use crate::leader::Leading;
use crate::lease::Leases;
use crate::lending::Lending;
use crate::proposals::Proposals;
use crate::questions::Questions;
use crate::reads::Reads;
use crate::reconfiguration::Reconfiguration;
use crate::replica::Replica;
use crate::trimming::Trimming;

/// The components of a replica that is the leader.
pub(crate) struct Reign<'a> {
    pub(crate) leading: &'a mut Leading,
    pub(crate) cx: &'a mut Context,
    pub(crate) acceptor: &'a Acceptor,
    pub(crate) election: &'a mut Election,
    pub(crate) extents: &'a Extents,
    pub(crate) leases: &'a mut Leases,
    pub(crate) leader_clock: &'a mut LeaderClock,
    pub(crate) lending: &'a mut Lending,
    pub(crate) trimming: &'a mut Trimming,
    pub(crate) reconfiguration: &'a Reconfiguration,
    pub(crate) proposals: &'a mut Proposals,
    pub(crate) reads: &'a mut Reads,
    pub(crate) questions: &'a mut Questions,
}

impl Replica {
    /// Borrows the leader's components. Returns `None` if this node is not the leader.
    pub(crate) fn reign(&mut self) -> Option<Reign<'_>> {
        Some(Reign {
            leading: self.role.leading_mut()?,
            cx: &mut self.cx,
            acceptor: &self.acceptor,
            election: &mut self.election,
            extents: &self.extents,
            leases: &mut self.leases,
            leader_clock: &mut self.leader_clock,
            lending: &mut self.lending,
            trimming: &mut self.trimming,
            reconfiguration: &self.reconfiguration,
            proposals: &mut self.proposals,
            reads: &mut self.reads,
            questions: &mut self.questions,
        })
    }
}
