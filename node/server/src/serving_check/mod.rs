//! Reports how this node serves a keyspace, and collects the reports of other nodes for [`control::serving`].

pub(crate) mod client_ca;
mod join_gate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::listen::LocalCas;
use archiver::ArchiverRuntime;
use control::serving::{MoveMember, ServingError, ServingReport, TenantCa, check_move};
use quorum::{Configuration, Member, NodeId};
use settings::Settings;
use settings::keyspace::KeyspaceRecord;
use status::NodeStatus;
use storage::machine::{Keyspace, Keyspaces, PlacementBackup};
use tokio::task::block_in_place;
use tokio::time::timeout;

use crate::calls::{self, ServingQuery};
use crate::cluster_logs::ClusterLogs;
use crate::group::NodeParts;
pub(crate) use join_gate::JoinGate;

/// How long a node may take to list a bucket for its report.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a keyspace must not move.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MoveCheckError {
    #[error(transparent)]
    Unfit(#[from] ServingError),
    #[error("{0} is connected, but has not reported whether it can serve the keyspace and continue its backup")]
    NoReport(String),
}

/// The parts of a node that determine how it serves a keyspace.
pub(crate) struct ServingCheck {
    settings: Arc<Settings>,
    pub(crate) cas: LocalCas,
    pub(crate) archivers: Arc<ArchiverRuntime>,
    logs: ClusterLogs,
}

impl ServingCheck {
    pub(crate) fn new(
        settings: &Arc<Settings>,
        cas: LocalCas,
        node: &NodeParts,
        logs: &ClusterLogs,
    ) -> Arc<ServingCheck> {
        Arc::new(ServingCheck {
            settings: settings.clone(),
            cas,
            archivers: node.archivers.clone(),
            logs: logs.clone(),
        })
    }

    /// Returns this node's report for each of the keyspaces, by number.
    pub(crate) async fn report(&self, query: &ServingQuery) -> BTreeMap<u64, ServingReport> {
        let (settings, mut reports) = (&self.settings, BTreeMap::new());
        for (number, name) in &query.keyspaces {
            let mut report = ServingReport {
                has_replica: block_in_place(|| KeyspaceRecord::find(&settings.data_dir, *number)).is_some(),
                ca: self.cas.state(name),
                has_address: settings.domain.is_some() || settings.keyspace_ports.iter().any(|(own, _)| own == name),
                backup_error: None,
            };
            if query.checks_backup {
                report.backup_error = self.find_backup_error(name).await;
            }
            reports.insert(*number, report);
        }
        reports
    }

    /// Returns the reports of this node, and of those `members` that respond.
    async fn collect_reports(
        &self,
        query: &ServingQuery,
        mut members: BTreeMap<NodeId, Member>,
    ) -> BTreeMap<NodeId, BTreeMap<u64, ServingReport>> {
        let (status, caller) = (self.logs.default.status(), &self.logs.caller);
        members.retain(|node, _| status.member(*node).is_some_and(|member| member.connected));

        let mut responses = caller.gather(&caller.peers(members.values()), calls::Serving(query.clone()));
        let mut reports = BTreeMap::from([(self.settings.node, self.report(query).await)]);
        while let Some((node, theirs)) = responses.next().await {
            reports.insert(node, theirs);
        }
        reports
    }

    /// Returns what each member of the keyspace with this `status` has of its CA, by the member's name. The value is
    /// `None` for a member that does not respond.
    pub(crate) async fn collect_cas(&self, name: &str, status: &NodeStatus) -> BTreeMap<String, Option<TenantCa>> {
        // A CA belongs to a name, so the keyspace's number does not matter.
        let query = ServingQuery {
            keyspaces: BTreeMap::from([(0, name.to_owned())]),
            checks_backup: false,
        };
        let members = by_node(
            status
                .configurations
                .iter()
                .flat_map(|known| known.configuration.members.clone()),
        );
        let reports = self.collect_reports(&query, members.clone()).await;
        let ca_of = |node| Some(reports.get(&node)?.get(&0)?.ca);
        members
            .into_iter()
            .map(|(node, member)| (member.name, ca_of(node)))
            .collect()
    }

    /// Unlists the keyspaces that are purged or placed elsewhere. The join gate asks again before it creates a replica.
    fn prune_listed(&self, keyspaces: &Keyspaces) {
        let status = self.logs.default.status();
        if !status.is_current() || status.may_be_behind() {
            return;
        }
        for name in self.cas.listed_without_ca() {
            let is_needed = keyspaces.catalogue.get(&name).is_some_and(|row| {
                row.newest()
                    .is_none_or(|newest| newest.member(self.settings.node).is_some())
                    || block_in_place(|| KeyspaceRecord::find(&self.settings.data_dir, row.number)).is_some()
            });
            if !is_needed {
                block_in_place(|| self.cas.set_listed(&name, false));
            }
        }
    }

    async fn find_backup_error(&self, name: &str) -> Option<String> {
        let backup = backup_of(self.logs.state.keyspaces()?.catalogue.get(name)?);
        let error = timeout(BUCKET_TIMEOUT, self.archivers.find_access_error(&backup)).await;
        error.unwrap_or_else(|_elapsed| Some("the bucket has not responded".to_owned()))
    }

    /// Checks that the `planned` members of a keyspace can serve it as the `present` ones do. `backup` is its
    /// destination after the move.
    pub(crate) async fn check_move(
        &self,
        row: &Keyspace,
        present: &Configuration,
        planned: &Configuration,
        backup: &PlacementBackup,
    ) -> Result<(), MoveCheckError> {
        let nodes = |configuration: &Configuration| -> BTreeSet<NodeId> {
            configuration.members().iter().map(|member| member.node).collect()
        };
        if nodes(present) == nodes(planned) {
            return Ok(());
        }
        let query = ServingQuery {
            keyspaces: BTreeMap::from([(row.number, row.name.clone())]),
            checks_backup: *backup == backup_of(row),
        };
        let members = by_node(present.members().iter().chain(planned.members()).cloned());
        let reports = self.collect_reports(&query, members).await;
        // A new member that is down is a risk in the move's assessment.
        let status = self.logs.default.status();
        let is_silent = |member: &&Member| {
            let is_connected = status.member(member.node).is_some_and(|known| known.connected);
            let is_new = present.member(member.node).is_none();
            is_new && is_connected && !reports.contains_key(&member.node)
        };
        if let Some(member) = planned.members().iter().find(is_silent) {
            return Err(MoveCheckError::NoReport(member.name.clone()));
        }
        let [present, planned] = [present, planned].map(|configuration| {
            Vec::from_iter(configuration.members().iter().map(|member| MoveMember {
                name: &member.name,
                report: reports.get(&member.node).and_then(|theirs| theirs.get(&row.number)),
            }))
        });
        Ok(check_move(&row.name, &present, &planned)?)
    }
}

fn backup_of(row: &Keyspace) -> PlacementBackup {
    let placement = row.placement.as_ref();
    placement.map_or(PlacementBackup::Cluster, |placement| placement.rule.backup.clone())
}

/// Returns the last of `members` for each node.
fn by_node(members: impl Iterator<Item = Member>) -> BTreeMap<NodeId, Member> {
    members.map(|member| (member.node, member)).collect()
}
