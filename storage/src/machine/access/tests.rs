use paxos::ClusterId;
use quorum::Epoch;

use super::super::mutant::assert_killed;
use super::super::testing::{apply, apply_payload, reopened};
use super::super::{BootstrapOptions, Command, KeyspaceChange, RollbackCommand, RollbackStep, StateRow};
use super::*;
use crate::machine::LogCommand;
use crate::snapshot::{CHUNK_BYTES, SnapshotOrigin, SnapshotSource};
use crate::tables::MemoryTables;

type Machine = StateMachine<MemoryTables>;

const HASH: [u8; 32] = [0xab; 32];

const REVOKE_NODE: AccessCommand = AccessCommand::RevokeNode {
    node: NodeId(4),
    revocation: NodeRevocation {
        revoked_at: 1,
        issued_before: 2,
    },
};

fn create(name: &str, role: AdminRole) -> AccessCommand {
    let token = TokenRecord {
        hash: HASH,
        role,
        created_by: "b".to_owned(),
        created_at: 5,
        expires_at: Some(9),
    };
    let name = name.to_owned();
    AccessCommand::CreateToken { name, token }
}

fn revoke(name: &str) -> AccessCommand {
    AccessCommand::RevokeToken { name: name.to_owned() }
}

fn run(machine: &mut Machine, command: &AccessCommand) -> bool {
    apply_payload(machine, command.encode()).result.unwrap() == Reply::Access { changed: true }
}

/// Returns a state with the token `oncall` and a revoked node.
fn machine() -> Machine {
    let mut machine = StateMachine::open(MemoryTables::new(), 0).unwrap();
    assert!(run(&mut machine, &create("oncall", AdminRole::Viewer)));
    assert!(run(&mut machine, &REVOKE_NODE));
    machine
}

fn row(machine: &Machine, table_key: &[u8]) -> Vec<u8> {
    machine.tables().get(table_key).unwrap().unwrap().to_vec()
}

#[test]
fn the_encoding_is_fixed_and_no_other_command() {
    let payload = create("a", AdminRole::Maintainer).encode();
    let expected = [&[7, 0x7d, 0, 1, b'a'][..], &HASH, &[2, 1, b'b', 5, 1, 9]].concat();
    assert_eq!(payload, expected);
    assert_eq!(REVOKE_NODE.encode()[..], [7, 0x7d, 2, 4, 2, 4]);
    assert!(matches!(LogCommand::decode(&payload), Ok(LogCommand::Access(_))));
    assert!(!Command::is_limited_write(&payload));
}

#[test]
fn records_survive_restarts_and_change_while_writes_are_rejected() {
    let mut machine = reopened(&machine());
    apply(&mut machine, &Command::Keyspace(KeyspaceChange::Seal { sealed: true }));
    assert_eq!(row(&machine, keys::META)[0], 9);
    assert!(!run(&mut machine, &create("oncall", AdminRole::Admin)));
    assert_eq!(machine.reader().access().tokens["oncall"].role, AdminRole::Viewer);
    for command in [revoke("oncall"), AccessCommand::AllowNode { node: NodeId(4) }] {
        assert!(run(&mut machine, &command));
        assert!(!run(&mut machine, &command));
    }
    assert_eq!(*reopened(&machine).reader().access(), AccessRecords::default());
}

#[test]
fn the_number_of_tokens_is_bounded() {
    let mut records = AccessRecords::default();
    let created = (0..2000).filter(|number| records.apply(create(&number.to_string(), AdminRole::Viewer)));
    assert_eq!(created.count(), AccessRecords::MAX_TOKENS);
}

#[test]
fn only_snapshots_for_peers_contain_tokens() {
    fn case() {
        let machine = machine();
        let source = || {
            let origin = SnapshotOrigin {
                cluster: "test".to_owned(),
                cluster_id: ClusterId(1),
                epoch: Epoch(1),
            };
            SnapshotSource::new(machine.tables().freeze(), origin, 0, CHUNK_BYTES).unwrap()
        };
        let [for_peer, backup] = [source(), source().for_backup(|_| [0; 32])].map(|mut source| {
            let chunk = source.chunk(0).unwrap().unwrap();
            chunk.payload.windows(HASH.len()).any(|bytes| bytes == HASH)
        });
        assert!(for_peer);
        assert!(!backup, "a backup has a token");
    }
    assert_killed(&[(StorageMutant::TokensBackedUp, case, "a backup has a token")]);
}

#[test]
fn a_replay_on_a_backup_reaches_the_live_digest() {
    let mut live = machine();
    let backup_row = |machine: &Machine| remove_tokens(keys::ACCESS, row(machine, keys::ACCESS).into()).into_owned();
    let base = reopened(&live);
    let mut batch = base.tables().batch(0);
    batch.put(keys::ACCESS, &backup_row(&live));
    base.tables().write(batch).unwrap();
    let mut replayed = reopened(&base);
    let duplicate = create("oncall", AdminRole::Admin);
    assert_ne!(run(&mut live, &duplicate), run(&mut replayed, &duplicate));
    assert_eq!(row(&live, keys::META), row(&replayed, keys::META));
    assert_eq!(backup_row(&live), backup_row(&replayed));
}

#[test]
fn neither_a_new_cluster_nor_an_import_gets_the_records() {
    let value = row(&machine(), keys::ACCESS);
    let options = BootstrapOptions {
        bump: 0,
        seal: |_| [0; 32],
    };
    assert_eq!(options.row(keys::ACCESS, &value), Ok(None));
    assert_eq!(StateRow::read(keys::ACCESS, &value), Ok(None));
}

#[test]
fn a_rollback_keeps_the_records() {
    let mut machine = machine();
    let before = machine.reader().access();
    for step in [
        RollbackStep::Begin { floor: 100 },
        RollbackStep::Commit { pages: 0 },
        RollbackStep::Close,
    ] {
        let (number, source) = (1, 1);
        let applied = apply_payload(&mut machine, RollbackCommand { number, source, step }.encode());
        applied.result.unwrap();
    }
    assert!(machine.progress().revision.0 > 100);
    assert_eq!(reopened(&machine).reader().access(), before);
}
