//! The journal's guarantees (A3 to A7), on a real disk.

use crate::common::directory::copy;
use crate::common::*;
use paxos::{Configurations, JournalEntry, Record, RecoveredState, Slot, Value};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role, SystemSpec};
use storage::journal::{AppendError, Identity, Journal, JournalError, JournalSettings, LoadError, OpenError};

#[test]
fn written_entries_are_recovered() {
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    assert_eq!(journal.recover(Slot(0)), Ok(RecoveredState::default()));
    let learned = Record::Learned {
        slot: Slot(3),
        value: value(3, 10),
    };
    let writes = vec![
        write(1, vec![Record::Promised(ballot(4))]),
        write(2, vec![voted(1, 4), voted(2, 4), voted(5, 4)]),
        write(3, vec![learned, Record::Chosen(Slot(3))]),
        write(4, vec![voted(2, 6)]),
    ];
    journal.append(writes).expect("an empty queue");
    let released = await_write(&events, 4);
    assert_eq!(
        released,
        (1..=4).map(accepted).collect::<Vec<_>>(),
        "messages leave in the order of their writes"
    );
    let vote = |slot, round| (Slot(slot), JournalEntry::Voted(ballot(round), value(slot, 100)));
    let recovered = journal.recover(Slot(1)).expect("an intact journal");
    let (least, most) = (value(1, 100).size() as u64, value(1, 100).size() as u64 + 100);
    assert!(
        (least..most).contains(&recovered.log_bytes),
        "the applied slot 1 is there still"
    );
    let expected = RecoveredState {
        // A2: the vote of round 6 is a promise as well.
        promised: ballot(6),
        chosen: Slot(3),
        recorded: Slot(3),
        applied: Slot(1),
        trimmed: Slot(0),
        log_bytes: recovered.log_bytes,
        log: vec![vote(2, 6), (Slot(3), JournalEntry::Learned(value(3, 10))), vote(5, 4)],
        configurations: None,
        heard: Vec::new(),
    };
    assert_eq!(recovered, expected);
    drop(journal);
    let (journal, _events) = open(dir.path()).expect("an intact journal");
    assert_eq!(journal.recover(Slot(1)), Ok(expected));
}

/// R2: the configurations stay in the journal after their slots are trimmed and the state is lost.
#[test]
fn the_last_configurations_are_recovered_when_their_slots_are_trimmed() {
    let member = |node| Member {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
        region: "r".to_owned(),
        zone: "z".to_owned(),
        address: format!("h:{node}"),
        client_url: String::new(),
        role: Role::Voter,
    };
    let configuration = |epoch, nodes| {
        let proposal = Proposal {
            epoch: Epoch(epoch),
            alpha: 4,
            system: SystemSpec::Majority,
            members: (1..=nodes).map(member).collect(),
        };
        Configuration::new(proposal).expect("safe")
    };
    let entries = |first| vec![(Slot(1), configuration(1, 3)), (Slot(first), configuration(2, 4))];
    let known = |first| Configurations::from_entries(entries(first)).expect("they follow each other");
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    let votes = (1..=9).map(|slot| voted(slot, 1)).chain([Record::Chosen(Slot(9))]);
    let writes = vec![
        write(1, vec![Record::Configurations(known(6))]),
        write(2, vec![Record::Configurations(known(7))]),
        write(3, votes.collect()),
    ];
    journal.append(writes).expect("an empty queue");
    await_write(&events, 3);
    drop(journal);
    let (journal, _events) = open(dir.path()).expect("an intact journal");
    let recovered = journal
        .recover_with_snapshot(Slot(9), Slot(9))
        .expect("an intact journal");
    assert_eq!((recovered.trimmed, recovered.configurations), (Slot(9), Some(known(7))));
}

