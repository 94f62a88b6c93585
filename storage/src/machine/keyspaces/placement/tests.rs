//! Tests of rules S5 to S8 on real state machines.

use paxos::{CommandId, ConfigChange, Entry, Value};

use super::*;
use crate::machine::keyspaces::testing::{configuration, member};
use crate::machine::testing::{apply, apply_payload, reopened};
use crate::machine::{KvError, LogCommand, StateMachine, keys, mutant};
use crate::tables::MemoryTables;

type Machine = StateMachine<MemoryTables>;

/// Nodes 1 to 3 are in `eu`, and nodes 4 and 5 in `us`.
fn cluster() -> Configuration {
    let member = |node| Member {
        region: if node <= 3 { "eu" } else { "us" }.to_owned(),
        ..member(node)
    };
    configuration("majority", (1..=5).map(member).collect())
}

fn rule(regions: &[&str]) -> PlacementRule {
    PlacementRule {
        regions: regions.iter().map(|region| (*region).to_owned()).collect(),
        ..PlacementRule::default()
    }
}

fn nodes(configuration: &Configuration) -> Vec<u64> {
    configuration.members().iter().map(|member| member.node.0).collect()
}

/// The logs of `default` and of the keyspace `orders`, which starts on all nodes.
struct Logs {
    default: Machine,
    own: Machine,
}

impl Logs {
    fn new() -> Logs {
        let [mut default, own] = [(); 2].map(|()| {
            let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
            machine.set_genesis(cluster());
            machine
        });
        let keyspace = Keyspace::new("orders".to_owned(), 7, "us".to_owned(), cluster());
        apply(&mut default, &Command::Keyspace(KeyspaceChange::Create(keyspace)));
        Logs { default, own }
    }

    fn row(&self) -> Keyspace {
        self.default.reader().keyspaces().catalogue["orders"].clone()
    }

    fn newest(&self) -> Configuration {
        self.row().newest().expect("valid")
    }

    fn run(&mut self, command: &PlacementCommand) {
        assert!(apply_payload(&mut self.default, command.encode()).result.is_ok());
    }

    fn follow(&mut self, row: &Keyspace) -> Result<(), KvError> {
        let applied = apply_payload(&mut self.own, row.follow_command(Epoch(1)));
        applied.result.map(drop)
    }

    fn place(&mut self, rule: PlacementRule) {
        self.run(&PlacementCommand::Place { number: 1, rule });
        self.follow(&self.row()).expect("the newest version");
    }

    /// Changes to the target configuration, and records it in the catalogue.
    fn change(&mut self) {
        let next = self.row().target_configuration(&self.newest(), &cluster());
        let (next, slot) = (next.expect("safe"), self.own.progress().applied.next());
        let id = CommandId {
            origin: NodeId(1),
            boot: 2,
            sequence: slot.0,
        };
        let configuration = next.clone();
        let value = Value::Reconfigure(Box::new(ConfigChange { id, configuration }));
        let applied = self.own.apply_entries(&[Entry { slot, value }], |_| false, |_, _| {});
        applied.expect("memory");
        for _ in 0..next.alpha() {
            self.follow(&self.row()).expect("the newest version");
        }
        apply(
            &mut self.default,
            &Command::Keyspace(KeyspaceChange::introduce(1, next)),
        );
    }

    fn step(&self) -> PlacementStep {
        let adopted = self.own.reader().placement();
        self.row().placement_step(adopted.as_deref(), &self.newest())
    }

    fn settle(&mut self) {
        let PlacementStep::Settle(command) = self.step() else {
            panic!("{:?}", self.step());
        };
        self.run(&command);
        assert_eq!(self.step(), PlacementStep::Done);
    }
}

fn begun(node: u64, incarnation: u64) -> Option<MemberId> {
    let (node, incarnation) = (NodeId(node), Incarnation(incarnation));
    Some(MemberId { node, incarnation })
}

#[test]
fn the_encoding_is_fixed_and_no_other_command() {
    let (number, rule) = (1, rule(&["eu"]));
    let command = PlacementCommand::Place { number, rule };
    let payload = command.encode();
    assert_eq!(payload[..], [6, 0x7e, 1, 1, 1, 2, b'e', b'u', 0, 0, 0, 0, 0]);
    assert_eq!(LogCommand::decode(&payload), Ok(LogCommand::Placement(command)));
    assert!(!Command::is_limited_write(&payload));
}

#[test]
fn a_placement_needs_the_new_format_and_survives_a_restart() {
    let format = |machine: &Machine| machine.tables().get(keys::META).expect("memory").expect("a row")[0];
    let mut logs = Logs::new();
    assert_eq!(format(&logs.default), 6);
    let wanted = PlacementRule {
        home: Some("eu".to_owned()),
        backup: PlacementBackup::Url("s3://eu".to_owned()),
        ..rule(&["eu"])
    };
    logs.place(wanted.clone());
    logs.place(wanted.clone());
    assert_eq!((format(&logs.default), format(&logs.own)), (8, 8));
    assert_eq!(
        reopened(&logs.default).reader().keyspaces().catalogue["orders"],
        logs.row()
    );
    let own = reopened(&logs.own).reader();
    let adopted = own.placement().expect("it was adopted");
    assert_eq!((adopted.version, &adopted.rule), (1, &wanted));
    assert_eq!(own.keyspaces().home, "eu");
}

