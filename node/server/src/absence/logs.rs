//! All logs of the cluster, and whom their leaders hear (V3).

use std::sync::Arc;

use engine::present::Present;
use engine::requests::Requests;
use quorum::{Configuration, NodeId};
use settings::keyspace::DEFAULT;
use storage::machine::{Hearing, Indispensable, Leaves};
use tokio::task::JoinSet;

use super::PATIENCE;
use crate::http::{Directory, Unserved};

/// This node's way to each log. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Logs {
    /// This node.
    pub(crate) me: NodeId,
    pub(crate) default: Requests,
    /// The state of `default`, which has the catalogue.
    pub(crate) present: Arc<Present>,
    pub(crate) directory: Directory,
}

impl Logs {
    /// Checks that every log can spare `node`.
    pub(super) async fn judge(&self, leaves: &Leaves, node: NodeId) -> Result<(), Indispensable> {
        // Most refusals come from `default`, and nodes that wait ask again and again: then no keyspace is troubled.
        let mut hearings = vec![self.hear_default().await];
        leaves.judge(node, &hearings)?;
        hearings.extend(self.hear_keyspaces().await);
        // Nobody can count on this node where it has failed.
        let has_failed = |log: &str| matches!(self.directory.find(log), Some(Err(Unserved::Failed(_))));
        hearings.retain(|hearing| node != self.me || !has_failed(&hearing.log));
        leaves.judge(node, &hearings)
    }

    /// Every log, `default` first.
    pub(crate) async fn hear_all(&self) -> Vec<Hearing> {
        let mut hearings = vec![self.hear_default().await];
        hearings.extend(self.hear_keyspaces().await);
        hearings
    }

    /// Whether this node has caught up in every log of which it is a member, and each leader would get its vote.
    pub(crate) async fn is_level(&self) -> bool {
        self.hear_all().await.iter().all(|hearing| {
            let is_member = hearing
                .configurations
                .iter()
                .any(|known| known.member(self.me).is_some());
            !is_member || hearing.hears(self.me)
        })
    }

    async fn hear_default(&self) -> Hearing {
        hear(DEFAULT.to_owned(), self.default.clone(), None).await
    }

    /// In the order of their names.
    async fn hear_keyspaces(&self) -> Vec<Hearing> {
        let Some(known) = self.present.keyspaces() else {
            // Without the catalogue any log may need any member.
            return vec![unanswered(DEFAULT.to_owned(), configurations(&self.default))];
        };
        let mut asked = JoinSet::new();
        let mut hearings = Vec::new();
        for row in known.catalogue.values().filter(|row| row.deleted.is_none()) {
            match self.directory.open(&row.name) {
                Ok(open) => _ = asked.spawn(hear(row.name.clone(), open.requests, row.newest())),
                Err(_) => hearings.push(unanswered(row.name.clone(), Vec::from_iter(row.newest()))),
            }
        }
        hearings.extend(asked.join_all().await);
        hearings.sort_by(|one, other| one.log.cmp(&other.log));
        hearings
    }
}

/// `listed` is the configuration in the catalogue, which may be newer than those of a node that is behind.
async fn hear(log: String, requests: Requests, listed: Option<Configuration>) -> Hearing {
    if requests.read_barrier(PATIENCE).await.is_err() {
        return unanswered(log, configurations(&requests).into_iter().chain(listed).collect());
    }
    let configurations = configurations(&requests);
    let members = configurations.iter().flat_map(Configuration::members);
    let members: Vec<NodeId> = members.map(|member| member.node).collect();
    let heard = requests.ask_who_votes(&members, PATIENCE).await;
    Hearing {
        log,
        configurations,
        heard,
    }
}

fn unanswered(log: String, configurations: Vec<Configuration>) -> Hearing {
    Hearing {
        log,
        configurations,
        heard: None,
    }
}

fn configurations(log: &Requests) -> Vec<Configuration> {
    log.status().governing()
}
