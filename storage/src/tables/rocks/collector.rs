//! Garbage collection of the [value log](crate::values) files that the journal has trimmed but the state still links
//! to.
//!
//! Most files can simply be deleted, because a compaction has dropped all their values. If a file is old, its live
//! values are first moved into rows. RocksDB compresses those rows and collects their garbage, and the number of files
//! stays small. The same happens to the files with the least live data while all files together are half garbage.

use std::fs;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use super::RocksTables;
use super::links::{LinkedFile, LinkedFiles};
use super::references::{ValueReference, back_ref_key, back_ref_target, value_log_error};
use crate::step::{self, reached};
use crate::tables::{CachePolicy, ScanStep, TableBatch as _, Tables as _, TablesError};
use crate::values::mutant::{ValueLogMutant, mutated};
use crate::values::{self, ValueLocation, ValueLogError};

/// The maximum size of the values that one step moves.
const MAX_STEP_BYTES: u64 = 1 << 20;

/// The age of a file at which its values are moved into rows.
const MAX_FILE_AGE: Duration = Duration::from_secs(3600);

impl LinkedFile {
    fn is_due(&self, old: Duration) -> bool {
        let is_old = |changed: SystemTime| changed.elapsed().unwrap_or_default() >= old;
        self.released
            .is_some_and(|(_, changed)| self.live == 0 || is_old(changed))
    }
}

impl LinkedFiles {
    /// Marks the trimmed files with the most garbage, until less than half of the others is garbage. Waiting for that
    /// lets more values become garbage before they are moved.
    fn limit_garbage(&mut self) {
        let excess = |file: &LinkedFile| {
            file.released
                .map_or(0, |(bytes, _)| bytes as i64 - 2 * file.live as i64)
        };
        let mut staying: Vec<_> = self.linked.values_mut().filter(|file| !file.moving).collect();
        staying.sort_by_key(|file| excess(file));
        let mut total: i64 = staying.iter().map(|file| excess(file)).sum();
        while let Some(file) = staying.pop_if(|_| total > 0) {
            total -= excess(file);
            file.moving = true;
        }
    }

    /// Returns the files whose values are being moved, those with the least live data first.
    fn moving(&self) -> Vec<u64> {
        let moving = self.linked.iter().filter(|(_, file)| file.moving);
        let mut moving: Vec<u64> = moving.map(|(number, _)| *number).collect();
        moving.sort_by_key(|number| self.linked[number].live);
        moving
    }
}

impl RocksTables {
    /// Runs one step of garbage collection. Returns whether there was anything to do.
    pub(super) fn collect_files(&self) -> Result<bool, TablesError> {
        let is_draining = self.links.draining.load(Ordering::Relaxed);
        self.mark_due_files(if is_draining { Duration::ZERO } else { MAX_FILE_AGE })?;
        self.remove_retired()?;
        // While a long reader keeps emptied files from being deleted, moving more values would only double their space.
        if !self.links.files().retired.is_empty() {
            self.release_value_space();
            self.links.open.close();
            return Ok(false);
        }
        self.empty_due_files()
    }

    /// Sets whether to save space at the cost of CPU time. While this is on, new values are stored in rows, which are
    /// compressed, and [`collect`](crate::tables::Tables::collect) moves the values of all trimmed files there.
    pub fn drain_value_log(&self, enabled: bool) {
        self.links.draining.store(enabled, Ordering::Relaxed);
    }

    /// Moves the live values out of all files that the journal has trimmed so far, and deletes those files.
    pub(super) fn collect_all_files(&self) -> Result<(), TablesError> {
        self.mark_due_files(Duration::ZERO)?;
        // Ignore files that become due in the meantime, so that the loop terminates.
        let due = self.links.files().moving();
        let is_left = || self.links.files().moving().iter().any(|file| due.contains(file));
        while self.empty_due_files()? && is_left() {}
        Ok(())
    }

    /// Moves some values into rows, and deletes the files that are no longer needed. Returns whether any file was
    /// marked for collection.
    fn empty_due_files(&self) -> Result<bool, TablesError> {
        let emptied = self.empty_files()?;
        let was_due = emptied.is_some();
        if let Some(emptied) = emptied.filter(|emptied| !emptied.is_empty()) {
            reached(step::CrashPoint::Moved);
            // C6: flush before deleting the files, so that no durable row refers to them.
            if !mutated(ValueLogMutant::RemovedUnflushed) {
                self.flush()?;
            }
            let mut files = self.links.files();
            files.retired.push_back((self.links.rotate_pin(), emptied));
        }
        self.remove_retired()?;
        // An idle state needs no open files, and an open file would keep its disk space.
        self.links.open.close();
        Ok(was_due)
    }

