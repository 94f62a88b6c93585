//! The state's side of the [value log](crate::values): its hard links to the files, and the amount of live data in
//! each.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, Weak};
use std::time::SystemTime;

use bytes::Bytes;
use rocksdb::WriteBatch;
use tracing::warn;

use super::RocksTables;
use super::references::{
    BACK_REFS, BACK_REFS_END, FilePin, ValueReference, ValueResolver, back_ref_key, value_log_error,
};
use crate::tables::{CachePolicy, ScanStep, TableBatch, TablesError, ValueSource};
use crate::values::{self, SharedValueLog, ValueLocation, ValueLogError};

/// A batch of writes for [`RocksTables`].
pub struct RocksBatch {
    pub(super) rows: WriteBatch,
    /// Rows with large values: key, head, value.
    large: Vec<(Vec<u8>, Vec<u8>, Bytes, ValueSource)>,
    /// The keys of removed rows that may be references.
    removed: Vec<Vec<u8>>,
}

impl RocksBatch {
    pub(super) fn new(bytes: usize) -> RocksBatch {
        RocksBatch {
            rows: WriteBatch::with_capacity_bytes(bytes),
            large: Vec::new(),
            removed: Vec::new(),
        }
    }

    /// Returns whether the batch neither adds nor removes a value log reference.
    pub(super) fn is_plain(&self) -> bool {
        self.large.is_empty() && self.removed.is_empty()
    }
}

impl TableBatch for RocksBatch {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.rows.put(key, value);
    }

    fn put_large(&mut self, key: &[u8], head: &[u8], value: &Bytes, source: ValueSource) {
        self.large.push((key.to_vec(), head.to_vec(), value.clone(), source));
    }

    fn delete(&mut self, key: &[u8]) {
        self.rows.delete(key);
    }

    fn delete_apart(&mut self, key: &[u8]) {
        self.rows.delete(key);
        self.removed.push(key.to_vec());
    }
}

/// The state's links to value log files.
#[derive(Default)]
pub(super) struct ValueLogLinks {
    pub(super) journal: OnceLock<Arc<SharedValueLog>>,
    /// Locked while references are added, removed or replaced.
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

    /// Records that a reference to `place` was removed.
    pub(super) fn release(&mut self, place: ValueLocation) {
        if let Some(file) = self.linked.get_mut(&place.file) {
            file.live = file.live.saturating_sub(place.length.into());
        }
    }
}

impl RocksTables {
    /// Makes new rows refer to large values in this journal's value log instead of copying them.
    pub(crate) fn share_values(&self, journal: Arc<SharedValueLog>) {
        // The tables belong to one journal, so a second call changes nothing.
        let _ = self.links.journal.set(journal);
    }

    pub(super) fn resolver(&self) -> ValueResolver<'_> {
        ValueResolver::new(&self.dir, self.links.pin())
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

    /// Writes a batch that adds or removes references.
    pub(super) fn write_linked(&self, batch: RocksBatch) -> Result<(), TablesError> {
        let RocksBatch {
            mut rows,
            large,
            removed,
        } = batch;
        let mut files = self.links.files();
        for (key, head, value, source) in large {
            let place = self.links.journal.get().and_then(|journal| {
                let place = journal.locate(source, value.len())?;
                files.link(journal, &self.dir, place.file).then_some(place)
            });
            let Some(place) = place else {
                rows.put(key, [&head[..], &value].concat());
                continue;
            };
            let mut held = Vec::new();
            place.encode(&mut held);
            rows.put(back_ref_key(place.file, &key), held);
            rows.put(key, ValueReference::new(&head, &value, place).encode());
            files.linked.entry(place.file).or_default().live += u64::from(place.length);
        }
        for key in removed {
            // Read the row again, because its value may have been moved from the value log into the row since the
            // garbage collector saw it.
            let row = self.get_raw(&key)?;
            if let Some(reference) = row.as_deref().and_then(|row| ValueReference::decode(&key, row)) {
                rows.delete(back_ref_key(reference.place.file, &key));
                files.release(reference.place);
            }
        }
        self.links.update_totals(&files);
        self.write_rows(rows)
    }
}
