//! Makes a replica diverge.

use std::path::Path;

use paxos::Slot;
use storage::machine::{KeyVersion, StateRow};
use storage::tables::{RocksTables, StateSettings, TableBatch, Tables};

/// Adds a key to the state of the stopped replica in `dir`. Its digest stays the same, and its checksums valid.
pub fn insert_key(dir: &Path, key: &str) {
    let put = Some(KeyVersion {
        create_revision: 1,
        version: 1,
        lease: 0,
        value: b"1",
    });
    let version = StateRow::Version {
        key: key.as_bytes().into(),
        revision: 1,
        put,
    };
    let (table_key, row) = version.row(Slot::ZERO).expect("a version has a row");
    let tables = RocksTables::open(&dir.join("state"), false, StateSettings::default()).expect("the state is closed");
    let mut batch = tables.batch(0);
    batch.put(&table_key, &row);
    tables
        .write(batch)
        .and_then(|()| tables.flush())
        .expect("the state is writable");
}
