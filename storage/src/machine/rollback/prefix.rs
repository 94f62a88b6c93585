//! Plans the rollback of some keys (rules B18 and B19).
//!
//! The keys are changed by ordinary transactions, so watchers see them, and the rest of the store is not affected. The
//! log only records that such a rollback has begun, and at which revision.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::machine::command::{Compare, CompareResult, CompareTarget, DeleteRange, Op, Put, Range, Txn};
use crate::machine::copying::CopiedPut;
use crate::machine::error::KvError;
use crate::machine::mutant::{StorageMutant, mutated};
use crate::machine::reader::{ReadError, Reader};
use crate::machine::reply::KeyValue;
use crate::machine::{keys, leases, tagged};
use crate::tables::{ScanStep, Tables, TablesError};

/// The approximate size of a comparison and an operation, in addition to their keys and the value.
const CHANGE_OVERHEAD_BYTES: usize = 48;

/// A range of keys in the earlier state.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PrefixPage {
    /// The first key of the range; not empty.
    pub from: Bytes,
    /// The exclusive end of the range.
    pub end: Bytes,
    /// All keys that the earlier state has in the range.
    pub keys: BTreeMap<Bytes, CopiedPut>,
    /// The slot of the earlier state in this log, or 0 if it comes from another one.
    pub slot: u64,
    /// The revision at which the rollback has begun.
    pub begun_at: i64,
    /// Whether to delete the keys that the earlier state lacks.
    pub deletes_newer: bool,
}

/// What the rollback of some keys changes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PrefixChanges {
    /// The number of missing keys that are created again.
    pub created: u64,
    /// The number of existing keys that are changed back.
    pub replaced: u64,
    /// The number of newer keys that are deleted.
    pub deleted: u64,
    /// The number of newer keys that stay, because their deletion was not requested.
    pub kept: u64,
    /// The approximate size of the changes.
    pub bytes: u64,
    /// The keys that differ from the earlier state, but must not be changed.
    pub skipped: Vec<(Bytes, SkipReason)>,
    /// The key at which to continue, unless the range is complete.
    pub next: Option<Bytes>,
}

/// Why a key is not rolled back.
#[derive(Copy, Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SkipReason {
    /// The key's earlier lease has ended.
    LeaseEnded,
    /// The key is now attached to another lease.
    OtherLease,
    /// A client has changed the key since the rollback began.
    WrittenMeanwhile,
}

impl PrefixPage {
    /// How many of the store's keys one plan examines at most, and how many a page should have.
    pub const MAX_KEYS: usize = if cfg!(test) { 3 } else { 1000 };

    /// Encodes the page for a request.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::encode(&[], self)
    }

    /// Decodes a page, or returns `None` if the bytes are invalid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<PrefixPage> {
        tagged::decode(&[], bytes)
    }

    fn is_valid(&self) -> bool {
        let is_inside = |key: &Bytes| self.from <= *key && *key < self.end;
        !self.from.is_empty() && self.from < self.end && self.keys.keys().all(is_inside)
    }
}

impl PrefixChanges {
    /// Adds the changes of another range.
    pub fn add(&mut self, other: PrefixChanges) {
        self.created += other.created;
        self.replaced += other.replaced;
        self.deleted += other.deleted;
        self.kept += other.kept;
        self.bytes += other.bytes;
        self.skipped.extend(other.skipped);
    }
}

impl<T: Tables> Reader<T> {
    /// Returns the transaction that rolls back the first keys of `page`, and what it changes. It has at most
    /// `max_bytes`, unless it changes a single key.
    ///
    /// # Errors
    /// Returns [`ReadError::Refused`] if the page is invalid, and [`ReadError::Failed`] if the tables fail.
    pub fn plan_prefix_page(&self, page: &PrefixPage, max_bytes: usize) -> Result<(Txn, PrefixChanges), ReadError> {
        if !page.is_valid() {
            return Err(KvError::Malformed.into());
        }
        let (keys, next) = self.list_page_keys(page)?;
        let (mut txn, mut changes) = (Txn::default(), PrefixChanges::default());
        changes.next = next;

        for key in keys {
            let earlier = page.keys.get(&key);
            if earlier.is_none() && !page.deletes_newer {
                changes.kept += 1;
                continue;
            }
            let present = self.read_key(&key, earlier.is_some())?;
            if earlier.map(|put| (&put.value, put.lease)) == present.as_ref().map(|kv| (&kv.value, kv.lease)) {
                continue;
            }
            if let Some(reason) = self.find_skip_reason(page, &key, present.as_ref())? {
                changes.skipped.push((key, reason));
                continue;
            }

            let bytes = (CHANGE_OVERHEAD_BYTES + 2 * key.len() + earlier.map_or(0, |put| put.value.len())) as u64;
            if !txn.success.is_empty() && changes.bytes + bytes > max_bytes as u64 {
                changes.next = Some(key);
                break;
            }
            changes.bytes += bytes;
            match (earlier, &present) {
                (None, _) => changes.deleted += 1,
                (Some(_), None) => changes.created += 1,
                (Some(_), Some(_)) => changes.replaced += 1,
            }
            add_change(&mut txn, key, earlier, present.map_or(0, |kv| kv.mod_revision));
        }
        Ok((txn, changes))
    }

