//! Flips bits in every file of a real data directory, one bit at a time. After each flip, the test opens the directory,
//! reads everything, and classifies the result:
//!
//! * **detected**: an error was reported, or the state was set aside.
//! * **harmless**: every promise, vote, chosen value and row is unchanged.
//! * **wrong**: any other result. There must be none.
//!
//! By default, only a sample of the bytes is tested. `./dev flips` flips a bit in every byte, and `./dev flips 16` in
//! every sixteenth byte. Both commands also flip every bit of the small metadata files on which the other files depend.
//! RocksDB's text logs (`LOG`) and its empty `LOCK` file are excluded, because no code reads them. If opening takes
//! minutes after a flip, the test prints that flip while it waits.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use crate::common::directory::{self, copy, entry_of};
use crate::common::{await_write, ballot, hooks, identity, write};
use paxos::{DiskWatermark, Entry, JournalEntry, MemberId, Record, Slot};
use prometheus::Registry;
use quorum::{Incarnation, NodeId};
use storage::journal::{Journal, JournalSettings};
use storage::machine::StateMachine;
use storage::tables::{RocksTables, ScanStep, StateSettings, Tables};
use storage::{Store, StoreSettings};

/// The total number of slots, and the number of chosen ones: few enough to flip every byte, and enough to produce every
/// kind of file.
const SLOTS: u64 = 60;
const CHOSEN: u64 = 56;
/// The slots after which the state is flushed, and the slot before which the store is restarted. The restart moves the
/// journal's earlier slots into an SST file.
const FLUSH_SLOTS: [u64; 2] = [20, 48];
const RESTART_SLOT: u64 = 31;
/// The threshold for large values, which are used in every fifth slot and in the last slots. Large values go to blob
/// files before the restart, and to the value log after it.
const LARGE_VALUE_BYTES: usize = 150;

fn settings() -> StoreSettings {
    StoreSettings {
        journal: JournalSettings {
            memtable_bytes: 64 << 10,
            large_entry_bytes: LARGE_VALUE_BYTES,
            large_value_bytes: LARGE_VALUE_BYTES,
            value_file_bytes: 4 * LARGE_VALUE_BYTES as u32,
            ..JournalSettings::default()
        },
        state: StateSettings {
            memtable_bytes: 1 << 20,
            block_cache_bytes: 1 << 20,
            large_value_bytes: LARGE_VALUE_BYTES,
        },
        head_cache_bytes: 1 << 20,
        ..StoreSettings::default()
    }
}

fn entry(slot: u64) -> Entry {
    // Use incompressible bytes, so that a flipped bit in a stored block changes a value.
    let mut word = slot;
    let bytes = if slot.is_multiple_of(5) || slot > CHOSEN {
        LARGE_VALUE_BYTES
    } else {
        80
    };
    let value: Vec<u8> = (0..bytes)
        .map(|_| {
            word = word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (word >> 33) as u8
        })
        .collect();
    entry_of(slot, format!("key {}", slot % 15), value)
}

/// Creates the data directory of a node that was killed under load.
fn create_crashed_store(dir: &Path) {
    let live = tempfile::tempdir().expect("a directory");
    Store::create(live.path(), &identity()).expect("an empty directory");
    let mut without_value_log = settings();
    without_value_log.journal.large_value_bytes = usize::MAX;
    let (mut store, mut heard) = directory::open(live.path(), without_value_log).expect("a fresh store");
    for slot in 1..=SLOTS {
        if slot == RESTART_SLOT {
            drop(store);
            (store, heard) = directory::open(live.path(), settings()).expect("its own store");
            replay(&mut store.machine, &store.recovered).expect("a healthy disk");
        }
        let Entry { value, .. } = entry(slot);
        let ballot = ballot(1 + slot / 50);
        let voted = Record::Voted {
            slot: Slot(slot),
            ballot,
            value,
        };
        // The last journal commits contain only a vote, so they go to the value log and write no row to RocksDB.
        let mut records = Vec::from_iter((slot <= CHOSEN).then_some(Record::Promised(ballot)));
        records.push(voted);
        if slot <= CHOSEN {
            records.push(Record::Chosen(Slot(slot)));
        }
        if slot.is_multiple_of(10) && slot <= CHOSEN {
            let peer = MemberId {
                node: NodeId(1),
                incarnation: Incarnation(1),
            };
            let extent = DiskWatermark {
                promised: ballot,
                chosen: Slot(slot),
            };
            records.push(Record::Heard(vec![(peer, extent)]));
        }
        store.journal.append(vec![write(slot, records)]).expect("a short queue");
        await_write(&heard, slot);
        if slot <= CHOSEN {
            store
                .machine
                .apply_entries(&[entry(slot)], |_| false, |_, _| {})
                .expect("a healthy disk");
        }
        if FLUSH_SLOTS.contains(&slot) {
            store.machine.flusher().flush().expect("a healthy disk");
        }
    }
    copy(live.path(), dir);
}

