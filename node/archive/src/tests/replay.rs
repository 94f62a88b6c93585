//! A restored state equals the state that the keyspace had.

use std::num::NonZeroU32;

use bytes::Bytes;
use paxos::{ConfigChange, Slot, Value};
use storage::machine::auth::AuthChange;
use storage::machine::{
    Command, Compact, DeleteRange, GuardedCommand, KeyspaceChange, LeaseExpire, LeaseGrant, LeaseTerm, Op, Txn,
};

use super::keyspace::{Keyspace, configuration, content, leased_put, put, restore, time_of};
use crate::{Mark, RestoreError, Segment, Target, Timestamp};

const SECRETS: [&[u8]; 2] = [b"the first key that signs tokens.", b"the other key that signs tokens."];

fn guarded(keyspace: &Keyspace, command: &Command) -> Command {
    Command::Guarded(GuardedCommand {
        auth: keyspace.machine.reader().auth().revision,
        payload: command.encode(),
    })
}

fn enable(secret: &'static [u8]) -> Command {
    let secret = Bytes::from_static(secret);
    Command::Auth(AuthChange::Enable { secret })
}

/// Archives a history with every kind of entry. Its last revision is 11.
pub(super) fn varied_keyspace() -> Keyspace {
    let mut keyspace = Keyspace::new();
    let grant = |id| Command::LeaseGrant(LeaseGrant { id, ttl: 60 });
    keyspace.write(&[put("a", "1"), grant(7)]);
    keyspace.archive_base();
    // The entry of the base is chosen again, and must have no effect.
    keyspace.apply(keyspace.log[0].0.clone());
    keyspace.write(&[grant(8), grant(9), put("a", "2"), put("b", "1")]);
    let both = [
        leased_put("x", "7", 7),
        leased_put("y", "8", 8),
        leased_put("z", "9", 9),
    ];
    keyspace.write(&[Command::Txn(Txn {
        success: both.map(Op::Put).into(),
        ..Txn::default()
    })]);
    keyspace.apply(Value::Noop);
    keyspace.write(&[Command::LeaseExpire(LeaseExpire {
        term: LeaseTerm::default(),
        leases: vec![(7, 1), (8, 3)],
    })]);
    keyspace.write(&[Command::Compact(Compact { revision: 4 })]);
    let delete = Command::DeleteRange(DeleteRange {
        key: "a".into(),
        range_end: "c".into(),
        prev_kv: false,
    });
    keyspace.write(&[put("large", &"L".repeat(40_000)), delete, put("large", "small")]);
    let (id, configuration) = (keyspace.next_id(), configuration(2, "counts 3/1"));
    keyspace.apply(Value::Reconfigure(Box::new(ConfigChange { id, configuration })));
    let (home, limit) = (
        KeyspaceChange::Home { region: "r2".into() },
        KeyspaceChange::Limit(NonZeroU32::new(500)),
    );
    keyspace.write(&[Command::Keyspace(home), Command::Keyspace(limit)]);
    let (name, password) = ("root".to_owned(), "hash".to_owned());
    let (user, role) = (name.clone(), name.clone());
    let accounts = [
        AuthChange::AddUser { name, password },
        AuthChange::GrantRole { user, role },
    ];
    keyspace.write(&accounts.map(Command::Auth));
    keyspace.write(&[enable(SECRETS[0]), put("unauthorised", "has no effect")]);
    keyspace.write(&[
        guarded(&keyspace, &enable(SECRETS[1])),
        guarded(&keyspace, &put("c", "1")),
    ]);
    // Two uploaders chose different boundaries.
    for (first, last) in [(1, 4), (3, 8), (5, 6), (8, 13)] {
        keyspace.archive(first, last);
    }
    keyspace
}

#[test]
fn every_revision_is_restored_exactly_even_within_an_entry() {
    let keyspace = varied_keyspace();
    let large = format!("large={}", "L".repeat(40_000));
    let expected: [&[&str]; 10] = [
        &["a=1"],
        &["a=2"],
        &["a=2", "b=1"],
        &["a=2", "b=1", "x=7", "y=8", "z=9"],
        &["a=2", "b=1", "y=8", "z=9"],
        &["a=2", "b=1", "z=9"],
        &["a=2", "b=1", &large, "z=9"],
        &[&large, "z=9"],
        &["large=small", "z=9"],
        &["c=1", "large=small", "z=9"],
    ];
    for (revision, expected) in (2..).zip(expected) {
        let (restored, state) = restore(&keyspace.reader, Target::Revision(revision)).unwrap();
        assert_eq!(restored.summary.revision, revision);
        assert_eq!(content(&state), expected, "revision {revision}");
        assert_eq!(restored.summary.compacted, if revision < 8 { 0 } else { 4 });
        if revision >= 8 {
            let live = keyspace.machine.reader().hash(revision).unwrap();
            assert_eq!(state.hash(0).unwrap().hash, live.hash);
        }
    }
    assert_eq!(keyspace.problems(), [""; 0]);
}

