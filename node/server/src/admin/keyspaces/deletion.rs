//! Deletes, undeletes and purges keyspaces.
//!
//! A deletion first seals the keyspace's own log, so that it accepts no more writes. Then it marks the keyspace as
//! deleted in the catalogue, which makes the nodes close it. The seal keeps members that cannot see the catalogue from
//! continuing to accept writes. A log without a quorum cannot be sealed: its members serve it until they read the
//! catalogue, and the writes that they acknowledge meanwhile are lost with the keyspace. Such writes never reach a
//! later keyspace of the same name, which has its own number, directory and log.

use std::time::Duration;

use admin_api::keyspaces::DeletionRisk;
use base::clock::unix_time;
use control::assessment::{SEAL_COMMITS, check_deletion};
use engine::requests::RequestHandle;
use quorum::resilience::{DurabilityHazard, FailureDomain};
use settings::keyspace::DEFAULT;
use status::NodeStatus;
use storage::machine::{Command, DeletionCommand, Keyspace, KeyspaceChange, KeyspaceTombstone};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::error::lacks_quorum;
use super::home::members_of;
use super::{KeyspaceAdmin, KeyspaceError, catalogue_entry};
use crate::admin::rollback;

/// How long a deletion waits for the first base snapshot. The command's own timeout is 30 seconds.
const FIRST_BASE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often an undelete checks whether the keyspace is served again.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of an attempt to seal a log.
enum SealOutcome {
    /// The log ends with this revision.
    Sealed { revision: i64 },
    /// The log has no quorum, or is not served on this node. An administrator may override this error.
    Unavailable(KeyspaceError),
}

impl KeyspaceAdmin {
    /// Deletes a keyspace. Returns a warning if its log could not be sealed, or if its archive may lack data.
    pub(super) async fn delete(
        &self,
        name: &str,
        id: Option<u64>,
        accept: &[DeletionRisk],
    ) -> Result<Option<String>, KeyspaceError> {
        // Wait before the lock and the seal, which block other changes and clients.
        let backup_warning = self.wait_for_first_base(name).await;
        let lock = self.lock_changes(name).await?;
        let known = self.read_catalogue().await?;
        let row = catalogue_entry(&known, name)?;
        check_id(row, id)?;
        if row.deleted.is_some() {
            return Ok(None);
        }
        let outcome = self.seal(row, accept).await?;
        let is_sealed = matches!(outcome, SealOutcome::Sealed { .. });
        let (revision, warning) = match outcome {
            SealOutcome::Sealed { revision } => (revision, backup_warning),
            SealOutcome::Unavailable(unsealed) => {
                let warning = self.accept_unsealed(row, accept).ok_or(unsealed)?;
                // Without a replica, the only hint is the revision that an earlier restore had to exceed.
                let earlier = rollback::read_tombstone(&self.default, name)
                    .await
                    .map_err(KeyspaceError::temporary)?;
                let seen = self.log_of(row).map_or(0, |log| log.status().revision);
                let seen = seen.max(earlier.map_or(0, |earlier| earlier.revision));
                (seen.saturating_add(KeyspaceTombstone::UNSEEN_REVISIONS), Some(warning))
            }
        };
        let (number, at) = (row.number, unix_time().as_secs());
        let command = DeletionCommand::Delete { number, at, revision };
        let entered = match lock.confirm().await {
            Ok(lock) => {
                lock.hold_during(self.write_payload(DEFAULT, &self.default.requests, command.encode()))
                    .await
            }
            Err(lost) => Err(KeyspaceError::lock_lost(lost)),
        };
        entered.map_err(|refused| left_sealed(name, refused))?;
        if !is_sealed {
            warn!(keyspace = name, "keyspace deleted without a quorum");
        }
        Ok(warning)
    }

    /// A dry run of [`KeyspaceAdmin::delete`], which takes no lock. A linearizable read tests the quorum in place of
    /// the seal.
    pub(super) async fn check_delete(
        &self,
        name: &str,
        accept: &[DeletionRisk],
    ) -> Result<Option<String>, KeyspaceError> {
        let backup_warning = self.wait_for_first_base(name).await;
        let known = self.read_catalogue().await?;
        let row = catalogue_entry(&known, name)?;
        if row.deleted.is_some() {
            return Ok(Some(format!("{name} is already deleted")));
        }

        let unsealed = |error| self.accept_unsealed(row, accept).ok_or(error).map(Some);
        let log = match self.log_of(row) {
            Ok(log) => log,
            Err(reason) => return unsealed(KeyspaceError::unserved(name, &reason)),
        };
        if let Err(failure) = log.read_barrier(self.default.request_timeout).await {
            let error = KeyspaceError::request_failed(name, failure);
            return if lacks_quorum(failure) {
                unsealed(error)
            } else {
                Err(error)
            };
        }
        if !accept.contains(&DeletionRisk::LostWrites) {
            self.wait_until_reversible(row, &log).await?;
        }
        Ok(backup_warning)
    }