/// Returns a directory in memory, if possible: each flip opens its own copy, which need not be durable.
fn scratch() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let made = if memory.exists() {
        tempfile::tempdir_in(memory)
    } else {
        tempfile::tempdir()
    };
    made.expect("a directory")
}

/// The data that is compared: the names and bytes of everything that a node could send to a peer or client.
type ObservedData = BTreeMap<Vec<u8>, Vec<u8>>;

/// Reads the complete content of a journal.
fn of_journal(journal: &Journal, applied: Slot) -> Result<ObservedData, String> {
    let recovered = journal.recover(applied).map_err(|error| error.to_string())?;
    let mut content = ObservedData::new();
    let marks = (recovered.promised, recovered.chosen, recovered.trimmed);
    content.insert(b"marks".to_vec(), format!("{marks:?}").into_bytes());
    let heard = format!("{:?}, and itself {}", recovered.heard, recovered.recorded);
    content.insert(b"heard".to_vec(), heard.into_bytes());
    for (slot, logged) in &recovered.log {
        content.insert(format!("slot {slot}").into_bytes(), logged.encode().to_vec());
    }
    let values = journal
        .load(recovered.trimmed.next(), recovered.chosen, usize::MAX)
        .map_err(|error| error.to_string())?;
    let values = values.into_iter().map(|value| JournalEntry::Learned(value).encode());
    content.insert(b"values".to_vec(), values.collect::<Vec<_>>().concat());
    Ok(content)
}

/// Reads all rows of the tables.
fn of_tables(tables: &RocksTables) -> Result<ObservedData, String> {
    let mut content = ObservedData::new();
    tables
        .scan(b"", None, &mut |key, value| {
            content.insert(key.to_vec(), value.to_vec());
            ScanStep::Next
        })
        .map_err(|error| error.to_string())?;
    Ok(content)
}

/// Opens only the journal of a data directory, and returns its content.
fn read_journal(dir: &Path) -> Result<ObservedData, String> {
    let (hooks, _events) = hooks();
    let place = dir.join("journal");
    let journal = Journal::start(&place, &identity(), settings().journal, hooks, &Registry::new());
    of_journal(&journal.map_err(|error| error.to_string())?, Slot(0))
}

/// Opens only the state of a data directory, and returns its content.
fn read_state(dir: &Path) -> Result<ObservedData, String> {
    let tables = RocksTables::open(&dir.join("state"), false, settings().state).map_err(|error| error.to_string())?;
    of_tables(&tables)
}

/// Opens the whole store as a node would, applies all chosen slots, and returns the content of the journal and the
/// state.
fn read_all(dir: &Path) -> Result<ObservedData, String> {
    let (hooks, _events) = hooks();
    let store =
        Store::start(dir, &identity(), settings(), hooks, &Registry::new()).map_err(|error| error.to_string())?;
    if dir.join("state.damaged").exists() {
        return Err("the state was set aside".to_owned());
    }
    let Store {
        journal,
        mut machine,
        recovered,
    } = store;
    replay(&mut machine, &recovered).map_err(|error| format!("replaying: {error}"))?;
    let mut content = of_journal(&journal, Slot(0))?;
    content.extend(of_tables(machine.tables())?);
    Ok(content)
}

fn replay(machine: &mut StateMachine<RocksTables>, recovered: &paxos::RecoveredState) -> Result<(), String> {
    let chosen = recovered.log.iter().filter(|(slot, _)| *slot <= recovered.chosen);
    let entries: Vec<Entry> = chosen
        .map(|(slot, logged)| Entry {
            slot: *slot,
            value: logged.value().clone(),
        })
        .collect();
    machine
        .apply_entries(&entries, |_| false, |_, _| {})
        .map_err(|error| error.to_string())
}

#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum FlipOutcome {
    Detected,
    Harmless,
    Wrong,
}

/// The original directory, and its content.
struct Baseline {
    dir: PathBuf,
    journal: ObservedData,
    state: ObservedData,
    all: ObservedData,
}

/// One bit of one file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct BitFlip {
    file: PathBuf,
    byte: usize,
    bit: u8,
}

