//! Reads from the archive what has protected a keyspace last. A restored point may be older than that protection, and
//! the running cluster cannot tell if it is another one, or has purged the keyspace.

use std::cell::OnceCell;
use std::path::Path;

use anyhow::{Result, anyhow};
use archive::{ArchiveReader, ArchivedSettings, Catalogue, History, HistoryId, Target};
use settings::keyspace::DEFAULT;
use storage::machine::{PlacementBackup, PlacementRule};

use super::catalogue::{find_successor, read_last};
use super::live::LiveCluster;
use super::restore::RestoreArgs;
use crate::keyspace::{Original, PlacementChoice};
use crate::restore::{inherit_placement, placement_of};
use crate::work_directory::work_directory;

/// The protection of a keyspace at the end of its archive.
#[derive(Default)]
pub(super) struct LastProtection {
    /// `None` if the running cluster serves the keyspace, and so knows better.
    pub(super) original: Option<Original>,
    /// The placement that its own log has adopted. `None` if that was not read.
    adopted: Option<PlacementRule>,
}

impl LastProtection {
    /// Returns the adopted placement, for a keyspace whose later placements the running cluster knows.
    pub(super) fn adopted(&self) -> Option<PlacementChoice> {
        self.adopted.as_ref().and_then(placement_of)
    }
}

/// Why the last placement of a keyspace cannot be told.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum UnknownPlacementError {
    #[error("the archive of default cannot be read: {0}")]
    UnreadableCatalogue(String),
    #[error("the archive of default is missing")]
    MissingCatalogue,
    #[error("the end of its archive cannot be read")]
    UnreadableEnd,
}

/// Reads the ends of the histories of one cluster.
pub(super) struct ProtectionReader<'a> {
    args: &'a RestoreArgs,
    live: &'a LiveCluster<'a>,
    reader: &'a ArchiveReader,
    /// A placement with its own URL ends a history, so only the catalogue is certain to have it. It is read on demand.
    catalogue: OnceCell<Result<Option<Catalogue>, String>>,
}

impl<'a> ProtectionReader<'a> {
    pub(super) fn new(args: &'a RestoreArgs, live: &'a LiveCluster<'a>, reader: &'a ArchiveReader) -> Self {
        ProtectionReader {
            args,
            live,
            reader,
            catalogue: OnceCell::new(),
        }
    }

    /// Returns the last protection of `history`, which had the settings `at_target` at the restored point. What cannot
    /// be read is unknown, so that the restore asks for it.
    pub(super) fn read(&self, history: &History, at_target: &ArchivedSettings) -> LastProtection {
        let (id, name) = (history.id(), &history.id().keyspace);
        // The log of `default` has the same ID in all clusters of one name.
        if self.live.serves_log(id.id) && (name != DEFAULT || self.live.owns(id)) {
            return LastProtection::default();
        }

        let last = if self.args.target() == Target::Latest {
            Some(at_target.clone())
        } else {
            eprintln!("reading the end of the archive, because {name} may have been protected after that point");
            let warn = |error| eprintln!("warning: cannot read the end of the archive of {name}: {error:#}");
            self.read_end(history).map_err(warn).ok()
        };
        let rule_of = |last: &ArchivedSettings| last.placement.as_ref().map(|adopted| adopted.rule.clone());
        LastProtection {
            adopted: last.as_ref().map(|last| rule_of(last).unwrap_or_default()),
            original: Some(Original {
                name: name.clone(),
                requires_login: last.as_ref().map(|last| last.auth_enabled),
                has_own_ca: last.as_ref().map(|last| last.own_client_ca),
            }),
        }
    }

    /// H18: returns the last placement of a keyspace that the running cluster does not know, or else the one that it
    /// had `at_target`. Fails if the archive cannot tell, unless the options state the regions.
    pub(super) fn find_placement(
        &self,
        id: &HistoryId,
        last: &LastProtection,
        at_target: Option<PlacementChoice>,
    ) -> Result<Option<PlacementChoice>> {
        let name = &id.keyspace;
        if name == DEFAULT {
            return Ok(None);
        }

        let entry = match self.catalogue(id) {
            Ok(Some(catalogue)) => catalogue
                .placement(id)
                .map_or(CatalogueEntry::Unlisted, CatalogueEntry::Listed),
            Ok(None) => CatalogueEntry::Missing,
            Err(reason) => CatalogueEntry::Unreadable(reason.clone()),
        };
        let (earlier, given) = (last.adopted().or(at_target), self.args.placement.given());
        match choose_rule(entry, last.adopted.as_ref()) {
            Ok(rule) => Ok(placement_of(&rule).or(earlier)),
            Err(_) if given.regions.is_some() => Ok(Some(inherit_placement(&given, &earlier.unwrap_or_default()))),
            Err(reason) => Err(anyhow!(
                "it is unknown in which regions {name} was placed last, because {reason}. State where it belongs: add \
                 --regions REGION,… or --all-nodes"
            )),
        }
    }

