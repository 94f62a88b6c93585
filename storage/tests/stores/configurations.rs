//! The log's configurations are part of the state: changes are checked in log order, stored, and included in snapshots.

use paxos::{ClusterId, CommandId, ConfigChange, Configurations, Entry, Slot, Value};
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role, SystemSpec};
use storage::machine::{StateMachine, is_configurations_row};
use storage::snapshot::{MemorySink, SnapshotOrigin, SnapshotSource, SnapshotStager};
use storage::tables::{MemoryTables, ScanStep, TableBatch, Tables};

const ALPHA: u32 = 4;

fn configuration(epoch: u64, nodes: u64) -> Configuration {
    let member = |node| Member {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: format!("n{node}"),
        region: format!("r{node}"),
        zone: "z".to_owned(),
        address: format!("h:{node}"),
        client_url: String::new(),
        role: Role::Voter,
    };
    let proposal = Proposal {
        epoch: Epoch(epoch),
        alpha: ALPHA,
        system: SystemSpec::Majority,
        members: (1..=nodes).map(member).collect(),
    };
    Configuration::new(proposal).expect("safe")
}

fn change(slot: u64, epoch: u64, nodes: u64) -> Entry {
    let id = CommandId {
        origin: NodeId(1),
        boot: 1,
        sequence: slot,
    };
    let configuration = configuration(epoch, nodes);
    Entry {
        slot: Slot(slot),
        value: Value::Reconfigure(Box::new(ConfigChange { id, configuration })),
    }
}

fn noop(slot: u64) -> Entry {
    Entry {
        slot: Slot(slot),
        value: Value::Noop,
    }
}

fn machine(tables: MemoryTables) -> StateMachine<MemoryTables> {
    let mut machine = StateMachine::open(tables, 1 << 10).expect("valid tables");
    machine.set_genesis(configuration(1, 3));
    machine
}

/// Simulates a restart: returns a new state machine on a copy of the tables of `machine`.
fn reopened(machine: &StateMachine<MemoryTables>) -> StateMachine<MemoryTables> {
    let tables = MemoryTables::new();
    let mut batch = tables.batch(0);
    let copy = &mut |key: &[u8], value: &[u8]| {
        batch.put(key, value);
        ScanStep::Next
    };
    machine.tables().scan(b"", None, copy).expect("memory");
    tables.write(batch).expect("memory");
    self::machine(tables)
}

fn apply(machine: &mut StateMachine<MemoryTables>, entries: &[Entry]) {
    machine.apply_entries(entries, |_| false, |_, _| {}).expect("memory");
}

fn known(configurations: &Configurations) -> Vec<(u64, u64)> {
    let entries = configurations.entries().iter();
    entries.map(|(from, it)| (from.0, it.epoch().0)).collect()
}

/// Returns a log with four configuration changes. Slot 2 changes to epoch 2. Slots 3 and 4 have no effect, because one
/// repeats epoch 2 and the other proposes epoch 3 too early. Slot 6 changes to epoch 3, once epoch 2 is in effect.
fn log() -> Vec<Entry> {
    vec![
        noop(1),
        change(2, 2, 4),
        change(3, 2, 5),
        change(4, 3, 5),
        noop(5),
        change(6, 3, 5),
        noop(7),
    ]
}

#[test]
fn changes_take_effect_regardless_of_batch_boundaries() {
    let mut digests = Vec::new();
    for batch in 1..=log().len() {
        let mut machine = machine(MemoryTables::new());
        assert_eq!(machine.configurations(), None);
        for entries in log().chunks(batch) {
            apply(&mut machine, entries);
            // Reopen the state machine after each batch.
            let reopened = reopened(&machine);
            assert_eq!(reopened.configurations(), machine.configurations());
            machine = reopened;
        }
        let configurations = machine.configurations().expect("there were changes");
        assert_eq!(known(configurations), [(6, 2), (10, 3)]);
        assert_eq!(configurations.newest(), &configuration(3, 5));
        digests.push(machine.progress().digest);
    }
    digests.dedup();
    assert_eq!(digests.len(), 1);
}

#[test]
fn nodes_that_disagree_on_a_change_have_different_digests() {
    let (mut one, mut other) = (machine(MemoryTables::new()), machine(MemoryTables::new()));
    other.set_genesis(configuration(2, 3));
    apply(&mut one, &[change(1, 2, 4)]);
    apply(&mut other, &[change(1, 2, 4)]);
    assert_eq!(other.configurations(), None, "it follows epoch 1, not epoch 2");
    assert_ne!(one.progress().digest, other.progress().digest);
}

#[test]
fn a_snapshot_includes_the_configurations() {
    let mut machine = machine(MemoryTables::new());
    apply(&mut machine, &log());
    let origin = SnapshotOrigin {
        cluster: "test".to_owned(),
        cluster_id: ClusterId(7),
        epoch: Epoch(1),
    };
    let mut source = SnapshotSource::new(machine.tables().freeze(), origin, 1, 1 << 10).expect("memory");
    assert_eq!(source.header().origin.epoch, Epoch(2), "that of slot 7");
    let mut staging = SnapshotStager::new(ClusterId(7), Slot(7), MemorySink::new());
    let mut number = 0;
    while let Some(chunk) = source.chunk(number).expect("memory") {
        staging.take(&chunk.payload).expect("whole");
        number += 1;
    }
    let (tables, _) = staging.finish().expect("whole");
    let copy = self::machine(tables);
    assert_eq!(copy.configurations(), machine.configurations());
    assert!(is_configurations_row(b"c") && !is_configurations_row(b"k"));
}

#[test]
fn configurations_that_do_not_read_are_damage() {
    let tables = MemoryTables::new();
    let mut batch = tables.batch(0);
    batch.put(b"c", b"rubbish");
    tables.write(batch).expect("memory");
    let error = StateMachine::open(tables, 1 << 10).err().expect("refused").to_string();
    assert!(error.contains("the configurations cannot be read"), "{error}");
}