#[test]
fn a_write_without_records_waits_for_those_before_it_and_costs_no_sync() {
    let dir = tempfile::tempdir().expect("a directory");
    Journal::create(dir.path(), &identity()).expect("an empty directory");
    let registry = prometheus::Registry::new();
    let (hooks, events) = hooks();
    let journal =
        Journal::start(dir.path(), &identity(), JournalSettings::default(), hooks, &registry).expect("a fresh journal");
    journal
        .append(vec![write(1, vec![voted(1, 1)])])
        .expect("an empty queue");
    await_write(&events, 1);
    // Compare only the log file, because the journal may change other files after it has reported a write.
    let log = || std::fs::read(log_file(dir.path())).expect("the log file");
    let before = log();
    for id in 2..10 {
        journal.append(vec![write(id, vec![])]).expect("a short queue");
        assert_eq!(await_write(&events, id), vec![accepted(id)]);
    }
    assert_eq!(log(), before);
    let families = registry.gather();
    let syncs = families
        .iter()
        .find(|family| family.name() == "synod_journal_sync_seconds")
        .expect("registered");
    assert_eq!(syncs.get_metric()[0].get_histogram().get_sample_count(), 1);
}

#[test]
fn a_full_queue_gives_the_writes_back() {
    let dir = tempfile::tempdir().expect("a directory");
    Journal::create(dir.path(), &identity()).expect("an empty directory");
    let settings = JournalSettings {
        max_queued_writes: 2,
        sync_delay: std::time::Duration::from_millis(20),
        ..JournalSettings::default()
    };
    let (journal, events) = open_with(dir.path(), settings).expect("a fresh journal");
    let mut id = 0;
    let refused = loop {
        id += 1;
        match journal.append(vec![write(id, vec![voted(id, 1)])]) {
            Ok(()) => assert!(id < 1_000_000, "the queue has no bound"),
            Err(error) => break error,
        }
    };
    let AppendError::Full {
        writes,
        queued_writes: 2,
        queued_bytes,
    } = refused
    else {
        panic!("{refused}")
    };
    assert_eq!(writes, vec![write(id, vec![voted(id, 1)])]);
    assert!(queued_bytes > 200);
    await_write(&events, id - 1);
    assert_eq!(journal.queued_bytes(), 0);
    journal.append(writes).expect("an empty queue");
    await_write(&events, id);
}

#[test]
fn dropping_completes_queued_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    for id in 1..=100 {
        journal
            .append(vec![write(id, vec![voted(id, 1)])])
            .expect("a short queue");
    }
    drop(journal);
    assert_eq!(await_write(&events, 100).len(), 100);
    assert!(events.recv().is_err(), "nothing is reported afterwards");
    let (journal, _events) = open(dir.path()).expect("an intact journal");
    assert_eq!(journal.recover(Slot(0)).expect("an intact journal").log.len(), 100);
}

#[test]
fn the_first_failure_is_fatal() {
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    journal
        .append(vec![write(2, vec![voted(1, 1)])])
        .expect("an empty queue");
    await_write(&events, 2);
    // Violate A4 deliberately: the thread must exit, and report no later write.
    journal
        .append(vec![write(1, vec![voted(2, 1)]), write(3, vec![voted(3, 1)])])
        .expect("an empty queue");
    assert_eq!(events.recv(), Ok(JournalEvent::Failed(JournalError::Panicked)));
    let refused = journal.append(vec![write(4, vec![voted(4, 1)])]);
    assert_eq!(refused, Err(AppendError::Failed(JournalError::Panicked)));
    assert!(events.recv().is_err(), "nothing is reported afterwards");
    drop(journal);
    let (journal, _events) = open(dir.path()).expect("an intact journal");
    assert_eq!(journal.recover(Slot(0)).expect("an intact journal").log.len(), 1);
}

