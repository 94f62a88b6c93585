//! The node that answers an applicant, and makes the change for it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use paxos::{MemberId, Waivers};
use quorum::{Configuration, Member, NodeId, Role};
use status::NodeStatus;
use storage::machine::Hearing;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tracing::warn;
use transport::{Call, Identity};

use super::{Question, Verdict};
use crate::absence::Logs;
use crate::http::Others;

/// A node that has been replaced so often within [`MEMORY`] has a fault that a new identity does not mend.
const REPLACEMENTS: usize = 3;
const MEMORY: Duration = Duration::from_secs(24 * 3600);

/// How often the members are looked at.
const ROUND: Duration = Duration::from_secs(1);

/// Timeout for a change, and for the whole answer.
const PATIENCE: Duration = Duration::from_secs(10);
const ANSWERED_WITHIN: Duration = Duration::from_secs(30);

/// Answers calls, one after the other.
pub(super) struct Sponsor {
    logs: Logs,
    /// Knows the host names of keyspaces.
    others: Others,
    replacements: Replacements,
}

impl Sponsor {
    pub(super) fn new(logs: Logs, others: Others) -> Sponsor {
        Sponsor {
            logs,
            others,
            replacements: Replacements::default(),
        }
    }

    /// Ends with the transport.
    pub(super) async fn run(mut self, mut calls: mpsc::Receiver<Call>) {
        loop {
            self.replacements.note(&self.logs.default.status(), Instant::now());
            tokio::select! {
                call = calls.recv() => match call {
                    Some(call) => self.take(call).await,
                    None => return,
                },
                () = sleep(ROUND) => {}
            }
        }
    }

    async fn take(&self, mut call: Call) {
        let answer = tokio::select! {
            biased;
            // It may be asking another node by now, whose change must be the last.
            () = call.answer.closed() => return,
            answer = timeout(ANSWERED_WITHIN, self.answer(&call.from, &call.question)) => answer,
        };
        let answer =
            answer.unwrap_or_else(|_elapsed| Verdict::Later("the leaders have not answered in time".to_owned()));
        let _ = call
            .answer
            .send(serde_json::to_vec(&answer).expect("an answer is plain data"));
    }

    async fn answer(&self, from: &Identity, question: &[u8]) -> Verdict {
        match serde_json::from_slice(question) {
            Ok(Question::HasRun) => Verdict::HasRun(has_run(&self.logs.default.status(), from.node)),
            Ok(Question::Admit(applicant)) if (applicant.node, &applicant.region) == (from.node, &from.region) => {
                self.admit(applicant).await.unwrap_or_else(|refusal| refusal)
            }
            Ok(Question::Admit(applicant)) => Verdict::Never(format!(
                "its settings are those of node {} in {}, and its certificate is that of {from}",
                applicant.node, applicant.region
            )),
            Err(error) => Verdict::Later(format!("it does not understand the question: {error}")),
        }
    }

    async fn admit(&self, applicant: Member) -> Result<Verdict, Verdict> {
        let (node, name) = (applicant.node, applicant.name.clone());
        let hearings = self.logs.hear_all().await;
        let status = self.logs.default.status();
        // The change follows the configuration that the leader was asked about, or is void (R2).
        let (Some(present), Some(genesis)) = (hearings[0].configurations.last(), status.genesis.clone()) else {
            return Err(Verdict::Later("it is starting".to_owned()));
        };
        check_lost(node, &hearings, &status).map_err(Verdict::Later)?;
        let next = with(present, applicant).map_err(Verdict::Never)?;
        if let Some(reason) = self.others.namesake(next.members()) {
            return Err(Verdict::Never(reason));
        }
        if self.replacements.are_used_up(node) {
            return Err(Verdict::Never(format!(
                "{name} has got {REPLACEMENTS} new identities within a day. See to it that its disk keeps its data, then: synod member replace {name}"
            )));
        }
        let introduced = next.proposal().clone();
        let changed = self.logs.default.reconfigure(next, Waivers::NONE, PATIENCE).await;
        let changed = changed.map_err(|failure| Verdict::Later(failure.to_string()))?;
        warn!(%node, name, epoch = %changed.epoch, "a node with an empty disk has asked for a new identity, and got it");
        Ok(Verdict::Admitted {
            genesis: Box::new(genesis),
            introduced: Box::new(introduced),
        })
    }
}

/// Whether a founder is known to have run, or is no member as such any more.
fn has_run(status: &NodeStatus, node: NodeId) -> bool {
    let mut founders = status.genesis.iter().flat_map(|genesis| &genesis.members);
    let founder = founders.find(|founder| founder.node == node);
    match status.member(node.0) {
        Some(member) => {
            member.started == Some(true) || founder.is_none_or(|founder| founder.incarnation.0 != member.incarnation)
        }
        None => !status.members.is_empty(),
    }
}

/// Checks that every log works without the node's earlier disk. Else that disk may be needed, and may only be unmounted.
fn check_lost(node: NodeId, hearings: &[Hearing], status: &NodeStatus) -> Result<(), String> {
    if let Some(silent) = hearings.iter().find(|hearing| hearing.heard.is_none()) {
        return Err(format!("no leader of {} answers it", silent.log));
    }
    let is_connected = status.member(node.0).is_some_and(|member| member.connected);
    if is_connected || hearings.iter().any(|hearing| hearing.hears(node)) {
        return Err(format!("a process of node {node} runs, or has stopped only just now"));
    }
    Ok(())
}

/// The configuration in which the applicant has a new incarnation: with its present role, or as a new learner.
fn with(present: &Configuration, applicant: Member) -> Result<Configuration, String> {
    let (node, name) = (applicant.node, &applicant.name);
    let mut proposal = present.proposal().clone();
    let incarnation = present.next_incarnation(node);
    match proposal.members.iter_mut().find(|member| member.node == node) {
        Some(member) if member.name == *name => member.incarnation = incarnation,
        Some(member) => {
            return Err(format!(
                "the certificate of {name} is that of node {node}, which is {}: give it one with a free number",
                member.name
            ));
        }
        None if applicant.address.is_empty() => {
            return Err(format!(
                "{name} is no member yet, and does not know its address: set self_join.address"
            ));
        }
        None => proposal.members.push(Member {
            incarnation,
            role: Role::Learner,
            ..applicant
        }),
    }
    present.followed_by(proposal).map_err(|faults| faults.to_string())
}

/// The replacements that this process has seen, whoever has made them.
#[derive(Default)]
struct Replacements {
    /// The members at the last look; none while this node catches up, because it learns of old changes then.
    members: Vec<MemberId>,
    times: BTreeMap<NodeId, Vec<Instant>>,
}

impl Replacements {
    fn note(&mut self, status: &NodeStatus, now: Instant) {
        let newest = status.newest().filter(|_| status.is_current());
        let members = newest.iter().flat_map(|newest| &newest.configuration.members);
        let before = std::mem::replace(&mut self.members, members.map(MemberId::of).collect());
        for member in &self.members {
            if before.iter().any(|known| known.node == member.node && known != member) {
                self.times.entry(member.node).or_default().push(now);
            }
        }
        self.times.retain(|_, times| {
            times.retain(|at| now - *at < MEMORY);
            !times.is_empty()
        });
    }

    fn are_used_up(&self, node: NodeId) -> bool {
        self.times.get(&node).is_some_and(|times| times.len() >= REPLACEMENTS)
    }
}
