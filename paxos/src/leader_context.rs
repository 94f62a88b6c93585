//! The leader's state, borrowed together with the other components that the leader uses.
//!
//! A [`LeaderContext`] exists only while its node leads, so its methods need not check the role, and cannot change it.
//! Anything that may end the leadership term, or that writes to the disk, is a method of [`Replica`].

use crate::acceptor::Acceptor;
use crate::clock_rate::LeaderClock;
use crate::context::Context;
use crate::election::Election;
use crate::leader::LeaderState;
use crate::lease::LeaseState;
use crate::local_reads::ReadLeaseState;
use crate::proposals::ProposalTracker;
use crate::queries::QueryTracker;
use crate::reads::ReadTracker;
use crate::reconfiguration::Reconfiguration;
use crate::replica::Replica;
use crate::staleness::Freshness;
use crate::transfer::FollowerTransferState;
use crate::trimming::LogTrimmer;
use crate::watermark::Watermarks;

/// The components of a replica that is the leader.
pub(crate) struct LeaderContext<'a> {
    pub(crate) leading: &'a mut LeaderState,
    pub(crate) cx: &'a mut Context,
    pub(crate) acceptor: &'a Acceptor,
    pub(crate) election: &'a mut Election,
    pub(crate) succession: &'a mut FollowerTransferState,
    pub(crate) watermarks: &'a Watermarks,
    pub(crate) leases: &'a mut LeaseState,
    pub(crate) freshness: &'a mut Freshness,
    pub(crate) leader_clock: &'a mut LeaderClock,
    pub(crate) read_leases: &'a mut ReadLeaseState,
    pub(crate) trimming: &'a mut LogTrimmer,
    pub(crate) reconfiguration: &'a Reconfiguration,
    pub(crate) proposals: &'a mut ProposalTracker,
    pub(crate) reads: &'a mut ReadTracker,
    pub(crate) queries: &'a mut QueryTracker,
}

impl Replica {
    /// Borrows the leader's components. Returns `None` if this node is not the leader.
    pub(crate) fn leader_context(&mut self) -> Option<LeaderContext<'_>> {
        Some(LeaderContext {
            leading: self.role.leading_mut()?,
            cx: &mut self.cx,
            acceptor: &self.acceptor,
            election: &mut self.election,
            succession: &mut self.succession,
            watermarks: &self.watermarks,
            leases: &mut self.leases,
            freshness: &mut self.freshness,
            leader_clock: &mut self.leader_clock,
            read_leases: &mut self.read_leases,
            trimming: &mut self.trimming,
            reconfiguration: &self.reconfiguration,
            proposals: &mut self.proposals,
            reads: &mut self.reads,
            queries: &mut self.queries,
        })
    }
}