#[test]
fn the_requested_system_is_used_only_for_the_change_of_voters() {
    let mut logs = Logs::new();
    let system = Some("counts 3/1".to_owned());
    logs.place(PlacementRule {
        system,
        ..rule(&["eu"])
    });
    logs.change();
    assert_eq!(nodes(&logs.newest()), [1, 2, 3]);
    assert_eq!(logs.newest().spec().to_string(), "counts 3/1");
    let other = configuration("majority", logs.newest().members().to_vec());
    let target = logs.row().target_configuration(&other, &cluster());
    assert!(target.expect("safe").is_same(&other));
}

#[test]
fn a_log_follows_no_older_placement_than_before() {
    let mut logs = Logs::new();
    let unplaced = logs.row();
    logs.place(rule(&["us"]));
    let older = logs.row();
    logs.place(rule(&["eu"]));
    for outdated in [unplaced, older] {
        assert_eq!(logs.follow(&outdated), Err(KvError::KeyspaceAhead));
    }
}

#[test]
fn a_placement_is_met_only_under_a_later_configuration() {
    let mut logs = Logs::new();
    logs.place(rule(&["eu", "us"]));
    assert_eq!(logs.step(), PlacementStep::Fence);
    logs.change();
    let PlacementStep::Settle(delayed) = logs.step() else {
        panic!("{:?}", logs.step());
    };
    logs.place(rule(&["eu"]));
    logs.run(&delayed);
    assert!(logs.row().placement.is_some_and(|placed| !placed.met));
}

#[test]
fn no_change_adds_a_member_outside_the_placement() {
    let inside = configuration("majority", cluster().members()[..3].to_vec());
    assert_eq!(rule(&["eu"]).outsider(&inside, &cluster()), Some(NodeId(4)));
    assert_eq!(rule(&[]).outsider(&inside, &cluster()), None);
    assert_eq!(rule(&["eu"]).outsider(&cluster(), &cluster()), None, "they may stay");
}

#[test]
fn a_replica_runs_until_it_is_retired() {
    assert!(!replica_may_stop(true, false), "elections may need it");
    assert!(!replica_may_stop(false, true) && replica_may_stop(true, true));
}

#[test]
fn a_replica_is_erased_only_after_its_retirement() {
    let mut logs = Logs::new();
    let erasure = |logs: &Logs, incarnation| logs.row().erasure(NodeId(4), begun(4, incarnation));
    logs.place(rule(&["eu"]));
    logs.change();
    assert_eq!(erasure(&logs, 1), None, "it is not retired");
    logs.settle();
    assert!(erasure(&logs, 1).is_some_and(|erasure| !erasure.is_reported));
    assert_eq!(erasure(&logs, 2), None, "the catalogue is outdated");
    assert_eq!(logs.row().erasure(NodeId(1), begun(1, 1)), None);
    let erased = PlacementCommand::Erased {
        number: 1,
        node: NodeId(4),
        incarnation: Incarnation(1),
    };
    logs.run(&erased);
    assert_eq!(logs.row().unerased(), [NodeId(5)]);

    // The node returns under a later incarnation, which the earlier departure does not cover.
    logs.place(rule(&[]));
    logs.change();
    let later = logs.newest().member(NodeId(4)).expect("it is back").incarnation.0;
    assert!(later > 1 && logs.row().unerased().is_empty());
    logs.place(rule(&["eu"]));
    logs.change();
    assert_eq!(erasure(&logs, later), None);
    assert_eq!(
        logs.row().unerased(),
        [],
        "node 5 can no longer report its first departure"
    );
    logs.settle();
    logs.run(&erased);
    assert!(erasure(&logs, later).is_some_and(|erasure| !erasure.is_reported));
}

#[test]
fn the_mutants_are_killed() {
    mutant::assert_killed(&[
        (
            StorageMutant::PlacementOutdated,
            a_log_follows_no_older_placement_than_before,
            "right: Err(KeyspaceAhead)",
        ),
        (
            StorageMutant::PlacementUnfenced,
            a_placement_is_met_only_under_a_later_configuration,
            "right: Fence",
        ),
        (
            StorageMutant::OutsiderAdded,
            no_change_adds_a_member_outside_the_placement,
            "left: None",
        ),
        (
            StorageMutant::StoppedUnretired,
            a_replica_runs_until_it_is_retired,
            "elections may need it",
        ),
        (
            StorageMutant::ErasedUnretired,
            a_replica_is_erased_only_after_its_retirement,
            "it is not retired",
        ),
    ]);
}
