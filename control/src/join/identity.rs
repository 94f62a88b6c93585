//! A16: the initial members agree on the cluster's identity before any of them creates its store. A17: from then on,
//! they serve no call of another cluster.
//!
//! The agreement is one instance of Paxos with the quorums of the first configuration. It cannot use the log, because
//! the identity is what keeps the logs of two clusters apart. Each member is an acceptor, whose [`IdentityVote`] is on
//! its disk before it responds, and proposes until it knows the result.

use std::collections::BTreeMap;
use std::slice;

use quorum::{Configuration, NodeId, Voters};
use serde::{Deserialize, Serialize};
pub use storage::{ClusterIdentity, ClusterRestore};

use crate::mutant::{ControlMutant, mutated};

/// Orders the attempts of all proposers: a counter, and the proposer.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IdentityBallot(u64, NodeId);

/// What a proposer asks of an initial member.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IdentityRequest {
    /// Only reports the vote.
    Read,
    /// Phase 1.
    Prepare(IdentityBallot),
    /// Phase 2.
    Accept(IdentityBallot, ClusterIdentity),
    /// Announces the result, so that all members start at the same time.
    Chosen(ClusterIdentity),
}

/// One member's part in the agreement.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityVote {
    /// The backup that an administrator has asked this member to create the cluster for.
    pub restore: Option<ClusterRestore>,
    promised: Option<IdentityBallot>,
    accepted: Option<(IdentityBallot, ClusterIdentity)>,
    /// The result, if this member knows it.
    pub chosen: Option<ClusterIdentity>,
}

impl IdentityVote {
    /// Returns the vote after a request.
    #[must_use]
    pub fn after(mut self, request: IdentityRequest) -> IdentityVote {
        match request {
            IdentityRequest::Prepare(ballot) => self.promised = self.promised.max(Some(ballot)),
            IdentityRequest::Accept(ballot, identity) if Some(ballot) >= self.promised => {
                (self.promised, self.accepted) = (Some(ballot), Some((ballot, identity)));
            }
            IdentityRequest::Chosen(identity) => self.chosen = Some(identity),
            IdentityRequest::Read | IdentityRequest::Accept(..) => {}
        }
        self
    }
}

/// A member that proposes an identity.
#[derive(Copy, Clone, Debug)]
pub struct IdentityProposer<'c> {
    /// The first configuration.
    pub genesis: &'c Configuration,
    /// The member. It handles each of its own requests before it sends it, so it never uses a ballot twice.
    pub me: NodeId,
    /// 64 random bits for the ID.
    pub random: u64,
}

impl IdentityProposer<'_> {
    /// Returns the request that follows `request`, if `votes` are enough responses to it. An attempt begins with
    /// [`IdentityRequest::Read`], so that no disk is written while a quorum is missing.
    #[must_use]
    pub fn next(&self, request: IdentityRequest, votes: &BTreeMap<NodeId, IdentityVote>) -> Option<IdentityRequest> {
        if let Some(chosen) = votes.values().find_map(|vote| vote.chosen) {
            return Some(IdentityRequest::Chosen(chosen));
        }

        let agrees = |vote: &IdentityVote| match request {
            IdentityRequest::Prepare(ballot) => vote.promised == Some(ballot),
            IdentityRequest::Accept(ballot, identity) => vote.accepted == Some((ballot, identity)),
            IdentityRequest::Read | IdentityRequest::Chosen(_) => true,
        };
        let agreeing = Voters::new(slice::from_ref(self.genesis), |node| {
            votes.get(&node).is_some_and(agrees)
        });
        if agreeing.missing_quorum().is_some() {
            return None;
        }

        Some(match request {
            IdentityRequest::Read => {
                let highest = votes.values().filter_map(|vote| vote.promised).max();
                IdentityRequest::Prepare(IdentityBallot(highest.map_or(1, |ballot| ballot.0 + 1), self.me))
            }
            IdentityRequest::Prepare(ballot) => {
                IdentityRequest::Accept(ballot, self.choose(votes.values().filter(|vote| agrees(vote))))
            }
            IdentityRequest::Accept(_, identity) | IdentityRequest::Chosen(identity) => {
                IdentityRequest::Chosen(identity)
            }
        })
    }

    fn choose<'v>(&self, promises: impl Iterator<Item = &'v IdentityVote> + Clone) -> ClusterIdentity {
        let accepted = promises.clone().filter_map(|vote| vote.accepted);
        match accepted.max_by_key(|(ballot, _)| *ballot) {
            Some((_, identity)) if !mutated(ControlMutant::AcceptedIdentityIgnored) => identity,
            _ => ClusterIdentity::new(self.random, promises.filter_map(|vote| vote.restore).next()),
        }
    }
}