#[test]
fn chosen_values_are_loaded_and_a_gap_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    let slots = (1..=20).filter(|slot| *slot != 15);
    journal
        .append(vec![write(1, slots.map(|slot| voted(slot, 1)).collect())])
        .expect("an empty queue");
    await_write(&events, 1);
    let values = |slots: std::ops::RangeInclusive<u64>| slots.map(|slot| value(slot, 100)).collect::<Vec<Value>>();
    assert_eq!(journal.load(Slot(3), Slot(9), usize::MAX), Ok(values(3..=9)));
    assert_eq!(journal.load(Slot(3), Slot(9), 1), Ok(values(3..=3)), "at least one");
    let two = values(3..=4).iter().map(Value::size).sum();
    assert_eq!(journal.load(Slot(3), Slot(9), two), Ok(values(3..=4)), "as many as fit");
    assert_eq!(journal.load(Slot(14), Slot(14), usize::MAX), Ok(values(14..=14)));
    assert_eq!(
        journal.load(Slot(14), Slot(16), usize::MAX),
        Err(LoadError::Missing { slot: Slot(15) })
    );
    assert_eq!(
        journal.load(Slot(20), Slot(21), usize::MAX),
        Err(LoadError::Missing { slot: Slot(21) })
    );
    assert_eq!(
        journal.load(Slot(21), Slot(21), usize::MAX),
        Err(LoadError::Missing { slot: Slot(21) })
    );
}

#[test]
fn trimmed_slots_are_gone_and_stay_gone() {
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    let mut id = 0;
    for from in (1..=50_000).step_by(500) {
        id += 1;
        let mut records: Vec<Record> = (from..from + 500).map(|slot| voted(slot, 1)).collect();
        records.push(Record::Chosen(Slot(from + 499)));
        journal.append(vec![write(id, records)]).expect("a short queue");
    }
    await_write(&events, id);
    journal.trim(Slot(9_000));
    journal.trim(Slot(30_000));
    journal
        .append(vec![write(id + 1, vec![Record::Promised(ballot(2))])])
        .expect("a short queue");
    await_write(&events, id + 1);
    drop(journal);
    let (journal, _events) = open(dir.path()).expect("an intact journal");
    assert_eq!(
        journal.load(Slot(30_000), Slot(30_001), 1),
        Err(LoadError::Missing { slot: Slot(30_000) })
    );
    assert_eq!(
        journal.load(Slot(30_001), Slot(30_001), 1),
        Ok(vec![value(30_001, 100)])
    );
    let recovered = journal.recover(Slot(40_000)).expect("an intact journal");
    assert_eq!(
        (recovered.trimmed, recovered.chosen, recovered.log.len()),
        (Slot(30_000), Slot(50_000), 10_000)
    );
    // Recovery accepts a state that is older than the start of the journal, because a newer state can be fetched from a
    // peer. The promise and the votes are still recovered.
    let recovered = journal.recover(Slot(29_999)).expect("an intact journal");
    assert_eq!(
        (recovered.trimmed, recovered.applied, recovered.log.len()),
        (Slot(30_000), Slot(29_999), 20_000)
    );
}

#[test]
fn only_a_small_trim_is_deferred_when_writes_have_stopped() {
    let trim = |journal: &Journal, slot| {
        journal.trim(Slot(slot));
        journal.wait_until_idle();
        journal.trimmed().expect("an intact journal").0
    };
    let vote = |slot| Record::Voted {
        slot: Slot(slot),
        ballot: ballot(1),
        value: value(slot, 1 << 20),
    };
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    let records = (1..=16).map(vote).chain([Record::Chosen(Slot(16))]).collect();
    journal.append(vec![write(1, records)]).expect("an empty queue");
    await_write(&events, 1);
    assert_eq!([4, 5, 8].map(|slot| trim(&journal, slot)), [4, 4, 8]);

    drop(journal);
    let (journal, _events) = open(dir.path()).expect("an intact journal");
    assert_eq!([12, 16].map(|slot| trim(&journal, slot)), [12, 16]);
}

#[test]
fn trimmed_entries_of_any_size_leave_the_disk() {
    for bytes in [1 << 10, 64 << 10] {
        let dir = tempfile::tempdir().expect("a directory");
        let (journal, events) = fresh(dir.path());
        let slots = (4 << 20) / bytes as u64;
        for id in 1..=60 {
            let last = id * slots;
            let vote = |slot| Record::Voted {
                slot: Slot(slot),
                ballot: ballot(1),
                value: value(slot, bytes),
            };
            let mut records: Vec<Record> = (last - slots + 1..=last).map(vote).collect();
            records.push(Record::Chosen(Slot(last)));
            journal.append(vec![write(id, records)]).expect("a short queue");
            await_write(&events, id);
            journal.trim(Slot(last));
        }
        drop(journal);
        let files = std::fs::read_dir(dir.path()).expect("the directory");
        let left: u64 = files
            .map(|file| file.expect("a file").metadata().expect("its size").len())
            .sum();
        assert!(
            left < 100 << 20,
            "240 MiB were written and trimmed, but {left} bytes remain"
        );
    }
}

