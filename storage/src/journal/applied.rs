//! The applied mark: the last slot whose effects a client of this node may have seen.
//!
//! The journal hears that a slot is chosen only with its next write, and the state is flushed seldom. So after a kill neither knows of
//! the last slots that were applied, although the journal has their chosen values (C2). The file `APPLIED` names the last of them, so
//! that the node applies them again without a quorum.
//!
//! It is written before the slots are applied, and never synced: after a kill it is exact, after a power failure it is a lower bound.
//! It counts only beside the journal of the process that wrote it. A mark that is missing or damaged says nothing, and is no fault.
//!
//! ```text
//! process u64 | slot u64 | crc32c u32 of both, little-endian
//! ```

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;

use paxos::{Recovered, Slot};

use super::{Journal, OpenError};

/// The file's name in the journal's folder.
const FILE: &str = "APPLIED";

/// The open file, written only by the thread that applies entries.
pub struct AppliedMark {
    file: File,
    process: u64,
    slot: Slot,
}

impl AppliedMark {
    /// Records that every slot up to here is chosen, and durable in the journal.
    ///
    /// # Errors
    /// The system's error; the mark is a lower bound then.
    pub fn raise(&mut self, slot: Slot) -> io::Result<()> {
        // Slots that are applied again do not lower it.
        self.slot = self.slot.max(slot);
        self.file.write_all_at(&encode(self.process, self.slot), 0)
    }
}

impl Journal {
    /// Extends the chosen prefix of `recovered` over the slots that the last process has applied. Must come before
    /// [`Journal::begin_process`].
    ///
    /// # Errors
    /// [`OpenError`] if the journal cannot be read.
    pub fn recall_applied(&self, recovered: &mut Recovered) -> Result<(), OpenError> {
        let last = self.engine.marks().map_err(|reason| self.unreadable(reason))?.process;
        let mark = fs::read(self.place.join(FILE)).ok();
        if let Some((process, slot)) = mark.as_deref().and_then(decode)
            && process == last
            && slot <= last_without_gap(recovered)
        {
            recovered.chosen = recovered.chosen.max(slot);
        }
        Ok(())
    }

    /// Opens the mark for the process with this number, at the chosen prefix with which that begins.
    ///
    /// # Errors
    /// The system's error.
    pub fn applied_mark(&self, process: u64, chosen: Slot) -> io::Result<AppliedMark> {
        let mut options = File::options();
        let file = options.write(true).create(true).truncate(false);
        let file = file.open(self.place.join(FILE))?;
        let slot = Slot::ZERO;
        let mut mark = AppliedMark { file, process, slot };
        mark.raise(chosen)?;
        Ok(mark)
    }
}

/// The journal has an entry in every slot from the chosen prefix up to this one. So no earlier process has applied a later slot (C2).
#[must_use]
pub fn last_without_gap(recovered: &Recovered) -> Slot {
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
    let (process, slot) = (u64::from_le_bytes(*process), u64::from_le_bytes(*rest.first_chunk()?));
    (mark == encode(process, Slot(slot))).then_some((process, Slot(slot)))
}
