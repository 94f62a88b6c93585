//! Collects the input of the verdict, on demand and without a quorum.
//!
//! A local replica is judged by its published status. For the other keyspaces, the nearest replicas send their reports
//! in batches. Vote status reports would not be enough: they lack the leader, the alarms and pending configurations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use control::links::find_failed;
use control::verdict::{FencedReports, LogObservation, Observation, ReplicaReport, ToleranceCache, Verdict, judge};
use parking_lot::Mutex;
use quorum::NodeId;
use status::NodeStatus;
use storage::machine::Keyspace;
use tokio::time::{Instant, timeout};
use transport::{Link, PeerAddress};

use super::{AdminState, KeyspaceDirectory};
use crate::calls::reports::{TlsReports, ZoneReports};
use crate::calls::{self, Call, CallClient, ask_replicas};
use crate::foreign_recoveries::ForeignRecoveries;
use crate::links::to_reports;
use crate::namesakes::Namesakes;

/// The timeout for all rounds of calls together.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for a ping, which takes one round trip.
const PING_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long reports are reused. This limits the calls that clients of the admin port can cause.
const REPORT_MAX_AGE: Duration = Duration::from_millis(400);

/// The number of keyspaces in a call times the number of nodes. It keeps a response below the limit of a call.
const MEMBERS_PER_CALL: usize = 1000;

/// This node does not know the cluster's members and keyspaces.
#[derive(Debug, thiserror::Error)]
#[error("this node is starting, catching up or removed, and cannot judge the cluster: try again, or use another node")]
pub(crate) struct NoVerdictError;

/// The state that successive verdicts share.
#[derive(Default)]
pub(crate) struct Observer {
    /// `None` in tests without a transport.
    caller: Option<CallClient>,
    zone_reports: ZoneReports,
    tls_reports: TlsReports,
    /// What the members have last reported about their fenced data.
    pub(crate) fenced: tokio::sync::watch::Sender<FencedReports>,
    /// The recoveries that this node ignores.
    foreign: ForeignRecoveries,
    namesakes: Namesakes,
    fetched: tokio::sync::Mutex<Option<(Instant, RemoteLogs)>>,
    tolerances: Mutex<ToleranceCache>,
}

/// What other nodes have responded, by the ID of the log.
type RemoteLogs = BTreeMap<u64, RemoteLog>;

#[derive(Clone, Default)]
struct RemoteLog {
    report: Option<ReplicaReport>,
    unserved: BTreeSet<NodeId>,
}

impl KeyspaceDirectory {
    /// Returns the reports of the local replicas of these logs. `cluster` is the status of `default`.
    pub(crate) fn reports(&self, logs: &BTreeSet<u64>, cluster: &NodeStatus) -> BTreeMap<u64, ReplicaReport> {
        let statuses = self.all().into_values().flatten().map(|open| open.requests.status());
        statuses
            .filter(|status| logs.contains(&status.cluster_id))
            .filter_map(|status| Some((status.cluster_id, status.replica_report(cluster)?)))
            .collect()
    }
}

impl AdminState {
    /// Returns the links between all members, as far as this node knows them.
    pub(crate) fn links(&self) -> Vec<Link> {
        let caller = self.others.as_ref().and_then(|others| others.observer.caller.as_ref());
        caller.map(CallClient::links).unwrap_or_default()
    }

    pub(crate) fn fenced_reports(&self) -> FencedReports {
        let reports = self
            .others
            .as_ref()
            .map(|others| others.observer.fenced.borrow().clone());
        reports.unwrap_or_default()
    }

    /// Observes all logs. Only the admin state of `default` can do that.
    pub(crate) async fn observe(&self) -> Result<Observation, NoVerdictError> {
        let others = self.others.as_ref().ok_or(NoVerdictError)?;
        let known = others.present.keyspaces().ok_or(NoVerdictError)?;
        let status = self.requests.status();
        let report = status.replica_report(&status).ok_or(NoVerdictError)?;
        let members = report.configurations.last().ok_or(NoVerdictError)?.members.clone();
        let rows = || known.catalogue.values().filter(|row| row.deleted.is_none());
        let mut local = others.directory.reports(&rows().map(|row| row.id).collect(), &status);
        let missing: Vec<&Keyspace> = rows().filter(|row| !local.contains_key(&row.id)).collect();
        let mut remote = others.observer.remote_logs(&missing, &status).await;
        let mut logs = vec![LogObservation {
            report: Some(report),
            ..LogObservation::default()
        }];
        for row in rows() {
            let RemoteLog { report, unserved } = remote.remove(&row.id).unwrap_or_default();
            logs.push(LogObservation {
                row: Some(row.clone()),
                report: local.remove(&row.id).or(report),
                unserved,
            });
        }
        let draining = status.members.iter().filter(|member| member.draining);
        Ok(Observation {
            draining: draining.map(|member| member.node).collect(),
            members,
            connected: status.connected_nodes(),
            assumed_down: BTreeSet::new(),
            failed_links: find_failed(&to_reports(&self.links())),
            zone_reports: others.observer.zone_reports.list(),
            tls: others.observer.tls_reports.observe(),
            fenced: self.fenced_reports(),
            logs,
        })
    }

