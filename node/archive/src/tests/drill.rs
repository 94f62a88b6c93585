//! Comparisons of an archive with the live state.

use paxos::Slot;
use storage::machine::{Command, Compact, LeaseGrant};

use super::keyspace::{Keyspace, put};
use crate::{Comparison, StateHash};

/// Returns a keyspace with a base at slot 1, whose archive ends with its last slot, 3.
fn archived() -> Keyspace {
    let mut keyspace = Keyspace::new();
    keyspace.count_up(1);
    keyspace.archive_base();
    keyspace.count_up(2);
    keyspace.archive(2, 3);
    keyspace
}

fn hash(keyspace: &Keyspace) -> StateHash {
    StateHash::compute(&keyspace.machine.reader(), &|| true).unwrap()
}

fn compare(keyspace: &Keyspace, live: &StateHash, end: u64) -> Comparison {
    let (reader, dir) = (&keyspace.reader, tempfile::tempdir().unwrap());
    let compared = reader.compare(&keyspace.history, live, Slot(end), dir.path(), &mut |_| {});
    compared.unwrap()
}

#[test]
fn later_writes_and_compactions_do_not_disturb_a_comparison() {
    let mut keyspace = archived();
    let live = hash(&keyspace);
    keyspace.count_up(1);
    keyspace.write(&[Command::Compact(Compact { revision: 5 })]);
    keyspace.archive(4, 5);
    keyspace.archive_base();
    assert_eq!(compare(&keyspace, &live, 5), Comparison::Equal);
    assert_eq!(compare(&keyspace, &hash(&keyspace), 5), Comparison::Equal);
}

#[test]
fn an_archive_may_lack_idle_entries_but_no_write_or_compaction() {
    for change in [put("k", "new"), Command::Compact(Compact { revision: 3 })] {
        let mut keyspace = archived();
        keyspace.apply(paxos::Value::Noop);
        assert_eq!(compare(&keyspace, &hash(&keyspace), 3), Comparison::Equal);
        keyspace.write(&[change]);
        assert_eq!(compare(&keyspace, &hash(&keyspace), 3), Comparison::Behind);
    }
}

#[test]
fn another_value_or_lease_at_the_same_revision_is_a_difference() {
    let grant = |id| Command::LeaseGrant(LeaseGrant { id, ttl: 60 });
    // After an idle entry the digests are not comparable, so only the hash can show the other value.
    for (uploaded, applied, idle) in [(put("k", "a"), put("k", "b"), true), (grant(1), grant(2), false)] {
        let (mut keyspace, mut live) = (archived(), archived());
        keyspace.write(&[uploaded]);
        keyspace.archive(4, 4);
        live.write(&[applied]);
        if idle {
            live.apply(paxos::Value::Noop);
        }
        assert_eq!(
            compare(&keyspace, &hash(&live), 4),
            Comparison::Different(hash(&keyspace))
        );
    }
}
