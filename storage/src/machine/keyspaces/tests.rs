//! Tests of the catalogue, and of the rules that span several logs.

use paxos::MemberId;
use quorum::{Epoch, Incarnation, NodeId};

use super::super::command::Put;
use super::super::testing::{apply, apply_payload, reopened};
use super::super::{keys, mutant};
use super::testing::{configuration, member};
use super::*;
use crate::tables::MemoryTables;

fn genesis(nodes: u64) -> Configuration {
    configuration("majority", (1..=nodes).map(member).collect())
}

fn create(name: &str, id: u64, nodes: u64) -> Command {
    let keyspace = Keyspace::new(name.to_owned(), id, "r".to_owned(), genesis(nodes));
    Command::Keyspace(KeyspaceChange::Create(keyspace))
}

#[test]
fn a_keyspace_is_created_once_and_its_number_is_never_given_again() {
    let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
    let mut change = |command: &Command| match apply(&mut machine, command).result {
        Ok(Reply::Keyspace(Some(keyspace))) => Ok((keyspace.number, keyspace.id)),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error),
    };
    assert_eq!(change(&create("orders", 70, 3)), Ok((1, 70)));
    assert_eq!(change(&create("orders", 71, 5)), Ok((1, 70)), "it is there already");
    let elsewhere = Keyspace::new("orders".to_owned(), 72, "s".to_owned(), genesis(3));
    let elsewhere = Command::Keyspace(KeyspaceChange::Create(elsewhere));
    assert_eq!(change(&elsewhere), Err(KvError::KeyspaceExists));
    let purge = Command::Keyspace(KeyspaceChange::Purge { number: 1 });
    assert_eq!(change(&purge), Err(KvError::KeyspaceExists), "it is not deleted");
    let delete = |at| Command::Keyspace(KeyspaceChange::Delete { number: 1, at });
    assert_eq!(change(&delete(5)), Ok((1, 70)));
    assert_eq!(change(&delete(6)), Ok((1, 70)));
    assert_eq!(
        change(&create("orders", 73, 3)),
        Err(KvError::KeyspaceExists),
        "its data still exists"
    );
    assert_eq!(change(&purge), Ok((1, 70)));
    assert_eq!(change(&purge), Err(KvError::KeyspaceNotFound));
    assert_eq!(change(&create("orders", 74, 3)), Ok((2, 74)));
    let known = reopened(&machine).reader().keyspaces();
    let orders = &known.catalogue["orders"];
    assert_eq!((known.issued, orders.genesis()), (2, Some(genesis(3))));
}

fn grown(before: &Configuration, lives: [u64; 3]) -> Configuration {
    let mut proposal = before.proposal().clone();
    proposal.epoch = Epoch(before.epoch().0 + 1);
    for (member, life) in proposal.members.iter_mut().zip(lives) {
        member.incarnation = Incarnation(life);
    }
    Configuration::new(proposal).expect("safe")
}

fn member_of(node: u64, incarnation: u64) -> MemberId {
    MemberId {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
    }
}

/// Returns how node 2 takes part in the only keyspace, on a disk with this incarnation.
fn participation(
    machine: &StateMachine<MemoryTables>,
    disk: u64,
    trusted: bool,
    found: KeyspaceDiskState,
) -> Participation {
    let known = machine.reader().keyspaces();
    known.catalogue["orders"].participation(member_of(2, disk), trusted, found)
}

/// Returns a state machine whose catalogue has one keyspace with three members.
fn with_keyspace() -> StateMachine<MemoryTables> {
    let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
    machine.set_genesis(genesis(3));
    apply(&mut machine, &create("orders", 70, 3));
    machine
}

/// A node that comes back with an empty disk has forgotten its promises in every log.
fn a_member_begins_on_the_disk_that_it_had_when_it_became_one() {
    let mut machine = with_keyspace();
    // Node 2 gets a new disk, and then becomes a member again.
    machine.set_genesis(grown(&genesis(3), [1, 5, 1]));
    let on = |machine: &_, disk| participation(machine, disk, true, KeyspaceDiskState::default());
    assert_eq!(on(&machine, 1), Participation::Begins(member_of(2, 1)));
    assert_eq!(on(&machine, 5), Participation::DiskReplaced);
    let later = grown(&genesis(3), [1, 2, 1]);
    let introduce = Command::Keyspace(KeyspaceChange::introduce(1, later.clone()));
    assert!(apply(&mut machine, &introduce).result.is_ok());
    assert_eq!(on(&machine, 5), Participation::Begins(member_of(2, 2)));
    assert_eq!(on(&machine, 1), Participation::DiskReplaced);
    let orders = machine.reader().keyspaces().catalogue["orders"].clone();
    assert_eq!((orders.genesis(), orders.newest()), (Some(genesis(3)), Some(later)));
    let earlier = Command::Keyspace(KeyspaceChange::introduce(1, genesis(3)));
    assert!(apply(&mut machine, &earlier).result.is_ok());
    assert_eq!(
        on(&machine, 5),
        Participation::Begins(member_of(2, 2)),
        "an older configuration changes nothing"
    );
}

fn a_member_that_has_begun_does_not_begin_again() {
    let mut machine = with_keyspace();
    let begun = Some(member_of(2, 1));
    let has = |directory| KeyspaceDiskState {
        begun,
        folder: directory,
    };
    assert_eq!(participation(&machine, 1, true, has(true)), Participation::Continues);
    assert_eq!(participation(&machine, 1, true, has(false)), Participation::FolderLost);
    let introduce = KeyspaceChange::introduce(1, grown(&genesis(3), [1, 2, 1]));
    assert!(apply(&mut machine, &Command::Keyspace(introduce)).result.is_ok());
    for directory in [true, false] {
        assert_eq!(
            participation(&machine, 1, true, has(directory)),
            Participation::Begins(member_of(2, 2))
        );
    }
}

