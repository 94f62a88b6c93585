//! The requests that the control plane makes to one log. They go through the real core, and so take time, fail and get
//! lost like those of clients.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use control::abstention::Abstention;
use control::vote_check::{LeaderView, VoteChecks};
use paxos::effect::Input;
use paxos::{LeaderQuery, Outcome, RequestId, RiskWaivers};
use quorum::{Configuration, NodeId, NodeSet};
use storage::machine::KvError;
use storage::machine::reply::Reply;

use super::Cluster;
use super::event::NodeEvent;
use super::lease_clients::TaskRequest;
use crate::node_index::NodeIndex;
use crate::verification::checker::Violation;
use crate::verification::coverage::Fault;

/// The query of a vote check. It asks about all nodes, and the answer is a [`NodeSet`].
pub(super) const VOTE_CHECK: &[u8] = b"votes";

/// A request to a log.
#[derive(Clone, Debug)]
pub(crate) enum LogRequest {
    Propose(Bytes),
    ReadBarrier,
    PollVoters,
    Reconfigure(Configuration, RiskWaivers),
}

/// The result of a [`LogRequest`].
#[derive(Clone, Debug)]
pub(crate) enum LogResponse {
    /// The state machine has applied the command.
    Applied(Result<Reply, KvError>),
    /// The core has answered.
    Answered(Outcome),
    /// The process is not running, or has exited.
    Disconnected,
}

impl LogResponse {
    pub(crate) fn is_success(&self) -> bool {
        match self {
            LogResponse::Applied(result) => result.is_ok(),
            LogResponse::Answered(outcome) => !matches!(outcome, Outcome::Refused(_) | Outcome::Unknown(_)),
            LogResponse::Disconnected => false,
        }
    }

    /// Returns the result of a successful vote check.
    pub(crate) fn voters(&self) -> Option<BTreeSet<NodeId>> {
        let LogResponse::Answered(Outcome::Told(answer)) = self else {
            return None;
        };
        let hosts = NodeSet::from_bits(u64::from_le_bytes(answer[..].try_into().ok()?));
        Some(hosts.iter().map(|host| NodeIndex(host).node()).collect())
    }
}

/// Identifies an outstanding request.
#[derive(Copy, Clone, Debug)]
pub(crate) struct RequestHandle {
    host: NodeIndex,
    /// The process that took the request, if any did.
    boot: Option<u64>,
    number: u64,
}

/// The control plane's requests in one process.
#[derive(Default)]
pub(crate) struct ControlRequests {
    last_number: u64,
    /// The number of each request that only the core answers, by its ID there.
    pending: BTreeMap<u64, u64>,
    pub(super) responses: BTreeMap<u64, LogResponse>,
    vote_checks: VoteChecks,
}

impl Cluster {
    /// Gives a request to the process on `host`.
    pub(crate) fn submit(&mut self, host: NodeIndex, request: LogRequest) -> Result<RequestHandle, Violation> {
        let (now, node) = (self.now, &mut self.nodes[host.index()]);
        let Some(process) = node.process.as_mut().filter(|_| !node.paused) else {
            let (boot, number) = (None, 0);
            return Ok(RequestHandle { host, boot, number });
        };
        process.control.last_number += 1;
        let (boot, number) = (Some(process.boot), process.control.last_number);
        let deadline = process.clock.read(now) + self.plan.load.timeout;
        let mut register = || {
            let id = self.oracle.on_request(process.boot, None);
            process.control.pending.insert(id.0, number);
            id
        };
        match request {
            LogRequest::Propose(payload) => self.on_task(host, TaskRequest::Control { number, payload }),
            LogRequest::ReadBarrier => {
                let id = register();
                self.step(host, Input::Read { id, deadline });
            }
            LogRequest::PollVoters => {
                let (id, question) = (register(), Bytes::from_static(VOTE_CHECK));
                self.step(host, Input::Query { id, question, deadline });
            }
            LogRequest::Reconfigure(configuration, waivers) => {
                let id = register();
                self.tally.faults.hit(Fault::Change);
                self.oracle.on_change_requested(&configuration);
                self.trace
                    .line(|| format!("{now:?} {host} asks for {:?}", configuration.proposal()));
                let input = Input::Reconfigure {
                    id,
                    configuration,
                    waivers,
                    deadline,
                };
                self.step(host, input);
            }
        }
        self.drain(host)?;
        Ok(RequestHandle { host, boot, number })
    }

