//! The list of keyspaces, as this node sees them.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use quorum::{Configuration, Obstacle};
use serde::{Deserialize, Serialize};
use storage::machine::Keyspace;

use super::Desk;
use crate::keyspaces::DEFAULT;
use crate::status::NodeStatus;

/// A keyspace as a node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Shown {
    /// Its name.
    pub name: String,
    /// Names its folder in `keyspaces` of each data folder; 0 for `default`, which has the data folder itself.
    pub number: u64,
    /// The region where it is at home; empty if it is led from anywhere.
    pub home: String,
    /// The region of the leader that this node knows.
    pub led_from: Option<String>,
    /// The leader.
    pub leader: Option<u64>,
    /// Whether that leader hears no phase 2 quorum.
    #[serde(default)]
    pub leader_lacks_quorum: bool,
    /// Its revision here.
    pub revision: i64,
    /// The quorum system in force.
    pub quorum_system: String,
    /// When it was deleted, in seconds since 1970.
    pub deleted: Option<u64>,
    /// Why this node does not serve it.
    pub unserved: Option<String>,
    /// Whether it refuses clients, because a restore has not ended.
    #[serde(default)]
    pub restoring: bool,
    /// Why the snapshot that this node needs of it does not advance.
    #[serde(default)]
    pub snapshot_trouble: Option<String>,
    /// The epoch of its newest configuration, as far as the log of `default` knows.
    #[serde(default)]
    pub epoch: u64,
    /// How its members are to change until they are those of the cluster; nothing if they are.
    #[serde(default)]
    pub following: Option<String>,
    /// Whether they cannot, until an operator does what `following` says.
    #[serde(default)]
    pub blocked: bool,
    /// Its learners that must catch up for that.
    #[serde(default)]
    pub awaited: Vec<u64>,
    /// Its members that have left the cluster, by name.
    #[serde(default)]
    pub leaving: Vec<String>,
}

pub(super) async fn list(State(desk): State<Arc<Desk>>) -> Json<Vec<Shown>> {
    let status = desk.pages.requests.status();
    let newest = status.newest().map(|newest| newest.configuration.clone());
    let default = Shown {
        name: DEFAULT.to_owned(),
        epoch: newest.as_ref().map_or(0, |newest| newest.epoch.0),
        ..Shown::of(&status)
    };
    let known = desk.known();
    let cluster = newest.filter(|_| !known.catalogue.is_empty());
    let cluster = cluster.and_then(|newest| Configuration::new(newest).ok());
    let rows = known.catalogue.values().map(|row| desk.show(row, cluster.as_ref()));
    Json(std::iter::once(default).chain(rows).collect())
}

impl Desk {
    /// `cluster` is the configuration of `default`.
    pub(super) fn show(&self, row: &Keyspace, cluster: Option<&Configuration>) -> Shown {
        let newest = row.newest();
        let here = match self.log_of(row) {
            Ok(log) => Shown::of(&log.status()),
            Err(reason) => Shown {
                home: row.home.clone(),
                quorum_system: newest.iter().map(|newest| newest.spec().to_string()).collect(),
                unserved: Some(reason),
                ..Shown::default()
            },
        };
        let mut shown = Shown {
            name: row.name.clone(),
            number: row.number,
            deleted: row.deleted,
            epoch: newest.as_ref().map_or(0, |newest| newest.epoch().0),
            ..here
        };
        if let (Some(newest), Some(cluster), None) = (&newest, cluster, row.deleted) {
            shown.note_changes(row, newest, cluster);
        }
        shown
    }
}

impl Shown {
    /// Whether this node knows a leader that can commit.
    #[must_use]
    pub fn is_led(&self) -> bool {
        self.leader.is_some() && !self.leader_lacks_quorum
    }

    fn of(status: &NodeStatus) -> Shown {
        let leader = status.leader.and_then(|leader| status.member(leader));
        Shown {
            home: status.home.clone(),
            led_from: leader.map(|leader| leader.region.clone()),
            leader: status.leader,
            leader_lacks_quorum: status.leader.is_some() && !status.commits(),
            revision: status.revision,
            snapshot_trouble: status.snapshot_trouble.clone(),
            // A node that fetches its state does not know yet.
            restoring: status.restoring && status.catching_up.is_none(),
            quorum_system: status.quorum_system.clone(),
            ..Shown::default()
        }
    }

    /// Adds the changes that make its members those of the cluster.
    fn note_changes(&mut self, row: &Keyspace, newest: &Configuration, cluster: &Configuration) {
        let leaving = newest.members().iter();
        let leaving = leaving.filter(|member| cluster.member(member.node).is_none());
        self.leaving = leaving.map(|member| member.name.clone()).collect();
        let wanted = match row.following(newest, cluster) {
            Ok(wanted) if wanted.is_same(newest) => return,
            Ok(wanted) => wanted,
            Err(_) => return self.block(newest, "does not fit the members of the cluster"),
        };
        // S4: its leader accepts only the risks that the cluster has.
        let new_risk = wanted
            .obstacles(newest)
            .into_iter()
            .find_map(|obstacle| match obstacle {
                Obstacle::Risk { domain, .. } if cluster.risk().is_none_or(|taken| domain < taken) => Some(domain),
                _ => None,
            });
        if let Some(domain) = new_risk {
            return self.block(newest, &format!("could then lose writes with one {domain}"));
        }
        let voters = wanted.new_voters(newest).into_iter();
        let learners = voters.filter(|member| newest.index_of(member.node, member.incarnation).is_some());
        self.awaited = learners.map(|member| member.node.0).collect();
        let told = wanted.fates(newest).into_iter().map(|(member, fates)| {
            let fates: Vec<String> = fates.iter().map(ToString::to_string).collect();
            format!("{} {}", member.name, fates.join(" and "))
        });
        self.following = Some(told.collect::<Vec<_>>().join(", "));
    }

    fn block(&mut self, newest: &Configuration, fault: &str) {
        self.blocked = true;
        self.following = Some(format!(
            "its quorum system {} {fault}. Choose another, such as majority: synod quorum apply --keyspace {} --system majority",
            newest.spec(),
            self.name
        ));
    }
}
