//! The checks and responses of `/livez` and `/readyz`, on the admin port and on the client port.
//!
//! * `/livez`: the driver is running. Liveness never depends on peers, because a restart does not repair a network.
//! * `/readyz`: this node is not [`OutOfService`], is nearly up to date, and has opened its keyspaces
//!   ([`NodeKeyspaces`]). The client port adds etcd's checks, which need a quorum.
//!
//! As in etcd, `?verbose` lists every check, `?exclude=NAME` skips one, and `/livez/NAME` or `/readyz/NAME` runs only one.

mod starting_keyspaces;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, Query};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
pub use starting_keyspaces::StartingKeyspaces;
use status::{DiskStatus, NodeStatus, OutOfService};

/// A driver that has published nothing for this time counts as stuck.
const STUCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The name and the result of one check of a probe.
pub(crate) type CheckResult = (&'static str, Result<(), ProbeError>);

/// The reason why a liveness or readiness check fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    /// The driver has not published a status for this long.
    #[error("the driver has made no progress for {} s", .0.as_secs())]
    DriverStuck(Duration),
    /// The node is still reading its disk.
    #[error("recovering from disk")]
    Recovering,
    /// The node has joined with an empty disk, and has not yet applied the configuration change that added it.
    #[error("this node has a new disk, and has not received the log from its peers yet")]
    Joining,
    /// The node is fetching a snapshot, and has received this percentage.
    #[error("catching up: snapshot {0} %")]
    FetchingSnapshot(u8),
    /// The node has not caught up since it started.
    #[error("this node has just started, and has not caught up with a leader yet")]
    InitialSync,
    /// The node is too far behind the leader.
    #[error("{lag} chosen slots are not applied yet; the limit is {limit}")]
    Lagging {
        /// The number of chosen slots that are not applied.
        lag: u64,
        /// The largest lag at which the node is ready.
        limit: u64,
    },
    /// The free disk space is below the reserve, and other nodes serve without this one.
    #[error(
        "alarm NOSPACE: {} bytes are free on the disk, and storage.reserve_bytes is {}; this node rejects writes",
        .0.free_bytes,
        .0.reserve_bytes
    )]
    DiskFull(DiskStatus),
    /// The node is being drained.
    #[error("this node is about to stop: it is being drained")]
    Draining,
    /// The replica is [`OutOfService`] for this reason.
    #[error("{0}")]
    OutOfService(String),
    /// Some keyspaces are still being opened.
    #[error("{first} {} being opened", if *.more == 0 { "is".to_owned() } else { format!("and {more} more are") })]
    KeyspacesOpening {
        /// The name of the first keyspace that is being opened.
        first: String,
        /// The number of other keyspaces that are being opened.
        more: usize,
    },
    /// The alarm `CORRUPT` is raised.
    #[error("alarm activated: CORRUPT")]
    Corrupt,
    /// The node is a learner.
    #[error("not supported for learner")]
    Learner,
    /// The node knows no leader.
    #[error("etcdserver: no leader")]
    NoLeader,
    /// The leader has no phase 2 quorum.
    #[error("etcdserver: no quorum")]
    NoQuorum,
    /// A test read failed with this gRPC status message.
    #[error("{0}")]
    ReadFailed(String),
}

impl From<tonic::Status> for ProbeError {
    fn from(status: tonic::Status) -> ProbeError {
        ProbeError::ReadFailed(status.message().to_owned())
    }
}

/// The name of a single check from the request path, if there is one.
pub type CheckNameParam = Option<Path<String>>;

/// The query parameters of the request.
pub type UrlQuery = Query<Vec<(String, String)>>;

/// The checks that a probe request selects.
pub struct ProbeRequest {
    only: Option<String>,
    query: Vec<(String, String)>,
}

impl ProbeRequest {
    /// Reads the path and the query of a request.
    pub fn new(only: CheckNameParam, Query(query): UrlQuery) -> ProbeRequest {
        let only = only.map(|Path(name)| name);
        ProbeRequest { only, query }
    }

    /// Returns whether the path names a single check.
    pub fn is_single(&self) -> bool {
        self.only.is_some()
    }

    /// Returns whether this check is selected.
    pub fn wants(&self, check: &str) -> bool {
        match &self.only {
            Some(only) => only == check,
            None => !self.query.iter().any(|(key, name)| key == "exclude" && name == check),
        }
    }

