//! Keeps garbage collection within the free disk space. It writes the live rows of a file before it deletes the file.

use base::space::CompressedSizeEstimator;
use storage::tables::{RocksTables, ScanStep, Tables as _, TablesError};
use tracing::warn;

/// The space of a row in the index and the filter of its file.
const ROW_OVERHEAD_BYTES: u64 = 4;

/// The journal keeps this much of the free space, and an eighth of the rest.
const MARGIN_BYTES: u64 = 1 << 20;

/// An estimate stops after this many bytes of rows, which are unlikely to fit even when they are compressed.
const MAX_SCAN_BYTES: u64 = 4 * RocksTables::AMPLE_SPACE_BYTES;

/// Decides which files of one state may be rewritten.
#[derive(Default)]
pub(super) struct SpaceLimit {
    /// The last size of the input of a full compaction, and the estimated size of its output.
    estimate: Option<(u64, u64)>,
    is_postponed: bool,
}

impl SpaceLimit {
    /// Discards the estimate, after rows were removed.
    pub(super) fn invalidate(&mut self) {
        self.estimate = None;
    }

    /// Limits the rewrites of `tables` to the free space. Returns whether there is space to remove more rows.
    pub(super) fn apply(&mut self, tables: &RocksTables, is_collecting: bool) -> Result<bool, TablesError> {
        let Some(free) = tables.scarce_disk_bytes() else {
            self.invalidate();
            self.report(None);
            return tables.limit_rewrites(u64::MAX, true).map(|()| true);
        };
        let available = free.saturating_sub(MARGIN_BYTES) / 8 * 7;
        let can_flush = tables.in_memory() < available;
        if self.estimate.is_none() && !is_collecting && can_flush && tables.compaction_input_bytes() > available {
            // A compaction drops only the rows whose deletions are flushed, and must not start before the estimate.
            tables.limit_rewrites(available, false)?;
            tables.defer_compactions(false)?;
            tables.flush()?;
            self.estimate = Some((tables.compaction_input_bytes(), estimate_output(tables)?));
            // The warning is repeated with the new estimate.
            self.is_postponed = false;
            return self.apply(tables, is_collecting);
        }
        let input = tables.compaction_input_bytes();
        // All rows that were added since the estimate count as live.
        self.estimate = self
            .estimate
            .map(|(before, output)| (input, output + input.saturating_sub(before)));
        let needed = self.estimate.map_or(input, |(_, output)| output.min(input));
        let remaining = available.checked_sub(needed);
        if !is_collecting || !can_flush {
            self.report(
                remaining
                    .is_none()
                    .then_some((needed / 7 * 8 + MARGIN_BYTES).min(RocksTables::AMPLE_SPACE_BYTES)),
            );
        }
        // The tables count the unflushed rows themselves.
        let for_values = remaining.map_or(available, |bytes| available.min(bytes + tables.in_memory()));
        tables.limit_rewrites(for_values, remaining.is_some())?;
        Ok(can_flush)
    }

    fn report(&mut self, needed: Option<u64>) {
        let was_postponed = std::mem::replace(&mut self.is_postponed, needed.is_some());
        if let Some(needed) = needed.filter(|_| !was_postponed) {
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
        return Ok(size.raw());
    }
    // The blocks of a file are smaller than the estimator's samples, and compress less well.
    Ok(size.raw().min(size.compressed() * 2) + overhead)
}