#[test]
fn recovery_refuses_a_journal_with_a_hole_or_without_its_end() {
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    journal
        .append(vec![write(1, vec![voted(1, 1), voted(2, 1), voted(4, 1)])])
        .expect("an empty queue");
    await_write(&events, 1);
    assert_eq!(
        journal
            .recover(Slot(2))
            .expect("votes above what is chosen may have holes")
            .log
            .len(),
        1
    );
    let missing = |applied| match journal.recover(Slot(applied)) {
        Err(OpenError::Damaged { what, .. }) => what,
        other => panic!("{other:?}"),
    };
    assert!(missing(4).contains("slot 3 is missing"), "{}", missing(4));
    assert!(missing(3).contains("slot 3 is missing"), "{}", missing(3));
    journal
        .append(vec![write(2, vec![voted(3, 1), Record::Chosen(Slot(4))])])
        .expect("an empty queue");
    await_write(&events, 2);
    assert_eq!(journal.recover(Slot(4)).expect("an intact journal").log, vec![]);
    assert!(missing(5).contains("slot 5 is missing"), "{}", missing(5));
}

#[test]
fn open_errors_name_their_cause() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("journal");
    assert_eq!(open(&path).err(), Some(OpenError::Missing { dir: path.clone() }));
    let (journal, _events) = fresh(&path);
    assert_eq!(
        Journal::create(&path, &identity()),
        Err(OpenError::NotEmpty { dir: path.clone() })
    );
    let Err(OpenError::Locked { holder, .. }) = open(&path) else {
        panic!("it is open already")
    };
    assert_eq!(holder, Some(std::process::id()));
    drop(journal);
    let other = Identity {
        node: NodeId(3),
        incarnation: Incarnation(2),
        ..identity()
    };
    let (hooks, _events) = hooks();
    let settings = JournalSettings::default();
    let refused = Journal::start(&path, &other, settings, hooks, &prometheus::Registry::new());
    let Err(OpenError::Foreign { differences, .. }) = refused else {
        panic!("another node's journal must be rejected")
    };
    assert_eq!(differences, "its node is 2, not 3; its incarnation is 1, not 2");
    assert!(open(&path).is_ok(), "a refusal leaves no lock behind");
    std::fs::remove_file(path.join("CURRENT")).expect("the file");
    let Err(OpenError::Damaged { what, .. }) = open(&path) else {
        panic!("it is not whole")
    };
    assert!(what.contains("CURRENT"), "{what}");
}

/// Makes many small writes, and copies the journal to `dir` as a crash would leave it. Unless `acknowledged` is set,
/// the last write is in the log file, but the `SYNCED` file does not record it as durable.
fn crashed(dir: &std::path::Path, writes: u64, acknowledged: bool) {
    let original = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(original.path());
    let mut mark = Vec::new();
    for id in 1..=writes {
        mark = std::fs::read(original.path().join("SYNCED")).expect("the mark");
        journal
            .append(vec![write(id, vec![voted(id, 1)])])
            .expect("a short queue");
        await_write(&events, id);
    }
    copy(original.path(), dir);
    without_zeros(dir);
    if !acknowledged {
        std::fs::write(dir.join("SYNCED"), mark).expect("a copy");
    }
}

/// Returns a copy whose log file has lost its last `cut` bytes. With `zeros`, the file is then extended with zeros.
fn shortened(dir: &std::path::Path, cut: usize, zeros: bool) -> tempfile::TempDir {
    let shorter = tempfile::tempdir().expect("a directory");
    copy(dir, shorter.path());
    let log = log_file(shorter.path());
    let mut bytes = std::fs::read(&log).expect("the log file");
    bytes.truncate(bytes.len() - cut);
    if zeros {
        bytes.resize(bytes.len() + 20_000, 0);
    }
    std::fs::write(&log, bytes).expect("a writable file");
    shorter
}

