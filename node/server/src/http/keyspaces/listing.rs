//! The list of keyspaces, as this node sees them.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use quorum::{ChangeObstacle, Configuration};
use settings::keyspace::DEFAULT;
use status::{KeyspaceStatus, MemberFitError, SystemChooser};
use storage::machine::Keyspace;

use super::KeyspaceAdmin;

pub(super) async fn list(State(desk): State<Arc<KeyspaceAdmin>>) -> Json<Vec<KeyspaceStatus>> {
    let status = desk.pages.requests.status();
    let newest = status.newest().map(|newest| newest.configuration.clone());
    let default = KeyspaceStatus {
        name: DEFAULT.to_owned(),
        epoch: newest.as_ref().map_or(0, |newest| newest.epoch.0),
        ..KeyspaceStatus::of(&status)
    };
    let known = desk.cached_catalogue();
    let cluster = newest.filter(|_| !known.catalogue.is_empty());
    let cluster = cluster.and_then(|newest| Configuration::new(newest).ok());
    let rows = known.catalogue.values().map(|row| desk.show(row, cluster.as_ref()));
    Json(std::iter::once(default).chain(rows).collect())
}

impl KeyspaceAdmin {
    /// Returns the status of a keyspace. `cluster` is the configuration of `default`.
    pub(super) fn show(&self, row: &Keyspace, cluster: Option<&Configuration>) -> KeyspaceStatus {
        let newest = row.newest();
        let status = self.log_of(row).map(|log| log.status());
        let here = match &status {
            Ok(status) => KeyspaceStatus::of(status),
            Err(reason) => KeyspaceStatus {
                home: row.home.clone(),
                quorum_system: newest.iter().map(|newest| newest.spec().to_string()).collect(),
                unserved: Some(reason.to_string()),
                ..KeyspaceStatus::default()
            },
        };
        let mut shown = KeyspaceStatus {
            name: row.name.clone(),
            number: row.number,
            deleted: row.deleted,
            epoch: newest.as_ref().map_or(0, |newest| newest.epoch().0),
            ..here
        };
        if let (Some(newest), Some(cluster), None) = (&newest, cluster, row.deleted) {
            let chooser = status.map(|status| SystemChooser::of(&status)).unwrap_or_default();
            add_pending_changes(&mut shown, row, newest, cluster, &chooser);
        }
        shown
    }
}

/// Adds the pending changes that will align the keyspace's members with those of the cluster.
fn add_pending_changes(
    shown: &mut KeyspaceStatus,
    row: &Keyspace,
    newest: &Configuration,
    cluster: &Configuration,
    chooser: &SystemChooser,
) {
    let leaving = newest.members().iter();
    let leaving = leaving.filter(|member| cluster.member(member.node).is_none());
    shown.leaving = leaving.map(|member| member.name.clone()).collect();
    let wanted = match row.target_configuration_with(newest, cluster, |members| chooser.system_for(newest, members)) {
        Ok(wanted) if wanted.is_same(newest) => return,
        Ok(wanted) => wanted,
        Err(MemberFitError::Goal { survive, cause }) => {
            shown.blocked = true;
            shown.following = Some(format!(
                "the members of the cluster cannot meet its goal to survive a {survive}: {cause}. Add members, or change or end the \
                 goal: synod keyspace goal {} --none",
                shown.name
            ));
            return;
        }
        Err(_) => return mark_blocked(shown, newest, "does not fit the members of the cluster"),
    };
    // S4: the keyspace's leader accepts only those risks that the cluster itself has accepted.
    let new_risk = wanted
        .obstacles(newest)
        .into_iter()
        .find_map(|obstacle| match obstacle {
            ChangeObstacle::Risk { domain, .. } if cluster.risk().is_none_or(|taken| domain < taken) => Some(domain),
            _ => None,
        });
    if let Some(domain) = new_risk {
        return mark_blocked(shown, newest, &format!("could then lose writes with one {domain}"));
    }
    let voters = wanted.new_voters(newest).into_iter();
    let awaited = voters.filter(|member| {
        let is_replaced_voter = newest.member(member.node).is_some_and(|present| present.role.votes());
        is_replaced_voter || newest.index_of(member.node, member.incarnation).is_some()
    });
    shown.awaited = awaited.map(|member| member.node.0).collect();
    let told = wanted.member_changes(newest).into_iter().map(|(member, fates)| {
        let fates: Vec<String> = fates.iter().map(ToString::to_string).collect();
        format!("{} {}", member.name, fates.join(" and "))
    });
    shown.following = Some(told.collect::<Vec<_>>().join(", "));
}

fn mark_blocked(shown: &mut KeyspaceStatus, newest: &Configuration, fault: &str) {
    shown.blocked = true;
    shown.following = Some(format!(
        "its quorum system {} {fault}. Choose another, such as majority: synod quorum apply --keyspace {} --system majority",
        newest.spec(),
        shown.name
    ));
}
