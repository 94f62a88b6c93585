//! Tests that the planned transactions restore exactly one range, with one explicit case for each rule.

use proptest::prelude::*;

use super::*;
use crate::machine::copying::tests::{TestStore, delete, grant, put, read_all, store_after};
use crate::machine::testing::apply;
use crate::machine::{Command, LeaseRevoke, mutant};

fn set(key: &str, value: &str) -> Command {
    Command::Put(Put {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Put::default()
    })
}

fn content(store: &TestStore) -> BTreeMap<Bytes, (Bytes, i64)> {
    let keys = read_all(store, 0, 0).expect("a read").kvs.into_iter();
    keys.map(|kv| (kv.key, (kv.value, kv.lease))).collect()
}

/// Returns the store after both lists of commands, and the page that returns the prefix `a` to the state between them.
fn prepare(earlier: &[Command], later: &[Command]) -> (TestStore, PrefixPage) {
    let (target, store) = (store_after(earlier), store_after(&[earlier, later].concat()));
    let copy = |(value, lease)| CopiedPut {
        create_revision: 2,
        version: 1,
        lease,
        value,
    };
    let keys = content(&target).into_iter().filter(|(key, _)| key.starts_with(b"a"));
    let page = PrefixPage {
        from: "a".into(),
        end: "b".into(),
        keys: keys.map(|(key, found)| (key, copy(found))).collect(),
        slot: target.progress().applied.0,
        begun_at: store.progress().revision.0,
        deletes_newer: true,
    };
    (store, page)
}

fn roll_back(store: &mut TestStore, page: &PrefixPage, max_bytes: usize) -> PrefixChanges {
    let (mut page, mut total) = (page.clone(), PrefixChanges::default());
    loop {
        let (txn, changes) = store.reader().plan_prefix_page(&page, max_bytes).expect("a valid page");
        apply(store, &Command::Txn(txn)).result.expect("a valid transaction");
        let next = changes.next.clone();
        total.add(changes);
        let Some(next) = next else { return total };
        page.keys = page.keys.split_off(&next);
        page.from = next;
    }
}

fn commands() -> impl Strategy<Value = Vec<Command>> {
    let command = prop_oneof![
        3 => ("[ab][ab\0]{0,2}", "[xy]?").prop_map(|(key, value)| set(&key, &value)),
        1 => "[ab][ab\0]{0,1}".prop_map(|key| delete(&key)),
    ];
    prop::collection::vec(command, 0..30)
}

proptest! {
    #[test]
    fn only_the_range_returns_to_the_earlier_state(
        (earlier, later) in (commands(), commands()),
        deletes_newer in any::<bool>(),
        max_bytes in 0..200usize,
    ) {
        let (mut store, mut page) = prepare(&earlier, &later);
        page.deletes_newer = deletes_newer;
        let mut expected = content(&store);
        expected.retain(|key, _| !(deletes_newer && key.starts_with(b"a")));
        expected.extend(content(&store_after(&earlier)).into_iter().filter(|(key, _)| key.starts_with(b"a")));

        prop_assert_eq!(roll_back(&mut store, &page, max_bytes).skipped, []);
        prop_assert_eq!(content(&store), expected);
        prop_assert_eq!(roll_back(&mut store, &page, max_bytes).bytes, 0);
    }
}

#[test]
fn a_page_with_a_key_outside_its_range_is_refused() {
    let (store, mut page) = prepare(&[put("a2", 0)], &[]);
    page.end = "a2".into();
    let refused = store.reader().plan_prefix_page(&page, 100);
    assert_eq!(refused, Err(KvError::Malformed.into()));
}

fn locks_have_new_holders() {
    let later = [delete("a/lock"), grant(2), put("a/lock", 2), put("a/queue", 2)];
    let (mut store, page) = prepare(&[grant(1), put("a/lock", 1)], &later);
    let before = content(&store);
    let skipped = roll_back(&mut store, &page, 100).skipped;
    assert_eq!(content(&store), before, "a holder has lost its key");
    let held = ["a/lock", "a/queue"].map(|key| (Bytes::from(key), SkipReason::OtherLease));
    assert_eq!(skipped, held);
}

fn leases_end() {
    let revoke = |id| Command::LeaseRevoke(LeaseRevoke { id });
    let earlier = [grant(1), grant(2), grant(3), put("a1", 1), put("a2", 2), put("a3", 3)];
    let (mut store, page) = prepare(&earlier, &[delete("a1"), revoke(2), revoke(3), grant(3)]);
    let skipped = roll_back(&mut store, &page, 100).skipped;
    let restored = BTreeMap::from([("a1".into(), ("v".into(), 1))]);
    assert_eq!(content(&store), restored, "a key has another client's lease");
    assert_eq!(
        skipped,
        ["a2", "a3"].map(|key| (Bytes::from(key), SkipReason::LeaseEnded))
    );
}

fn clients_write_before_it_is_resumed() {
    let (mut store, page) = prepare(&[put("a1", 0), put("a2", 0)], &[delete("a1"), delete("a2")]);
    roll_back(&mut store, &page, 100);
    for command in [set("a1", "later"), delete("a2"), set("a3", "later")] {
        apply(&mut store, &command);
    }
    let before = content(&store);
    assert_eq!(roll_back(&mut store, &page, 100).bytes, 0, "a later write is undone");
    assert_eq!(content(&store), before);
}

fn a_client_writes_after_the_plan() {
    let (mut store, page) = prepare(&[put("a1", 0)], &[delete("a1")]);
    let (txn, _) = store.reader().plan_prefix_page(&page, 100).expect("a valid page");
    apply(&mut store, &set("a1", "later"));
    let before = content(&store);
    apply(&mut store, &Command::Txn(txn));
    assert_eq!(content(&store), before, "a later write is undone");
}

#[test]
fn each_rule_is_needed() {
    use StorageMutant::{HeldKeyRolledBack, LaterLeaseTaken, LaterWriteRolledBack, StalePlanApplied};
    mutant::assert_killed(&[
        (HeldKeyRolledBack, locks_have_new_holders, "lost its key"),
        (LaterLeaseTaken, leases_end, "another client's lease"),
        (LaterWriteRolledBack, clients_write_before_it_is_resumed, "is undone"),
        (StalePlanApplied, a_client_writes_after_the_plan, "is undone"),
    ]);
}