#[test]
fn a_torn_end_is_tolerated() {
    let dir = tempfile::tempdir().expect("a directory");
    crashed(dir.path(), 300, false);
    let bytes = std::fs::read(log_file(dir.path())).expect("the log file");
    assert!(bytes.len() > 40_000, "the log file has two blocks");
    for (cut, zeros) in [1, 10, 100].into_iter().flat_map(|cut| [(cut, false), (cut, true)]) {
        let copy = shortened(dir.path(), cut, zeros);
        let (journal, _events) = open(copy.path()).expect("a torn end");
        assert_eq!(journal.recover(Slot(0)).expect("an intact journal").log.len(), 299);
        // A6: a state that has applied the lost slots proves that they were acknowledged, so this is not a torn write.
        assert!(matches!(journal.recover(Slot(300)), Err(OpenError::Damaged { .. })));
    }
}

/// Rewrites the format version of a journal, to simulate one that another build has written.
fn reformat(dir: &std::path::Path, format: u32) {
    {
        let db = rocksdb::DB::open(&rocksdb::Options::default(), dir).expect("an intact journal");
        let mut identity = db.get("identity").expect("readable").expect("present");
        identity[..4].copy_from_slice(&format.to_le_bytes());
        let mut synced = rocksdb::WriteOptions::default();
        synced.set_sync(true);
        db.put_opt("identity", identity, &synced).expect("writable");
    }
    if format == 1 {
        std::fs::remove_file(dir.join("SYNCED")).expect("the mark");
    }
}

#[test]
fn an_end_that_was_acknowledged_and_is_missing_is_noticed_even_at_a_border_of_records() {
    let dir = tempfile::tempdir().expect("a directory");
    crashed(dir.path(), 100, true);
    let bytes = std::fs::read(log_file(dir.path())).expect("the log file").len();
    let mut lost = std::collections::BTreeSet::new();
    for cut in 1..900 {
        let before_zeros = shortened(dir.path(), cut, true);
        assert!(
            matches!(open(before_zeros.path()), Err(OpenError::Damaged { .. })),
            "{cut}"
        );
        let copy = shortened(dir.path(), cut, false);
        let before = content(copy.path());
        let Err(OpenError::Damaged { what, .. }) = open(copy.path()) else {
            panic!("{cut} of {bytes} bytes were cut off unnoticed")
        };
        assert!(what.contains("was durable up to change 102"), "{what}");
        let gone = what.split("; ").last().expect("a sentence").to_owned();
        lost.insert(gone);
        assert_eq!(content(copy.path()), before, "{cut}: a refusal changes nothing");
    }
    assert!(lost.len() > 3, "several cuts were borders: {lost:?}");

    // Format 1 has no `SYNCED` file, and so cannot detect this loss.
    let copy = shortened(dir.path(), 1, false);
    reformat(copy.path(), 1);
    let (journal, _events) = open(copy.path()).expect("a journal of the old format, which looks intact");
    assert_eq!(journal.recover(Slot(0)).expect("it looks intact").log.len(), 99);
}

#[test]
fn a_journal_in_format_1_is_upgraded_and_gets_a_synced_mark() {
    let dir = tempfile::tempdir().expect("a directory");
    crashed(dir.path(), 20, true);
    reformat(dir.path(), 1);
    for _ in 0..2 {
        let (journal, events) = open(dir.path()).expect("an older journal");
        assert_eq!(journal.recover(Slot(0)).expect("an intact journal").log.len(), 20);
        assert!(dir.path().join("SYNCED").exists());
        journal
            .append(vec![write(1, vec![voted(20, 2)])])
            .expect("an empty queue");
        await_write(&events, 1);
    }
    std::fs::remove_file(dir.path().join("SYNCED")).expect("the mark");
    let Err(OpenError::Damaged { what, .. }) = open(dir.path()) else {
        panic!("it is in the new format now")
    };
    assert!(what.contains("SYNCED is missing"), "{what}");
}