    /// Builds the HTTP response from the results of the checks.
    pub fn respond(&self, mut checks: Vec<CheckResult>) -> Response {
        checks.retain(|(name, _)| self.wants(name));
        if checks.is_empty() && self.only.is_some() {
            return (StatusCode::NOT_FOUND, "no such check; ?verbose lists all checks\n").into_response();
        }
        let mut text = String::new();
        for (name, result) in &checks {
            match result {
                Ok(()) => text.push_str(&format!("[+]{name} ok\n")),
                Err(reason) => text.push_str(&format!("[-]{name} failed: {reason}\n")),
            }
        }
        if checks.iter().any(|(_, result)| result.is_err()) {
            return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
        }
        if !self.query.iter().any(|(key, _)| key == "verbose") {
            text.clear();
        }
        text.push_str("ok\n");
        text.into_response()
    }
}

/// Runs the liveness checks.
pub fn live_checks(status: &NodeStatus) -> Vec<CheckResult> {
    let age = status.published.map(|at| at.elapsed());
    let turning = match age {
        Some(age) if age > STUCK_TIMEOUT => Err(ProbeError::DriverStuck(age)),
        _ => Ok(()),
    };
    vec![("driver", turning)]
}

/// The keyspaces of a node other than `default`. The readiness of `default` is that of the whole node, so it covers
/// them too.
pub trait NodeKeyspaces: Send + Sync {
    /// Returns the keyspaces that a starting node must open before it is ready.
    fn starting(&self) -> &StartingKeyspaces;

    /// Returns the status of each open keyspace.
    fn statuses(&self) -> Vec<Arc<NodeStatus>>;
}

/// Runs the readiness checks, excluding those that readiness shares with liveness. `others` is given for `default`.
pub fn ready_checks(status: &NodeStatus, ready_lag: u64, others: Option<&dyn NodeKeyspaces>) -> Vec<CheckResult> {
    let staying = if status.draining {
        Err(ProbeError::Draining)
    } else {
        Ok(())
    };
    let in_service = |check| {
        let reason = status.out_of_service().find(|reason| check_for(*reason) == check);
        reason.map_or(Ok(()), |reason| Err(ProbeError::OutOfService(reason.to_string())))
    };
    let is_current = caught_up(status, ready_lag).and(joined(status));
    let mut checks = vec![
        ("recovered", recovered(status)),
        ("caught_up", is_current.and(in_service("caught_up")).and(synced(status))),
        ("space", check_space(status, others)),
        ("disk", in_service("disk")),
        ("staying", staying),
        ("member", in_service("member")),
        ("open", in_service("open")),
    ];
    checks.extend(others.map(|others| others.starting().check()));
    checks
}

/// A full node stays ready while any of its keyspaces needs it, because clients must be able to delete data.
fn check_space(status: &NodeStatus, others: Option<&dyn NodeKeyspaces>) -> Result<(), ProbeError> {
    if !status.is_left_behind_by_space() {
        return Ok(());
    }

    let statuses = others.map(NodeKeyspaces::statuses).unwrap_or_default();
    let is_needed = |other: &Arc<NodeStatus>| !other.disk.enough && other.out_of_service().next().is_none();
    if statuses.iter().any(is_needed) {
        Ok(())
    } else {
        Err(ProbeError::DiskFull(status.disk))
    }
}