    /// Waits until an archived keyspace has a base snapshot, because a replica that stops uploads only its last entries.
    /// Returns a warning if there is none in time, or if archiving fails. Neither may prevent a deletion that frees a disk.
    async fn wait_for_first_base(&self, name: &str) -> Option<String> {
        let log = self.log_named(name).ok().filter(|_| name != DEFAULT)?;
        // An unfinished import is not archived.
        let backup_of = |status: &NodeStatus| status.backup.clone().filter(|_| !status.restoring);
        let settled = log.wait_for_status(|status| {
            backup_of(status).is_none_or(|backup| backup.last_base.is_some() || backup.error.is_some())
        });
        let has_timed_out = timeout(FIRST_BASE_TIMEOUT, settled).await.is_err();
        let cause = backup_of(&log.status())?.error;
        let cause = cause.or_else(|| has_timed_out.then(|| "no base snapshot is known yet".to_owned()))?;
        Some(format!(
            "the archive of {name} may be incomplete: {cause}. If you need a backup, undelete the keyspace before it is purged, \
             and check `synod backup list`"
        ))
    }

    /// Waits until a working keyspace could be undeleted.
    async fn wait_until_reversible(&self, row: &Keyspace, log: &RequestHandle) -> Result<(), KeyspaceError> {
        let cluster = self.default.requests.status();
        let members = members_of(&cluster)?;
        let check = |status: &NodeStatus| {
            let known = self.catalogue.present.keyspaces().unwrap_or_default();
            let row = known.catalogue.get(&row.name).unwrap_or(row);
            check_deletion(row, &status.active_configurations(), members, status.sealed, |node| {
                status.votes(node)
            })
        };
        let reversible = log.wait_for_status(|status| check(status).is_ok());
        if timeout(self.default.request_timeout, reversible).await.is_ok() {
            return Ok(());
        }
        check(&log.status()).map_err(|error| {
            KeyspaceError::temporary(format!(
                "an undelete of {} might fail, because {error}. Wait until it has updated its members, or add \
                 --accept-risk lost-writes. After an interrupted deletion, it updates them only once it is undeleted",
                row.name
            ))
        })
    }

    /// Seals the log, so that it accepts no more writes.
    async fn seal(&self, row: &Keyspace, accept: &[DeletionRisk]) -> Result<SealOutcome, KeyspaceError> {
        let log = match self.log_of(row) {
            Ok(log) => log,
            Err(reason) => return Ok(SealOutcome::Unavailable(KeyspaceError::unserved(&row.name, &reason))),
        };
        let on_failure = |failure| match KeyspaceError::proposal_failed(&row.name, failure) {
            error if lacks_quorum(failure) => Ok(SealOutcome::Unavailable(error)),
            error => Err(error),
        };
        if !accept.contains(&DeletionRisk::LostWrites) {
            // A replica that is behind may not know of a change.
            if let Err(failure) = log.read_barrier(self.default.request_timeout).await {
                return on_failure(failure);
            }
            self.wait_until_reversible(row, &log).await?;
        }
        let seal = Command::Keyspace(KeyspaceChange::Seal { sealed: true }).encode();
        let revision = match log.propose(seal.clone(), self.default.request_timeout).await {
            Ok(applied) => applied.result.map(|_| applied.revision.0)?,
            Err(failure) => return on_failure(failure),
        };
        if !accept.contains(&DeletionRisk::LostWrites) {
            // M13: the leader may have begun a change since the first check.
            let settled = async {
                for _ in 1..SEAL_COMMITS {
                    self.write_payload(&row.name, &log, seal.clone()).await?;
                }
                self.wait_until_reversible(row, &log).await
            };
            settled.await.map_err(|error| left_sealed(&row.name, error))?;
        }
        Ok(SealOutcome::Sealed { revision })
    }

