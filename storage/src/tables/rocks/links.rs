//! The state's side of the [value log](crate::values): its hard links to the files, and the amount of live data in
//! each.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, Weak};
use std::time::SystemTime;

use tracing::warn;

use super::RocksTables;
use super::reference_cache::ReferenceCache;
use super::references::{BACK_REFS, BACK_REFS_END, FilePin, value_log_error};
use super::resolver::ValueResolver;
use crate::tables::{CachePolicy, ScanStep, TablesError, ValueSource};
use crate::values::{self, OpenFiles, SharedValueLog, ValueLocation, ValueLogError};

/// The state's links to value log files.
#[derive(Default)]
pub(super) struct ValueLogLinks {
    pub(super) journal: OnceLock<Arc<SharedValueLog>>,
    pub(super) open: OpenFiles,
    pub(super) recent: ReferenceCache,
    /// See [`RocksTables::drain_value_log`].
    pub(super) draining: AtomicBool,
    /// The applier needs this lock, so no thread holds it while it moves or deletes rows.
    files: Mutex<LinkedFiles>,
    /// The guard that each new reader clones, which keeps the files that it may read from being deleted.
    pin: RwLock<FilePin>,
    live: AtomicU64,
    garbage: AtomicU64,
}

#[derive(Default)]
pub(super) struct LinkedFiles {
    pub(super) linked: BTreeMap<u64, LinkedFile>,
    /// For each of the journal's files that these tables have tried to hard-link since they were opened, whether that
    /// succeeded.
    tried: BTreeMap<u64, bool>,
    /// The files that no row refers to any more, oldest first. Each list of files comes with a handle that stays alive
    /// as long as an earlier reader may still see references to them.
    pub(super) retired: VecDeque<(Weak<()>, Vec<u64>)>,
}

/// A value log file that the state links to.
#[derive(Default)]
pub(super) struct LinkedFile {
    /// The total size of the values in the file that rows refer to.
    pub(super) live: u64,
    /// The file's size and modification time, once the journal has removed its own link.
    pub(super) released: Option<(u64, SystemTime)>,
    /// Whether the file's values are being moved into rows.
    pub(super) moving: bool,
    /// The table key from which references to the file remain to be replaced.
    pub(super) unmoved_from: Vec<u8>,
}

impl ValueLogLinks {
    pub(super) fn files(&self) -> MutexGuard<'_, LinkedFiles> {
        self.files.lock().expect("no thread panics while it holds the lock")
    }

    pub(super) fn pin(&self) -> FilePin {
        self.pin.read().expect("no thread panics with the lock").clone()
    }

    /// Starts a new pin for later readers. Returns a handle that stays alive as long as any earlier reader does.
    pub(super) fn rotate_pin(&self) -> Weak<()> {
        let mut pin = self.pin.write().expect("no thread panics with the lock");
        Arc::downgrade(&std::mem::take(&mut *pin))
    }

    /// Returns the total size of the values that rows refer to.
    pub(super) fn live(&self) -> u64 {
        self.live.load(Ordering::Relaxed)
    }

    /// Returns the size of the dead data in files that only the state still links to.
    pub(super) fn garbage(&self) -> u64 {
        self.garbage.load(Ordering::Relaxed)
    }

    /// Records a new reference to a value of the slot that is being applied, and returns the value's location. Returns
    /// `None` if the value is not in a file that the state in `dir` can link to, or if the log is being drained.
    pub(super) fn acquire(&self, dir: &Path, source: ValueSource, length: usize) -> Option<ValueLocation> {
        let journal = self.journal.get().filter(|_| !self.draining.load(Ordering::Relaxed))?;
        let place = journal.locate(source, length)?;
        let mut files = self.files();
        files.link(journal, dir, place.file).then(|| {
            files.linked.entry(place.file).or_default().live += u64::from(place.length);
            self.live.fetch_add(place.length.into(), Ordering::Relaxed);
            place
        })
    }

    /// Records that the references to these values are removed.
    pub(super) fn release(&self, places: &[ValueLocation]) {
        if places.is_empty() {
            return;
        }
        let mut files = self.files();
        for place in places {
            if let Some(file) = files.linked.get_mut(&place.file) {
                file.live = file.live.saturating_sub(place.length.into());
            }
        }
        self.update_totals(&files);
    }

    /// Recomputes the totals of live data and garbage.
    pub(super) fn update_totals(&self, files: &LinkedFiles) {
        let linked = files.linked.values();
        let staying = linked.clone().filter(|file| !file.moving);
        let garbage = staying.filter_map(|file| Some(file.released?.0.saturating_sub(file.live)));
        self.garbage.store(garbage.sum(), Ordering::Relaxed);
        self.live.store(linked.map(|file| file.live).sum(), Ordering::Relaxed);
    }
}

impl LinkedFiles {
    /// Links this journal file into the state's directory `dir` if necessary. Returns whether a durable link exists
    /// (C6).
    fn link(&mut self, journal: &SharedValueLog, dir: &Path, file: u64) -> bool {
        if let Some(linked) = self.tried.get(&file) {
            return *linked;
        }
        let name = values::name(file);
        let linked = fs::hard_link(journal.dir.join(&name), dir.join(&name)).and_then(|()| {
            self.linked.entry(file).or_default();
            File::open(dir)?.sync_all()
        });
        if let Err(error) = &linked
            && error.kind() != io::ErrorKind::AlreadyExists
            && self.tried.values().all(|linked| *linked)
        {
            warn!(%error, "cannot hard-link a value log file into the state, large values will be written twice");
        }
        self.tried.retain(|file, _| journal.holds(*file));
        self.tried.insert(file, linked.is_ok());
        linked.is_ok()
    }
}

impl RocksTables {
    /// Makes new rows refer to large values in this journal's value log instead of copying them.
    pub(crate) fn share_values(&self, journal: Arc<SharedValueLog>) {
        // The tables belong to one journal, so a second call changes nothing.
        let _ = self.links.journal.set(journal);
    }

    pub(super) fn resolver(&self) -> ValueResolver<'_> {
        ValueResolver::new(self, self.links.pin())
    }

    /// Finds the value log files of newly opened tables, and checks that each is long enough for all references to it.
    pub(super) fn load_links(&self) -> Result<(), TablesError> {
        let listed = values::list(&self.dir);
        let listed =
            listed.map_err(|error| value_log_error(&self.dir, ValueLogError::Unreadable(error.to_string())))?;
        let mut files = self.links.files();
        files
            .linked
            .extend(listed.into_iter().map(|file| (file, LinkedFile::default())));
        let mut ends = BTreeMap::<u64, u64>::new();
        self.walk_current(BACK_REFS, Some(BACK_REFS_END), CachePolicy::Once, &mut |_, row| {
            if let Some((place, _)) = ValueLocation::decode(row) {
                files.linked.entry(place.file).or_default().live += u64::from(place.length);
                let end = ends.entry(place.file).or_default();
                *end = place.end().max(*end);
            }
            ScanStep::Next
        })?;
        self.links.update_totals(&files);
        let check = |(file, end)| values::check_length(&self.dir, file, end);
        ends.into_iter()
            .try_for_each(check)
            .map_err(|fault| value_log_error(&self.dir, fault))
    }
}