/// Returns the name of the readiness check that fails for this reason.
fn check_for(reason: OutOfService<'_>) -> &'static str {
    match reason {
        OutOfService::StateIncomplete | OutOfService::NeedsSnapshot | OutOfService::CannotCatchUp => "caught_up",
        OutOfService::DiskFull => "space",
        OutOfService::DiskHangs => "disk",
        OutOfService::Removed(_) | OutOfService::Revoked => "member",
        OutOfService::Diverged | OutOfService::Migrating(_) | OutOfService::RolledBack | OutOfService::Restoring => {
            "open"
        }
    }
}

/// Returns whether a log has recovered from disk and is nearly up to date. These are the readiness checks that a
/// starting node passes without intervention.
pub fn has_started(status: &NodeStatus, ready_lag: u64) -> bool {
    recovered(status).is_ok() && caught_up(status, ready_lag).is_ok() && synced(status).is_ok()
}

fn recovered(status: &NodeStatus) -> Result<(), ProbeError> {
    if status.recovered {
        Ok(())
    } else {
        Err(ProbeError::Recovering)
    }
}

fn synced(status: &NodeStatus) -> Result<(), ProbeError> {
    status.initial_sync.map_or(Ok(()), |_| Err(ProbeError::InitialSync))
}

fn joined(status: &NodeStatus) -> Result<(), ProbeError> {
    if status.is_joining() {
        Err(ProbeError::Joining)
    } else {
        Ok(())
    }
}

fn caught_up(status: &NodeStatus, ready_lag: u64) -> Result<(), ProbeError> {
    let lag = status.lag();
    match &status.catching_up {
        Some(snapshot) => Err(ProbeError::FetchingSnapshot(snapshot.percent)),
        None if lag <= ready_lag => Ok(()),
        None => Err(ProbeError::Lagging { lag, limit: ready_lag }),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use quorum::NodeId;
    use status::{MemberStatus, SnapshotTransferStatus};

    use super::*;

    #[test]
    fn readiness_needs_no_leader_but_a_recovered_node_that_is_nearly_up_to_date() {
        let status = NodeStatus {
            recovered: true,
            chosen: 5,
            known_chosen: 100,
            applied: 5,
            ..NodeStatus::default()
        };
        assert!(ready_checks(&status, 95, None).iter().all(|(_, result)| result.is_ok()));
        let behind = ready_checks(&status, 94, None);
        assert_eq!(behind[1].1, Err(ProbeError::Lagging { lag: 95, limit: 94 }));
        let starting = NodeStatus {
            initial_sync: status::InitialSync::advance(&NodeStatus::default(), &status, Instant::now()),
            ..status.clone()
        };
        assert_eq!(ready_checks(&starting, 95, None)[1].1, Err(ProbeError::InitialSync));
        assert!(has_started(&status, 95) && !has_started(&starting, 95));
        let fetching = NodeStatus {
            catching_up: Some(SnapshotTransferStatus {
                percent: 37,
                ..SnapshotTransferStatus::default()
            }),
            ..status.clone()
        };
        assert_eq!(
            ready_checks(&fetching, 95, None)[1].1,
            Err(ProbeError::FetchingSnapshot(37))
        );
        assert!(ready_checks(&NodeStatus::default(), 10, None)[0].1.is_err());
        let full = NodeStatus {
            disk: status::DiskStatus {
                enough: false,
                ..Default::default()
            },
            ..status.clone()
        };
        assert!(ready_checks(&full, 95, None)[2].1.is_ok(), "it is the last node");
        let peer = MemberStatus {
            node: NodeId(2),
            connected: true,
            ..MemberStatus::default()
        };
        let left_behind = NodeStatus {
            leader: Some(NodeId(2)),
            healthy: true,
            members: vec![peer],
            ..full
        };
        assert!(ready_checks(&left_behind, 95, None)[2].1.is_err());
        let leaving = NodeStatus {
            draining: true,
            ..status.clone()
        };
        assert!(ready_checks(&leaving, 95, None)[4].1.is_err());
        let removed = NodeStatus {
            may_stop: Some(2),
            ..status
        };
        assert!(ready_checks(&removed, 95, None)[5].1.is_err());
    }

    #[test]
    fn a_silent_driver_is_not_live() {
        let mut status = NodeStatus::default();
        assert!(
            live_checks(&status)[0].1.is_ok(),
            "nothing published yet: the node starts"
        );
        status.published = Instant::now().checked_sub(STUCK_TIMEOUT + Duration::from_secs(1));
        assert!(live_checks(&status)[0].1.is_err());
    }

    #[tokio::test]
    async fn a_probe_can_exclude_a_check_or_run_only_one() {
        let probe = async |only: Option<&str>, query: &[(&str, &str)]| {
            let only = only.map(|name| Path(name.to_owned()));
            let query = query
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
            let asked = ProbeRequest::new(only, Query(query.collect()));
            let answer = asked.respond(vec![("good", Ok(())), ("bad", Err(ProbeError::NoLeader))]);
            let code = answer.status().as_u16();
            let text = axum::body::to_bytes(answer.into_body(), 1000)
                .await
                .expect("it is short");
            (code, String::from_utf8(text.to_vec()).expect("text"))
        };
        let all = (503, "[+]good ok\n[-]bad failed: etcdserver: no leader\n".to_owned());
        assert_eq!(probe(None, &[]).await, all);
        assert_eq!(probe(None, &[("exclude", "nothing")]).await, all);
        assert_eq!(probe(None, &[("exclude", "bad")]).await, (200, "ok\n".to_owned()));
        let verbose = [("exclude", "bad"), ("verbose", "")];
        assert_eq!(probe(None, &verbose).await, (200, "[+]good ok\nok\n".to_owned()));
        assert_eq!(probe(Some("good"), &[]).await, (200, "ok\n".to_owned()));
        assert_eq!(probe(Some("bad"), &[]).await.0, 503);
        assert_eq!(probe(Some("nothing"), &[]).await.0, 404);
    }
}