impl Baseline {
    fn read(dir: &Path) -> Baseline {
        let fresh = |read: fn(&Path) -> Result<ObservedData, String>| {
            let scratch = scratch();
            copy(dir, scratch.path());
            read(scratch.path()).expect("the directory is intact")
        };
        Baseline {
            dir: dir.to_owned(),
            journal: fresh(read_journal),
            state: fresh(read_state),
            all: fresh(read_all),
        }
    }

    /// Flips a bit and checks the result.
    fn check(&self, flip: &BitFlip) -> FlipOutcome {
        let check_with =
            |read: fn(&Path) -> Result<ObservedData, String>, expected: &ObservedData, part: Option<&str>| {
                let scratch = scratch();
                match part {
                    Some(part) => copy(&self.dir.join(part), &scratch.path().join(part)),
                    None => copy(&self.dir, scratch.path()),
                }
                let path = scratch.path().join(&flip.file);
                let mut bytes = std::fs::read(&path).expect("readable");
                bytes[flip.byte] ^= 1 << flip.bit;
                std::fs::write(path, bytes).expect("writable");
                match read(scratch.path()) {
                    Err(_) => FlipOutcome::Detected,
                    Ok(content) if content == *expected => FlipOutcome::Harmless,
                    Ok(_) => FlipOutcome::Wrong,
                }
            };
        if flip.file.starts_with("journal") {
            return check_with(read_journal, &self.journal, Some("journal"));
        }
        match check_with(read_state, &self.state, Some("state")) {
            // The state may differ only by being older, as it could be after a crash. That is harmless if replaying the
            // journal restores the expected content.
            FlipOutcome::Wrong => check_with(read_all, &self.all, None),
            outcome => outcome,
        }
    }
}

/// Returns the files whose bytes are flipped.
fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for part in ["journal", "state"] {
        for file in std::fs::read_dir(dir.join(part)).expect("the directory") {
            let name = file.expect("a file").file_name().into_string().expect("a plain name");
            if !name.starts_with("LOG") && name != "LOCK" {
                files.push(Path::new(part).join(name));
            }
        }
    }
    files.sort();
    files
}

/// Returns the kind of file, for the report.
fn kind(file: &Path) -> String {
    let name = file.file_name().expect("a file").to_string_lossy();
    let part = file.parent().expect("a directory").display();
    let name = match name.rsplit_once('.') {
        Some((_, extension)) => format!("*.{extension}"),
        None => name
            .trim_end_matches(|digit: char| digit.is_ascii_digit() || digit == '-')
            .to_owned(),
    };
    format!("{part}/{name}")
}

/// Returns the bit flips to test in one file. With a `stride`, flips one bit in every `stride` bytes, or every bit if
/// the file is one of the small metadata files. Without a `stride`, flips a small sample.
fn flips(dir: &Path, file: &Path, stride: Option<u64>, random: &mut u64) -> Vec<BitFlip> {
    let length = std::fs::metadata(dir.join(file)).expect("a file").len();
    let mut draw = |below: u64| {
        *random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (*random >> 33) % below
    };
    let name = kind(file);
    let small = ["MANIFEST", "CURRENT", "SYNCED"]
        .iter()
        .any(|small| name.ends_with(small));
    let thorough = stride.is_some() && small;
    let stride = match stride {
        Some(_) if small => 1,
        Some(stride) => stride,
        None => (length / 48).max(1),
    };
    let mut flips = Vec::new();
    for from in (0..length).step_by(usize::try_from(stride).expect("a small number")) {
        let byte = (from + draw(stride)).min(length - 1) as usize;
        let bits = if thorough && (!name.ends_with("SYNCED") || byte % 4096 < 24) {
            0..8
        } else {
            let bit = draw(8) as u8;
            bit..bit + 1
        };
        flips.extend(bits.map(|bit| BitFlip {
            file: file.to_owned(),
            byte,
            bit,
        }));
    }
    flips
}

#[test]
fn no_flipped_bit_goes_undetected_and_changes_the_content() {
    let stride = std::env::var("SYNOD_FLIPS")
        .ok()
        .map(|stride| stride.parse().expect("a number of bytes"));
    let dir = tempfile::tempdir().expect("a directory");
    create_crashed_store(dir.path());
    let original = Baseline::read(dir.path());
    let mut random = 7;
    let flips: Vec<BitFlip> = files(dir.path())
        .iter()
        .flat_map(|file| flips(dir.path(), file, stride, &mut random))
        .collect();
    let (counts, wrong) = check_all(&original, &flips);
    println!("{}", report(&counts));
    assert!(
        wrong.is_empty(),
        "{} flips changed the content undetected: {wrong:?}",
        wrong.len()
    );
    for kind in [
        "journal/*.log",
        "journal/*.sst",
        "journal/*.blob",
        "journal/*.values",
        "state/*.values",
        "state/*.sst",
        "state/*.blob",
        "journal/MANIFEST",
        "state/MANIFEST",
    ] {
        let detected = counts.get(kind).and_then(|counts| counts.get(&FlipOutcome::Detected));
        assert!(
            detected.is_some_and(|count| *count > 0),
            "nothing was ever noticed in {kind}"
        );
    }
}

