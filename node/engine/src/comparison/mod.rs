//! One log's part in the comparison of replicas. [`control::comparison`] decides, and the server exchanges the reports
//! of all logs.

mod hasher;
mod provenance;
mod record_file;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use base::failure::{FatalError, during};
use control::comparison::{Comparator, StateId, TrustError};
use parking_lot::{Mutex, MutexGuard};
use paxos::Slot;
use storage::Store;
use storage::journal::Journal;
use tokio::sync::watch;

pub use hasher::{HashResources, observe};
pub use record_file::RecordFile;

/// The comparisons of one log. They continue when its state is replaced.
#[derive(Default)]
pub struct LogComparison {
    comparator: Mutex<Comparator>,
    /// Stores the comparator's record.
    pub file: RecordFile,
    /// The open state, and if it must be set aside, the slot up to which the journal is trimmed.
    repair: Mutex<(StateId, Option<Slot>)>,
    /// Whether the record must be stored before the journal's next commit.
    is_save_due: AtomicBool,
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
        self.comparator.lock()
    }

    /// Makes the driver exit so that `state` is set aside, unless a snapshot has replaced it.
    pub fn request_repair(&self, state: StateId, trim_slot: Slot) {
        let (open, requested) = &mut *self.repair.lock();
        // An administrator may have trusted the state since the repair was decided.
        if *open == state && self.comparator().standing().is_quarantined() {
            *requested = Some(trim_slot);
        }
    }

    /// Decides all known mismatches for this replica (C17). [`LogComparison::save`] must follow.
    ///
    /// # Errors
    /// Fails if the state is known to be wrong, or is being replaced.
    pub fn trust(&self) -> Result<(), TrustError> {
        match *self.repair.lock() {
            (_, Some(_)) => Err(TrustError::Repairing),
            (_, None) => self.comparator().trust(),
        }
    }

    /// Stores the comparator's record durably. Blocks.
    ///
    /// # Errors
    /// Returns the I/O error.
    pub fn save(&self) -> std::io::Result<()> {
        self.file.save(|| self.comparator().record().clone())
    }

    /// C15: performs the requested repair on the closed state, so that only a snapshot can rebuild it. Blocks.
    ///
    /// # Errors
    /// Fails if the journal or the directory cannot be written.
    pub fn discard_diverged_data(&self, journal: &Journal) -> Result<(), FatalError> {
        let Some(slot) = self.repair.lock().1 else {
            return Ok(());
        };
        // C4: the record of a configuration must be durable before its slot is trimmed.
        journal.wait_until_idle();
        // The journal comes first, because a restart in between would otherwise replay it.
        journal.trim_immediately(slot);
        journal.wait_until_idle();
        if journal.trimmed().map_err(during("cannot read the journal"))? < slot {
            return Err(FatalError("cannot trim the journal of the diverged replica".to_owned()));
        }
        Store::set_diverged_state_aside(self.file.dir()).map_err(during("cannot move the diverged state aside"))
    }

    /// Returns whether the open state is about to be set aside, or is being set aside.
    pub fn is_repair_requested(&self) -> bool {
        self.repair.lock().1.is_some()
    }

    /// Waits until this node computes no hash of the log.
    pub async fn wait_for_hash(&self) {
        // The sender is a field of this value, so the wait cannot fail.
        let _ = self.hashers.subscribe().wait_for(|count| *count == 0).await;
    }
}
