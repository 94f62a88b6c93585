//! The mark that a recovery from a lost quorum leaves in a log, and its effects if writes may be lost (R17, R20).

use std::collections::BTreeMap;

use bytes::Bytes;
use paxos::{Batch, CommandId, Configurations};
use quorum::NodeId;
use serde::{Deserialize, Serialize};

use super::apply::StateMachine;
use super::command::Command;
use super::configurations;
use super::keyspaces::{KeyspaceChange, Keyspaces, PlacementCommand, PlacementRule};
use super::log_command::LogCommand;
use super::reader::Reader;
use super::sessions::Sessions;
use crate::tables::{Tables, TablesError};

/// The lowest origin in the ID of a [`RecoveryCommand`], and its process number, which no process of a node has (X4).
const FIRST_ORIGIN: NodeId = NodeId(1 << 63);
const PROCESS_NUMBER: u64 = 1;

/// A command that a recovery adds to a log. It applies even if the store rejects writes.
///
/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecoveryCommand {
    /// The log has every acknowledged write, so nothing changes.
    NoLoss,
    /// Clients and other logs may have seen entries that this log lacks.
    PossibleLoss {
        /// For `default`: the version and rule of the placement that each keyspace has adopted, by its number.
        placements: BTreeMap<u64, (u64, PlacementRule)>,
    },
    /// Clients may have seen other commands than the following ones, under the next revisions. Only the store's revision
    /// jumps, so that those commands are still authorized.
    SkipRevisions {
        /// The number of revisions.
        count: i64,
    },
}

impl RecoveryCommand {
    /// The amount by which the revisions of the store and of its users rise if writes may be lost.
    pub const REVISION_JUMP: u32 = 1_000_000_000;

    /// The command format of [`RecoveryCommand::SkipRevisions`].
    pub const SKIP_FORMAT: u8 = 9;

    /// X1: returns the ID of the command of this attempt, which no earlier command has.
    #[must_use]
    pub fn id(attempt: u64) -> CommandId {
        CommandId {
            origin: NodeId(attempt | FIRST_ORIGIN.0),
            boot: PROCESS_NUMBER,
            sequence: 1,
        }
    }

    /// R20: returns `batch` with this attempt's [`RecoveryCommand::SkipRevisions`] as its first command. The result is the
    /// same if it has that command already.
    #[must_use]
    pub fn skip_revisions_before(attempt: u64, count: i64, batch: &Batch) -> Batch {
        let id = CommandId {
            sequence: 2,
            ..RecoveryCommand::id(attempt)
        };
        let payload = RecoveryCommand::SkipRevisions { count }.encode();
        let mut commands = vec![paxos::Command { id, payload }];
        commands.extend(batch.iter().filter(|command| command.id != id));
        Batch::pack(&commands)
    }
}

/// What one log has recorded about others. A recovery that may lose entries must move those logs past these values.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LogReferences {
    /// S4: the epoch of `default` that a keyspace has followed.
    pub followed: u64,
    /// S5: the version and rule of the placement that a keyspace has adopted.
    pub placement: Option<(u64, PlacementRule)>,
    /// The newest epoch that the catalogue has of each keyspace, by its number.
    pub epochs: BTreeMap<u64, u64>,
}

impl LogReferences {
    /// Adds the references of a command that is not applied yet.
    pub fn add_command(&mut self, payload: &Bytes) {
        match LogCommand::decode(payload) {
            Ok(LogCommand::Placement(PlacementCommand::Follow { cluster, version, rule })) => {
                self.followed = self.followed.max(cluster.0);
                if self.placement.as_ref().is_none_or(|(known, _)| *known < version) {
                    self.placement = Some((version, rule));
                }
            }
            Ok(LogCommand::Store(Command::Keyspace(KeyspaceChange::Follow { cluster }))) => {
                self.followed = self.followed.max(cluster.0)
            }
            Ok(LogCommand::Store(Command::Keyspace(KeyspaceChange::Introduce { number, configuration }))) => {
                let epoch = Configurations::decode(configuration).map_or(0, |known| known.newest().epoch().0);
                let newest = self.epochs.entry(number).or_default();
                *newest = epoch.max(*newest);
            }
            _ => {}
        }
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the references to other logs, as of the applied slot or a later one.
    #[must_use]
    pub fn references(&self) -> LogReferences {
        let keyspaces = self.keyspaces();
        let rows = keyspaces.catalogue.values();
        LogReferences {
            followed: keyspaces.followed,
            placement: self.placement().map(|adopted| (adopted.version, adopted.rule.clone())),
            epochs: rows
                .filter_map(|row| Some((row.number, row.newest()?.epoch().0)))
                .collect(),
        }
    }

    /// Returns the configurations as of the applied slot or a later one, or `None` if the first one was never changed.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the tables cannot be read.
    pub fn configurations(&self) -> Result<Option<Configurations>, TablesError> {
        configurations::read_from_snapshot(&self.freeze())
    }
}

impl Sessions {
    /// Returns whether the log was ever recovered. Builds without the fence (R14) must not open its state then.
    pub(super) fn has_recovery(&self) -> bool {
        self.processes_from(FIRST_ORIGIN)
            .any(|process| process == PROCESS_NUMBER)
    }
}

impl<T: Tables> StateMachine<T> {
    pub(super) fn apply_recovery(&mut self, command: RecoveryCommand) {
        // An archive of the other side of the partition must differ from here on (H7).
        self.digest.bytes(&command.encode());
        let (count, ends_logins) = match command {
            RecoveryCommand::NoLoss => return,
            RecoveryCommand::SkipRevisions { count } => (count, false),
            RecoveryCommand::PossibleLoss { placements } => {
                self.recover_catalogue(placements);
                (RecoveryCommand::REVISION_JUMP.into(), true)
            }
        };
        // An unfinished import takes its revisions from its source.
        if self.copying.is_closed() {
            return;
        }
        self.revision += count;
        self.compacted = self.revision;
        // B13: watches and indexes restart as they do after a rollback.
        self.rollback.has_switched = true;
        if ends_logins && self.users.was_ever_used() {
            let auth = self.users.auth();
            self.import_auth_status(auth.enabled, auth.revision + u64::from(RecoveryCommand::REVISION_JUMP));
        }
    }

    fn recover_catalogue(&mut self, mut placements: BTreeMap<u64, (u64, PlacementRule)>) {
        let mut after = Keyspaces::clone(&self.keyspace_state.keyspaces);
        for row in after.catalogue.values_mut() {
            // S9: an undelete may be lost. Another time of deletion restarts the grace period.
            row.deleted = row.deleted.map(|at| at + 1);
            if let Some((version, rule)) = placements.remove(&row.number) {
                let placed = row.placement.get_or_insert_default();
                if placed.version < version {
                    (placed.version, placed.rule, placed.met) = (version, rule, false);
                }
            }
        }
        self.store_keyspaces(after, self.keyspace_state.adopted.clone());
    }
}

#[cfg(test)]
mod tests;