/// Flips the bits of each record's type. Some of these flips turn it into a record type for recycled log files, which
/// would make RocksDB loop forever.
#[test]
fn a_record_of_another_type_in_a_manifest_is_noticed() {
    let dir = tempfile::tempdir().expect("a directory");
    create_crashed_store(dir.path());
    let original = Baseline::read(dir.path());
    for file in files(dir.path())
        .into_iter()
        .filter(|file| kind(file).ends_with("/MANIFEST"))
    {
        let bytes = std::fs::read(dir.path().join(&file)).expect("readable");
        assert!(bytes.len() < 32 << 10, "one block, so that records follow each other");
        let (mut at, mut records) = (0, 0);
        while at < bytes.len() {
            for bit in 0..8 {
                let byte = at + 6;
                let file = file.clone();
                let flip = BitFlip { file, byte, bit };
                assert_eq!(original.check(&flip), FlipOutcome::Detected, "{flip:?}");
            }
            at += 7 + usize::from(u16::from_le_bytes([bytes[at + 4], bytes[at + 5]]));
            records += 1;
        }
        assert!(records > 2, "{} has {records} records", file.display());
    }
}

/// Numbers of flips by kind of file and result.
type OutcomeCounts = BTreeMap<String, BTreeMap<FlipOutcome, u64>>;

/// Checks all flips, on all CPUs. Returns the counts, and the flips with a wrong result.
fn check_all(original: &Baseline, flips: &[BitFlip]) -> (OutcomeCounts, Vec<BitFlip>) {
    let counts: Mutex<OutcomeCounts> = Mutex::default();
    let wrong: Mutex<Vec<BitFlip>> = Mutex::default();
    let running: Mutex<BTreeMap<BitFlip, Instant>> = Mutex::default();
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let (working, ended) = sync_channel::<()>(0);
        let running = &running;
        scope.spawn(move || report_slow_flips(running, &ended));
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            let working = working.clone();
            let (counts, wrong, next) = (&counts, &wrong, &next);
            scope.spawn(move || {
                let _working = working;
                while let Some(flip) = flips.get(next.fetch_add(1, Ordering::Relaxed)) {
                    running.lock().expect("no panic").insert(flip.clone(), Instant::now());
                    let outcome = original.check(flip);
                    running.lock().expect("no panic").remove(flip);
                    if outcome == FlipOutcome::Wrong {
                        wrong.lock().expect("no panic").push(flip.clone());
                    }
                    let mut counts = counts.lock().expect("no panic");
                    *counts.entry(kind(&flip.file)).or_default().entry(outcome).or_default() += 1;
                }
            });
        }
    });
    (
        counts.into_inner().expect("no panic"),
        wrong.into_inner().expect("no panic"),
    )
}

/// Reports slow flips until the test ends, so that a hanging test shows its cause.
fn report_slow_flips(running: &Mutex<BTreeMap<BitFlip, Instant>>, ended: &Receiver<()>) {
    let minute = Duration::from_secs(60);
    while ended.recv_timeout(minute) == Err(RecvTimeoutError::Timeout) {
        for (flip, since) in running.lock().expect("no panic").iter() {
            if since.elapsed() >= minute {
                eprintln!("{flip:?} has taken {:?} so far", since.elapsed());
            }
        }
    }
}

fn report(counts: &OutcomeCounts) -> String {
    let mut text = String::from("file                  flips  detected  harmless  wrong\n");
    let mut line = |name: &str, counts: &dyn Fn(FlipOutcome) -> u64| {
        let outcomes = [FlipOutcome::Detected, FlipOutcome::Harmless, FlipOutcome::Wrong].map(counts);
        let sum: u64 = outcomes.iter().sum();
        let [detected, harmless, wrong] = outcomes;
        let _ = writeln!(text, "{name:20} {sum:6} {detected:9} {harmless:9} {wrong:6}");
    };
    for (kind, counts) in counts {
        line(kind, &|outcome| counts.get(&outcome).copied().unwrap_or(0));
    }
    line("all", &|outcome| {
        counts.values().filter_map(|counts| counts.get(&outcome)).sum()
    });
    text
}
