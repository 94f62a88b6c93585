//! Deletes, undeletes and purges keyspaces.
//!
//! A deletion first seals the keyspace's own log, so that it accepts no more writes. Then it marks the keyspace as
//! deleted in the catalogue, which makes the nodes close it. The seal keeps members that cannot see the catalogue from
//! continuing to accept writes. A log without a quorum cannot be sealed: its members serve it until they read the
//! catalogue, and the writes that they acknowledge meanwhile are lost with the keyspace. Such writes never reach a
//! later keyspace of the same name, which has its own number, directory and log.

use std::time::Duration;

use base::clock::unix_time;
use quorum::resilience::{DurabilityHazard, FailureDomain};
use settings::keyspace::DEFAULT;
use status::NodeStatus;
use storage::machine::{Keyspace, KeyspaceChange};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::error::lacks_quorum;
use super::{DeletionRisk, KeyspaceAdmin, KeyspaceError, catalogue_entry};

/// How often an undelete checks whether the keyspace is served again.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl KeyspaceAdmin {
    /// Deletes a keyspace. Returns a warning if its log could not be sealed.
    pub(super) async fn delete(&self, name: &str, accept: &[DeletionRisk]) -> Result<Option<String>, KeyspaceError> {
        let known = self.read_catalogue().await?;
        let row = catalogue_entry(&known, name)?;
        if row.deleted.is_some() {
            return Ok(None);
        }
        let warning = match self.seal(row).await? {
            None => None,
            Some(unsealed) => Some(self.accept_unsealed(row, accept).ok_or(unsealed)?),
        };
        let (number, at) = (row.number, unix_time().as_secs());
        let entered = self.update_catalogue(KeyspaceChange::Delete { number, at }).await;
        entered.map_err(|refused| KeyspaceError {
            reason: format!(
                "{}. Until then {name} may reject writes; `synod keyspace undelete {name}` opens it again",
                refused.reason
            ),
            ..refused
        })?;
        if warning.is_some() {
            warn!(keyspace = name, "keyspace deleted without a quorum");
        }
        Ok(warning)
    }

    /// Seals the log, so that it accepts no more writes. If the log has no quorum or is not served on this node,
    /// returns `Ok(Some(error))`, because an administrator may override that error.
    async fn seal(&self, row: &Keyspace) -> Result<Option<KeyspaceError>, KeyspaceError> {
        let log = match self.log_of(row) {
            Ok(log) => log,
            Err(reason) => return Ok(Some(KeyspaceError::unserved(&row.name, &reason))),
        };
        match self.propose(&log, KeyspaceChange::Seal { sealed: true }).await {
            Ok(answer) => Ok(answer.map(|()| None)?),
            Err(failure) if lacks_quorum(failure) => Ok(Some(KeyspaceError::request_failed(&row.name, failure))),
            Err(failure) => Err(KeyspaceError::request_failed(&row.name, failure)),
        }
    }

    /// Checks whether the risk of deleting an unsealed keyspace is accepted, and returns a warning if so. The risk is
    /// accepted either in this request, or earlier by choosing a quorum system that can lose writes with a region that
    /// is now unreachable.
    fn accept_unsealed(&self, row: &Keyspace, accept: &[DeletionRisk]) -> Option<String> {
        let name = &row.name;
        let cause = if accept.contains(&DeletionRisk::LostWrites) {
            format!("{name} could not be sealed")
        } else {
            let region = lost_with_region(row, &self.pages.requests.status())?;
            format!(
                "{name} has no quorum without {region}; the risk of losing writes with that region was accepted with its quorum system"
            )
        };
        Some(format!(
            "{cause}. Members that are cut off may serve it until they learn of the deletion, and their writes are lost: keep clients \
             away from them. To save what is left, before it is erased: synod recover --keyspace {name} (see its --help)"
        ))
    }

    pub(super) async fn undelete(&self, name: &str) -> Result<(), KeyspaceError> {
        let known = self.read_catalogue().await?;
        let row = catalogue_entry(&known, name)?;
        self.update_catalogue(KeyspaceChange::Undelete { number: row.number })
            .await?;
        let deadline = Instant::now() + self.pages.request_timeout * 2;
        loop {
            let opened = match self.log_of(row) {
                Ok(log) => self.write(name, &log, KeyspaceChange::Seal { sealed: false }).await,
                Err(reason) => Err(KeyspaceError::unserved(name, &reason)),
            };
            match opened {
                Err(KeyspaceError { retryable: true, .. }) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                Err(KeyspaceError {
                    retryable: true,
                    reason,
                }) => {
                    return Err(KeyspaceError::temporary(format!(
                        "{name} is undeleted, but may reject writes until this command is repeated successfully: {reason}"
                    )));
                }
                done => return done,
            }
        }
    }

    /// Erases a deleted keyspace. Returns a note for the administrator if there is nothing to purge.
    pub(super) async fn purge(&self, name: &str) -> Result<Option<String>, KeyspaceError> {
        let known = self.read_catalogue().await?;
        if name != DEFAULT && !known.catalogue.contains_key(name) {
            return Ok(Some(format!(
                "there is no keyspace \"{name}\" in this cluster, so nothing is erased"
            )));
        }
        let row = catalogue_entry(&known, name)?;
        if row.deleted.is_none() {
            return Err(KeyspaceError::permanent(format!(
                "{name} is not deleted, so nothing is erased. First: synod keyspace delete {name}"
            )));
        }
        self.update_catalogue(KeyspaceChange::Purge { number: row.number })
            .await?;
        Ok(None)
    }
}

/// Returns a region that is a commit quorum of this keyspace by itself, and whose voters are all unreachable from this
/// node. `cluster` is this node's status in `default`.
fn lost_with_region(row: &Keyspace, cluster: &NodeStatus) -> Option<String> {
    let newest = row.newest()?;
    let is_away = |index: u8| {
        let member = &newest.members()[usize::from(index)];
        let known = cluster.member(member.node.0);
        known.is_none_or(|known| !known.connected)
    };
    let is_lost = |hazard: &DurabilityHazard| hazard.unit.members.iter().all(is_away);
    let lost = newest.hazards_of(FailureDomain::Region).into_iter().find(is_lost);
    lost.map(|hazard| hazard.unit.name)
}
