//! Keeps garbage collection within the free disk space. It writes the live rows of a file before it deletes the file.

use base::space::CompressedSizeEstimator;
use storage::tables::{CompactionSpace, RocksTables, ScanStep, Tables as _, TablesError};
use tracing::warn;

/// The space of a row in the index and the filter of its file.
const ROW_OVERHEAD_BYTES: u64 = 4;

/// An estimate stops after this many bytes of rows, which are unlikely to fit even when they are compressed.
const MAX_SCAN_BYTES: u64 = 1 << 30;

/// Claims the disk space for the rewrites of one state, and estimates their size if space is lacking.
#[derive(Default)]
pub(super) struct SpaceLimit {
    /// The last size of the input of a full compaction, and the estimated size of its output.
    estimate: Option<(u64, u64)>,
    is_postponed: bool,
    is_in_use: bool,
}

impl SpaceLimit {
    /// Returns whether compactions are using scarce space.
    pub(super) fn is_in_use(&self) -> bool {
        self.is_in_use
    }

    /// Discards the estimate, after rows were removed.
    pub(super) fn invalidate(&mut self) {
        self.estimate = None;
    }

    /// Limits the rewrites of `tables` to the free space. Returns whether there is space to remove more rows.
    pub(super) fn apply(
        &mut self,
        tables: &RocksTables,
        is_collecting: bool,
        is_large: bool,
    ) -> Result<bool, TablesError> {
        let can_flush = tables.claim_flush_space()?;
        // All rows that were added since the estimate count as live.
        self.estimate = self.estimate.map(|(before, output)| {
            let input = tables.compaction_input_bytes();
            (input, output.saturating_add(input.saturating_sub(before)))
        });
        let space = tables.claim_compaction_space(self.estimate.map(|(_, output)| output), is_large)?;
        self.is_in_use = space == CompactionSpace::InUse;
        match space {
            CompactionSpace::Sufficient => *self = SpaceLimit::default(),
            CompactionSpace::InUse => self.is_postponed = false,
            CompactionSpace::Lacking { .. } if can_flush && is_collecting => {}
            CompactionSpace::Lacking { .. } if can_flush && self.estimate.is_none() => {
                // A compaction drops only the rows whose deletions are flushed.
                tables.flush()?;
                self.estimate = Some((tables.compaction_input_bytes(), estimate_output(tables)?));
                // The warning is repeated with the new estimate.
                self.is_postponed = false;
            }
            CompactionSpace::Lacking { needed } => self.report(needed),
        }
        Ok(can_flush)
    }

    fn report(&mut self, needed: u64) {
        if !std::mem::replace(&mut self.is_postponed, true) {
            warn!(
                needed,
                "file compaction postponed for lack of disk space: delete more keys, or add space"
            );
        }
    }
}

/// Estimates the size of the files that a full compaction would write.
fn estimate_output(tables: &RocksTables) -> Result<u64, TablesError> {
    let (mut size, mut overhead) = (CompressedSizeEstimator::default(), 0);
    tables.scan_compaction_output(&mut |key, row| {
        size.add(key);
        size.add(row);
        overhead += ROW_OVERHEAD_BYTES;
        if size.raw() < MAX_SCAN_BYTES {
            ScanStep::Next
        } else {
            ScanStep::Stop
        }
    })?;
    if size.raw() >= MAX_SCAN_BYTES {
        return Ok(u64::MAX);
    }
    // The blocks of a file are smaller than the estimator's samples, and compress less well.
    Ok(size.raw().min(size.compressed() * 2) + overhead)
}
