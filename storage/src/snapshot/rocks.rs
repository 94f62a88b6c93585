//! Builds a new state in a RocksDB directory, next to the current one.
//!
//! Rows arrive sorted, so they are written directly to SST files, which the new tables then ingest. Every byte is
//! written once, without compactions. The state is built in `DIR/incoming/`. After it is verified, closed and synced,
//! one rename makes it `DIR/incoming/state`, so a directory with that name is always complete.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use paxos::Slot;
use rocksdb::Options;

use super::header::SnapshotSummary;
use super::installed;
use super::sst_files::SstFiles;
use super::staging::Sink;
use crate::journal::Identity;
use crate::machine::{ApplyProgress, BootstrapOptions, progress_row};
use crate::memory::MemoryBudget;
use crate::step::{CrashPoint, reached};
use crate::store::{incoming_dir, put_owner};
use crate::tables::rocks::value_rows::{RowReference, value_row_key};
use crate::tables::rocks::{options, rocks_error};
use crate::tables::{RocksTables, StateSettings, TableBatch, Tables, TablesError};

/// RocksDB's options for writing SST files. They must outlive the writers.
pub struct RocksSinkOptions {
    options: Options,
    settings: StateSettings,
    budget: Option<MemoryBudget>,
}

impl RocksSinkOptions {
    /// Creates the options for a state that will be opened with these settings.
    #[must_use]
    pub fn new(settings: StateSettings) -> RocksSinkOptions {
        RocksSinkOptions {
            options: options(settings, None),
            settings,
            budget: None,
        }
    }

    /// Like [`RocksSinkOptions::new`], but the state uses the memory of `budget` while it is built.
    #[must_use]
    pub fn with_budget(settings: StateSettings, budget: &MemoryBudget) -> RocksSinkOptions {
        RocksSinkOptions {
            options: options(settings, Some(budget)),
            settings,
            budget: Some(budget.clone()),
        }
    }
}

/// Writes rows to a state directory of this node, ready to be installed.
pub struct RocksSink<'o> {
    options: &'o RocksSinkOptions,
    owner: Identity,
    /// Options for the first state of a new cluster.
    bootstrap: Option<BootstrapOptions>,
    /// `DIR/incoming`.
    place: PathBuf,
    rows: SstFiles<'o>,
    value_rows: SstFiles<'o>,
}

impl<'o> RocksSink<'o> {
    /// Creates a sink in the data directory `dir`, and removes an earlier staged state.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the directory cannot be written.
    pub fn begin(dir: &Path, owner: &Identity, options: &'o RocksSinkOptions) -> Result<RocksSink<'o>, TablesError> {
        let place = incoming_dir(dir);
        remove(&place).map_err(|error| write_error(&place, &error))?;
        let rows = place.join("rows");
        fs::create_dir_all(&rows).map_err(|error| write_error(&rows, &error))?;
        Ok(RocksSink {
            options,
            owner: owner.clone(),
            bootstrap: None,
            place,
            rows: SstFiles::new(&options.options, &rows, "rows"),
            value_rows: SstFiles::new(&options.options, &rows, "values"),
        })
    }

    /// Makes this sink convert the rows into the initial state of a new cluster.
    #[must_use]
    pub fn for_bootstrap(mut self, bootstrap: BootstrapOptions) -> RocksSink<'o> {
        self.bootstrap = Some(bootstrap);
        self
    }

    /// Ingests the SST files into new tables, adds the `added` progress, and closes them. Returns their temporary
    /// directory.
    fn build(&mut self, slot: Slot, added: Option<ApplyProgress>) -> Result<PathBuf, TablesError> {
        let finished = self.rows.finish_file().and_then(|()| self.value_rows.finish_file());
        finished.map_err(|error| rocks_error(&self.place, "written", &error))?;
        let building = self.place.join("building");
        let RocksSinkOptions { settings, budget, .. } = self.options;
        let tables = RocksTables::open_with_budget(&building, true, *settings, budget.as_ref())?;
        tables.ingest(&self.rows.paths)?;
        tables.ingest(&self.value_rows.paths)?;
        let mut batch = tables.batch(128);
        put_owner(&mut batch, &self.owner);
        installed::mark(&mut batch, slot);
        if let Some((key, row)) = added.map(|progress| progress_row(progress, true)) {
            batch.put(&key, &row);
        }
        tables.write(batch)?;
        if !self.value_rows.paths.is_empty() {
            tables.mark_value_rows()?;
        }
        tables.flush()?;
        drop(tables);
        reached(CrashPoint::Built);
        Ok(building)
    }
}

impl RocksSink<'_> {
    /// Syncs the directory, and then renames it.
    fn publish(&self, building: &Path) -> std::io::Result<()> {
        sync_files(building)?;
        fs::remove_dir_all(self.place.join("rows"))?;
        reached(CrashPoint::BuiltSynced);
        fs::rename(building, self.place.join("state"))?;
        sync(&self.place)?;
        self.place.parent().map_or(Ok(()), sync)
    }
}

impl Sink for RocksSink<'_> {
    type State = Slot;

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), TablesError> {
        let founded = self.bootstrap.map(|bootstrap| bootstrap.row(key, value)).transpose()?;
        let value = match &founded {
            None => value,
            Some(Some(value)) => &**value,
            Some(None) => return Ok(()),
        };
        let written = match RowReference::replacing(key, value) {
            Some(reference) => self
                .rows
                .put(key, &reference.encode())
                .and_then(|()| self.value_rows.put(&value_row_key(key), value)),
            None => self.rows.put(key, value),
        };
        written.map_err(|error| rocks_error(&self.place, "written", &error))
    }

    fn finish(mut self, summary: &SnapshotSummary) -> Result<Slot, TablesError> {
        let progress = summary.header.progress;
        let added = self.bootstrap.and_then(|bootstrap| bootstrap.added_progress(progress));
        let slot = added.unwrap_or(progress).applied;
        let building = self.build(slot, added)?;
        self.publish(&building)
            .map_err(|error| write_error(&self.place, &error))?;
        reached(CrashPoint::Staged);
        Ok(slot)
    }
}

/// Removes a staged state from the data directory `dir`.
///
/// # Errors
/// Returns the I/O error.
pub fn discard_staged(dir: &Path) -> std::io::Result<()> {
    remove(&incoming_dir(dir))
}

fn write_error(place: &Path, error: &std::io::Error) -> TablesError {
    TablesError::Engine {
        place: place.display().to_string(),
        verb: "written",
        reason: error.to_string(),
    }
}

/// Removes a directory with everything in it, if it exists.
pub(crate) fn remove(dir: &Path) -> std::io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

/// Syncs a file, or the names in a directory.
pub(crate) fn sync(path: &Path) -> std::io::Result<()> {
    File::open(path)?.sync_all()
}

/// Makes a directory of files durable.
fn sync_files(dir: &Path) -> std::io::Result<()> {
    for file in fs::read_dir(dir)? {
        sync(&file?.path())?;
    }
    sync(dir)
}
