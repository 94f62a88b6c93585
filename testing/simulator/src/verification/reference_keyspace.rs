//! The part of the reference store that tracks what a keyspace follows (S4, S5). It keeps no catalogue of keyspaces.

use paxos::Slot;
use quorum::Epoch;
use storage::machine::reply::Reply;
use storage::machine::{Command, KeyspaceChange, KvError, PlacementCommand};

use crate::verification::checker::placement::Adoption;

/// The members and the placements that a keyspace has followed.
#[derive(Default)]
pub(crate) struct ReferenceKeyspace {
    /// S4: the highest epoch of `default` whose members this keyspace has copied.
    followed: u64,
    /// S5: the placements that this keyspace has adopted, oldest first.
    adoptions: Vec<Adoption>,
    /// M13: whether a deletion has sealed the log.
    is_sealed: bool,
}

impl ReferenceKeyspace {
    /// Applies a keyspace change.
    pub(super) fn change(&mut self, change: &KeyspaceChange) -> Result<Reply, KvError> {
        match change {
            KeyspaceChange::Follow { cluster } => self.follow(*cluster, 0)?,
            KeyspaceChange::Seal { sealed } => self.is_sealed = *sealed,
            _ => {}
        }
        Ok(Reply::Keyspace(None))
    }

    /// Rejects the writes of clients while the log is sealed.
    pub(super) fn admit(&self, command: &Command) -> Result<(), KvError> {
        match command {
            Command::Keyspace(_) | Command::LeaseTerm(_) => Ok(()),
            Command::Txn(txn) if txn.is_read_only() => Ok(()),
            _ if self.is_sealed => Err(KvError::KeyspaceDeleted),
            _ => Ok(()),
        }
    }

    /// Applies a placement command that is chosen in `slot`.
    pub(super) fn place(&mut self, slot: Slot, command: PlacementCommand) -> Result<Reply, KvError> {
        if let PlacementCommand::Follow { cluster, version, rule } = command {
            self.follow(cluster, version)?;
            if version > self.version() {
                let regions = rule.regions;
                self.adoptions.push(Adoption { slot, version, regions });
            }
        }
        Ok(Reply::Keyspace(None))
    }

    pub(crate) fn adoptions(&self) -> &[Adoption] {
        &self.adoptions
    }

    fn follow(&mut self, cluster: Epoch, version: u64) -> Result<(), KvError> {
        if cluster.0 < self.followed || version < self.version() {
            return Err(KvError::KeyspaceAhead);
        }
        self.followed = cluster.0;
        Ok(())
    }

    fn version(&self) -> u64 {
        self.adoptions.last().map_or(0, |adoption| adoption.version)
    }
}
