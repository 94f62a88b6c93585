//! Calls between nodes outside of any log: the questions, their answers, and the side that asks. [`call_server`](crate::call_server) answers.
//!
//! A call needs only a certificate of the cluster, and has a connection of its own. So a node can ask before it has an identity, after it has
//! lost it, and about a keyspace that it does not serve. Questions and answers are JSON, which nodes of different builds exchange.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorum::{Member, NodeId, Proposal};
use serde::{Deserialize, Serialize};
use settings::{Certificates, Settings};
use tokio::task::JoinSet;
use tokio::time::timeout;
use transport::{Credentials, PeerAddress, Transport, TransportError, call};

/// Timeout for an answer; longer than any node works on one.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(45);

/// The question of a call.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Question {
    /// From an initial member with an empty disk: whether it has run before.
    HasRun,
    /// For a new identity. All but number, name and region counts only if the node is no member yet.
    Admit(Member),
    /// From a node that does not serve these keyspaces: who can vote in each.
    Voters(Vec<String>),
    /// From a node that runs under this incarnation: whether a later one has started.
    IsSuperseded(u64),
}

/// The answer of a call.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Answer {
    /// Whether the node knows that the caller has run.
    HasRun(bool),
    /// The caller has a new identity.
    Admitted(Box<Admission>),
    /// For those of the keyspaces that the node serves, and whose leader has answered it.
    Voters(BTreeMap<String, KeyspaceVoters>),
    /// Whether the node knows a later incarnation of the caller that has started.
    IsSuperseded(bool),
    /// Why there is no answer now; this node or another may have one later.
    Later(String),
    /// Why the caller is not admitted; an administrator must act.
    Never(String),
}

/// The content of a join document.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Admission {
    /// The first configuration of the log.
    pub(crate) genesis: Proposal,
    /// The configuration that has made the caller a member.
    pub(crate) introduced: Proposal,
    /// Whether the caller is new in the cluster, so that no administrator can have demoted it. Older builds do not tell.
    #[serde(default)]
    pub(crate) is_new: Option<bool>,
}

/// Who can vote in a keyspace.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct KeyspaceVoters {
    /// Its configurations that are not retired.
    pub(crate) configurations: Vec<Proposal>,
    /// The nodes whose votes its leader would get.
    pub(crate) voting: BTreeSet<NodeId>,
}

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("the certificates of this node cannot be used: {0}")]
    Credentials(#[from] TransportError),
    #[error("{0}")]
    Connection(String),
    #[error("it has not answered in time")]
    Timeout,
    #[error("its answer is invalid: {0}")]
    Invalid(#[from] serde_json::Error),
}

/// Calls other nodes.
#[derive(Clone)]
pub(crate) struct Caller {
    me: NodeId,
    certificates: Certificates,
    transport: Transport,
    /// Addresses that replace those of the members.
    dial: BTreeMap<NodeId, String>,
}

impl Caller {
    pub(crate) fn new(settings: &Settings, transport: Transport) -> Caller {
        Caller {
            me: settings.node,
            certificates: settings.certificates.clone(),
            transport,
            dial: settings.dial.clone(),
        }
    }

    /// The addresses of these members, without this node.
    pub(crate) fn peers<'m>(&self, members: impl IntoIterator<Item = &'m Member>) -> Vec<PeerAddress> {
        let others = members.into_iter().filter(|member| member.node != self.me);
        let address = |member: &Member| PeerAddress {
            node: member.node,
            address: self.dial.get(&member.node).unwrap_or(&member.address).clone(),
        };
        others.map(address).collect()
    }

    /// The files are read for each call, because they may have been renewed.
    fn credentials(&self) -> Result<Credentials, TransportError> {
        let files = &self.certificates;
        Credentials::load(&files.authority, &files.certificate, &files.key)
    }

    pub(crate) async fn ask(&self, peer: &PeerAddress, question: &Question) -> Result<Answer, CallError> {
        let (credentials, question) = (self.credentials()?, serde_json::to_vec(question)?);
        let answer = timeout(ANSWER_TIMEOUT, call(&self.transport, &credentials, peer, &question)).await;
        let answer = answer.map_err(|_elapsed| CallError::Timeout)?;
        Ok(serde_json::from_slice(&answer.map_err(CallError::Connection)?)?)
    }

    /// Asks all these peers at once. The nearest usually answers first.
    pub(crate) fn ask_all(
        &self,
        peers: &[PeerAddress],
        question: &Question,
    ) -> JoinSet<(PeerAddress, Result<Answer, CallError>)> {
        let ask = |peer: &PeerAddress| {
            let (caller, peer, question) = (self.clone(), peer.clone(), question.clone());
            async move {
                let answer = caller.ask(&peer, &question).await;
                (peer, answer)
            }
        };
        peers.iter().map(ask).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_admission_of_release_0_2_is_understood() {
        let proposal = r#"{"member":[{"node":1,"name":"n1","region":"r","address":"h:1"}]}"#;
        let released = format!(r#"{{"admitted":{{"genesis":{proposal},"introduced":{proposal}}}}}"#);
        let answer: Answer = serde_json::from_str(&released).expect("an answer");
        assert!(matches!(answer, Answer::Admitted(admission) if admission.is_new.is_none()));
    }
}
