//! Checks tables by decoding their rows, all at once for a stopped node, or in steps for a running one.

use super::alarms;
use super::auth;
use super::copying;
use super::keys;
use super::keyspaces;
use super::leases;
use super::progress::ApplyProgress;
use super::reader::Reader;
use super::record::VersionRecord;
use super::rollback::{self, UnfinishedSwitch};
use super::sessions::{self, is_session};
use crate::tables::{ScanStep, Tables, TablesError, TablesSnapshot};

/// The result of inspecting a state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StateReport {
    /// The progress of the state machine.
    pub progress: Option<ApplyProgress>,
    /// The number of key versions.
    pub versions: u64,
    /// The number of other rows, which contain the state machine's metadata.
    pub own_rows: u64,
    /// The total size of all rows, in bytes.
    pub bytes: u64,
    /// A description of each error found.
    pub faults: Vec<String>,
    /// Whether a newer build wrote the state, so that it cannot be checked.
    pub newer: bool,
}

/// The maximum number of invalid rows to list. Further ones are only counted.
const MAX_LISTED_ERRORS: u64 = 10;

impl StateReport {
    /// Inspects all rows of `tables`, and calls `read` with the size of each.
    pub(crate) fn inspect(tables: &impl Tables, read: &mut dyn FnMut(u64)) -> StateReport {
        let mut findings = StateReport::default();
        let failed = |error: TablesError| match error {
            TablesError::Damaged { what } => what,
            error => error.to_string(),
        };
        let revision = match ApplyProgress::load(tables) {
            Ok(progress) => {
                findings.progress = Some(progress);
                newest(&tables.freeze(), progress).unwrap_or_else(|error| {
                    findings.faults.push(failed(error));
                    i64::MAX
                })
            }
            Err(error) => {
                findings.newer = matches!(error, TablesError::Newer { .. });
                findings.faults.push(failed(error));
                i64::MAX
            }
        };
        let mut bad = 0;
        let mut faults = Vec::new();
        let mut key = Vec::new();
        let scanned = tables.scan(b"", None, &mut |table_key, value| {
            let bytes = (table_key.len() + value.len()) as u64;
            read(bytes);
            findings.bytes += bytes;
            match row(table_key, value, revision, &mut key) {
                Ok(true) => findings.versions += 1,
                Ok(false) => findings.own_rows += 1,
                Err(what) => {
                    bad += 1;
                    if bad <= MAX_LISTED_ERRORS {
                        faults.push(format!("the row \"{}\" {what}", table_key.escape_ascii()));
                    }
                }
            }
            ScanStep::Next
        });
        findings.faults.append(&mut faults);
        if bad > MAX_LISTED_ERRORS {
            findings
                .faults
                .push(format!("{} more rows are damaged", bad - MAX_LISTED_ERRORS));
        }
        if let Err(error) = scanned {
            findings.faults.push(failed(error));
        }
        findings
    }
}

/// The result of one scrub step.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ScrubResult {
    /// The table key at which the next step starts, or `None` if all rows were read.
    pub next: Option<Vec<u8>>,
    /// The number of bytes read.
    pub bytes: u64,
    /// A description of the first invalid row.
    pub fault: Option<String>,
}

impl<T: Tables> Reader<T> {
    /// Reads and checks about `max_bytes` of rows, starting at the table key `from` and bypassing all caches. This
    /// finds damage before the data is needed.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if rows cannot be read, or are damaged.
    pub fn scrub(&self, from: &[u8], max_bytes: u64) -> Result<ScrubResult, TablesError> {
        let mut result = ScrubResult::default();
        let mut key = Vec::new();
        let frozen = self.tables().freeze();
        let newest = newest(&frozen, ApplyProgress::from_snapshot(&frozen)?)?;
        frozen.scan(from, None, &mut |table_key, value| {
            if result.bytes >= max_bytes {
                result.next = Some(table_key.to_vec());
                return ScanStep::Stop;
            }
            result.bytes += (table_key.len() + value.len()) as u64;
            if let Err(what) = row(table_key, value, newest, &mut key) {
                let what = format!("the row \"{}\" {what}", table_key.escape_ascii());
                result.fault.get_or_insert(what);
            }
            ScanStep::Next
        })?;
        Ok(result)
    }
}

/// Returns the highest revision that a version may have. Imported versions are ahead of the store's revision until the
/// import is complete, and so are those of a rollback. The caller's scan reports rows that cannot be decoded.
fn newest(tables: &impl TablesSnapshot, progress: ApplyProgress) -> Result<i64, TablesError> {
    let mut imported = 0;
    tables.scan(keys::COPY, Some(&[keys::COPY, &[0]].concat()), &mut |_, row| {
        imported = copying::decode(row).map_or(0, |copied| copied.newest());
        ScanStep::Stop
    })?;
    let switched = match UnfinishedSwitch::find(tables, progress.revision.0) {
        Err(TablesError::Damaged { .. }) => None,
        found => found?.revision,
    };
    Ok(imported.max(switched.unwrap_or(progress.revision.0)))
}

