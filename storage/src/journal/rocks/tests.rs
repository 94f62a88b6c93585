//! Tests of the journal's RocksDB engine.

use paxos::{Batch, Command, CommandId, Value};
use quorum::{Incarnation, NodeId};

use super::*;

#[test]
fn log_files_and_engine_agree_on_the_last_sequence_number() {
    let dir = tempfile::tempdir().expect("a directory");
    let identity = Identity {
        cluster: "test".to_owned(),
        cluster_id: paxos::ClusterId(1),
        node: NodeId(1),
        incarnation: Incarnation(1),
    };
    RocksEngine::create(dir.path(), &identity, Slot::ZERO).expect("an empty directory");
    // With the default settings there is only one log file, so no file is removed while the test reads it.
    let settings = JournalSettings::default();
    let engine = RocksEngine::open(dir.path(), &identity, settings, None).expect("a fresh journal");
    let mut batches = 0;
    // The lengths vary so that records end at many offsets of a block or cross into the next, and some batch
    // headers span a block boundary.
    for slot in 1..3000 {
        let command = Command {
            id: CommandId {
                origin: NodeId(1),
                boot: 1,
                sequence: slot as u64,
            },
            payload: vec![7; (slot * 37) % 5000].into(),
        };
        let logged = JournalEntry::Learned(Value::Commands(Batch::pack([&command])));
        let entries = (0..1 + slot % 3).map(|entry| (Slot((slot * 4 + entry) as u64), logged.clone()));
        let changes = WriteSet {
            entries: entries.collect(),
            chosen: Some(Slot(slot as u64)),
            trimmed: (slot % 7 == 0).then_some(Slot(slot as u64)),
            ..WriteSet::default()
        };
        engine.commit(&changes).expect("a healthy disk");
        batches += 1;
        if slot % 50 == 0 {
            let tail = tail::check(dir.path()).expect("intact log files");
            assert_eq!(tail.last, engine.db.latest_sequence_number(), "slot {slot}");
            assert!(tail.files > 0 && tail.torn == 0 && tail.batches <= batches);
            let synced::SyncedMarkFile::Mark { number, .. } =
                synced::read(&dir.path().join(synced::FILE)).expect("the mark")
            else {
                panic!("the mark is intact")
            };
            assert_eq!(number, tail.last, "slot {slot}");
        }
    }
}