    /// If the cluster of `id` is not running, warns that a placement has ended this history, or that this is unknown.
    pub(super) fn warn_if_superseded(&self, id: &HistoryId) {
        let (name, live) = (&id.keyspace, self.live);
        if name == DEFAULT || (live.owns(id) && live.served().is_ok()) || live.status(id).is_some() {
            return;
        }
        let reason = match self.catalogue(id) {
            Ok(Some(catalogue)) => {
                if let Some(successor) = find_successor(&catalogue.keyspaces, self.reader.bucket().url(), id) {
                    eprintln!("warning: this archive lacks the newest changes, because {name} {successor}");
                }
                return;
            }
            Ok(None) => "it is not at this URL, which is normal for a keyspace's own URL",
            Err(reason) => reason,
        };
        eprintln!(
            "warning: cannot tell whether {name} has a newer archive elsewhere without the archive of default: {reason}"
        );
    }

    fn catalogue(&self, id: &HistoryId) -> &Result<Option<Catalogue>, String> {
        let read = || read_last(self.reader, id, self.work_dir()).map_err(|error| format!("{error:#}"));
        self.catalogue.get_or_init(read)
    }

    fn read_end(&self, history: &History) -> Result<ArchivedSettings> {
        let dir = work_directory(self.work_dir())?;
        Ok(self.reader.latest_settings(history, dir.path())?)
    }

    /// Returns where the restored state is rebuilt too.
    fn work_dir(&self) -> Option<&Path> {
        let Some(file) = &self.args.to else {
            return self.args.work_dir.as_deref();
        };
        let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty());
        parent.or(Some(Path::new(".")))
    }
}

/// What the archive of `default` says about a keyspace.
enum CatalogueEntry {
    Listed(PlacementRule),
    /// The keyspace was created after the end of that archive, or is forgotten.
    Unlisted,
    /// That archive is not at this URL.
    Missing,
    Unreadable(String),
}

/// Returns the last placement of a keyspace. `adopted` is from the end of its own archive.
fn choose_rule(entry: CatalogueEntry, adopted: Option<&PlacementRule>) -> Result<PlacementRule, UnknownPlacementError> {
    match (entry, adopted) {
        (CatalogueEntry::Listed(rule), _) => Ok(rule),
        (CatalogueEntry::Unreadable(reason), _) if !ignores_unreadable_catalogue() => {
            Err(UnknownPlacementError::UnreadableCatalogue(reason))
        }
        (_, None) => Err(UnknownPlacementError::UnreadableEnd),
        // Only a keyspace's own URL has no `default`.
        (CatalogueEntry::Missing, Some(adopted)) if adopted.backup == PlacementBackup::Cluster => {
            Err(UnknownPlacementError::MissingCatalogue)
        }
        (_, Some(adopted)) => Ok(adopted.clone()),
    }
}

/// The mutant of H18: the keyspace's own archive decides if that of `default` cannot be read.
#[cfg(test)]
fn ignores_unreadable_catalogue() -> bool {
    tests::IS_MUTATED.get()
}

#[cfg(not(test))]
const fn ignores_unreadable_catalogue() -> bool {
    false
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::CatalogueEntry::{Listed, Missing, Unlisted, Unreadable};
    use super::UnknownPlacementError::{MissingCatalogue, UnreadableCatalogue, UnreadableEnd};
    use super::*;

    thread_local! {
        pub(super) static IS_MUTATED: Cell<bool> = const { Cell::new(false) };
    }

    #[test]
    fn a_placement_that_cannot_be_read_is_unknown() {
        let unplaced = PlacementRule::default();
        let placed = PlacementRule {
            regions: ["eu".to_owned()].into(),
            backup: PlacementBackup::Url("s3://eu".to_owned()),
            ..PlacementRule::default()
        };
        for (entry, adopted, expected) in [
            (Listed(placed.clone()), Some(&unplaced), Ok(placed.clone())),
            (Listed(placed.clone()), None, Ok(placed.clone())),
            (Unlisted, Some(&placed), Ok(placed.clone())),
            (Unlisted, None, Err(UnreadableEnd)),
            (Missing, Some(&placed), Ok(placed.clone())),
            (Missing, Some(&unplaced), Err(MissingCatalogue)),
            (Missing, None, Err(UnreadableEnd)),
            (
                Unreadable("cold".into()),
                Some(&unplaced),
                Err(UnreadableCatalogue("cold".into())),
            ),
        ] {
            assert_eq!(choose_rule(entry, adopted), expected, "the copy may leave its regions");
        }
    }

    #[test]
    #[should_panic(expected = "the copy may leave its regions")]
    fn the_mutant_that_ignores_an_unreadable_catalogue_is_detected() {
        IS_MUTATED.set(true);
        a_placement_that_cannot_be_read_is_unknown();
    }
}
