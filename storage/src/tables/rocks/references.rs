//! Rows whose values are in the [value log](crate::values).
//!
//! ```text
//! reference  table key of a version → 0xfe | place | crc32c u32 of the value | the bytes before the value
//! back-ref   "i/v" | file u64 | table key → place                    a local row: finds the references to a file
//! ```
//!
//! No other row of a version begins with 0xfe. Readers see the resolved row, so references never reach a snapshot, a
//! backup or a hash.

use std::path::Path;
use std::sync::Arc;

use crate::machine::keys;
use crate::tables::{ScanStep, StoredRow, TablesError};
use crate::values::mutant::{ValueLogMutant, mutated};
use crate::values::{self, ValueLocation, ValueLogError, ValueReader};

const REFERENCE_TAG: u8 = 0xfe;

/// The key prefix of all back-references.
pub(super) const BACK_REFS: &[u8] = b"i/v";
/// The first key after all back-references.
pub(super) const BACK_REFS_END: &[u8] = b"i/w";

/// A row whose value is in a file.
#[derive(Copy, Clone)]
pub(super) struct ValueReference<'r> {
    pub(super) place: ValueLocation,
    checksum: u32,
    head: &'r [u8],
}

impl<'r> ValueReference<'r> {
    /// Creates a reference for the row that consists of `head` and `value`, where `value` is stored at `place`.
    pub(super) fn new(head: &'r [u8], value: &[u8], place: ValueLocation) -> ValueReference<'r> {
        ValueReference {
            place,
            checksum: crc32c::crc32c(value),
            head,
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut row = Vec::with_capacity(24 + self.head.len());
        row.push(REFERENCE_TAG);
        self.place.encode(&mut row);
        row.extend_from_slice(&self.checksum.to_le_bytes());
        row.extend_from_slice(self.head);
        row
    }

    /// Decodes a reference. Returns `None` for an ordinary row.
    pub(super) fn decode(key: &[u8], row: &'r [u8]) -> Option<ValueReference<'r>> {
        let rest = row.strip_prefix(&[REFERENCE_TAG]).filter(|_| keys::is_version(key))?;
        let (place, rest) = ValueLocation::decode(rest)?;
        let (checksum, head) = rest.split_first_chunk()?;
        Some(ValueReference {
            place,
            checksum: u32::from_le_bytes(*checksum),
            head,
        })
    }
}

/// Returns the key of the back-reference for the reference at `key`. With an empty `key`, returns the prefix of the
/// file's back-references.
pub(super) fn back_ref_key(file: u64, key: &[u8]) -> Vec<u8> {
    [BACK_REFS, &file.to_be_bytes(), key].concat()
}

/// Returns the table key that a back-reference points to.
pub(super) fn back_ref_target(back_ref_key: &[u8]) -> &[u8] {
    back_ref_key
        .get(BACK_REFS.len() + size_of::<u64>()..)
        .unwrap_or_default()
}

/// Converts the error for a value log file in the state's directory `dir`.
pub(super) fn value_log_error(dir: &Path, fault: ValueLogError) -> TablesError {
    match fault {
        ValueLogError::Damaged(what) => TablesError::Damaged {
            what: format!("{}: {what}", dir.display()),
        },
        ValueLogError::Unreadable(reason) => TablesError::Engine {
            place: dir.display().to_string(),
            verb: "read",
            reason,
        },
    }
}

/// A guard that keeps value log files from being deleted (C6). It covers every file that the tables refer to when the
/// guard is taken or at any later time.
pub(super) type FilePin = Arc<()>;

/// Reads the values of references.
pub(super) struct ValueResolver<'t> {
    dir: &'t Path,
    files: ValueReader<'t>,
    _pin: FilePin,
}

impl<'t> ValueResolver<'t> {
    /// Creates a resolver for rows that are read after `pin` was taken.
    pub(super) fn new(dir: &'t Path, pin: FilePin) -> ValueResolver<'t> {
        ValueResolver {
            dir,
            files: ValueReader::new(dir),
            _pin: pin,
        }
    }

    /// Passes a stored row to `visit`, and resolves its reference only if `visit` requests the whole row.
    pub(super) fn visit_row<R>(
        &mut self,
        key: &[u8],
        mut row: &[u8],
        visit: impl FnOnce(&mut dyn StoredRow) -> R,
    ) -> R {
        match ValueReference::decode(key, row) {
            Some(reference) => visit(&mut LazyRow {
                reference,
                resolver: self,
            }),
            None => visit(&mut row),
        }
    }

    /// Passes the rows that `walk` finds to `visit`, with their references resolved.
    pub(super) fn scan(
        mut self,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
        walk: impl FnOnce(&mut dyn FnMut(&[u8], &[u8]) -> ScanStep) -> Result<(), TablesError>,
    ) -> Result<(), TablesError> {
        let mut unread = Ok(());
        walk(&mut |key, row| {
            let whole = ValueReference::decode(key, row).map_or(Ok(row), |reference| self.resolve(reference));
            whole.map(|row| visit(key, row)).unwrap_or_else(|error| {
                unread = Err(error);
                ScanStep::Stop
            })
        })?;
        unread
    }

    /// Reads the value of a reference, and returns the whole row.
    pub(super) fn resolve(&mut self, reference: ValueReference<'_>) -> Result<&[u8], TablesError> {
        let ValueReference { place, checksum, head } = reference;
        let row = self
            .files
            .read(head, place)
            .map_err(|fault| value_log_error(self.dir, fault))?;
        // C7: a value is verified on every read.
        if crc32c::crc32c(&row[head.len()..]) != checksum && !mutated(ValueLogMutant::ValueUnchecked) {
            let (offset, name) = (place.offset, values::name(place.file));
            let what = format!("the value at byte {offset} of {name} has a wrong checksum");
            return Err(value_log_error(self.dir, ValueLogError::Damaged(what)));
        }
        Ok(row)
    }
}

struct LazyRow<'r, 't> {
    reference: ValueReference<'r>,
    resolver: &'r mut ValueResolver<'t>,
}

impl StoredRow for LazyRow<'_, '_> {
    fn head(&self) -> &[u8] {
        self.reference.head
    }

    fn is_apart(&self) -> bool {
        true
    }

    fn whole(&mut self) -> Result<&[u8], TablesError> {
        self.resolver.resolve(self.reference)
    }
}
