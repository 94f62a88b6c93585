//! A leader together with the parts that it works on.
//!
//! A [`Reign`] exists only while its node leads, so its methods need not ask for the role, and cannot change it. What may end a reign, or
//! writes to the disk, is a method of [`Replica`].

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

/// The parts of a replica that leads.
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
    /// This node as leader, if it leads.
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
