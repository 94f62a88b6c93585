//! Tests of the effects of a recovery on revisions, watches, indexes, users and the catalogue.

use paxos::{Batch, Command as Logged, CommandId, Entry, Slot, Value};
use quorum::{Epoch, NodeId};

use super::*;
use crate::machine::auth::{AuthChange, ROOT};
use crate::machine::copying::tests::{
    TestStore, delete, empty, events, grant, put, read_all, rows, store_after, watch,
};
use crate::machine::keyspaces::testing::{configuration, member};
use crate::machine::testing::{apply, apply_payload, reopened};
use crate::machine::watch::WatchLimits;
use crate::machine::{CopyChange, CopyStep, GcLimits, GuardedCommand, Keyspace, KvError};

const JUMP: i64 = RecoveryCommand::REVISION_JUMP as i64;

fn possible_loss() -> Bytes {
    let placements = BTreeMap::new();
    RecoveryCommand::PossibleLoss { placements }.encode()
}

fn create(name: &str, id: u64) -> Command {
    let genesis = configuration("majority", (1..=3).map(member).collect());
    Command::Keyspace(KeyspaceChange::Create(Keyspace::new(
        name.to_owned(),
        id,
        "r".to_owned(),
        genesis,
    )))
}

fn rule(region: &str) -> PlacementRule {
    PlacementRule {
        regions: [region.to_owned()].into(),
        ..PlacementRule::default()
    }
}

#[test]
fn the_encodings_are_stable() {
    assert_eq!(RecoveryCommand::NoLoss.encode()[..], [8, 0x7e, 0]);
    assert_eq!(possible_loss()[..], [8, 0x7e, 1, 0]);
    assert_eq!(
        RecoveryCommand::SkipRevisions { count: 3 }.encode()[..],
        [9, 0x7e, 2, 6]
    );
    assert!(LogCommand::decode(&vec![8, 0x7e, 2, 6].into()).is_err());
    assert_eq!(
        LogCommand::decode(&put("a", 0).encode()),
        Ok(LogCommand::Store(put("a", 0)))
    );
}

#[test]
fn revisions_and_watches_continue_without_loss() {
    let mut store = store_after(&[put("a", 0)]);
    let mut hub = store.hub(WatchLimits::default());
    let open = watch(&mut hub, 2);
    apply_payload(&mut store, RecoveryCommand::NoLoss.encode());
    assert_eq!(apply(&mut store, &put("b", 0)).revision.0, 3);
    assert_eq!(events(&mut hub, &open), Some(2));
}

#[test]
fn possible_loss_ends_watches_and_old_reads_but_keeps_keys_and_leases() {
    let mut store = store_after(&[grant(1), put("a", 1)]);
    let mut hub = store.hub(WatchLimits::default());
    // The second watcher has seen revisions that are lost.
    let (before, watches) = (read_all(&store, 0, 0), [0, 50].map(|start| watch(&mut hub, start)));
    assert!(watches.iter().all(|open| events(&mut hub, open) == Some(0)));
    apply_payload(&mut store, possible_loss());
    for state in [&store, &reopened(&store)] {
        assert_eq!((state.progress().revision.0, state.leases().count()), (JUMP + 2, 1));
        assert_eq!(read_all(state, 0, 0), before);
        assert_eq!(read_all(state, 50, 0), Err(KvError::Compacted.to_string()));
    }
    assert_eq!(watches.map(|open| events(&mut hub, &open)), [None, None]);
    let new = [50, JUMP + 3].map(|start| watch(&mut hub, start));
    apply(&mut store, &put("b", 0));
    assert_eq!(new.map(|open| events(&mut hub, &open)), [None, Some(1)]);
}

#[test]
fn the_commands_after_a_skip_get_new_revisions_in_the_same_slot() {
    let mut store = store_after(&[put("a", 0)]);
    let mut hub = store.hub(WatchLimits::default());
    let open = watch(&mut hub, 3);
    let id = CommandId {
        origin: NodeId(2),
        boot: 1,
        sequence: 1,
    };
    let vote = Batch::pack(&[Logged {
        id,
        payload: put("b", 0).encode(),
    }]);
    let last = Batch::pack(&[Logged {
        id: RecoveryCommand::id(7),
        payload: possible_loss(),
    }]);
    for (slot, batch) in [(2, RecoveryCommand::skip_revisions_before(7, JUMP, &vote)), (3, last)] {
        let entry = Entry {
            slot: Slot(slot),
            value: Value::Commands(batch),
        };
        store.apply_entries([&entry], |_| false, |_, _| ()).expect("memory");
        let keys = read_all(&store, 0, 0).expect("a read").kvs;
        assert_eq!(Vec::from_iter(keys.iter().map(|kv| kv.mod_revision)), [2, JUMP + 3]);
        assert_eq!(read_all(&store, 3, 0), Err(KvError::Compacted.to_string()));
    }
    assert_eq!(
        (events(&mut hub, &open), store.progress().revision.0),
        (None, 2 * JUMP + 3)
    );
}