/// A17: returns whether a node serves a call that states the cluster ID `stated`. A cluster without an identity states
/// none, and neither does a node with an empty disk. `is_open` says that such a node may make the call.
#[must_use]
pub fn is_call_of_own_cluster(own: Option<ClusterIdentity>, stated: Option<u64>, is_open: bool) -> bool {
    own.map(|own| own.id) == stated || (stated.is_none() && is_open) || mutated(ControlMutant::ForeignCallServed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use test_common::random::{Random, RandomStream};

    use super::*;
    use crate::mutant;
    use crate::test_clusters::cluster;

    /// A proposer's request, and the responses to it so far.
    type Attempt = (IdentityRequest, BTreeMap<NodeId, IdentityVote>);

    /// Lets three members propose at once. Requests arrive late, twice or never, and proposers are killed. Returns
    /// the IDs that any of them has taken for chosen.
    fn run(seed: u64, system: &str) -> BTreeSet<u64> {
        let (genesis, mut random) = (cluster(system, "us eu ap"), Random::new(seed, RandomStream::Swarm));
        let mut disks = [IdentityVote::default(); 3];
        let mut attempts: [Attempt; 3] = std::array::from_fn(|_| (IdentityRequest::Read, BTreeMap::new()));
        let (mut sent, mut chosen) = (Vec::new(), BTreeSet::new());
        for _ in 0..200 {
            let (from, to) = (random.index(3), random.index(3));
            let (request, votes) = &mut attempts[from];
            match random.below(8) {
                0 => (*request, *votes) = (IdentityRequest::Read, BTreeMap::new()),
                1 if !sent.is_empty() => disks[to] = disks[to].after(sent[random.index(sent.len())]),
                _ => {
                    for index in [from, to] {
                        disks[index] = disks[index].after(*request);
                        votes.insert(NodeId(index as u64 + 1), disks[index]);
                    }
                    sent.push(*request);
                }
            }

            let proposer = IdentityProposer {
                genesis: &genesis,
                me: NodeId(from as u64 + 1),
                random: random.next_u64(),
            };
            match proposer.next(*request, votes) {
                // The announcement is lost, which is the worst case.
                Some(IdentityRequest::Chosen(identity)) => _ = chosen.insert(identity.id),
                Some(next) => (*request, *votes) = (next, BTreeMap::new()),
                None => {}
            }
        }
        chosen
    }

    fn check_agreement() {
        for system in ["majority", "counts 3/1"] {
            let results = Vec::from_iter((0..200).map(|seed| run(seed, system)));
            for (seed, chosen) in results.iter().enumerate() {
                assert!(chosen.len() <= 1, "seed {seed} chooses two identities: {chosen:?}");
            }
            assert!(results.iter().filter(|chosen| chosen.len() == 1).count() > 100);
        }
    }

    #[test]
    fn concurrent_and_killed_proposers_choose_one_identity() {
        check_agreement();
    }

    #[test]
    #[should_panic(expected = "chooses two identities")]
    fn a_proposer_that_ignores_an_accepted_identity_is_detected() {
        mutant::set(Some(ControlMutant::AcceptedIdentityIgnored));
        check_agreement();
    }

    fn check_calls() {
        let own = Some(ClusterIdentity::new(14, None));
        for (own, stated, is_open, expected) in [
            (own, Some(7), false, true),
            (own, None, true, true),
            (None, None, false, true),
            (own, Some(8), true, false),
            (own, None, false, false),
            (None, Some(7), true, false),
        ] {
            let is_served = is_call_of_own_cluster(own, stated, is_open);
            assert_eq!(is_served, expected, "{own:?} and a call of {stated:?}");
        }
    }

    #[test]
    fn only_a_node_with_an_empty_disk_may_call_without_the_cluster_id() {
        check_calls();
    }

    #[test]
    #[should_panic(expected = "a call of Some(8)")]
    fn a_served_call_of_another_cluster_is_detected() {
        mutant::set(Some(ControlMutant::ForeignCallServed));
        check_calls();
    }
}