    /// Checks whether the risk of deleting an unsealed keyspace is accepted, and returns a warning if so. The risk is
    /// accepted either in this request, or earlier by choosing a quorum system that can lose writes with a region that
    /// is now unreachable.
    fn accept_unsealed(&self, row: &Keyspace, accept: &[DeletionRisk]) -> Option<String> {
        let name = &row.name;
        let cause = if accept.contains(&DeletionRisk::LostWrites) {
            format!("{name} could not be sealed")
        } else {
            let region = lost_with_region(row, &self.default.requests.status())?;
            format!(
                "{name} has no quorum without {region}; the risk of losing writes with that region was accepted with its quorum system"
            )
        };
        Some(format!(
            "{cause}. Members that are cut off may serve it until they learn of the deletion, and their writes are lost: keep clients \
             away from them. To save what is left, before it is erased: `synod recover --keyspace {name}` (see its --help)"
        ))
    }

    pub(super) async fn undelete(&self, name: &str) -> Result<(), KeyspaceError> {
        // M13: a deletion in progress relies on its seal.
        let lock = self.lock_changes(name).await?;
        let known = self.read_catalogue().await?;
        let row = catalogue_entry(&known, name)?;
        let lock = lock.confirm().await.map_err(KeyspaceError::lock_lost)?;
        lock.hold_during(self.update_catalogue(KeyspaceChange::Undelete { number: row.number }))
            .await?;
        let deadline = Instant::now() + self.default.request_timeout * 2;
        loop {
            let opened = match self.log_of(row) {
                Ok(log) => {
                    lock.hold_during(self.write(name, &log, KeyspaceChange::Seal { sealed: false }))
                        .await
                }
                Err(reason) => Err(KeyspaceError::unserved(name, &reason)),
            };
            match opened {
                Err(KeyspaceError { retryable: true, .. }) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                Err(KeyspaceError {
                    retryable: true,
                    reason,
                    ..
                }) => {
                    return Err(KeyspaceError::temporary(format!(
                        "{name} is undeleted, but may reject writes until this command is repeated successfully: {reason}"
                    )).with_unknown_outcome_if(true));
                }
                done => return done,
            }
        }
    }

    /// Erases a deleted keyspace. Returns a note for the administrator if there is nothing to purge.
    pub(super) async fn purge(&self, name: &str, id: Option<u64>) -> Result<Option<String>, KeyspaceError> {
        let known = self.read_catalogue().await?;
        if name != DEFAULT && !known.catalogue.contains_key(name) {
            return Ok(Some(format!(
                "there is no keyspace \"{name}\" in this cluster, so nothing is erased"
            )));
        }
        let row = catalogue_entry(&known, name)?;
        check_id(row, id)?;
        let (number, Some(at)) = (row.number, row.deleted) else {
            return Err(KeyspaceError::permanent(format!(
                "{name} is not deleted, so nothing is erased. First: synod keyspace delete {name}"
            )));
        };
        let tombstone = rollback::read_tombstone(&self.default, name).await;
        let command = match tombstone.map_err(KeyspaceError::temporary)? {
            Some(_) => DeletionCommand::Purge { number, at }.encode(),
            // A keyspace that `KeyspaceChange::Delete` has deleted has no tombstone to complete.
            None => Command::Keyspace(KeyspaceChange::Purge { number }).encode(),
        };
        self.write_payload(DEFAULT, &self.default.requests, command).await?;
        Ok(None)
    }
}

/// Fails if a request is for another keyspace that has had the same name.
fn check_id(row: &Keyspace, required: Option<u64>) -> Result<(), KeyspaceError> {
    match required {
        Some(id) if id != row.id => Err(KeyspaceError::permanent(format!(
            "{} now has the ID {}, not {id}, so nothing is changed. If you mean the current keyspace of that name, repeat \
             the command at a node that is not behind (--endpoints)",
            row.name, row.id
        ))),
        _ => Ok(()),
    }
}

/// Adds to the error of a deletion that the keyspace's log is already sealed.
fn left_sealed(name: &str, error: KeyspaceError) -> KeyspaceError {
    KeyspaceError {
        reason: format!(
            "{}. Until then {name} may reject writes; `synod keyspace undelete {name}` opens it again",
            error.reason
        ),
        ..error.with_unknown_outcome_if(true)
    }
}

/// Returns a region that is a commit quorum of this keyspace by itself, and whose voters are all unreachable from this
/// node. `cluster` is this node's status in `default`.
fn lost_with_region(row: &Keyspace, cluster: &NodeStatus) -> Option<String> {
    let newest = row.newest()?;
    let is_away = |index: u8| {
        let member = &newest.members()[usize::from(index)];
        let known = cluster.member(member.node);
        known.is_none_or(|known| !known.connected)
    };
    let is_lost = |hazard: &DurabilityHazard| hazard.unit.members.iter().all(is_away);
    let lost = newest.hazards_of(FailureDomain::Region).into_iter().find(is_lost);
    lost.map(|hazard| hazard.unit.name)
}