#[test]
fn key_counts_and_garbage_collection_cover_the_writes_in_the_batch_of_the_jump() {
    let mut store = store_after(&[put("one", 0), put("gone", 0)]);
    let mut collector = store.garbage_collector().expect("memory");
    let mut counter = collector.key_counter();
    while counter.step(&|| true).expect("memory") {}
    let before = [put("one", 0), delete("gone"), put("two", 0), put("three", 0)].map(|command| command.encode());
    let payloads = before.into_iter().chain([possible_loss(), put("four", 0).encode()]);
    let entries = Vec::from_iter((3..).zip(payloads).map(|(sequence, payload)| {
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence,
        };
        Entry {
            slot: Slot(sequence),
            value: Value::Commands(Batch::pack(&[Logged { id, payload }])),
        }
    }));
    store.apply_entries(&entries, |_| false, |_, _| ()).expect("memory");
    let counts = || [JUMP + 7, 0].map(|revision| read_all(&store, revision, 1).expect("a read").count);
    assert_eq!(counts(), [3, 4]);
    while counter.step(&|| true).expect("memory") {}
    assert_eq!(counts(), [3, 4]);
    let versions = |key: &[u8]| rows(&store).iter().filter(|(row, _)| row[1..].starts_with(key)).count();
    assert_eq!((versions(b"one"), versions(b"gone")), (2, 2));
    assert!((0..100).any(|_| collector.step(GcLimits::default()).expect("memory").is_none()));
    assert_eq!((versions(b"one"), versions(b"gone")), (1, 0));
}

#[test]
fn possible_loss_invalidates_logins_and_earlier_authorizations() {
    let root = || ROOT.to_owned();
    let changes = [
        AuthChange::AddUser {
            name: root(),
            password: String::new(),
        },
        AuthChange::GrantRole {
            user: root(),
            role: root(),
        },
        AuthChange::Enable {
            secret: "secret".into(),
        },
    ];
    let mut store = store_after(&changes.map(Command::Auth));
    let before = store.reader().auth();
    // The votes that follow this command were authorized before it.
    apply_payload(&mut store, RecoveryCommand::SkipRevisions { count: JUMP }.encode());
    assert_eq!(store.reader().auth().revision, before.revision);
    apply_payload(&mut store, possible_loss());
    let after = reopened(&store).reader().auth();
    assert_eq!((after.enabled, after.revision), (true, before.revision + JUMP as u64));
    assert_eq!((&after.users, after.signing_key()), (&before.users, None));
    let guarded = |auth| {
        Command::Guarded(GuardedCommand {
            auth,
            payload: put("a", 0).encode(),
        })
    };
    assert_eq!(
        apply(&mut store, &guarded(before.revision)).result,
        Err(KvError::AuthMoved)
    );
    assert!(apply(&mut store, &guarded(after.revision)).result.is_ok());
}

#[test]
fn a_sealed_store_jumps_and_an_unfinished_import_does_not() {
    let jump = |mut store: TestStore| {
        let before = store.progress().revision.0;
        apply_payload(&mut store, possible_loss());
        store.progress().revision.0 - before
    };
    assert_eq!(
        jump(store_after(&[Command::Keyspace(KeyspaceChange::Seal { sealed: true })])),
        JUMP
    );
    let step = CopyStep::Begin {
        revision: 9,
        compacted: 3,
    };
    assert_eq!(jump(store_after(&[Command::Copy(CopyChange { source: 1, step })])), 0);
}

#[test]
fn the_catalogue_takes_newer_placements_and_restarts_grace_periods() {
    let deletion = Command::Keyspace(KeyspaceChange::Delete { number: 3, at: 100 });
    let mut store = store_after(&[create("a", 11), create("b", 12), create("c", 13), deletion]);
    for (number, region) in [(1, "old"), (2, "old"), (2, "kept")] {
        apply_payload(
            &mut store,
            PlacementCommand::Place {
                number,
                rule: rule(region),
            }
            .encode(),
        );
    }
    let placements = BTreeMap::from([(1, (5, rule("adopted"))), (2, (1, rule("old")))]);
    apply_payload(&mut store, RecoveryCommand::PossibleLoss { placements }.encode());
    let keyspaces = reopened(&store).reader().keyspaces();
    let found = keyspaces.catalogue.values().map(|row| {
        (
            row.placement.as_ref().map(|it| (it.version, it.rule.clone())),
            row.deleted,
        )
    });
    assert_eq!(
        Vec::from_iter(found),
        [
            (Some((5, rule("adopted"))), None),
            (Some((2, rule("kept"))), None),
            (None, Some(101))
        ]
    );
}

#[test]
fn a_command_has_the_same_references_before_and_after_it_is_applied() {
    let first = configuration("majority", (1..=3).map(member).collect());
    let second = first.followed_by(first.proposal().clone()).expect("the same members");
    for (mut store, payload) in [
        (
            empty(),
            Command::Keyspace(KeyspaceChange::Follow { cluster: Epoch(4) }).encode(),
        ),
        (
            empty(),
            PlacementCommand::Follow {
                cluster: Epoch(5),
                version: 2,
                rule: rule("r"),
            }
            .encode(),
        ),
        (
            store_after(&[create("a", 11)]),
            Command::Keyspace(KeyspaceChange::introduce(1, second)).encode(),
        ),
    ] {
        store.set_genesis(first.clone());
        let mut expected = store.reader().references();
        expected.add_command(&payload);
        assert_ne!(store.reader().references(), expected);
        apply_payload(&mut store, payload);
        assert_eq!(store.reader().references(), expected);
    }
}
