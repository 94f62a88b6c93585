//! Tables in memory, which can simulate the loss of unflushed data in a crash.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::{SUFFIX_LEN, ScanStep, TableBatch, Tables, TablesError, TablesSnapshot};

/// Tables in an ordered map.
#[derive(Default, Debug)]
pub struct MemoryTables {
    inner: RwLock<MemoryState>,
}

type RowMap = BTreeMap<Box<[u8]>, Box<[u8]>>;

#[derive(Default, Debug)]
struct MemoryState {
    map: RowMap,
    /// The undo log for a simulated crash: for each key that has changed since the last flush, its value at that flush.
    unflushed: BTreeMap<Box<[u8]>, Option<Box<[u8]>>>,
    bytes: u64,
}

impl MemoryTables {
    /// Empty tables.
    #[must_use]
    pub fn new() -> MemoryTables {
        MemoryTables::default()
    }

    /// Simulates a crash: reverts the tables to the last flush.
    pub fn lose_unflushed(&self) {
        let mut inner = self.write_lock();
        for (key, old) in std::mem::take(&mut inner.unflushed) {
            inner.set(key, old);
        }
    }

    fn read_lock(&self) -> RwLockReadGuard<'_, MemoryState> {
        self.inner.read().expect("no thread panics while it holds the lock")
    }

    fn write_lock(&self) -> RwLockWriteGuard<'_, MemoryState> {
        self.inner.write().expect("no thread panics while it holds the lock")
    }
}

impl MemoryState {
    /// Sets or removes a key; returns the old value.
    fn set(&mut self, key: Box<[u8]>, value: Option<Box<[u8]>>) -> Option<Box<[u8]>> {
        let len = key.len() as u64;
        let added = value.as_ref().map_or(0, |value| len + value.len() as u64);
        let old = match value {
            Some(value) => self.map.insert(key, value),
            None => self.map.remove(&key),
        };
        self.bytes += added;
        self.bytes -= old.as_ref().map_or(0, |old| len + old.len() as u64);
        old
    }
}

/// Visits the keys of a map in the range `from..to`, as `visit` directs.
fn walk(map: &RowMap, from: &[u8], to: Option<&[u8]>, visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep) {
    let end = to.map_or(Bound::Unbounded, Bound::Excluded);
    let mut from = from.to_vec();
    loop {
        if to.is_some_and(|to| from.as_slice() >= to) {
            return;
        }
        let mut seek = None;
        for (key, value) in map.range::<[u8], _>((Bound::Included(from.as_slice()), end)) {
            match visit(key, value) {
                ScanStep::Next => {}
                ScanStep::Seek(target) => {
                    assert!(
                        target.as_slice() > &key[..],
                        "a scan goes forward: to {target:?} from {key:?}"
                    );
                    seek = Some(target);
                    break;
                }
                ScanStep::Stop => return,
            }
        }
        match seek {
            Some(target) => from = target,
            None => return,
        }
    }
}

/// A copy of [`MemoryTables`].
#[derive(Clone, Debug)]
pub struct MemorySnapshot {
    map: RowMap,
}

impl From<MemorySnapshot> for MemoryTables {
    /// New tables with this content.
    fn from(frozen: MemorySnapshot) -> MemoryTables {
        let bytes = frozen.map.iter().map(|(key, value)| (key.len() + value.len()) as u64);
        MemoryTables {
            inner: RwLock::new(MemoryState {
                bytes: bytes.sum(),
                map: frozen.map,
                unflushed: BTreeMap::new(),
            }),
        }
    }
}

impl TablesSnapshot for MemorySnapshot {
    fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        walk(&self.map, from, to, visit);
        Ok(())
    }
}

impl Tables for MemoryTables {
    type Batch = MemoryBatch;
    type Frozen<'t> = MemorySnapshot;

    fn batch(&self, _bytes: usize) -> MemoryBatch {
        MemoryBatch::default()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TablesError> {
        Ok(self.read_lock().map.get(key).map(|value| value.to_vec()))
    }

    fn first_in_group(&self, from: &[u8], visit: &mut dyn FnMut(&[u8], &[u8])) -> Result<(), TablesError> {
        let group = &from[..from.len() - SUFFIX_LEN];
        let inner = self.read_lock();
        let first = inner
            .map
            .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
            .next();
        if let Some((key, value)) = first
            && key.len() == from.len()
            && key.starts_with(group)
        {
            visit(key, value);
        }
        Ok(())
    }

    fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        walk(&self.read_lock().map, from, to, visit);
        Ok(())
    }

    fn freeze(&self) -> MemorySnapshot {
        MemorySnapshot {
            map: self.read_lock().map.clone(),
        }
    }

    fn write(&self, batch: MemoryBatch) -> Result<(), TablesError> {
        let mut inner = self.write_lock();
        for (key, value) in batch.changes {
            let old = inner.set(key.clone(), value);
            inner.unflushed.entry(key).or_insert(old);
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), TablesError> {
        self.write_lock().unflushed.clear();
        Ok(())
    }

    fn size(&self) -> u64 {
        self.read_lock().bytes
    }

    fn rows(&self) -> u64 {
        self.read_lock().map.len() as u64
    }
}

/// A key and its new value; `None` removes it.
type RowChange = (Box<[u8]>, Option<Box<[u8]>>);

/// A batch of writes to [`MemoryTables`].
#[derive(Default, Debug)]
pub struct MemoryBatch {
    changes: Vec<RowChange>,
}

impl TableBatch for MemoryBatch {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.changes.push((key.into(), Some(value.into())));
    }

    fn delete(&mut self, key: &[u8]) {
        self.changes.push((key.into(), None));
    }
}
