//! I5, promises never decrease, even across restarts; and I6, a node never votes below an earlier promise (A1, A2).
//! `PromisesGrow` and `NoVoteBelow` in the model.
//!
//! Records are checked in the order in which a process issues them, which is also the order in which they become
//! durable (A4). A crash resets the tracked promise to the durable one.

use paxos::{Ballot, Record};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};

#[derive(Clone, Copy, Default)]
struct AcceptorPromises {
    /// The highest ballot in any promise or vote for which the process has issued a write.
    issued: Ballot,
    /// The highest ballot that is durably recorded.
    durable: Ballot,
}

pub(crate) struct PromiseChecker {
    acceptors: Vec<AcceptorPromises>,
}

impl PromiseChecker {
    pub(crate) fn new(nodes: usize) -> PromiseChecker {
        PromiseChecker {
            acceptors: vec![AcceptorPromises::default(); nodes],
        }
    }

    /// Returns the highest promise for which the process has issued a write.
    pub(crate) fn issued(&self, host: NodeIndex) -> Ballot {
        self.acceptors[host.index()].issued
    }

    /// Returns the highest durable promise.
    pub(crate) fn durable(&self, host: NodeIndex) -> Ballot {
        self.acceptors[host.index()].durable
    }

    /// Checks a record that a process writes.
    pub(crate) fn on_record(&mut self, host: NodeIndex, record: &Record) -> CheckResult {
        let issued = self.acceptors[host.index()].issued;
        self.acceptors[host.index()].issued = issued.max(ballot_of(record));
        match record {
            Record::Promised(ballot) => {
                ensure!(
                    *ballot >= issued,
                    PromisesGrow,
                    "{host} promises {ballot} after it had promised {issued}"
                );
            }
            Record::Voted { slot, ballot, .. } => {
                ensure!(
                    *ballot >= issued,
                    NoVoteBelow,
                    "{host} votes in {ballot}, slot {slot}, after it had promised {issued}"
                );
            }
            Record::Learned { .. } | Record::Chosen(_) | Record::Configurations(_) | Record::Heard(_) => {}
        }
        Ok(())
    }

    /// Notes that a record has become durable.
    pub(crate) fn on_durable(&mut self, host: NodeIndex, record: &Record) {
        let acceptor = &mut self.acceptors[host.index()];
        acceptor.durable = acceptor.durable.max(ballot_of(record));
    }

    /// Resets a node that has a new disk and is therefore a new member.
    pub(crate) fn begin_incarnation(&mut self, host: NodeIndex) {
        self.acceptors[host.index()] = AcceptorPromises::default();
    }

    /// Checks the promise that a process recovered from its disk.
    pub(crate) fn on_recovered(&self, host: NodeIndex, promised: Ballot) -> CheckResult {
        let durable = self.acceptors[host.index()].durable;
        ensure!(
            promised >= durable,
            PromisesGrow,
            "{host} starts with a promise of {promised} after {durable} was durable there"
        );
        Ok(())
    }

    /// Resets the issued promise to the durable one when a process starts.
    pub(crate) fn on_start(&mut self, host: NodeIndex) {
        let acceptor = &mut self.acceptors[host.index()];
        acceptor.issued = acceptor.durable;
    }
}

fn ballot_of(record: &Record) -> Ballot {
    match record {
        Record::Promised(ballot) | Record::Voted { ballot, .. } => *ballot,
        Record::Learned { .. } | Record::Chosen(_) | Record::Configurations(_) | Record::Heard(_) => Ballot::ZERO,
    }
}
