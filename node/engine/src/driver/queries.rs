//! Answers the queries that other nodes send to the leader.

use std::time::Duration;

use control::vote_check::LeaderView;
use paxos::effect::Input;
use paxos::{LeaderQuery, Time};
use quorum::NodeId;
use status::Abstention;

use super::Driver;
use crate::auth_query;
use crate::requests::decode_vote_check;

/// How long the leader waits for a member in a vote check. The requesting node waits at least twice as long.
const VOTE_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

impl Driver {
    /// K2: answers a query to the leader, which is about a lease, the backup, users or the client CA, or a vote check.
    pub(super) fn answer(&mut self, question: &LeaderQuery) {
        let inquirer = question.inquirer;
        let about_ca = || crate::client_ca_query::answer(&question.text, self.publisher.reader.policy());
        let about_backup = || self.publisher.backup.answer(&question.text);
        // C13: clients of other nodes must not get answers from a diverged state either.
        let about_leases = if self.publisher.status.borrow().is_quarantined() {
            None
        } else {
            auth_query::answer(question, &self.publisher.reader.auth(), |query| {
                self.leases.answer(query)
            })
        };
        if let Some(answer) = about_leases.or_else(about_ca).or_else(about_backup) {
            self.replica
                .handle_input(self.clock.now(), Input::QueryResponse { inquirer, answer });
        } else if let Some(members) = decode_vote_check(&question.text) {
            self.vote_checks.accept(question, members, self.replica.status().chosen);
        }
    }

    /// V3: answers those vote checks for which this leader has enough information.
    pub(super) fn answer_vote_checks(&mut self, now: Time) {
        // Advance the core's clock first, because the core computes how long a member has been silent from the time of
        // its last input.
        self.replica.handle_input(now, Input::Tick);
        let (core, published) = (self.replica.status(), self.publisher.status.borrow().clone());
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
