//! Tests that an imported store equals its source, with one explicit case for each rule.

use std::task::{Context, Poll, Waker};

use paxos::{Batch, Command as Logged, CommandId, Entry, Slot, Value};
use proptest::prelude::*;
use quorum::NodeId;

use super::super::auth::{AuthChange, Role, User};
use super::super::command::{Compact, DeleteRange, LeaseGrant, LeaseRevoke, Put, Range};
use super::super::testing::{apply, reopened};
use super::super::watch::{EventFilter, Mailbox, WatchHub, WatchLimits, WatchPayload, WatchSpec};
use super::super::{BootstrapOptions, CompactionFilter, LeaseEvent, RangeReply, StateRow, mutant};
use super::*;
use crate::tables::{MemoryTables, ScanStep};

pub(in crate::machine) type TestStore = StateMachine<MemoryTables>;

pub(super) const SOURCE: u64 = 7;

pub(in crate::machine) fn empty() -> TestStore {
    StateMachine::open(MemoryTables::new(), 1 << 16).expect("empty tables")
}

pub(in crate::machine) fn put(key: &str, lease: i64) -> Command {
    let (key, value) = (key.to_owned().into(), "v".into());
    Command::Put(Put {
        key,
        value,
        lease,
        ..Put::default()
    })
}

pub(in crate::machine) fn delete(key: &str) -> Command {
    Command::DeleteRange(DeleteRange {
        key: key.to_owned().into(),
        ..DeleteRange::default()
    })
}

pub(in crate::machine) fn grant(id: i64) -> Command {
    Command::LeaseGrant(LeaseGrant { id, ttl: 60 })
}

pub(in crate::machine) fn store_after(commands: &[Command]) -> TestStore {
    let mut store = empty();
    commands.iter().for_each(|command| _ = apply(&mut store, command));
    store
}

/// Returns a store at revision 6 in which `a` was detached from lease 1, `b` is attached to it, and `c` is deleted.
fn original() -> TestStore {
    let (left, kept) = (put("a", 1), put("b", 1));
    store_after(&[grant(1), left, put("a", 0), kept, put("c", 0), delete("c")])
}

pub(in crate::machine) fn rows(store: &TestStore) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    let scanned = store.tables().scan(b"", None, &mut |key, value| {
        rows.extend((key[0] != crate::tables::LOCAL_PREFIX).then(|| (key.to_vec(), value.to_vec())));
        ScanStep::Next
    });
    scanned.expect("memory");
    rows
}

/// Returns the steps that import a store: `Begin`, `Leases`, pages of `size` versions, and `Open`.
fn steps(original: &TestStore, size: usize) -> Vec<CopyStep> {
    let progress = original.progress();
    let (mut leftovers, mut versions) = (CompactionFilter::new(progress.compacted), Vec::new());
    for (key, value) in rows(original)
        .iter()
        .filter(|(key, value)| !leftovers.drops(key, value))
    {
        if let Some(StateRow::Version { key, revision, put }) = StateRow::read(key, value).expect("a row") {
            versions.push(CopiedVersion::new(key.into_owned().into(), revision, put));
        }
    }
    let leases: Vec<_> = original.leases().map(|lease| (lease.id, lease.ttl)).collect();
    let open = CopyStep::Open(CopyTotals {
        versions: versions.len() as u64,
        leases: leases.len() as u64,
        ..CopyTotals::default()
    });
    let (revision, compacted) = (progress.revision.0, progress.compacted);
    let pages = versions.chunks(size).enumerate().map(|(number, page)| CopyStep::Page {
        after: (number * size) as u64,
        versions: page.to_vec(),
    });
    let first = [CopyStep::Begin { revision, compacted }, CopyStep::Leases(leases)];
    first.into_iter().chain(pages).chain([open]).collect()
}

fn of(source: u64, step: &CopyStep) -> Command {
    let step = step.clone();
    Command::Copy(CopyChange { source, step })
}

fn send(store: &mut TestStore, step: &CopyStep) -> Result<(), KvError> {
    apply(store, &of(SOURCE, step)).result.map(drop)
}

