//! Answers the queries that other nodes send to the leader.

use std::time::Duration;

use bytes::Bytes;
use control::vote_check::LeaderView;
use paxos::effect::Input;
use paxos::{LeaderQuery, Time};
use quorum::NodeId;
use status::Abstention;

use super::Driver;
use crate::requests::decode_vote_check;
use crate::{auth_query, client_ca_query};

/// How long the leader waits for a member in a vote check. The requesting node waits at least twice as long.
const VOTE_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

impl Driver {
    /// K2: answers a query to the leader, which is about a lease, the backup, users or the client CA, or a vote check.
    pub(super) fn answer(&mut self, question: &LeaderQuery) {
        if let Some(answer) = self.answer_at_once(question) {
            let inquirer = question.inquirer;
            let response = Input::QueryResponse { inquirer, answer };
            self.replica.handle_input(self.clock.now(), response);
        } else if let Some(members) = decode_vote_check(&question.text) {
            self.vote_checks.accept(question, members, self.replica.status().chosen);
        }
    }

    /// Returns the response to a query that needs only this node's state.
    fn answer_at_once(&self, question: &LeaderQuery) -> Option<Bytes> {
        let reader = &self.publisher.reader;

        // C13: clients of other nodes must not get answers from a diverged state either.
        let is_quarantined = self.publisher.status.borrow().is_quarantined();
        if !is_quarantined
            && let Some(answer) = auth_query::answer(question, &reader.auth(), |query| self.leases.answer(query))
        {
            return Some(answer);
        }

        if let Some(answer) = client_ca_query::answer(&question.text, reader.policy()) {
            return Some(answer);
        }
        self.publisher.backup.answer(&question.text)
    }

    /// V3: answers those vote checks for which this leader has enough information.
    pub(super) fn answer_vote_checks(&mut self, now: Time) {
        // Advance the core's clock first, because the core computes how long a member has been silent from the time of
        // its last input.
        self.replica.handle_input(now, Input::Tick);

        let core = self.replica.status();
        let published = self.publisher.status.borrow().clone();
        let log = self.publisher.settings.cluster_id().0;
        let is_connected = |node: NodeId| node == published.node || self.transport.reaches(node, log);
        // Ignore `Silent` in the published status, which may be seconds old. The vote checks detect silent members
        // themselves.
        let objects = |node: NodeId| {
            published
                .abstention(node)
                .is_some_and(|reason| reason != Abstention::Silent)
        };
        let view = LeaderView {
            now,
            core: &core,
            is_willing: &|node| is_connected(node) && !objects(node),
            // The gap is generous because a keyspace may skip every second heartbeat.
            heartbeat_gap: self.publisher.settings.timing.heartbeat_interval * 5,
            timeout: VOTE_CHECK_TIMEOUT,
        };

        for (inquirer, lags) in self.vote_checks.poll(&view) {
            let answer = serde_json::to_vec(&lags).expect("numbers are JSON").into();
            self.replica
                .handle_input(now, Input::QueryResponse { inquirer, answer });
        }
    }
}
