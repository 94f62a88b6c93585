//! Keyspaces, for operators.
//!
//! * `GET /v1/keyspaces`: which there are, and how each is ([`Shown`])
//! * `POST /v1/keyspaces`: creates, moves, deletes one, or has it back ([`Wish`]); twice is once

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use quorum::{Configuration, Epoch, Proposal};
use serde::{Deserialize, Serialize};
use storage::machine::{Command, Keyspace, KeyspaceChange, Keyspaces, Reply};
use tracing::info;

use super::{Pages, operators};
use crate::builds;
use crate::clock::since_1970;
use crate::keyspaces::{DEFAULT, Directory};
use crate::present::Present;
use crate::requests::Requests;
use crate::settings::keyspace::check_name;
use crate::status::NodeStatus;
use crate::transport::wire::KEYSPACES_SINCE;

/// How often it is looked whether a keyspace is served again.
const NAP: Duration = Duration::from_millis(50);

/// What these pages show and change.
pub struct Catalogue {
    /// The keyspaces that run here.
    pub directory: Directory,
    /// The state of `default`, which has the catalogue.
    pub present: Arc<Present>,
    /// Where clients reach a keyspace: the URL, in which `*` stands for the name. Nothing if that is the address of a node.
    pub url: Option<String>,
}

/// An operator's request about a keyspace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Wish {
    /// That there is one.
    Create {
        /// Its name.
        name: String,
        /// The region where it is led.
        home: String,
        /// Its first members and quorum system; the members are some of the cluster's, or all.
        configuration: Proposal,
    },
    /// That it is led from another region.
    Move {
        /// Its name.
        name: String,
        /// The region.
        home: String,
    },
    /// That it is gone: at once for clients, and for good a day later.
    Delete {
        /// Its name.
        name: String,
    },
    /// That a deleted one is there again.
    Undelete {
        /// Its name.
        name: String,
    },
}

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
    /// Its revision here.
    pub revision: i64,
    /// The quorum system in force.
    pub quorum_system: String,
    /// When it was deleted, in seconds since 1970.
    pub deleted: Option<u64>,
    /// Why this node does not serve it.
    pub unserved: Option<String>,
    /// The epoch of its newest configuration, as far as the log of `default` knows.
    #[serde(default)]
    pub epoch: u64,
    /// How its members are to change until they are those of the cluster; nothing if they are.
    #[serde(default)]
    pub following: Option<String>,
}

type Shared = (Arc<Pages>, Arc<Catalogue>);

pub(super) fn router(pages: Arc<Pages>, catalogue: Catalogue) -> Router {
    let admit = middleware::from_fn_with_state(pages.clone(), operators::admit);
    Router::new()
        .route("/v1/keyspaces", post(change))
        .route_layer(admit)
        .route("/v1/keyspaces", get(list))
        .with_state((pages, Arc::new(catalogue)))
}

async fn list(State((pages, catalogue)): State<Shared>) -> Json<Vec<Shown>> {
    let status = pages.requests.status();
    let newest = status.newest().map(|newest| newest.configuration.clone());
    let default = Shown {
        name: DEFAULT.to_owned(),
        epoch: newest.as_ref().map_or(0, |newest| newest.epoch.0),
        ..Shown::of(&status)
    };
    let known = catalogue.known();
    let cluster = newest.filter(|_| !known.catalogue.is_empty());
    let cluster = cluster.and_then(|newest| Configuration::new(newest).ok());
    let rows = known
        .catalogue
        .values()
        .map(|row| catalogue.show(row, cluster.as_ref()));
    Json(std::iter::once(default).chain(rows).collect())
}

impl Shown {
    fn of(status: &NodeStatus) -> Shown {
        let leader = status.leader.and_then(|leader| status.member(leader));
        Shown {
            home: status.home.clone(),
            led_from: leader.map(|leader| leader.region.clone()),
            leader: status.leader,
            revision: status.revision,
            quorum_system: status.quorum_system.clone(),
            ..Shown::default()
        }
    }
}

impl Catalogue {
    fn known(&self) -> Arc<Keyspaces> {
        self.present.keyspaces().unwrap_or_default()
    }