fn store_with_steps(steps: &[CopyStep]) -> TestStore {
    let mut store = empty();
    steps.iter().for_each(|step| assert_eq!(send(&mut store, step), Ok(())));
    store
}

/// Reads up to `limit` keys at a revision, with the total count.
pub(in crate::machine) fn read_all(store: &TestStore, revision: i64, limit: i64) -> Result<RangeReply, String> {
    let all = Range {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        limit,
        ..Range::default()
    };
    let read = store.reader().range(&all);
    read.map(|(reply, _)| reply).map_err(|error| error.to_string())
}

fn assert_same(copy: &TestStore, original: &TestStore) {
    for revision in 0..=original.progress().revision.0 + 1 {
        for limit in [0, 1] {
            assert_eq!(
                read_all(copy, revision, limit),
                read_all(original, revision, limit),
                "{revision}"
            );
        }
    }
    let leases = |store: &TestStore| -> Vec<_> {
        let keys = |id| store.reader().lease_keys(id).expect("memory");
        store.leases().map(|lease| (lease.id, keys(lease.id))).collect()
    };
    assert_eq!(leases(copy), leases(original));
}

pub(super) fn commands() -> impl Strategy<Value = Vec<Command>> {
    let one = prop_oneof![
        8 => ("[a-h]", 0..3i64).prop_map(|(key, lease)| put(&key, lease)),
        2 => "[a-h]".prop_map(|key| delete(&key)),
        2 => (1..3i64).prop_map(grant),
        1 => (1..3i64).prop_map(|id| Command::LeaseRevoke(LeaseRevoke { id })),
        1 => (1..20i64).prop_map(|revision| Command::Compact(Compact { revision })),
    ];
    prop::collection::vec(one, 0..40)
}

/// Returns a store that has applied these commands in one batch, each in a slot of its own.
pub(super) fn apply_in_one_batch(commands: &[Command]) -> TestStore {
    let entry = |(sequence, command): (u64, &Command)| {
        let (origin, payload) = (NodeId(1), command.encode());
        let id = CommandId {
            origin,
            boot: 1,
            sequence,
        };
        let value = Value::Commands(Batch::pack(&[Logged { id, payload }]));
        let slot = Slot(sequence);
        Entry { slot, value }
    };
    let (mut store, entries) = (empty(), (1..).zip(commands).map(entry).collect::<Vec<_>>());
    store.apply_entries(&entries, |_| false, |_, _| {}).expect("memory");
    store
}

proptest! {
    /// During the import, a second process sends steps with a different page size, which arrive too early or too late.
    /// The node also restarts at random points.
    #[test]
    fn a_copy_equals_its_source_at_every_revision_and_after_later_writes(
        before in commands(),
        later in commands(),
        sizes in (1..6usize, 1..6usize),
        noise in prop::collection::vec((any::<prop::sample::Index>(), any::<bool>()), 50),
    ) {
        let mut original = store_after(&before);
        let (own, other) = (steps(&original, sizes.0), steps(&original, sizes.1));
        let (mut copy, mut log) = (empty(), Vec::new());
        for (step, (stray, restart)) in own.iter().zip(noise) {
            if copy.copying.is_closed() {
                prop_assert_eq!(read_all(&copy, 0, 0), read_all(&empty(), 0, 0));
                prop_assert_eq!(copy.leases().count(), 0);
            }
            #[cfg(feature = "rocks")]
            prop_assert_eq!(copy.reader().scrub(b"", u64::MAX).expect("memory").fault, None);
            let _ = send(&mut copy, stray.get(&other));
            prop_assert_eq!(send(&mut copy, step), Ok(()));
            log.extend([of(SOURCE, stray.get(&other)), of(SOURCE, step)]);
            if restart {
                copy = reopened(&copy);
            }
        }
        assert_same(&copy, &original);
        for command in later {
            prop_assert_eq!(apply(&mut copy, &command), apply(&mut original, &command));
            log.push(command);
        }
        assert_same(&copy, &original);
        let follower = apply_in_one_batch(&log);
        assert_same(&follower, &original);
        prop_assert_eq!((follower.progress(), rows(&follower)), (copy.progress(), rows(&copy)));
    }
}

