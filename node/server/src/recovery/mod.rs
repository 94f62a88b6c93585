//! Executes a recovery from a lost quorum. [`control::recovery`] decides.
//!
//! | module | runs on | job |
//! |---|---|---|
//! | `coordinator` | the node that gets `synod recover --lost` | sends the rounds, and checks that the keyspaces commit |
//! | `survivor`, `probe`, `replicas` | every survivor | probes the lost nodes, reports on journals, and writes to them |
//! | `changes` | a replica of each keyspace | makes the ordinary changes after a recovery and in a rejoin |
//! | `monitor` | every node | learns of recoveries that it has missed |
//! | `addresses` | every node | confirms its own recovery, and tests the proof of a peer's |
//! | `fenced` | a lost node that has returned | sets its data aside, and waits |
//! | `rejoin`, `readmission` | the node that gets `synod recover --rejoin` | readmits nodes, and undoes the changes |
//! | `space` | every survivor, and a node that rejoins | measures the disk space |
//! | `fenced_data`, `fenced_reports` | every node | lists and deletes the data that was set aside, and polls for it |
//! | `fenced_deletion` | the node that gets `synod recover --delete-fenced` | has the named nodes delete that data |

mod addresses;
mod changes;
mod coordinator;
mod error;
pub(crate) mod fenced;
mod fenced_data;
mod fenced_deletion;
mod fenced_reports;
pub(crate) mod monitor;
mod probe;
mod readmission;
mod rejoin;
mod replicas;
mod space;
mod survivor;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;

use quorum::{Configuration, Member, NodeId};
use settings::Settings;
use storage::machine::Keyspace;
use storage::memory::MemoryBudget;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::calls::recovery_messages::{RecoveryCall, RecoveryReply};
use crate::calls::{self, Call, CallError};
use crate::cluster_logs::ClusterLogs;
use crate::directory::AdminState;
use crate::recovery_state::RecoveryState;
pub(crate) use error::ExecutionError;

type CallResult = Result<RecoveryReply, ExecutionError>;

/// The parts of a running node that recoveries use.
pub(crate) struct RecoveryService {
    pub(crate) settings: Arc<Settings>,
    pub(crate) state: Arc<RecoveryState>,
    pub(crate) logs: ClusterLogs,
    pub(crate) default: Arc<AdminState>,
    pub(crate) memory: MemoryBudget,
    /// Held while this node executes a command, so that a repeated one waits for the first.
    pub(crate) command: Mutex<()>,
}

impl RecoveryService {
    /// Returns the newest configuration of `default` that this node knows.
    fn cluster(&self) -> Result<Configuration, ExecutionError> {
        let known = self.logs.default.status().active_configurations().into_iter();
        let newest = known
            .chain(self.settings.introduced.clone())
            .max_by_key(Configuration::epoch);
        newest.ok_or(ExecutionError::Starting)
    }

    /// Fails on a removed node, whose calls the members would refuse. The command then tries its next endpoint.
    fn ensure_member(&self) -> Result<(), ExecutionError> {
        let me = self.logs.default.status().node;
        let is_member = self.cluster()?.member(me).is_some();
        is_member.then_some(()).ok_or(ExecutionError::Removed)
    }

    /// Returns the members of the cluster, and the removed nodes that a keyspace still has.
    fn known_nodes(&self) -> Result<Vec<Member>, ExecutionError> {
        let mut nodes = self.cluster()?.members().to_vec();
        let keyspaces = self.logs.state.keyspaces().unwrap_or_default();
        for listed in keyspaces.catalogue.values().filter_map(Keyspace::newest) {
            for member in listed.members() {
                if !nodes.iter().any(|known| known.node == member.node) {
                    nodes.push(member.clone());
                }
            }
        }
        Ok(nodes)
    }

    /// Calls a member, which may be this node. The future is boxed, because serving a call can make another one.
    fn call(self: &Arc<Self>, node: NodeId, call: RecoveryCall) -> Pin<Box<dyn Future<Output = CallResult> + Send>> {
        let service = self.clone();
        Box::pin(async move {
            let known = service.known_nodes()?;
            let member = (known.iter().find(|member| member.node == node))
                .ok_or_else(|| ExecutionError::NoSuchNode(node.to_string()))?;
            let (caller, name) = (&service.logs.caller, member.name.clone());
            let response = match caller.peers([member]).pop() {
                Some(peer) => caller.call(&peer, calls::Recovery(call)).await,
                None => calls::Recovery::parse_response(service.serve(node, call).await),
            };
            match response {
                Ok(reply) => Ok(reply),
                Err(CallError::Later(reason) | CallError::Never(reason)) => Err(ExecutionError::Peer { name, reason }),
                Err(error) if error.is_response() => Err(ExecutionError::UnexpectedResponse),
                Err(cause) => Err(ExecutionError::Unreachable {
                    name,
                    cause: cause.into(),
                }),
            }
        })
    }

    /// Makes the calls concurrently, and waits for all of them.
    async fn call_each(self: &Arc<Self>, calls: Vec<(NodeId, RecoveryCall)>) -> BTreeMap<NodeId, CallResult> {
        let mut running = JoinSet::new();
        for (node, call) in calls {
            let call = self.call(node, call);
            running.spawn(async move { (node, call.await) });
        }
        running.join_all().await.into_iter().collect()
    }
}

/// Returns the members that these regions, names and numbers stand for.
fn select_nodes(members: &[Member], selectors: &[String]) -> Result<BTreeSet<NodeId>, ExecutionError> {
    let mut nodes = BTreeSet::new();
    for selector in selectors.iter().map(|selector| selector.trim()) {
        let matches = |member: &&Member| {
            [&member.region, &member.name, &member.node.to_string()]
                .iter()
                .any(|known| *known == selector)
        };
        let found = Vec::from_iter(members.iter().filter(matches).map(|member| member.node));
        if found.is_empty() {
            return Err(ExecutionError::NoSuchNode(selector.to_owned()));
        }
        nodes.extend(found);
    }
    if nodes.is_empty() {
        return Err(ExecutionError::NoSuchNode(String::new()));
    }
    Ok(nodes)
}