    /// `cluster` is the configuration of `default`.
    fn show(&self, row: &Keyspace, cluster: Option<&Configuration>) -> Shown {
        let (shown, unserved) = match self.directory.open(&row.name) {
            Ok(open) => (Shown::of(&open.requests.status()), None),
            Err(reason) => {
                let home = row.home.clone();
                (
                    Shown {
                        home,
                        ..Shown::default()
                    },
                    Some(reason),
                )
            }
        };
        let newest = row.newest();
        let following = newest.as_ref().zip(cluster.filter(|_| row.deleted.is_none()));
        Shown {
            name: row.name.clone(),
            number: row.number,
            deleted: row.deleted,
            unserved,
            epoch: newest.as_ref().map_or(0, |newest| newest.epoch().0),
            following: following.and_then(|(newest, cluster)| changes_left(row, newest, cluster)),
            ..shown
        }
    }
}

/// The changes that make the members of a keyspace those of the cluster, in words; nothing if there are none.
fn changes_left(row: &Keyspace, newest: &Configuration, cluster: &Configuration) -> Option<String> {
    match row.following(newest, cluster) {
        Ok(wanted) if wanted.is_same(newest) => None,
        Ok(wanted) => {
            let fates = wanted.fates(newest).into_iter();
            let told = fates.map(|(member, fates)| {
                let fates: Vec<String> = fates.iter().map(ToString::to_string).collect();
                format!("{} {}", member.name, fates.join(" and "))
            });
            Some(told.collect::<Vec<_>>().join(", "))
        }
        Err(_) => Some(format!(
            "its quorum system {} does not fit the members of the cluster: choose another with synod quorum apply",
            newest.spec()
        )),
    }
}

/// Why a wish is not granted.
struct Refused {
    /// Whether the same wish may be granted a little later.
    again: bool,
    reason: String,
}

impl Refused {
    fn for_good(reason: impl ToString) -> Refused {
        Refused {
            again: false,
            reason: reason.to_string(),
        }
    }

    fn for_now(reason: impl ToString) -> Refused {
        Refused {
            again: true,
            reason: reason.to_string(),
        }
    }
}

async fn change(State((pages, catalogue)): State<Shared>, Json(wish): Json<Wish>) -> Response {
    info!(?wish, "an operator wants something of a keyspace");
    let done = match wish {
        Wish::Create {
            name,
            home,
            configuration,
        } => catalogue.create(&pages, name, home, configuration).await,
        Wish::Move { name, home } => catalogue.move_home(&pages, &name, home).await,
        Wish::Delete { name } => catalogue.delete(&pages, &name).await,
        Wish::Undelete { name } => catalogue.undelete(&pages, &name).await,
    };
    match done {
        Ok(()) => Json(serde_json::json!({ "outcome": "done" })).into_response(),
        Err(Refused { again, reason }) => {
            info!(%reason, "it is refused");
            let code = if again {
                StatusCode::SERVICE_UNAVAILABLE
            } else {
                StatusCode::CONFLICT
            };
            let answer = serde_json::json!({ "outcome": "refused", "reason": reason, "again": again });
            (code, Json(answer)).into_response()
        }
    }
}

impl Catalogue {
    async fn create(&self, pages: &Pages, name: String, home: String, mut proposal: Proposal) -> Result<(), Refused> {
        check_name(&name).map_err(Refused::for_good)?;
        let status = pages.requests.status();
        check_builds(&status)?;
        proposal.epoch = Epoch(1);
        for member in &mut proposal.members {
            // Clients that read the list of members must get addresses of this keyspace.
            let url = self.url.as_ref().map(|url| url.replace('*', &name));
            member.client_url = url.unwrap_or_default();
        }
        let genesis = Configuration::new(proposal).map_err(Refused::for_good)?;
        check_members(&status, &genesis, &home)?;
        let id = RandomState::new().hash_one(&name);
        let keyspace = Keyspace::new(name, id, home, genesis);
        propose(&pages.requests, pages.request_timeout, KeyspaceChange::Create(keyspace))
            .await
            .map(drop)
    }

    async fn move_home(&self, pages: &Pages, name: &str, home: String) -> Result<(), Refused> {
        let requests = self.log_of(pages, name)?;
        let status = requests.status();
        check_builds(&status)?;
        if !status
            .members
            .iter()
            .any(|member| member.region == home && member.voter)
        {
            return Err(Refused::for_good(format!("no voter of {name} is in {home}")));
        }
        let change = KeyspaceChange::Home { region: home };
        propose(&requests, pages.request_timeout, change).await.map(drop)
    }

