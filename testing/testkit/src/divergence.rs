//! Makes a replica diverge.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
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

/// Changes each value that begins with `prefix` in the first MiB of the files under `path`, as a memory error before
/// the checksum would. Returns whether it has found one.
pub fn corrupt_value(path: &Path, prefix: &[u8]) -> bool {
    /// Adding this to the data leaves its CRC-32C unchanged.
    const CRC_POLYNOMIAL: [u8; 5] = [0xf1, 0x76, 0xec, 0x05, 0x01];
    if path.is_dir() {
        let paths = path
            .read_dir()
            .expect("a directory")
            .map(|entry| entry.expect("an entry").path());
        // Table files have another kind of checksum.
        let paths = paths.filter(|path| path.extension().is_none_or(|extension| extension != "sst"));
        return paths.fold(false, |found, path| found | corrupt_value(&path, prefix));
    }
    let file = File::options()
        .read(true)
        .write(true)
        .open(path)
        .expect("a writable file");
    let mut bytes = Vec::new();
    (&file).take(1 << 20).read_to_end(&mut bytes).expect("a readable file");
    let changed = Vec::from_iter(prefix.iter().zip(CRC_POLYNOMIAL).map(|(byte, mask)| byte ^ mask));
    let offsets = Vec::from_iter((0..bytes.len()).filter(|offset| bytes[*offset..].starts_with(prefix)));
    for offset in &offsets {
        file.write_all_at(&changed, *offset as u64).expect("a writable file");
    }
    !offsets.is_empty()
}