    /// Marks for collection the files that have too much garbage, or are at least `old` in age.
    fn mark_due_files(&self, old: Duration) -> Result<(), TablesError> {
        let (journal, mut files) = (self.links.journal.get(), self.links.files());
        for (number, file) in &mut files.linked {
            if file.released.is_none() && journal.is_none_or(|journal| !journal.holds(*number)) {
                let found = fs::metadata(self.dir.join(values::name(*number)));
                let left = found.and_then(|found| Ok((found.len(), found.modified()?)));
                file.released =
                    Some(left.map_err(|error| value_log_error(&self.dir, ValueLogError::from_io(*number, &error)))?);
            }
            file.moving |= file.is_due(old);
        }
        files.limit_garbage();
        self.links.update_totals(&files);
        Ok(())
    }

    /// Moves some values into rows. Returns the files that have no live values left, or `None` if no file is marked for
    /// collection, or the disk has no space for its values.
    fn empty_files(&self) -> Result<Option<Vec<u64>>, TablesError> {
        let _rewriting = self.lock_rewrites();
        let due = self.links.files().moving();
        let (mut emptied, mut is_partly_moved) = (Vec::new(), false);
        let mut budget = MAX_STEP_BYTES;
        for number in due {
            let live = self.links.files().linked[&number].live;
            if !self.claim_value_space(live) {
                break;
            }
            is_partly_moved = !self.move_values(number, &mut budget)?;
            if is_partly_moved {
                break;
            }
            emptied.push(number);
        }
        // A partly moved file keeps its claim, so that two states do not each fill half of the space.
        if !is_partly_moved {
            self.release_value_space();
        }
        let mut files = self.links.files();
        files.linked.retain(|number, _| !emptied.contains(number));
        self.links.update_totals(&files);
        Ok((is_partly_moved || !emptied.is_empty()).then_some(emptied))
    }

    /// Replaces references to a file with whole rows, until `budget` bytes are used up. Returns whether no
    /// references remain.
    fn move_values(&self, file: u64, budget: &mut u64) -> Result<bool, TablesError> {
        let (mut holders, mut ended) = (Vec::new(), true);
        let from = back_ref_key(file, &self.links.files().linked[&file].unmoved_from);
        let to = back_ref_key(file + 1, b"");
        self.walk_current(&from, Some(&to), CachePolicy::Once, &mut |holder, row| {
            if *budget == 0 {
                ended = false;
                return ScanStep::Stop;
            }
            *budget = budget.saturating_sub(ValueLocation::decode(row).map_or(0, |(place, _)| place.length.into()));
            holders.push(holder.to_vec());
            ScanStep::Next
        })?;
        let Some(last) = holders.last() else { return Ok(ended) };
        let mut resolver = self.resolver();
        let (mut rows, mut released) = (self.batch(0), Vec::new());
        for holder in &holders {
            let key = back_ref_target(holder);
            let row = self.read_for_rewrite(key)?;
            if let Some(reference) = row.as_deref().and_then(|row| ValueReference::decode(key, row)) {
                rows.put(key, resolver.resolve(reference)?);
                released.push(reference.place);
            }
            rows.delete(holder);
        }
        self.write_batch(rows)?;
        self.links.release(&released);
        let resume = |linked: &mut LinkedFile| linked.unmoved_from = back_ref_target(last).to_vec();
        self.links.files().linked.entry(file).and_modify(resume);
        Ok(ended)
    }

    /// C6: deletes the emptied files that no reader needs any more. Files are deleted in the order in which they were
    /// emptied, because a reader that may need one file may also need every file that was emptied later.
    fn remove_retired(&self) -> Result<(), TablesError> {
        loop {
            let is_unread = |(readers, _): &mut (Weak<()>, _)| {
                readers.strong_count() == 0 || mutated(ValueLogMutant::RemovedUnderReader)
            };
            // Freeing a file takes a while, so the lock is not held for that.
            let Some((_, unread)) = self.links.files().retired.pop_front_if(is_unread) else {
                return Ok(());
            };
            for file in unread {
                fs::remove_file(self.dir.join(values::name(file))).map_err(|error| TablesError::Engine {
                    place: self.dir.display().to_string(),
                    verb: "written",
                    reason: format!("{}: {error}", values::name(file)),
                })?;
                reached(step::CrashPoint::Unlinked);
            }
        }
    }
}
