use super::super::testing::{apply_payload, reopened};
use super::super::{BootstrapOptions, hash_rows};
use super::ClientCaRequirement::{Dropped, Installed, Pending, Unset};
use super::PolicyCommand::{DropClientCa, LimitSize, ReplaceClientCa, RequireClientCa};
use super::*;
use crate::machine::LogCommand;
use crate::tables::MemoryTables;

type Machine = StateMachine<MemoryTables>;

const LIMIT: PolicyCommand = LimitSize(NonZeroU64::new(100));

fn machine() -> Machine {
    StateMachine::open(MemoryTables::new(), 0).expect("empty tables")
}

fn run(machine: &mut Machine, command: PolicyCommand) -> bool {
    apply_payload(machine, command.encode()).result.expect("it applies") == Reply::Policy { changed: true }
}

fn row(machine: &Machine, key: &[u8]) -> Option<Vec<u8>> {
    machine.tables().get(key).expect("memory").map(|row| row.to_vec())
}

fn hash(machine: &Machine) -> u64 {
    hash_rows(&machine.reader().freeze(), |_| true).expect("memory")
}

#[test]
fn the_encodings_are_stable_and_the_new_format_lasts_only_as_long_as_the_policy() {
    assert_eq!(LIMIT.encode()[..], [8, 0x7f, 0, 1, 100]);
    assert_eq!(LogCommand::decode(&LIMIT.encode()), Ok(LogCommand::Policy(LIMIT)));
    let mut machine = machine();
    let stored = |machine: &Machine| (row(machine, keys::META).expect("a row")[0], row(machine, keys::POLICY));
    run(&mut machine, LIMIT);
    assert_eq!(stored(&machine), (10, Some(vec![1, 0, 1, 100])));
    run(&mut machine, LimitSize(None));
    assert_eq!(stored(&machine), (5, None));
}

#[test]
fn an_outdated_node_cannot_undo_a_change_and_a_restart_changes_no_row() {
    let replace = |expected, new| ReplaceClientCa { expected, new };
    let (mut running, mut restarted) = (machine(), machine());
    for (command, changes, expected) in [
        (replace(Unset, Installed), true, Installed),
        (RequireClientCa, false, Installed),
        (DropClientCa, true, Dropped),
        (replace(Unset, Installed), false, Dropped),
        (RequireClientCa, true, Pending),
        (replace(Installed, Dropped), false, Pending),
        (LIMIT, true, Pending),
    ] {
        assert_eq!(
            [&mut running, &mut restarted].map(|machine| run(machine, command)),
            [changes; 2]
        );
        restarted = reopened(&restarted);
        assert_eq!(restarted.reader().policy().client_ca, expected, "{command:?}");
        assert_eq!(restarted.reader().policy(), running.reader().policy());
        assert_eq!(hash(&restarted), hash(&running));
    }
    let mut batch = restarted.tables().batch(0);
    batch.delete(keys::POLICY);
    restarted.tables().write(batch).expect("memory");
    assert_ne!(hash(&restarted), hash(&running), "replicas compare the policy");
}

#[test]
fn a_new_cluster_keeps_the_size_limit_and_the_format() {
    let mut machine = machine();
    run(&mut machine, LIMIT);
    let limited = row(&machine, keys::POLICY).expect("a row");
    run(&mut machine, RequireClientCa);
    let options = BootstrapOptions {
        bump: 1,
        seal: |_| [0; 32],
    };
    let convert = |key| {
        let value = row(&machine, key).expect("a row");
        options
            .row(key, &value)
            .expect("valid")
            .expect("it is kept")
            .into_owned()
    };
    assert_eq!((convert(keys::POLICY), convert(keys::META)[0]), (limited, 10));
    assert!(options.row(keys::POLICY, b"damaged").is_err());
}