    /// Takes the response to a request, or returns `None` while it is outstanding.
    pub(crate) fn take_response(&mut self, request: RequestHandle) -> Option<LogResponse> {
        match self.process(request.host) {
            Some(process) if Some(process.boot) == request.boot => process.control.responses.remove(&request.number),
            _ => Some(LogResponse::Disconnected),
        }
    }

    /// Stores an outcome if it belongs to a request of the control plane. Returns whether it does.
    pub(super) fn deliver_control_outcome(&mut self, host: NodeIndex, id: RequestId, outcome: &Outcome) -> bool {
        let Some(requests) = self.process(host).map(|process| &mut process.control) else {
            return false;
        };
        let number = requests.pending.remove(&id.0);
        let response = number.map(|number| (number, LogResponse::Answered(outcome.clone())));
        requests.responses.extend(response);
        number.is_some()
    }

    /// Returns the nodes that are connected to `host`, and report no reason for not voting. Reports have no delay.
    pub(crate) fn reported_voters(&self, host: NodeIndex) -> BTreeSet<NodeId> {
        let Some(own) = &self.nodes[host.index()].process else {
            return BTreeSet::new();
        };
        let votes = |peer: &NodeIndex| {
            let node = &self.nodes[peer.index()];
            let listed = own.replica.configuration().member(peer.node());
            listed.is_none_or(|listed| listed.incarnation <= node.incarnation)
                && (*peer == host || self.network.is_open(*peer, host))
                && (node.process.as_ref())
                    .is_some_and(|process| Abstention::own(&process.replica.status(), process.may_write).is_none())
        };
        let hosts = NodeIndex::all(self.nodes.len());
        hosts.filter(votes).map(NodeIndex::node).collect()
    }

    /// Returns whether `host` would get a response from `peer`.
    pub(crate) fn reaches(&self, host: NodeIndex, peer: NodeIndex) -> bool {
        let is_linked = self.network.is_open(host, peer) && self.network.is_open(peer, host);
        host == peer || (is_linked && !self.nodes[peer.index()].paused)
    }

    /// Queues a vote check at the leader.
    pub(super) fn accept_vote_check(&mut self, host: NodeIndex, question: &LeaderQuery) {
        let nodes = NodeIndex::all(self.nodes.len()).map(NodeIndex::node).collect();
        let Some(process) = self.process(host) else { return };
        let is_idle = process.control.vote_checks.deadline().is_none();
        let chosen = process.replica.status().chosen;
        process.control.vote_checks.accept(question, nodes, chosen);
        if is_idle {
            self.schedule_at_node(self.plan.tuning.heartbeat_interval, host, NodeEvent::AnswerVoteChecks);
        }
    }

    /// Answers the vote checks for which the leader has enough information.
    pub(super) fn answer_vote_checks(&mut self, host: NodeIndex) {
        self.step(host, Input::Tick);
        let (willing, tuning) = (self.reported_voters(host), &self.plan.tuning);
        let Some(process) = &mut self.nodes[host.index()].process else {
            return;
        };
        let answers = process.control.vote_checks.poll(&LeaderView {
            now: process.clock.read(self.now),
            core: &process.replica.status(),
            is_willing: &|node| willing.contains(&node),
            heartbeat_gap: tuning.heartbeat_interval * 2,
            timeout: tuning.election_timeout,
        });
        if process.control.vote_checks.deadline().is_some() {
            self.schedule_at_node(tuning.heartbeat_interval, host, NodeEvent::AnswerVoteChecks);
        }
        for (inquirer, lags) in answers {
            let voting: NodeSet = (0..).zip(lags).filter_map(|(host, lag)| lag.map(|_| host)).collect();
            let answer = Bytes::copy_from_slice(&voting.bits().to_le_bytes());
            self.step(host, Input::QueryResponse { inquirer, answer });
        }
    }
}
