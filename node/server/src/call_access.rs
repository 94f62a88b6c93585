//! Checks that the sender of a call is a member (U7). [`control::node_access`] decides.

use std::time::Duration;

use control::node_access::{CallDecision, CallKind, KnownMembers, MembershipCheck, authorize_call};
use quorum::{Configuration, NodeId};
use storage::machine::Keyspace;

use crate::cluster_logs::ClusterLogs;

/// How long a call waits for this node to catch up in `default`. The callers of statuses have short timeouts.
const STATUS_CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
const CHANGE_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// The sender of a call is not a member.
#[derive(Debug, thiserror::Error)]
#[error("node {responder} does not know node {caller} as a member of the cluster: use another node (--endpoints)")]
pub(crate) struct NotMemberError {
    responder: NodeId,
    caller: NodeId,
}

/// Checks that the node `caller` may make a call of this kind.
pub(crate) async fn authorize(logs: &ClusterLogs, caller: NodeId, kind: CallKind) -> Result<(), NotMemberError> {
    let decide = |check| authorize_call(caller, kind, &known_members(logs, caller), check);
    let mut decision = decide(MembershipCheck::NotTried);
    if decision == CallDecision::CatchUp {
        let timeout = match kind {
            CallKind::Change(_) => CHANGE_CATCH_UP_TIMEOUT,
            CallKind::OwnMembership | CallKind::Status => STATUS_CATCH_UP_TIMEOUT,
        };
        decision = decide(match logs.default.read_barrier(timeout).await {
            Ok(_) => MembershipCheck::Confirmed,
            Err(_) => MembershipCheck::Unavailable,
        });
    }
    let responder = logs.me;
    (decision == CallDecision::Serve)
        .then_some(())
        .ok_or(NotMemberError { responder, caller })
}

/// Collects the members. There may be thousands of keyspaces, so they are skipped if `caller` is in the cluster.
fn known_members(logs: &ClusterLogs, caller: NodeId) -> KnownMembers {
    let status = logs.default.status();
    let members = status.newest_members();
    let mut known = KnownMembers {
        cluster: members.iter().map(|member| (member.node, member.incarnation)).collect(),
        ..KnownMembers::default()
    };
    if !known.cluster.contains_key(&caller) {
        let mut configurations = status.active_configurations();
        let keyspaces = logs.state.keyspaces().unwrap_or_default();
        let running = keyspaces.catalogue.values().filter(|row| row.deleted.is_none());
        configurations.extend(running.filter_map(Keyspace::newest));
        for open in logs.directory.all().into_values().flatten() {
            configurations.extend(open.requests.status().active_configurations());
        }
        let members = configurations.iter().flat_map(Configuration::members);
        known.listed = members.map(|member| member.node).collect();
    }
    known
}
