//! Reads what the archive of `default` last knew about the other keyspaces.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use storage::machine::{KeyspaceTombstone, Keyspaces, PlacementRule};

use super::{ArchiveReader, Progress, RestoreError, Target};
use crate::{History, HistoryId};

/// The keyspaces of a cluster at the end of its archive.
#[derive(Debug, Default)]
pub struct Catalogue {
    /// Those that were not purged.
    pub keyspaces: Arc<Keyspaces>,
    /// The tombstones of the names that have a history in the archive.
    tombstones: BTreeMap<String, KeyspaceTombstone>,
}

impl Catalogue {
    /// Returns the last placement of the keyspace of `id`, or `None` if the cluster does not remember that keyspace.
    #[must_use]
    pub fn placement(&self, id: &HistoryId) -> Option<PlacementRule> {
        let entry = self.keyspaces.catalogue.get(&id.keyspace);
        let rule = match entry.filter(|entry| entry.id == id.id) {
            Some(entry) => entry.placement.as_ref().map(|placed| placed.rule.clone()),
            None => {
                let tombstone = self.tombstones.get(&id.keyspace);
                let own = tombstone.filter(|tombstone| tombstone.ids.first() == Some(&id.id))?;
                own.placement.clone()
            }
        };
        Some(rule.unwrap_or_default())
    }
}

impl ArchiveReader {
    /// Replays the newest state of `default` in `work_dir`, whatever its size, and returns its catalogue.
    pub fn latest_catalogue(
        &self,
        default: &History,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Catalogue, RestoreError> {
        let replayed = self.replay(default, Target::Latest, work_dir, report)?;
        let (state, id) = (replayed.replay.machine.reader(), default.id());
        let mut tombstones = BTreeMap::new();
        for other in self.block_on(History::list_cluster(default.bucket(), &id.cluster, id.cluster_id))? {
            let tombstone = state.keyspace_tombstone(&other.keyspace);
            if let Some(tombstone) = tombstone.map_err(RestoreError::local(work_dir))? {
                tombstones.insert(other.keyspace, tombstone);
            }
        }
        let keyspaces = state.keyspaces();
        Ok(Catalogue { keyspaces, tombstones })
    }
}