    /// Returns the first keys that the page or the store has in the page's range, and the key at which to continue.
    fn list_page_keys(&self, page: &PrefixPage) -> Result<(BTreeSet<Bytes>, Option<Bytes>), ReadError> {
        let (found, _) = self.range(&Range {
            key: page.from.clone(),
            range_end: page.end.clone(),
            limit: PrefixPage::MAX_KEYS as i64 + 1,
            keys_only: true,
            ..Range::default()
        })?;
        let next = found.kvs.get(PrefixPage::MAX_KEYS).map(|kv| kv.key.clone());
        let all = found.kvs.iter().map(|kv| &kv.key).chain(page.keys.keys());
        let listed = all.filter(|key| next.as_ref().is_none_or(|next| *key < next));
        Ok((listed.cloned().collect(), next))
    }

    fn read_key(&self, key: &Bytes, needs_value: bool) -> Result<Option<KeyValue>, ReadError> {
        let (mut found, _) = self.range(&Range {
            key: key.clone(),
            keys_only: !needs_value,
            ..Range::default()
        })?;
        Ok(found.kvs.pop())
    }

    fn find_skip_reason(
        &self,
        page: &PrefixPage,
        key: &Bytes,
        present: Option<&KeyValue>,
    ) -> Result<Option<SkipReason>, TablesError> {
        // B19: this also keeps a resumed rollback from undoing what clients did with the keys that it had restored.
        if self.read_last_change(key)? > page.begun_at && !mutated(StorageMutant::LaterWriteRolledBack) {
            return Ok(Some(SkipReason::WrittenMeanwhile));
        }

        // B18: the holder of the other lease may rely on the key as its lock.
        let lease = page.keys.get(key).map_or(0, |put| put.lease);
        let is_held = present.is_some_and(|kv| kv.lease != 0 && kv.lease != lease);
        if is_held && !mutated(StorageMutant::HeldKeyRolledBack) {
            return Ok(Some(SkipReason::OtherLease));
        }
        if lease == 0 {
            return Ok(None);
        }

        // B18: a later lease with the same ID has another holder.
        let row = self.tables().get(&keys::lease(lease))?;
        let born = row
            .and_then(|row| leases::decode(lease, &row))
            .map(|lease| lease.born.0);
        let is_alive = born.is_some_and(|born| born <= page.slot || mutated(StorageMutant::LaterLeaseTaken));
        Ok((!is_alive).then_some(SkipReason::LeaseEnded))
    }

    /// Returns the revision of a key's last change, which may be its deletion, or 0 if the store has no trace of one.
    fn read_last_change(&self, key: &[u8]) -> Result<i64, TablesError> {
        let (end, mut last) = (keys::floor(&[key, &[0]].concat()), 0);
        self.tables().scan(&keys::floor(key), Some(&end), &mut |table_key, _| {
            last = keys::split(table_key).map_or(0, |(_, revision)| revision);
            ScanStep::Stop
        })?;
        Ok(last)
    }
}

/// Makes `txn` put the `earlier` version of a key or delete it, if the key still has the modification revision `seen`.
fn add_change(txn: &mut Txn, key: Bytes, earlier: Option<&CopiedPut>, seen: i64) {
    // B19: a client may write between the plan and its slot.
    if !mutated(StorageMutant::StalePlanApplied) {
        txn.compare.push(Compare {
            result: CompareResult::Equal,
            target: CompareTarget::Mod(seen),
            key: key.clone(),
            range_end: Bytes::new(),
        });
    }
    txn.success.push(match earlier {
        Some(put) => Op::Put(Put {
            key,
            value: put.value.clone(),
            lease: put.lease,
            ..Put::default()
        }),
        None => Op::DeleteRange(DeleteRange {
            key,
            ..DeleteRange::default()
        }),
    });
}

#[cfg(test)]
mod tests;
