//! Builds a new state in a RocksDB folder, beside the present one.
//!
//! Rows arrive sorted, so they are written directly to RocksDB's sorted files, which the new tables then import: every byte
//! is written once, without compactions. The state is built in `DIR/incoming/`; after it is verified, closed and synced,
//! one rename makes it `DIR/incoming/state`. So a folder with that name is always complete.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use paxos::Slot;
use rocksdb::{Options, SstFileWriter};

use super::header::Summary;
use super::installed;
use super::staging::Sink;
use crate::journal::Identity;
use crate::machine::Founding;
use crate::step::{Step, reached};
use crate::store::{incoming_dir, put_owner};
use crate::tables::rocks::{failed, options};
use crate::tables::{RocksTables, StateSettings, Tables, TablesError};

/// Bytes of one file of rows.
const FILE_BYTES: u64 = 64 << 20;

/// RocksDB's options for sorted files; must live longer than the writers.
pub struct RocksSinkOptions {
    options: Options,
    settings: StateSettings,
}

impl RocksSinkOptions {
    /// For a state that will be opened with these settings.
    #[must_use]
    pub fn new(settings: StateSettings) -> RocksSinkOptions {
        RocksSinkOptions {
            options: options(settings),
            settings,
        }
    }
}

/// Writes rows to a state folder of this node, ready to be installed.
pub struct RocksSink<'o> {
    told: &'o RocksSinkOptions,
    owner: Identity,
    /// Options for the first state of a new cluster.
    founding: Option<Founding>,
    /// `DIR/incoming`.
    place: PathBuf,
    files: Vec<PathBuf>,
    writer: Option<SstFileWriter<'o>>,
}

impl<'o> RocksSink<'o> {
    /// Starts in the data folder `dir`, and removes an earlier staged state.
    ///
    /// # Errors
    /// [`TablesError`] if the folder cannot be written.
    pub fn begin(dir: &Path, owner: &Identity, told: &'o RocksSinkOptions) -> Result<RocksSink<'o>, TablesError> {
        let place = incoming_dir(dir);
        remove(&place).map_err(|error| unwritable(&place, &error))?;
        let rows = place.join("rows");
        fs::create_dir_all(&rows).map_err(|error| unwritable(&rows, &error))?;
        Ok(RocksSink {
            told,
            owner: owner.clone(),
            founding: None,
            place,
            files: Vec::new(),
            writer: None,
        })
    }

    /// This sink for the first state of a new cluster.
    #[must_use]
    pub fn founding(mut self, founding: Founding) -> RocksSink<'o> {
        self.founding = Some(founding);
        self
    }

    fn finish_file(&mut self) -> Result<(), TablesError> {
        if let Some(mut writer) = self.writer.take() {
            writer
                .finish()
                .map_err(|error| failed(&self.place, "written", &error))?;
            reached(Step::RowsWritten);
        }
        Ok(())
    }

    /// The closed tables, in a folder without its final name.
    fn build(&mut self, slot: Slot) -> Result<PathBuf, TablesError> {
        self.finish_file()?;
        let building = self.place.join("building");
        let tables = RocksTables::open(&building, true, self.told.settings)?;
        tables.ingest(&self.files)?;
        let mut batch = tables.batch(128);
        put_owner(&mut batch, &self.owner);
        installed::mark(&mut batch, slot);
        tables.write(batch)?;
        tables.flush()?;
        drop(tables);
        reached(Step::Built);
        Ok(building)
    }
}

impl RocksSink<'_> {
    /// Syncs the folder, and then renames it.
    fn name(&self, building: &Path) -> std::io::Result<()> {
        sync_files(building)?;
        fs::remove_dir_all(self.place.join("rows"))?;
        reached(Step::BuiltSynced);
        fs::rename(building, self.place.join("state"))?;
        sync(&self.place)?;
        self.place.parent().map_or(Ok(()), sync)
    }
}

impl Sink for RocksSink<'_> {
    type State = Slot;

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), TablesError> {
        let founded = self.founding.map(|founding| founding.row(key, value)).transpose()?;
        let value = match &founded {
            None => value,
            Some(Some(value)) => &**value,
            Some(None) => return Ok(()),
        };
        if self
            .writer
            .as_ref()
            .is_some_and(|writer| writer.file_size() >= FILE_BYTES)
        {
            self.finish_file()?;
        }
        if self.writer.is_none() {
            let path = self.place.join(format!("rows/{:06}.sst", self.files.len()));
            let writer = SstFileWriter::create(&self.told.options);
            writer
                .open(&path)
                .map_err(|error| failed(&self.place, "written", &error))?;
            self.files.push(path);
            self.writer = Some(writer);
        }
        let writer = self.writer.as_mut().expect("it was made");
        writer
            .put(key, value)
            .map_err(|error| failed(&self.place, "written", &error))
    }

    fn finish(mut self, summary: &Summary) -> Result<Slot, TablesError> {
        let slot = summary.header.progress.applied;
        let building = self.build(slot)?;
        self.name(&building).map_err(|error| unwritable(&self.place, &error))?;
        reached(Step::Staged);
        Ok(slot)
    }
}

/// Removes a staged state from the data folder `dir`.
///
/// # Errors
/// The system's error.
pub fn discard_staged(dir: &Path) -> std::io::Result<()> {
    remove(&incoming_dir(dir))
}

fn unwritable(place: &Path, error: &std::io::Error) -> TablesError {
    TablesError::Engine {
        place: place.display().to_string(),
        verb: "written",
        reason: error.to_string(),
    }
}

/// Removes a folder with everything in it, if it exists.
pub(crate) fn remove(dir: &Path) -> std::io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

/// Syncs a file, or the names in a folder.
pub(crate) fn sync(path: &Path) -> std::io::Result<()> {
    File::open(path)?.sync_all()
}

/// Makes a folder of files durable.
fn sync_files(dir: &Path) -> std::io::Result<()> {
    for file in fs::read_dir(dir)? {
        sync(&file?.path())?;
    }
    sync(dir)
}