fn a_store_with_data_does_not_become_a_copy() {
    let steps = steps(&original(), 9);
    let role = Command::Auth(AuthChange::AddRole { name: "r".to_owned() });
    for data in [put("x", 0), grant(5), role] {
        assert_eq!(send(&mut store_after(&[data]), &steps[0]), Err(KvError::NotEmpty));
    }
    let mut copy = store_with_steps(&steps);
    assert_eq!(send(&mut copy, &steps[0]), Ok(()), "it is still this copy");
    assert_eq!(apply(&mut copy, &of(8, &steps[0])).result, Err(KvError::NotEmpty));
    apply(&mut copy, &put("x", 0));
    assert_eq!(send(&mut copy, &steps[0]), Err(KvError::NotEmpty));
}

fn steps_of_another_copy_have_no_effect() {
    let steps = steps(&original(), 9);
    let mut copy = store_with_steps(&steps[..1]);
    for step in &steps {
        assert_eq!(apply(&mut copy, &of(8, step)).result, Err(KvError::OtherCopy));
    }
    assert_eq!(send(&mut empty(), &steps[1]), Err(KvError::OtherCopy));
}

fn late_steps_have_no_effect() {
    let steps = steps(&original(), 9);
    let mut copy = store_with_steps(&steps);
    apply(&mut copy, &Command::LeaseRevoke(LeaseRevoke { id: 1 }));
    steps[1..].iter().for_each(|step| _ = send(&mut copy, step));
    assert_eq!((copy.leases().count(), copy.progress().revision), (0, Revision(7)));
}

fn a_page_after_a_gap_has_no_effect() {
    let steps = steps(&original(), 1);
    assert_eq!(
        send(&mut store_with_steps(&steps[..2]), &steps[3]),
        Err(KvError::CopyIncomplete)
    );
    let without_leases = send(
        &mut store_with_steps(&[steps[0].clone(), steps[2].clone(), steps[3].clone()]),
        &steps[4],
    );
    assert_eq!(without_leases, Err(KvError::LeaseNotFound));
}

fn a_page_that_comes_twice_counts_once() {
    let mut steps = steps(&original(), 1);
    // Send the old version of `a` again, after `b`.
    steps.insert(5, steps[3].clone());
    assert_same(&store_with_steps(&steps), &original());
}

fn a_copy_opens_only_with_all_its_parts() {
    let mut steps = steps(&store_after(&[grant(1), put("a", 0)]), 9);
    let (users, roles) = (
        vec![("u".to_owned(), User::default())],
        vec![("r".to_owned(), Role::default())],
    );
    steps.insert(1, CopyStep::Users { users, roles });
    let Some(CopyStep::Open(inventory)) = steps.pop() else {
        panic!("the last step opens")
    };
    let open = CopyStep::Open(CopyTotals {
        accounts: 2,
        auth_enabled: true,
        auth_revision: 9,
        ..inventory
    });
    for missing in 1..steps.len() {
        let mut copy = store_with_steps(&[&steps[..missing], &steps[missing + 1..]].concat());
        assert_eq!(send(&mut copy, &open), Err(KvError::CopyIncomplete));
        assert_eq!(copy.take_lease_events(), []);
        assert_eq!(
            (send(&mut copy, &steps[missing]), send(&mut copy, &open)),
            (Ok(()), Ok(()))
        );
        assert!(matches!(copy.take_lease_events()[..], [LeaseEvent::Granted(lease)] if lease.id == 1));
        let auth = reopened(&copy).reader().auth();
        assert_eq!((auth.enabled, auth.revision, auth.signing_key()), (true, 9, None));
        assert!(auth.users.contains_key("u") && auth.roles.contains_key("r"));
    }
}

fn clients_write_nothing_before_a_copy_is_open() {
    let mut copy = reopened(&store_with_steps(&steps(&original(), 9)[..2]));
    let revoke = Command::LeaseRevoke(LeaseRevoke { id: 1 });
    for command in [put("a", 0), grant(2), revoke, Command::Compact(Compact { revision: 1 })] {
        assert_eq!(apply(&mut copy, &command).result, Err(KvError::Restoring));
    }
}

