//! Reads and writes a journal without its core, for a recovery from a lost quorum.

use std::ops::ControlFlow;

use paxos::effect::Write;
use paxos::{JournalEntry, Record, RecoveredState, Slot, WriteId};

use super::{AppendError, Journal, OpenError, entry};

impl Journal {
    /// Returns everything that [`Journal::recover`] does, except the entries. It changes nothing, so a core may run.
    ///
    /// # Errors
    /// Returns an [`OpenError`] if the journal cannot be read.
    pub fn read_marks(&self, applied: Slot) -> Result<RecoveredState, OpenError> {
        let metadata = self.engine.metadata().map_err(|error| self.engine_error(&error))?;
        Ok(RecoveredState {
            promised: metadata.promised,
            chosen: metadata.chosen.max(applied),
            recorded: metadata.chosen,
            applied,
            trimmed: metadata.trimmed,
            configurations: metadata.configurations,
            heard: metadata.peer_watermarks,
            ..RecoveredState::default()
        })
    }

    /// Passes each entry after `slot` to `visit`, in order.
    ///
    /// # Errors
    /// Returns an [`OpenError`] if an entry cannot be read.
    pub fn visit_after(&self, slot: Slot, mut visit: impl FnMut(Slot, &JournalEntry)) -> Result<(), OpenError> {
        let mut result = Ok(());
        let scanned = self.engine.scan(slot.next(), Slot(u64::MAX), &mut |slot, bytes| {
            match entry::decode(slot, bytes) {
                Ok(entry) => visit(slot, &entry),
                Err(reason) => {
                    result = Err(self.damaged(format!("slot {slot} cannot be read: {reason}")));
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        });
        scanned.map_err(|error| self.engine_error(&error))?;
        result
    }

    /// Trims the journal to the slot `trim`, writes `records` atomically, and waits until both are durable. No core may
    /// use the journal meanwhile.
    ///
    /// # Errors
    /// Returns an [`AppendError`] if the journal has failed.
    pub fn append_and_wait(&self, trim: Option<Slot>, records: Vec<Record>) -> Result<(), AppendError> {
        if let Some(slot) = trim {
            self.queue.trim_immediately(slot);
        }
        self.wait_until_idle();

        self.append(vec![Write {
            id: WriteId(1),
            records,
            then: Vec::new(),
        }])?;
        self.wait_until_idle();

        // A failed write has closed the queue.
        self.append(Vec::new())
    }
}
