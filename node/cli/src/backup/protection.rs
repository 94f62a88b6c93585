//! Reads from the archive what has protected a keyspace last. A restored point may be older than that protection, and
//! the running cluster cannot tell if it is another one, or has purged the keyspace.

use std::path::Path;

use archive::{ArchiveReader, ArchivedSettings, History, Target};
use settings::keyspace::DEFAULT;
use storage::machine::Keyspaces;

use super::live::LiveCluster;
use crate::keyspace::{Original, PlacementChoice};
use crate::restore::placement_of;

/// The protection of a keyspace at the end of its archive.
#[derive(Default)]
pub(super) struct LastProtection {
    /// `None` if the running cluster serves the keyspace, and so knows better.
    pub(super) original: Option<Original>,
    pub(super) placement: Option<PlacementChoice>,
}

/// Reads the ends of the histories of one cluster.
pub(super) struct ProtectionReader<'a> {
    pub(super) live: &'a LiveCluster<'a>,
    pub(super) reader: &'a ArchiveReader,
    pub(super) target: Target,
    pub(super) work_dir: &'a Path,
    /// The last catalogue. A placement with its own URL ends a history, so only the catalogue is certain to have it.
    pub(super) catalogue: Option<&'a Keyspaces>,
}

impl ProtectionReader<'_> {
    /// Returns the last protection of `history`, which had the settings `at_target` at the restored point.
    pub(super) fn read(&self, history: &History, at_target: &ArchivedSettings) -> LastProtection {
        let (id, name) = (history.id(), &history.id().keyspace);
        // The log of `default` has the same ID in all clusters of one name.
        if self.live.serves_log(id.id) && (name != DEFAULT || self.live.owns(id)) {
            return LastProtection::default();
        }

        let last = if self.target == Target::Latest {
            Some(at_target.clone())
        } else {
            eprintln!("reading the end of the archive, because {name} may have been protected after that point");
            let warn = |error| eprintln!("warning: cannot read the end of the archive of {name}: {error}");
            self.reader.latest_settings(history, self.work_dir).map_err(warn).ok()
        };

        let entry = self.catalogue.and_then(|all| all.catalogue.get(name));
        let listed = entry.filter(|entry| entry.id == id.id);
        let listed = listed.and_then(|entry| entry.placement.as_ref());
        let adopted = last.as_ref().and_then(|last| last.placement.as_ref());
        let rule = listed.map(|placed| &placed.rule).or(adopted.map(|placed| &placed.rule));
        LastProtection {
            placement: rule.and_then(placement_of),
            original: Some(Original {
                name: name.clone(),
                requires_login: last.as_ref().map(|last| last.auth_enabled),
                has_own_ca: last.as_ref().map(|last| last.own_client_ca),
            }),
        }
    }
}