#[test]
fn a_journal_of_a_newer_build_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    crashed(dir.path(), 20, true);
    reformat(dir.path(), storage::journal::FORMAT + 1);
    for mark in ["SYNCED", "elsewhere"] {
        let _ = std::fs::rename(dir.path().join("SYNCED"), dir.path().join(mark));
        let refused = open(dir.path()).err();
        let newer = OpenError::Newer {
            dir: dir.path().to_owned(),
            found: storage::journal::FORMAT + 1,
            known: storage::journal::FORMAT,
        };
        assert_eq!(refused, Some(newer));
    }
}

#[test]
fn a_mark_that_is_damaged_or_another_nodes_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    crashed(dir.path(), 20, true);
    let mark = dir.path().join("SYNCED");
    let whole = std::fs::read(&mark).expect("the mark");
    let refused = |dir: &std::path::Path| match open(dir) {
        Err(OpenError::Damaged { what, .. }) => what,
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("the damaged journal was opened"),
    };
    std::fs::write(&mark, []).expect("a writable file");
    assert!(refused(dir.path()).contains("SYNCED is damaged"));

    let theirs = tempfile::tempdir().expect("a directory");
    let other = Identity {
        node: NodeId(3),
        ..identity()
    };
    Journal::create(theirs.path(), &other).expect("an empty directory");
    std::fs::copy(theirs.path().join("SYNCED"), &mark).expect("a copy");
    assert!(refused(dir.path()).contains("another node's journal"));

    // The `SYNCED` file has two cells, and one intact cell is enough.
    for cell in [0, 4096] {
        let mut flipped = whole.clone();
        flipped[cell + 12] ^= 1;
        let copied = tempfile::tempdir().expect("a directory");
        copy(dir.path(), copied.path());
        std::fs::write(copied.path().join("SYNCED"), flipped).expect("a writable file");
        let (journal, events) = open(copied.path()).expect("the other cell is intact");
        journal
            .append(vec![write(1, vec![voted(21, 2)])])
            .expect("an empty queue");
        await_write(&events, 1);
        drop(journal);
        drop(open(copied.path()).expect("both cells are written again"));
    }
}

#[test]
fn damage_is_refused_and_left_as_it_is() {
    let dir = tempfile::tempdir().expect("a directory");
    crashed(dir.path(), 300, true);
    let log = log_file(dir.path());
    let bytes = std::fs::read(&log).expect("the log file");
    // Flip bytes throughout the file, including its last block. In the last block, RocksDB's own checks would silently
    // drop everything after a corrupt record length.
    let last_block = bytes.len() - 2000..bytes.len() - 1600;
    // The flips in the last block use the mask 0x08, which makes a record length point slightly beyond the end of the
    // file.
    let flips = (0..bytes.len() - 400)
        .step_by(997)
        .map(|at| (at, 0x55))
        .chain(last_block.map(|at| (at, 0x08)));
    for (at, flip) in flips {
        let mut flipped = bytes.clone();
        flipped[at] ^= flip;
        std::fs::write(&log, &flipped).expect("a damaged file");
        let before = content(dir.path());
        match open(dir.path()) {
            Err(OpenError::Damaged { what, .. }) => assert!(what.contains("log"), "{what}"),
            Err(other) => panic!("byte {at}: {other}"),
            Ok(_) => panic!("byte {at}: a journal with a flipped byte opened"),
        }
        assert_eq!(content(dir.path()), before, "byte {at}: a refusal changes nothing");
    }
    let mut zeros = bytes.clone();
    zeros[20_000..36_000].fill(0);
    std::fs::write(&log, &zeros).expect("a damaged file");
    assert!(matches!(open(dir.path()), Err(OpenError::Damaged { .. })));
    std::fs::write(&log, &bytes).expect("the file as it was");
    let (journal, _events) = open(dir.path()).expect("the journal as it was");
    assert_eq!(journal.recover(Slot(300)).expect("an intact journal").chosen, Slot(300));
}