#[test]
fn the_latest_state_has_the_digest_users_leases_and_settings_of_the_keyspace() {
    let keyspace = varied_keyspace();
    let (restored, state) = restore(&keyspace.reader, Target::Latest).unwrap();
    assert_eq!(state.progress(), keyspace.machine.progress());
    assert_eq!(state.lease_keys(9).unwrap(), ["z"]);
    assert!(state.auth().enabled && state.auth().is_root("root"));
    assert_eq!(restored.settings.home, "r2");
    assert_eq!(restored.settings.configuration, configuration(2, "counts 3/1"));
    assert_eq!(restored.settings.keyspaces.write_limit, NonZeroU32::new(500));

    let earlier = restore(&keyspace.reader, Target::Slot(Slot(8))).unwrap().0.settings;
    assert_eq!((&*earlier.home, earlier.keyspaces.write_limit), ("r1", None));
    assert_eq!(earlier.configuration, configuration(1, "majority"));
}

#[test]
fn no_key_that_signs_tokens_is_archived() {
    let keyspace = varied_keyspace();
    assert_eq!(keyspace.machine.reader().auth().signing_key(), Some(SECRETS[0]));
    let (reader, history) = (&keyspace.reader, &keyspace.history);
    let mut archived = std::fs::read(keyspace.archive_base()).unwrap();
    for stored in reader.block_on(history.timeline()).unwrap().segments {
        let bytes = reader.block_on(reader.bucket().get(&history.segment_key(stored.name)));
        for entry in Segment::decode(history.id(), stored.name, &bytes.unwrap())
            .unwrap()
            .entries
        {
            if let Value::Commands(batch) = entry.value {
                archived.extend(batch.as_bytes());
            }
        }
    }
    let contains = |part: &[u8]| archived.windows(part.len()).any(|window| window == part);
    assert!(contains(b"has no effect") && !contains(SECRETS[0]) && !contains(SECRETS[1]));
    let state = restore(reader, Target::Slot(Slot(12))).unwrap().1;
    assert_eq!((state.auth().enabled, state.auth().signing_key()), (true, None));
}

#[test]
fn undated_entries_that_change_no_key_do_not_prevent_a_restore() {
    let mut keyspace = Keyspace::new();
    keyspace.count_up(1);
    let base = std::fs::File::open(keyspace.archive_base()).unwrap();
    keyspace.apply(Value::Noop);
    keyspace.archive_with(2, 2, |mark| Some(Mark { late: true, ..mark }));
    let error = keyspace.refusal(Target::Time(Timestamp(time_of(1).0 + 1)));
    assert!(
        matches!(error, RestoreError::Undated { .. }),
        "the base was stored later: {error}"
    );
    base.set_modified(std::time::UNIX_EPOCH).unwrap();
    let restored = restore(&keyspace.reader, Target::Time(Timestamp(time_of(1).0 + 1)))
        .unwrap()
        .0;
    assert_eq!((restored.summary.slot, restored.undated_until), (1, Some(time_of(2))));
}

#[test]
fn a_time_that_the_clock_passed_twice_is_refused() {
    let mut keyspace = Keyspace::new();
    keyspace.archive_base();
    keyspace.count_up(5);
    for (slot, second) in (1..).zip([10, 50, 20, 60, 70]) {
        keyspace.log[slot - 1].1.point.time = time_of(second);
        keyspace.archive(slot, slot);
    }
    for second in [15, 30, 55] {
        let error = keyspace.refusal(Target::Time(time_of(second)));
        assert!(matches!(error, RestoreError::AmbiguousTime { .. }), "{error}");
    }
    assert_eq!(keyspace.content_at(Target::Time(time_of(10))), ["k=1"]);
    assert_eq!(keyspace.content_at(Target::Time(time_of(65))), ["k=4"]);
}

#[test]
fn a_time_selects_the_last_mark_that_is_not_after_it() {
    let mut keyspace = Keyspace::new();
    keyspace.archive_base();
    keyspace.count_up(9);
    let only = |slots: &'static [u64]| move |mark: Mark| slots.contains(&mark.point.slot.0).then_some(mark);
    keyspace.archive_with(1, 3, only(&[1, 2]));
    keyspace.archive_with(4, 5, only(&[]));
    keyspace.archive_with(6, 9, |mark| {
        let late = mark.point.slot == Slot(7);
        only(&[7, 8])(Mark { late, ..mark })
    });
    let before = |slot| Timestamp(time_of(slot).0 - 1);
    for (time, slot, undated_until) in [
        (before(1), 0, None),
        (time_of(1), 1, None),
        (time_of(2), 2, None),
        (before(8), 7, None),
        (time_of(8), 8, None),
    ] {
        let restored = restore(&keyspace.reader, Target::Time(time)).unwrap().0;
        let found = (restored.summary.slot, restored.time, restored.undated_until);
        assert_eq!(found, (slot, time_of(slot), undated_until), "{time}");
    }
    let error = keyspace.refusal(Target::Time(before(7)));
    assert!(matches!(error, RestoreError::Undated { .. }), "{error}");
    // The slots after the last mark have no time, but can be restored.
    assert_eq!(keyspace.content_at(Target::Latest), ["k=9"]);
    assert_eq!(keyspace.content_at(Target::Revision(10)), ["k=9"]);
    assert!(
        keyspace
            .refusal(Target::Revision(11))
            .to_string()
            .contains("is after the archive")
    );
}