    /// Returns this node's verdict for periodic monitoring, which notices a failed peer when its connection times out.
    pub(crate) async fn verdict(&self) -> Result<Verdict, NoVerdictError> {
        self.judge(self.observe().await?).await
    }

    /// Returns a verdict that counts no peer that has failed before the call, so that an administrator can act on it.
    pub(crate) async fn confirmed_verdict(&self) -> Result<Verdict, NoVerdictError> {
        let Some(caller) = self.others.as_ref().and_then(|others| others.observer.caller.as_ref()) else {
            return self.verdict().await;
        };
        let connected = self.requests.status().connected_nodes();
        let (observation, unresponsive) =
            tokio::join!(self.observe(), caller.find_unresponsive(connected, PING_TIMEOUT));
        let mut observation = observation?;
        observation.disconnect(&unresponsive);
        self.judge(observation).await
    }

    async fn judge(&self, observation: Observation) -> Result<Verdict, NoVerdictError> {
        let observer = self.others.as_ref().ok_or(NoVerdictError)?.observer.clone();
        let split_brain = (observer.foreign.warning(Instant::now())).or_else(|| observer.namesakes.warning());
        // The first analysis of a large quorum system is slow.
        let judged = tokio::task::spawn_blocking(move || {
            let mut tolerances = observer.tolerances.lock();
            judge(&observation, &mut tolerances)
        });
        let mut verdict = judged.await.map_err(|_| NoVerdictError)?;
        verdict.recovery_advice = split_brain.or_else(|| self.requests.status().recovery_advice(&verdict));
        Ok(verdict)
    }
}

impl Observer {
    pub(crate) fn new(
        caller: CallClient,
        zone_reports: ZoneReports,
        tls_reports: TlsReports,
        foreign: ForeignRecoveries,
        namesakes: Namesakes,
    ) -> Arc<Observer> {
        Arc::new(Observer {
            caller: Some(caller),
            zone_reports,
            tls_reports,
            foreign,
            namesakes,
            ..Observer::default()
        })
    }

    /// Returns recent responses about keyspaces of which this node has no current replica.
    async fn remote_logs(&self, rows: &[&Keyspace], cluster: &NodeStatus) -> RemoteLogs {
        let Some(caller) = self.caller.as_ref().filter(|_| !rows.is_empty()) else {
            return RemoteLogs::new();
        };
        let mut fetched = self.fetched.lock().await;
        if let Some((at, logs)) = &*fetched
            && at.elapsed() < REPORT_MAX_AGE
            && rows.iter().all(|row| logs.contains_key(&row.id))
        {
            return logs.clone();
        }
        let logs = fetch(caller, rows, cluster).await;
        *fetched = Some((Instant::now(), logs.clone()));
        logs
    }
}

/// Asks one replica of each keyspace after another, until one of them knows a leader.
async fn fetch(caller: &CallClient, rows: &[&Keyspace], cluster: &NodeStatus) -> RemoteLogs {
    let mut logs = RemoteLogs::new();
    let mut sources = BTreeMap::new();
    for row in rows {
        logs.entry(row.id).or_default().unserved.insert(cluster.node);
        sources.insert(row.id, replicas(caller, row, cluster));
    }

    let ask = |replica: PeerAddress, ids: Vec<u64>| {
        let caller = caller.clone();
        let call = calls::Reports(ids.iter().copied().collect());
        async move { Ok((replica.node, ids, caller.call(&replica, call).await?)) }
    };
    let on_response = |(node, mut ids, mut reports): (NodeId, Vec<u64>, BTreeMap<u64, ReplicaReport>)| {
        ids.retain(|id| {
            let log = logs.entry(*id).or_default();
            let Some(report) = reports.remove(id) else {
                log.unserved.insert(node);
                return false;
            };
            log.report.insert(report).leader.is_some()
        });
        ids
    };

    let logs_per_call = MEMBERS_PER_CALL.div_ceil(cluster.members.len().max(1));
    let rounds = ask_replicas(sources, logs_per_call, calls::Reports::TIMEOUT, ask, on_response);
    // After the timeout, the verdict uses the reports that have arrived.
    let _ = timeout(TOTAL_TIMEOUT, rounds).await;
    logs
}

/// Returns the connected members of a keyspace, nearest first.
fn replicas(caller: &CallClient, row: &Keyspace, cluster: &NodeStatus) -> Vec<PeerAddress> {
    let (Some(newest), Some(current)) = (row.newest(), cluster.newest()) else {
        return Vec::new();
    };
    let members = current.configuration.members.iter();
    let members = members.filter(|member| newest.member(member.node).is_some());
    let connected = members.filter_map(|member| {
        let status = cluster.member(member.node)?;
        status
            .connected
            .then_some((status.round_trip_ms.unwrap_or(f64::MAX), member))
    });
    let mut connected: Vec<_> = connected.collect();
    connected.sort_by(|(one, _), (other, _)| other.total_cmp(one));
    caller.peers(connected.into_iter().rev().map(|(_, member)| member))
}
