//! I5, promises never decrease, even across restarts; and I6, a node never votes below an earlier promise (A1, A2).
//! `PromisesGrow` and `NoVoteBelow` in the model.
//!
//! Records are checked in the order in which a process issues them, which is also the order in which they become
//! durable (A4). A crash resets the tracked promise to the durable one.

use paxos::{Ballot, Record};

use crate::judge::checker::{Verdict, ensure};
use crate::node_index::NodeIndex;

#[derive(Clone, Copy, Default)]
struct Acceptor {
    /// The highest ballot in any promise or vote for which the process has issued a write.
    asked: Ballot,
    /// The highest ballot that is durably recorded.
    durable: Ballot,
}

pub(crate) struct Promises {
    acceptors: Vec<Acceptor>,
}

impl Promises {
    pub(crate) fn new(nodes: usize) -> Promises {
        Promises {
            acceptors: vec![Acceptor::default(); nodes],
        }
    }

    /// Returns the highest promise for which the process has issued a write.
    pub(crate) fn asked(&self, host: NodeIndex) -> Ballot {
        self.acceptors[host.index()].asked
    }

    /// Returns the highest durable promise.
    pub(crate) fn durable(&self, host: NodeIndex) -> Ballot {
        self.acceptors[host.index()].durable
    }

    /// Checks a record that a process writes.
    pub(crate) fn on_record(&mut self, host: NodeIndex, record: &Record) -> Verdict {
        let asked = self.acceptors[host.index()].asked;
        self.acceptors[host.index()].asked = asked.max(ballot_of(record));
        match record {
            Record::Promised(ballot) => {
                ensure!(
                    *ballot >= asked,
                    PromisesGrow,
                    "{host} promises {ballot} after it had promised {asked}"
                );
            }
            Record::Voted { slot, ballot, .. } => {
                ensure!(
                    *ballot >= asked,
                    NoVoteBelow,
                    "{host} votes in {ballot}, slot {slot}, after it had promised {asked}"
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
    pub(crate) fn begin_life(&mut self, host: NodeIndex) {
        self.acceptors[host.index()] = Acceptor::default();
    }

    /// Checks the promise that a process recovered from its disk.
    pub(crate) fn on_found(&self, host: NodeIndex, promised: Ballot) -> Verdict {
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
        acceptor.asked = acceptor.durable;
    }
}

fn ballot_of(record: &Record) -> Ballot {
    match record {
        Record::Promised(ballot) | Record::Voted { ballot, .. } => *ballot,
        Record::Learned { .. } | Record::Chosen(_) | Record::Configurations(_) | Record::Heard(_) => Ballot::ZERO,
    }
}
