//! The end of a keyspace: deleted, perhaps undeleted, and purged.
//!
//! Its own log is sealed first, and then the catalogue has nodes close it. So members that are cut off cannot go on alone. A log without
//! a quorum cannot be sealed. Its members then serve it until they read the catalogue, and what they acknowledge until then is lost with
//! the keyspace. It never reaches a later one of the same name, which has another number, folder and log.

use std::time::Duration;

use base::clock::since_1970;
use quorum::resilience::{Domain, Hazard};
use settings::keyspace::DEFAULT;
use status::NodeStatus;
use storage::machine::{Keyspace, KeyspaceChange};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::refused::lacks_quorum;
use super::{Desk, Refused, Risk, row_in};

/// How often it is looked whether a keyspace is served again.
const NAP: Duration = Duration::from_millis(50);

impl Desk {
    /// Returns a warning if its log is not sealed.
    pub(super) async fn delete(&self, name: &str, accept: &[Risk]) -> Result<Option<String>, Refused> {
        let known = self.current().await?;
        let row = row_in(&known, name)?;
        if row.deleted.is_some() {
            return Ok(None);
        }
        let warning = match self.seal(row).await? {
            None => None,
            Some(unsealed) => Some(self.accept_unsealed(row, accept).ok_or(unsealed)?),
        };
        let (number, at) = (row.number, since_1970().as_secs());
        let entered = self.enter(KeyspaceChange::Delete { number, at }).await;
        entered.map_err(|refused| Refused {
            reason: format!(
                "{}. Until then {name} may take no writes; `synod keyspace undelete {name}` opens it again",
                refused.reason
            ),
            ..refused
        })?;
        if warning.is_some() {
            warn!(keyspace = name, "a keyspace is deleted without its quorum");
        }
        Ok(warning)
    }

    /// Has its log take no more writes. If this node finds no quorum for that, returns the refusal that an operator may overrule.
    async fn seal(&self, row: &Keyspace) -> Result<Option<Refused>, Refused> {
        let log = match self.log_of(row) {
            Ok(log) => log,
            Err(reason) => return Ok(Some(Refused::unserved(&row.name, &reason))),
        };
        match self.propose(&log, KeyspaceChange::Seal { sealed: true }).await {
            Ok(answer) => Ok(answer.map(|()| None)?),
            Err(failure) if lacks_quorum(failure) => Ok(Some(Refused::by_log(&row.name, failure))),
            Err(failure) => Err(Refused::by_log(&row.name, failure)),
        }
    }

    /// The warning, if the risk of a deletion without a seal is accepted: now, or with the quorum system.
    fn accept_unsealed(&self, row: &Keyspace, accept: &[Risk]) -> Option<String> {
        let name = &row.name;
        let cause = if accept.contains(&Risk::LostWrites) {
            format!("{name} could not be sealed")
        } else {
            let region = lost_with_region(row, &self.pages.requests.status())?;
            format!(
                "{name} has no quorum without {region}; the risk of losing writes with that region was accepted with its quorum system"
            )
        };
        Some(format!(
            "{cause}. Members that are cut off may serve it until they hear of the deletion, and their writes are lost: keep clients \
             away from them. To save what is left, before it is erased: synod recover --keyspace {name} (see its --help)"
        ))
    }

    pub(super) async fn undelete(&self, name: &str) -> Result<(), Refused> {
        let known = self.current().await?;
        let row = row_in(&known, name)?;
        self.enter(KeyspaceChange::Undelete { number: row.number }).await?;
        let deadline = Instant::now() + self.pages.request_timeout * 2;
        loop {
            let opened = match self.log_of(row) {
                Ok(log) => self.write(name, &log, KeyspaceChange::Seal { sealed: false }).await,
                Err(reason) => Err(Refused::unserved(name, &reason)),
            };
            match opened {
                Err(Refused { again: true, .. }) if Instant::now() < deadline => sleep(NAP).await,
                Err(Refused { again: true, reason }) => {
                    return Err(Refused::for_now(format!(
                        "{name} is there again, but may take no writes until this command is repeated with success: {reason}"
                    )));
                }
                done => return done,
            }
        }
    }

    /// Returns a remark if there is nothing to purge.
    pub(super) async fn purge(&self, name: &str) -> Result<Option<String>, Refused> {
        let known = self.current().await?;
        if name != DEFAULT && !known.catalogue.contains_key(name) {
            return Ok(Some(format!(
                "there is no keyspace \"{name}\" in this cluster, so nothing is erased"
            )));
        }
        let row = row_in(&known, name)?;
        if row.deleted.is_none() {
            return Err(Refused::for_good(format!(
                "{name} is not deleted, so nothing is erased. First: synod keyspace delete {name}"
            )));
        }
        self.enter(KeyspaceChange::Purge { number: row.number }).await?;
        Ok(None)
    }
}

/// A region that commits alone in this keyspace, and of which this node reaches no voter. `cluster` is its status in `default`.
fn lost_with_region(row: &Keyspace, cluster: &NodeStatus) -> Option<String> {
    let newest = row.newest()?;
    let is_away = |index: u8| {
        let member = &newest.members()[usize::from(index)];
        let known = cluster.member(member.node.0);
        known.is_none_or(|known| !known.connected)
    };
    let is_lost = |hazard: &Hazard| hazard.unit.members.iter().all(is_away);
    let lost = newest.hazards_of(Domain::Region).into_iter().find(is_lost);
    lost.map(|hazard| hazard.unit.name)
}
