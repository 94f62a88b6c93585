//! Keeps value log files open between reads. A list reads them in random order, and opening a file costs more than
//! reading a value.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, PoisonError, RwLock};

use rustix::process::{Resource, getrlimit};

use super::name;

/// All stores together keep at most the process's limit on open files divided by this.
const LIMIT_DIVISOR: u64 = 32;
const MAX_OPEN_FILES: u64 = 1024;

/// The number of further files that may be kept open.
static AVAILABLE: LazyLock<AtomicUsize> = LazyLock::new(|| {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    AtomicUsize::new((limit / LIMIT_DIVISOR).min(MAX_OPEN_FILES) as usize)
});

/// The recently read files of one directory. Readers never wait for the lock, which a low-priority thread may hold.
#[derive(Default)]
pub(crate) struct OpenFiles(RwLock<BTreeMap<u64, Arc<File>>>);

impl OpenFiles {
    /// Returns the file with this number.
    pub(super) fn get(&self, dir: &Path, number: u64) -> io::Result<Arc<File>> {
        if let Some(file) = self.0.try_read().ok().and_then(|files| files.get(&number).cloned()) {
            return Ok(file);
        }
        let file = Arc::new(File::open(dir.join(name(number)))?);
        if let Ok(mut files) = self.0.try_write()
            && !files.contains_key(&number)
            && AVAILABLE
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
                .is_ok()
        {
            files.insert(number, Arc::clone(&file));
        }
        Ok(file)
    }

    /// Closes all files.
    pub(crate) fn close(&self) {
        let files = std::mem::take(&mut *self.0.write().unwrap_or_else(PoisonError::into_inner));
        AVAILABLE.fetch_add(files.len(), Ordering::Relaxed);
    }
}

impl Drop for OpenFiles {
    fn drop(&mut self) {
        self.close();
    }
}