fn a_node_starts_only_once_its_disk_is_trusted() {
    let machine = with_keyspace();
    assert_eq!(
        participation(&machine, 1, false, KeyspaceDiskState::default()),
        Participation::Unproven
    );
    assert_eq!(
        participation(&machine, 1, true, KeyspaceDiskState::default()),
        Participation::Begins(member_of(2, 1))
    );
}

fn a_keyspace_follows_no_older_configuration_than_before() {
    let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
    let mut follow = |epoch| {
        let cluster = Epoch(epoch);
        apply(&mut machine, &Command::Keyspace(KeyspaceChange::Follow { cluster })).result
    };
    assert!(follow(3).is_ok() && follow(3).is_ok());
    assert_eq!(follow(2), Err(KvError::KeyspaceAhead));
    assert!(follow(4).is_ok());
}

#[test]
fn keyspace_mutants_are_killed() {
    mutant::assert_killed(&[
        (
            StorageMutant::DiskForgotten,
            a_member_begins_on_the_disk_that_it_had_when_it_became_one,
            "left: Begins(2)\n right: DiskReplaced",
        ),
        (
            StorageMutant::FolderForgotten,
            a_member_that_has_begun_does_not_begin_again,
            "left: Begins(2)\n right: FolderLost",
        ),
        (
            StorageMutant::DiskUnproven,
            a_node_starts_only_once_its_disk_is_trusted,
            "left: Begins(2)\n right: Unproven",
        ),
        (
            StorageMutant::BehindFollowed,
            a_keyspace_follows_no_older_configuration_than_before,
            "left: Ok(Keyspace(None))\n right: Err(KeyspaceAhead)",
        ),
    ]);
}

#[test]
fn a_node_that_is_no_member_stays_outside() {
    let machine = with_keyspace();
    let known = machine.reader().keyspaces();
    let stranger = known.catalogue["orders"].participation(member_of(9, 1), true, KeyspaceDiskState::default());
    assert_eq!(stranger, Participation::Outside);
}

#[test]
fn only_a_keyspace_with_local_reads_has_the_new_formats() {
    let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
    let row = |machine: &StateMachine<MemoryTables>, key| machine.tables().get(key).expect("readable").expect("a row");
    let home = Command::Keyspace(KeyspaceChange::Home { region: "r".to_owned() });
    apply(&mut machine, &home);
    // The encoding of this row in earlier releases, which must not change.
    let released = [1, 0, 0, 1, b'r', 0, 0];
    let write_within = Duration::from_millis(1500);
    for (reads, layout) in [(ReadMode::Everywhere { write_within }, 7), (ReadMode::AtLeader, 6)] {
        let command = Command::Keyspace(KeyspaceChange::Reads(reads));
        assert_eq!((home.encode()[0], command.encode()[0]), (4, 5));
        assert_eq!(apply(&mut machine, &command).result, Ok(Reply::Keyspace(None)));
        machine = reopened(&machine);
        let known = machine.reader().keyspaces();
        assert_eq!((known.reads, known.home.as_str()), (reads, "r"));
        assert_eq!(row(&machine, keys::META)[0], layout);
        assert_eq!(row(&machine, keys::KEYSPACES)[..] == released, layout == 6);
    }
}

#[test]
fn a_sealed_keyspace_takes_no_writes_until_it_is_opened_again() {
    let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
    let put = Command::Put(Put {
        key: "k".into(),
        ..Put::default()
    });
    let seal = |sealed| Command::Keyspace(KeyspaceChange::Seal { sealed });
    assert!(apply(&mut machine, &put).result.is_ok());
    assert_eq!(apply(&mut machine, &seal(true)).result, Ok(Reply::Keyspace(None)));
    let mut machine = reopened(&machine);
    assert_eq!(apply(&mut machine, &put).result, Err(KvError::KeyspaceDeleted));
    assert!(apply(&mut machine, &seal(false)).result.is_ok());
    assert!(apply(&mut machine, &put).result.is_ok());
}

fn a_purge_is_delayed() {
    let mut machine = StateMachine::open(MemoryTables::new(), 0).expect("empty tables");
    let delete = |number, revision| {
        DeletionCommand::Delete {
            number,
            at: 5,
            revision,
        }
        .encode()
    };
    let purge = |at| DeletionCommand::Purge { number: 1, at }.encode();
    apply(&mut machine, &create("orders", 70, 3));
    apply_payload(&mut machine, delete(1, 40));
    apply(&mut machine, &Command::Keyspace(KeyspaceChange::Undelete { number: 1 }));
    apply_payload(&mut machine, delete(1, 50));
    assert!(
        apply_payload(&mut machine, purge(5)).result.is_err(),
        "the second deletion is purged"
    );
    assert!(apply_payload(&mut machine, purge(6)).result.is_ok());

    machine = reopened(&machine);
    apply(&mut machine, &create("orders", 71, 3));
    apply_payload(&mut machine, delete(2, 3));
    let tombstone = machine.reader().keyspace_tombstone("orders").expect("memory");
    assert_eq!(
        tombstone.map(|found| (found.ids, found.revision)),
        Some((vec![71, 70], 50))
    );
}

#[test]
fn a_purge_names_its_deletion_and_leaves_the_tombstone() {
    mutant::assert_killed(&[(
        StorageMutant::LaterDeletionPurged,
        a_purge_is_delayed,
        "the second deletion",
    )]);
}