/// Checks a row, and returns whether it is a version of a key.
fn row(table_key: &[u8], value: &[u8], newest: i64, key: &mut Vec<u8>) -> Result<bool, String> {
    if is_session(table_key) && !sessions::is_valid_row(value) {
        return Err("does not hold a session".to_owned());
    }
    if !leases::is_valid_row(table_key, value) {
        return Err("does not hold valid lease data".to_owned());
    }
    if !auth::is_valid_row(table_key, value) {
        return Err("does not hold a user or role".to_owned());
    }
    if !alarms::is_valid_row(table_key, value) {
        return Err("does not hold alarms".to_owned());
    }
    if !keyspaces::is_valid_row(table_key, value) {
        return Err("does not hold keyspaces".to_owned());
    }
    if table_key == keys::PERMITS && super::maintenance::decode(value).is_none() {
        return Err("does not hold maintenance permits".to_owned());
    }
    if table_key == keys::GOAL && super::goal::decode(value).is_none() {
        return Err("does not hold a survival goal".to_owned());
    }
    if table_key == keys::ACCESS && super::AccessRecords::from_row(table_key, value).is_none() {
        return Err("does not hold admin tokens and revocations".to_owned());
    }
    if super::KeyspacePolicy::from_row(table_key, value).is_err() {
        return Err("does not hold the policy of a keyspace".to_owned());
    }
    if table_key == keys::COPY && copying::decode(value).is_err() {
        return Err("does not hold the progress of a copy".to_owned());
    }
    if !rollback::is_valid_row(table_key, value) {
        return Err("does not hold a part of a rollback".to_owned());
    }
    if !keys::is_version(table_key) {
        return Ok(false);
    }
    let revision = keys::parse(table_key, key).ok_or("is not the key of a version")?;
    let record = VersionRecord::decode(value).ok_or("does not hold a version")?;
    if revision < 1 || revision > newest {
        return Err(format!("has revision {revision}, but the newest is {newest}"));
    }
    match record {
        VersionRecord::Put {
            create_revision,
            version,
            ..
        } if version < 1 || create_revision < 1 || create_revision > revision => Err(format!(
            "is version {version}, created in revision {create_revision}, put in revision {revision}: that is impossible"
        )),
        _ => Ok(true),
    }
}

#[cfg(test)]
mod tests {
    use paxos::Slot;

    use super::super::reply::Revision;
    use super::*;
    use crate::tables::{MemoryTables, TableBatch};

    #[test]
    fn scrub_steps_cover_all_rows_once() {
        let tables = MemoryTables::new();
        let mut batch = tables.batch(0);
        let progress = ApplyProgress {
            revision: Revision(100),
            ..ApplyProgress::START
        };
        batch.put(keys::META, &progress.encode());
        for revision in 1..=102 {
            let (mut table_key, mut value) = (Vec::new(), Vec::new());
            keys::version_key(&mut table_key, b"key", revision);
            VersionRecord::Deleted.encode(&mut value);
            batch.put(&table_key, &value);
        }
        tables.write(batch).expect("memory");
        let all = StateReport::inspect(&tables, &mut |_| {});
        let machine = super::super::StateMachine::open(tables, 0).expect("valid tables");
        let (mut from, mut bytes, mut faults, mut steps) = (Vec::new(), 0, Vec::new(), 0);
        loop {
            let result = machine.reader().scrub(&from, 100).expect("memory");
            bytes += result.bytes;
            faults.extend(result.fault);
            steps += 1;
            match result.next {
                Some(next) => from = next,
                None => break,
            }
        }
        assert_eq!(bytes, all.bytes);
        assert!(steps > 10, "{steps}");
        assert!(
            faults[0].contains("has revision 102, but the newest is 100"),
            "{faults:?}"
        );
    }

    #[test]
    fn every_invalid_row_is_reported() {
        let tables = MemoryTables::new();
        let mut batch = tables.batch(0);
        let progress = ApplyProgress {
            applied: Slot(9),
            revision: Revision(5),
            ..ApplyProgress::START
        };
        batch.put(keys::META, &progress.encode());
        let mut put = |key: &str, revision: i64, create_revision: i64, version: i64| {
            let (mut table_key, mut value) = (Vec::new(), Vec::new());
            keys::version_key(&mut table_key, key.as_bytes(), revision);
            VersionRecord::Put {
                create_revision,
                version,
                lease: 0,
                value: b"v",
            }
            .encode(&mut value);
            batch.put(&table_key, &value);
        };
        put("good", 4, 2, 3);
        put("from the future", 6, 2, 3);
        put("unborn", 3, 4, 1);
        put("no version", 3, 3, 0);
        batch.put(b"kshort", b"");
        batch.put(b"i", b"an owner");
        tables.write(batch).expect("memory");
        let mut heard = 0;
        let findings = StateReport::inspect(&tables, &mut |bytes| heard += bytes);
        assert_eq!((findings.versions, findings.own_rows, findings.bytes), (1, 2, heard));
        assert_eq!(findings.progress, Some(progress));
        for part in ["from the future", "unborn", "no version", "kshort"] {
            assert!(
                findings.faults.iter().any(|fault| fault.contains(part)),
                "{part}: {:?}",
                findings.faults
            );
        }
        assert_eq!(findings.faults.len(), 4);
    }
}