#[test]
fn each_rule_holds_and_its_mutant_dies() {
    mutant::assert_killed(&[
        (
            StorageMutant::DataOverwritten,
            a_store_with_data_does_not_become_a_copy,
            "left: Ok(())\n right: Err(NotEmpty)",
        ),
        (
            StorageMutant::RivalHeeded,
            steps_of_another_copy_have_no_effect,
            "right: Err(OtherCopy)",
        ),
        (
            StorageMutant::LateHeeded,
            late_steps_have_no_effect,
            "left: (1, Revision(6))\n right: (0, Revision(7))",
        ),
        (
            StorageMutant::GapTaken,
            a_page_after_a_gap_has_no_effect,
            "left: Ok(())\n right: Err(CopyIncomplete)",
        ),
        (
            StorageMutant::PageRetaken,
            a_page_that_comes_twice_counts_once,
            "left: Err(CopyIncomplete)\n right: Ok(())",
        ),
        (
            StorageMutant::OpenedEarly,
            a_copy_opens_only_with_all_its_parts,
            "left: Ok(())\n right: Err(CopyIncomplete)",
        ),
        (
            StorageMutant::CopyWritten,
            clients_write_nothing_before_a_copy_is_open,
            "prev_kv: None }))\n right: Err(Restoring)",
        ),
    ]);
}

#[test]
fn no_other_store_is_made_of_a_copy_that_is_not_open() {
    let steps = steps(&original(), 9);
    let founding = BootstrapOptions {
        bump: 0,
        seal: |_| [0; 32],
    };
    for (steps, usable) in [(&steps[..3], false), (&steps[..], true)] {
        let row = store_with_steps(steps)
            .tables()
            .get(keys::COPY)
            .expect("memory")
            .expect("a row");
        assert_eq!(founding.row(keys::COPY, &row).ok(), usable.then_some(None));
        assert_eq!(StateRow::read(keys::COPY, &row).ok(), usable.then_some(None));
    }
}

pub(in crate::machine) fn watch(hub: &mut WatchHub<MemoryTables>, start: i64) -> Arc<Mailbox> {
    let (stream, mailbox) = hub.open(false);
    let request = WatchSpec {
        key: "a".into(),
        range_end: "z".into(),
        start,
        watch: 0,
        wants: EventFilter::CHANGES,
        progress: false,
        fragment: false,
    };
    hub.watch(stream, request);
    mailbox
}

/// Returns the number of events that a watch receives, or `None` if the watch is cancelled because its revision is
/// compacted.
pub(in crate::machine) fn events(hub: &mut WatchHub<MemoryTables>, mailbox: &Mailbox) -> Option<usize> {
    for _ in 0..10 {
        hub.process_changes().expect("memory");
        hub.catch_up().expect("memory");
        while let Some(mut pass) = hub.next_scan() {
            pass.step(1000).expect("memory");
            hub.return_scan(pass);
        }
    }
    let mut count = 0;
    while let Poll::Ready(Ok(delivery)) = mailbox.poll(&mut Context::from_waker(Waker::noop())) {
        match delivery.letter.told {
            WatchPayload::Events { events, .. } => count += events.list.len(),
            WatchPayload::Compacted { .. } => return None,
            _ => {}
        }
    }
    Some(count)
}

#[test]
fn a_watch_gets_all_copied_events_or_a_compaction_error() {
    // A backup that is compacted at revision 6 lacks the deletion of `c` in that revision, so a watch cannot start
    // there.
    for (compacted, start, expected) in [(-1, 0, Some(5)), (4, 0, None), (4, 5, Some(2)), (6, 6, None)] {
        let mut original = original();
        apply(&mut original, &Command::Compact(Compact { revision: compacted }));
        let mut copy = empty();
        let mut hub = copy.hub(WatchLimits::default());
        let mailbox = watch(&mut hub, start);
        steps(&original, 2).iter().for_each(|step| _ = send(&mut copy, step));
        assert_eq!(events(&mut hub, &mailbox), expected, "{compacted}, {start}");
    }
}