    /// First its own log stops accepting writes, and then clients lose access. So a home
    /// region that is cut off cannot continue alone.
    async fn delete(&self, pages: &Pages, name: &str) -> Result<(), Refused> {
        let row = self.row(name)?;
        if row.deleted.is_some() {
            return Ok(());
        }
        let requests = self.log_of(pages, name)?;
        propose(&requests, pages.request_timeout, KeyspaceChange::Seal { sealed: true }).await?;
        let (number, at) = (row.number, since_1970().as_secs());
        propose(
            &pages.requests,
            pages.request_timeout,
            KeyspaceChange::Delete { number, at },
        )
        .await
        .map(drop)
    }

    async fn undelete(&self, pages: &Pages, name: &str) -> Result<(), Refused> {
        let number = self.row(name)?.number;
        propose(
            &pages.requests,
            pages.request_timeout,
            KeyspaceChange::Undelete { number },
        )
        .await?;
        let served = async {
            loop {
                if let Ok(requests) = self.log_of(pages, name) {
                    let unsealed = KeyspaceChange::Seal { sealed: false };
                    match propose(&requests, pages.request_timeout, unsealed).await {
                        Err(Refused { again: true, .. }) => {}
                        done => return done.map(drop),
                    }
                }
                tokio::time::sleep(NAP).await;
            }
        };
        let late = || Refused::for_now(format!("{name} is there again, and takes no writes yet: ask once more"));
        tokio::time::timeout(pages.request_timeout * 2, served)
            .await
            .unwrap_or_else(|_elapsed| Err(late()))
    }

    fn row(&self, name: &str) -> Result<Keyspace, Refused> {
        if name == DEFAULT {
            return Err(Refused::for_good("the keyspace default is always there"));
        }
        let row = self.known().catalogue.get(name).cloned();
        row.ok_or_else(|| Refused::for_good(format!("there is no keyspace \"{name}\" in this cluster")))
    }

    fn log_of(&self, pages: &Pages, name: &str) -> Result<Requests, Refused> {
        if name == DEFAULT {
            return Ok(pages.requests.clone());
        }
        self.row(name)?;
        let open = self.directory.open(name);
        open.map(|open| open.requests)
            .map_err(|reason| Refused::for_now(format!("{reason}; ask another node")))
    }
}

async fn propose(
    requests: &Requests,
    patience: Duration,
    change: KeyspaceChange,
) -> Result<Option<Box<Keyspace>>, Refused> {
    let answer = requests.propose(Command::Keyspace(change).encode(), patience).await;
    let applied = answer.map_err(Refused::for_now)?;
    match applied.result.map_err(Refused::for_good)? {
        Reply::Keyspace(keyspace) => Ok(keyspace),
        other => Err(Refused::for_good(format!(
            "the answer is about something else: {other:?}"
        ))),
    }
}

/// A log that a member cannot read stops it for good, so all must know keyspaces before there is one.
fn check_builds(status: &NodeStatus) -> Result<(), Refused> {
    builds::check(status, KEYSPACES_SINCE, "keyspaces").map_err(Refused::for_now)
}

/// The members are the cluster's, on the disks of today, and one of them can lead at home.
fn check_members(status: &NodeStatus, genesis: &Configuration, home: &str) -> Result<(), Refused> {
    let newest = status
        .newest()
        .ok_or_else(|| Refused::for_now("this node knows no members yet"))?;
    for member in genesis.members() {
        let known = newest
            .configuration
            .members
            .iter()
            .find(|known| known.node == member.node);
        if known.is_none_or(|known| known.incarnation != member.incarnation) {
            let reason = format!(
                "{} (node {}) is no member of this cluster as it is now",
                member.name, member.node
            );
            return Err(Refused::for_good(reason));
        }
    }
    let leaders = genesis.leaders();
    let at_home = |(index, member): (u8, &quorum::Member)| member.region == home && leaders.contains(index);
    if (0_u8..).zip(genesis.members()).any(at_home) {
        return Ok(());
    }
    let mut regions: Vec<&str> = genesis.members().iter().map(|member| member.region.as_str()).collect();
    regions.sort_unstable();
    regions.dedup();
    Err(Refused::for_good(format!(
        "no member that may lead is in \"{home}\"; there are members in {}",
        regions.join(", ")
    )))
}
