//! One log's part in the comparison of replicas. [`control::comparison`] decides, and the server exchanges the reports
//! of all logs.

mod hasher;
mod record_file;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use control::comparison::{Comparator, StateId};
use tokio::sync::watch;

pub use hasher::{HashResources, observe};
pub use record_file::RecordFile;

/// The comparisons of one log. They continue when its state is replaced.
#[derive(Default)]
pub struct LogComparison {
    comparator: Mutex<Comparator>,
    /// Stores the comparator's record.
    pub file: RecordFile,
    /// The open state, and whether it must be set aside.
    repair: Mutex<(StateId, bool)>,
    /// The number of threads that hash the rows.
    hashers: watch::Sender<usize>,
}

impl LogComparison {
    /// Continues from the record in the log's directory.
    ///
    /// # Errors
    /// Fails if the record cannot be read, because it may say that the state has diverged.
    pub fn load(settings: &settings::Settings) -> std::io::Result<Arc<LogComparison>> {
        let (file, record) = RecordFile::load(&settings.data_dir, settings.cluster_id().0)?;
        let comparator = Mutex::new(Comparator::new(settings.node, record));
        Ok(Arc::new(LogComparison {
            comparator,
            file,
            ..LogComparison::default()
        }))
    }

    /// Locks the comparator. The applier needs this lock for every slot.
    pub fn comparator(&self) -> MutexGuard<'_, Comparator> {
        lock(&self.comparator)
    }

    /// Makes the driver exit so that `state` is set aside, unless a snapshot has replaced it.
    pub fn request_repair(&self, state: StateId) {
        let (open, is_requested) = &mut *lock(&self.repair);
        *is_requested |= *open == state;
    }

    /// Returns whether the open state is about to be set aside, or is being set aside.
    pub fn is_repair_requested(&self) -> bool {
        lock(&self.repair).1
    }

    /// Waits until this node computes no hash of the log.
    pub async fn wait_for_hash(&self) {
        // The sender is a field of this value, so the wait cannot fail.
        let _ = self.hashers.subscribe().wait_for(|count| *count == 0).await;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic aborts the process.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