#[test]
fn missing_and_damaged_files_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    {
        let (journal, events) = fresh(dir.path());
        // Write enough to fill the memtables, so that RocksDB creates SST files.
        for id in 1..=300 {
            let vote = Record::Voted {
                slot: Slot(id),
                ballot: ballot(1),
                value: value(id, 16_000),
            };
            journal.append(vec![write(id, vec![vote])]).expect("a short queue");
        }
        await_write(&events, 300);
    }
    // Opening and closing once more leaves only files that are needed.
    drop(open(dir.path()).expect("an intact journal"));
    let files = content(dir.path());
    let sorted: Vec<&(String, Vec<u8>)> = files.iter().filter(|(name, _)| name.ends_with(".sst")).collect();
    assert!(!sorted.is_empty(), "there are sorted files");
    let copy = |without: &str| {
        let copy = tempfile::tempdir().expect("a directory");
        for (name, content) in files.iter().filter(|(name, _)| name != without) {
            std::fs::write(copy.path().join(name), content).expect("a copy");
        }
        copy
    };
    let needed = |name: &&String| *name != "IDENTITY" && !name.starts_with("OPTIONS");
    for name in files.iter().map(|(name, _)| name).filter(needed) {
        let copy = copy(name);
        let refused = open(copy.path()).and_then(|(journal, _events)| journal.recover(Slot(300)));
        assert!(refused.is_err(), "{name} is missing unnoticed");
    }
    let dir = copy("nothing");
    let (name, content) = sorted[0];
    let mut flipped = content.clone();
    flipped[content.len() / 2] ^= 1;
    std::fs::write(dir.path().join(name), flipped).expect("a damaged file");
    let refused = open(dir.path()).and_then(|(journal, _events)| journal.recover(Slot(0)));
    let refused = refused.expect_err("a flipped bit in a sorted file").to_string();
    assert!(
        refused.contains(name.as_str()),
        "the message names the file {name}: {refused}"
    );
}

#[test]
fn a_slow_disk_is_emulated() {
    let dir = tempfile::tempdir().expect("a directory");
    Journal::create(dir.path(), &identity()).expect("an empty directory");
    let delay = std::time::Duration::from_millis(30);
    let settings = JournalSettings {
        sync_delay: delay,
        ..JournalSettings::default()
    };
    let (journal, events) = open_with(dir.path(), settings).expect("a fresh journal");
    let begun = std::time::Instant::now();
    journal
        .append(vec![write(1, vec![voted(1, 1)])])
        .expect("an empty queue");
    await_write(&events, 1);
    assert!(begun.elapsed() >= delay, "nothing is durable before the delay");
}

#[test]
fn the_applied_mark_counts_only_for_the_last_process_and_for_slots_that_are_there() {
    let dir = tempfile::tempdir().expect("a directory");
    let (journal, events) = fresh(dir.path());
    let process = journal.begin_process(1).expect("written");
    let votes = vec![voted(1, 4), voted(2, 4), voted(3, 4), voted(5, 4)];
    journal.append(vec![write(1, votes)]).expect("an empty queue");
    await_write(&events, 1);
    let recalled = || {
        let mut recovered = journal.recover(Slot(0)).expect("an intact journal");
        journal.restore_applied_mark(&mut recovered).expect("an intact journal");
        assert_eq!(recovered.recorded, Slot(0), "A10: the disk's watermark is unchanged");
        recovered.chosen.0
    };
    assert_eq!(recalled(), 0, "there is no mark");
    let mut mark = journal.applied_mark(process, Slot(2)).expect("written");
    mark.raise(Slot(1)).expect("written");
    assert_eq!(recalled(), 2);
    let file = dir.path().join("APPLIED");
    let mut bytes = std::fs::read(&file).expect("it is there");
    bytes[8] ^= 1;
    std::fs::write(&file, bytes).expect("written");
    assert_eq!(recalled(), 0, "it is damaged");
    mark.raise(Slot(5)).expect("written");
    assert_eq!(recalled(), 0, "slot 4 is missing");
    journal.applied_mark(process + 1, Slot(3)).expect("written");
    assert_eq!(recalled(), 0, "it belongs to a later journal");
}
