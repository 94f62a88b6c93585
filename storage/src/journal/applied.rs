//! The applied mark: the last slot whose effects a client of this node may have seen.
//!
//! The journal records that a slot is chosen only with its next write, and the state is flushed rarely. After the
//! process is killed, neither the journal nor the state shows that the last slots were applied, although the journal
//! has their chosen values (C2). The file `APPLIED` stores the last applied slot, so that the node can apply those
//! slots again without a quorum.
//!
//! The mark is written before the slots are applied, and is never synced. It is exact after a kill, and a lower bound
//! after a power failure. It is valid only together with the journal of the process that wrote it. A missing or damaged
//! mark is ignored.
//!
//! ```text
//! process u64 | slot u64 | crc32c u32 of both, little-endian
//! ```

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;

use paxos::{RecoveredState, Slot};

use super::{Journal, OpenError};
use crate::files::optional;

/// The file's name in the journal's directory.
const FILE_NAME: &str = "APPLIED";

/// The open file, written only by the thread that applies entries.
pub struct AppliedMark {
    file: File,
    process: u64,
    slot: Slot,
}

impl AppliedMark {
    /// Records that every slot up to `slot` is chosen, and durable in the journal.
    ///
    /// # Errors
    /// Returns the I/O error. The stored mark is still a valid lower bound.
    pub fn raise(&mut self, slot: Slot) -> io::Result<()> {
        // Replaying earlier slots must not lower the mark.
        self.slot = self.slot.max(slot);
        self.file.write_all_at(&encode(self.process, self.slot), 0)
    }
}

impl Journal {
    /// Extends the chosen prefix of `recovered` over the slots that the previous process applied. Must be called before
    /// [`Journal::begin_process`].
    ///
    /// # Errors
    /// Returns an [`OpenError`] if the journal cannot be read.
    pub fn restore_applied_mark(&self, recovered: &mut RecoveredState) -> Result<(), OpenError> {
        let metadata = self.engine.metadata().map_err(|error| self.engine_error(&error))?;
        let mark = optional(fs::read(self.dir.join(FILE_NAME))).map_err(|error| OpenError::Engine {
            dir: self.dir.clone(),
            reason: format!("{FILE_NAME}: {error}"),
        })?;

        // The mark is never synced, so after a power failure it may be that of an earlier process. It counts only if
        // the journal has every entry up to it, because those slots are applied again from the journal.
        if let Some((process, slot)) = mark.as_deref().and_then(decode)
            && process == metadata.process
            && slot <= last_without_gap(recovered)
        {
            recovered.chosen = recovered.chosen.max(slot);
        }
        Ok(())
    }

    /// Opens the mark for the given process number. The mark is initialised to `chosen`, which is the end of the chosen
    /// prefix when that process starts.
    ///
    /// # Errors
    /// Returns the I/O error.
    pub fn applied_mark(&self, process: u64, chosen: Slot) -> io::Result<AppliedMark> {
        let mut options = File::options();
        let file = options.write(true).create(true).truncate(false);
        let file = file.open(self.dir.join(FILE_NAME))?;

        let slot = Slot::ZERO;
        let mut mark = AppliedMark { file, process, slot };
        mark.raise(chosen)?;
        Ok(mark)
    }
}

/// Returns the last slot of the contiguous entries that follow the chosen prefix. No earlier process can have applied a
/// later slot (C2).
#[must_use]
pub fn last_without_gap(recovered: &RecoveredState) -> Slot {
    let slots = recovered.log.iter().map(|(slot, _)| *slot);
    slots.fold(
        recovered.chosen,
        |last, slot| if slot == last.next() { slot } else { last },
    )
}

fn encode(process: u64, slot: Slot) -> [u8; 20] {
    let mut mark = [0; 20];
    mark[..8].copy_from_slice(&process.to_le_bytes());
    mark[8..16].copy_from_slice(&slot.0.to_le_bytes());

    let checksum = crc32c::crc32c(&mark[..16]);
    mark[16..].copy_from_slice(&checksum.to_le_bytes());
    mark
}

fn decode(mark: &[u8]) -> Option<(u64, Slot)> {
    let (process, rest) = mark.split_first_chunk()?;
    let process = u64::from_le_bytes(*process);
    let slot = Slot(u64::from_le_bytes(*rest.first_chunk()?));

    // Encoding the values again verifies both the checksum and the length.
    (mark == encode(process, slot)).then_some((process, slot))
}
