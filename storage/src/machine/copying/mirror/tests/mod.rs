//! Tests of a mirror against a changing source, with one explicit case for each condition.

mod switch;

use proptest::prelude::*;

use super::super::super::auth::User;
use super::super::super::command::{Command, Compact, DeleteRange, LeaseRevoke, Op, Put, Txn};
use super::super::super::testing::{apply, reopened, reopened_with_cache};
use super::super::super::{Alarm, AlarmChange, GcLimits, KvError, StateRow, mutant};
use super::super::tests::{
    SOURCE, TestStore, apply_in_one_batch, commands, delete, empty, grant, put, read_all, rows, store_after,
};
use super::super::{CopiedVersion, CopyChange, CopyStep};
use super::*;

/// A source, its mirror, and the mirror's log.
struct MirrorFixture {
    source: TestStore,
    target: TestStore,
    log: Vec<Command>,
}

fn of(source: u64, turn: u64, step: MirrorStep) -> Command {
    let observation = SourceObservation::default();
    let step = CopyStep::Mirror(Box::new(MirrorChange {
        turn,
        sighting: observation,
        step,
    }));
    Command::Copy(CopyChange { source, step })
}

fn claim() -> MirrorStep {
    MirrorStep::Claim(MirrorOrigin {
        mark: 5,
        ..MirrorOrigin::default()
    })
}

impl MirrorFixture {
    /// Returns a fixture whose mirror is at the source's revision, but has no keys yet.
    fn begun(commands: &[Command]) -> MirrorFixture {
        let (source, target, log) = (store_after(commands), empty(), Vec::new());
        let mut pair = MirrorFixture { source, target, log };
        assert_eq!(pair.propose(of(SOURCE, 0, claim())), Ok(()));
        pair.skip();
        pair
    }

    /// Returns a fixture at revision 3, whose mirror has imported and verified the keys `a` and `b`.
    fn compared() -> MirrorFixture {
        let mut pair = MirrorFixture::begun(&[put("a", 0), put("b", 0)]);
        assert_eq!(pair.send(pair.page(9)), Ok(()));
        pair.converge();
        pair
    }

    fn mirror(&self) -> Mirror {
        let copied = self.target.reader().copy_progress().expect("a copy");
        copied.mirror.clone().expect("a mirror")
    }

    fn at(&self) -> i64 {
        self.target.progress().revision.0
    }

    fn write(&mut self, commands: &[Command]) {
        commands.iter().for_each(|command| _ = apply(&mut self.source, command));
    }

    fn propose(&mut self, command: Command) -> Result<(), MirrorRejection> {
        let reply = apply(&mut self.target, &command).result.expect("a reply");
        self.log.push(command);
        match reply {
            Reply::MirrorRejected(objection) => Err(objection),
            _ => Ok(()),
        }
    }

    fn send(&mut self, step: MirrorStep) -> Result<(), MirrorRejection> {
        self.propose(of(SOURCE, self.mirror().turn, step))
    }

    /// Returns all versions of the source, sorted by revision and key.
    fn history(&self) -> Vec<CopiedVersion> {
        let version = |(key, value): &(Vec<u8>, Vec<u8>)| match StateRow::read(key, value).expect("a row") {
            Some(StateRow::Version { key, revision, put }) => {
                Some(CopiedVersion::new(key.into_owned().into(), revision, put))
            }
            _ => None,
        };
        let mut versions: Vec<_> = rows(&self.source).iter().filter_map(version).collect();
        versions.sort_by_key(|version| version.revision);
        versions
    }

    /// Returns a step with the next changes of the source, at most `most` of them. Returns `None` if there are no more
    /// changes.
    fn changes(&self, most: usize) -> Option<MirrorStep> {
        let (after, part, mut versions) = (self.at(), self.mirror().part, self.history());
        versions.retain(|version| version.revision > after);
        versions.drain(..part as usize);
        let rest = versions.split_off(most.min(versions.len()));
        let last = versions.last()?.revision;
        let more = rest.first().is_some_and(|next| next.revision == last);
        Some(MirrorStep::Changes {
            after,
            part,
            versions,
            more,
        })
    }

    fn follow(&mut self, most: usize) {
        if let Some(changes) = self.changes(most) {
            assert_eq!(self.send(changes), Ok(()));
        }
    }

    /// Applies the next changes, as if the watch had lost the events of `key`.
    fn follow_without(&mut self, key: &str) {
        let mut changes = self.changes(usize::MAX).expect("changes");
        if let MirrorStep::Changes { versions, .. } = &mut changes {
            versions.retain(|version| version.key != key);
        }
        assert_eq!(self.send(changes), Ok(()));
    }

    fn skip(&mut self) {
        let (after, revision) = (self.at(), self.source.progress().revision.0);
        assert_eq!(
            self.send(MirrorStep::Skip { after, revision }).is_ok(),
            revision > after
        );
    }

    /// Returns the next range of the round, with at most `most` keys.
    fn range(&self, most: usize) -> (MirrorRange, Vec<CopiedVersion>) {
        let (at, first) = (self.at(), self.mirror().round.next);
        let history = self.history().into_iter().filter(|version| version.revision <= at);
        let newest: std::collections::BTreeMap<_, _> = history.map(|version| (version.key.clone(), version)).collect();
        let mut versions: Vec<_> = newest.into_values().collect();
        versions.retain(|version| version.put.is_some() && version.key >= first);
        let end = versions.get(most).map(|next| next.key.clone());
        versions.truncate(most);
        (MirrorRange { at, first, end }, versions)
    }

    fn page(&self, most: usize) -> MirrorStep {
        let (extent, versions) = self.range(most);
        MirrorStep::Page(extent, versions)
    }

    fn comparison(&self, most: usize) -> MirrorStep {
        let (extent, versions) = self.range(most);
        MirrorStep::Compare(extent, Fingerprint::of(&versions))
    }

    /// Compares the next keys, and repairs them if they differ.
    fn compare_next(&mut self, most: usize) {
        match self.send(self.comparison(most)) {
            Err(MirrorRejection::Differs) => assert_eq!(self.send(self.page(most)), Ok(())),
            Err(objection) => assert!(objection == MirrorRejection::Misplaced && self.mirror().part > 0),
            Ok(()) => {}
        }
    }

    /// Applies all changes, and runs rounds until one finds all keys equal.
    fn converge(&mut self) {
        self.follow(usize::MAX);
        for _ in 0..3 {
            if self.mirror().equal.is_none() {
                self.compare_next(usize::MAX);
            }
        }
        assert!(self.mirror().equal.is_some());
    }

    fn open(&self) -> MirrorStep {
        let inventory = CopyTotals {
            versions: read_all(&self.source, 0, 0).expect("keys").count as u64,
            leases: self.source.leases().count() as u64,
            ..CopyTotals::default()
        };
        let at = self.source.progress().revision.0;
        MirrorStep::Open { at, inventory }
    }

    fn switch(&mut self) {
        let leases = self.source.leases().map(|lease| (lease.id, lease.ttl)).collect();
        assert_eq!(self.send(MirrorStep::Leases(leases)), Ok(()));
        assert_eq!(self.send(self.open()), Ok(()));
    }

    /// Asserts that both stores are equal at every revision that both still have.
    fn assert_same(&self) {
        let (source, target) = (self.source.progress(), self.target.progress());
        assert_eq!(source.revision, target.revision);
        for revision in source.compacted.max(target.compacted).max(1)..=source.revision.0 {
            for limit in [0, 1] {
                assert_eq!(
                    read_all(&self.target, revision, limit),
                    read_all(&self.source, revision, limit)
                );
            }
        }
        for id in 1..3 {
            assert_eq!(self.target.reader().lease_keys(id), self.source.reader().lease_keys(id));
        }
    }
}

fn delete_all() -> Command {
    Command::DeleteRange(DeleteRange {
        key: "a".into(),
        range_end: "z".into(),
        prev_kv: false,
    })
}

#[derive(Clone, Debug)]
enum Action {
    Write(Vec<Command>),
    DeleteAll,
    Follow(usize),
    Pass(usize),
    /// Proposes an earlier log entry again.
    Repeat(prop::sample::Index),
    Skip,
    Claim,
    Compact,
    Restart,
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => commands().prop_map(|commands| Action::Write(commands.into_iter().take(4).collect())),
        1 => Just(Action::DeleteAll),
        6 => (1..5usize).prop_map(Action::Follow),
        8 => (1..5usize).prop_map(Action::Pass),
        3 => any::<prop::sample::Index>().prop_map(Action::Repeat),
        1 => Just(Action::Skip),
        1 => Just(Action::Claim),
        2 => Just(Action::Compact),
        1 => Just(Action::Restart),
    ]
}

proptest! {
    #[test]
    fn a_mirror_equals_its_source_at_every_revision_and_after_later_writes(
        before in commands(),
        during in prop::collection::vec(action(), 0..60),
        later in commands(),
    ) {
        let mut pair = MirrorFixture::begun(&before);
        for action in during {
            match action {
                Action::Write(commands) => pair.write(&commands),
                Action::DeleteAll => pair.write(&[delete_all()]),
                Action::Follow(most) => pair.follow(most),
                Action::Pass(most) => pair.compare_next(most),
                Action::Repeat(index) => _ = pair.propose(index.get(&pair.log).clone()),
                Action::Skip => pair.skip(),
                Action::Claim => {
                    prop_assert_eq!(pair.send(MirrorStep::Leases(vec![(9, 9)])), Ok(()));
                    prop_assert_eq!(pair.send(claim()), Ok(()));
                }
                Action::Compact => {
                    let _ = pair.send(MirrorStep::Compact(pair.mirror().verified));
                    let mut collector = pair.target.garbage_collector().expect("memory");
                    while collector.step(GcLimits::default()).expect("memory").is_some() {}
                }
                Action::Restart => pair.target = reopened(&pair.target),
            }
            #[cfg(feature = "rocks")]
            prop_assert_eq!(pair.target.reader().scrub(b"", u64::MAX).expect("memory").fault, None);
        }
        pair.converge();
        pair.switch();
        pair.assert_same();
        // Compare with a node that applies all entries at once, and never collects garbage.
        let follower = apply_in_one_batch(&pair.log);
        prop_assert_eq!(follower.progress(), pair.target.progress());
        prop_assert_eq!(read_all(&follower, 0, 0), read_all(&pair.source, 0, 0));
        for command in later.iter().filter(|command| !matches!(command, Command::Compact(_))) {
            prop_assert_eq!(apply(&mut pair.target, command), apply(&mut pair.source, command));
        }
        pair.assert_same();
    }
}

fn a_store_with_data_does_not_become_a_mirror() {
    let (source, target, log) = (empty(), store_after(&[put("x", 0)]), Vec::new());
    let mut pair = MirrorFixture { source, target, log };
    assert_eq!(pair.propose(of(SOURCE, 0, claim())), Err(MirrorRejection::NotEmpty));
}

fn a_mirror_has_one_source() {
    let mut pair = MirrorFixture::compared();
    assert_eq!(
        pair.propose(of(8, pair.mirror().turn, claim())),
        Err(MirrorRejection::OtherSource)
    );
    let (source, step) = (SOURCE, CopyStep::Leases(vec![(1, 1)]));
    let restored = apply(&mut pair.target, &Command::Copy(CopyChange { source, step }));
    assert_eq!(restored.result, Err(KvError::NotEmpty));
}

fn an_open_mirror_cannot_be_claimed_or_abandoned() {
    let mut pair = MirrorFixture::compared();
    pair.switch();
    for step in [claim(), MirrorStep::Abandon] {
        assert_eq!(pair.send(step), Err(MirrorRejection::Open));
    }
}

fn an_abandoned_mirror_never_opens() {
    let mut pair = MirrorFixture::compared();
    let (raise, alarm, member) = (true, Alarm::NoSpace, 1);
    let full = AlarmChange { raise, alarm, member };
    pair.target.change_alarm(full);
    assert_eq!(pair.send(MirrorStep::Abandon), Ok(()), "even during a NOSPACE alarm");
    pair.target.change_alarm(AlarmChange { raise: false, ..full });
    for step in [claim(), pair.open()] {
        assert_eq!(pair.send(step), Err(MirrorRejection::Abandoned));
    }
}

fn a_claim_voids_the_steps_of_earlier_turns() {
    let mut pair = MirrorFixture::compared();
    let (users, roles) = (vec![("u".to_owned(), User::default())], Vec::new());
    assert_eq!(pair.send(MirrorStep::Users { users, roles }), Ok(()));
    assert_eq!(pair.send(claim()), Ok(()));
    for step in [pair.open(), claim()] {
        assert_eq!(
            pair.propose(of(SOURCE, pair.mirror().turn - 1, step)),
            Err(MirrorRejection::OtherTurn)
        );
    }
    pair.target = reopened(&pair.target);
    pair.switch();
    assert!(pair.target.reader().auth().users.is_empty());
}

fn changes_are_taken_once_and_without_a_gap() {
    let mut pair = MirrorFixture::compared();
    pair.write(&[put("a", 0), put("b", 0), delete_all()]);
    let history = pair.history();
    for (after, part, chosen) in [
        (4, 0, &[3][..]),
        (3, 0, &[3]),
        (3, 0, &[2, 4]),
        (3, 1, &[2]),
        (2, 0, &[1]),
    ] {
        let changes = MirrorStep::Changes {
            after,
            part,
            versions: chosen.iter().map(|index| history[*index].clone()).collect(),
            more: false,
        };
        assert_eq!(
            pair.send(changes),
            Err(MirrorRejection::Misplaced),
            "{after} {chosen:?}"
        );
    }
    pair.follow(3);
    assert_eq!(
        (pair.at(), pair.mirror().part),
        (5, 1),
        "half of a revision does not count"
    );
    assert_eq!(pair.send(pair.page(9)), Err(MirrorRejection::Misplaced));
}

fn a_late_skip_has_no_effect() {
    let mut pair = MirrorFixture::compared();
    for (after, revision) in [(1, 2), (1, 9), (3, 2)] {
        assert_eq!(
            pair.send(MirrorStep::Skip { after, revision }),
            Err(MirrorRejection::Misplaced)
        );
    }
}

fn a_lost_event_shows_in_the_next_change_of_its_key() {
    let mut pair = MirrorFixture::compared();
    pair.write(&[delete_all()]);
    pair.follow_without("a");
    pair.write(&[put("a", 0)]);
    pair.follow(9);
    assert_eq!(pair.send(pair.open()), Err(MirrorRejection::Uncompared));
}

fn a_page_of_an_earlier_revision_has_no_effect() {
    let mut pair = MirrorFixture::begun(&[put("a", 0), put("b", 0)]);
    let page = pair.page(9);
    pair.write(&[delete("a")]);
    pair.follow(9);
    assert_eq!(pair.send(page), Err(MirrorRejection::Misplaced));
}

fn a_round_omits_no_range() {
    let mut pair = MirrorFixture::begun(&[put("a", 0), put("b", 0)]);
    let (mut extent, versions) = pair.range(9);
    extent.first = "b".into();
    let page = MirrorStep::Page(extent, versions[1..].to_vec());
    assert_eq!(pair.send(page), Err(MirrorRejection::Misplaced));
}

fn a_round_finds_and_repairs_a_lost_event() {
    let mut pair = MirrorFixture::compared();
    pair.write(&[delete_all(), put("c", 0)]);
    pair.follow_without("a");
    pair.compare_next(9);
    assert_eq!(pair.mirror().equal, None);
    pair.converge();
    pair.switch();
    pair.assert_same();
}

#[test]
fn a_fingerprint_has_every_part_of_a_key() {
    let changes: [fn(&mut CopiedVersion); 6] = [
        |version| version.key = "c".into(),
        |version| version.revision += 1,
        |version| version.put.as_mut().expect("a put").create_revision += 1,
        |version| version.put.as_mut().expect("a put").version += 1,
        |version| version.put.as_mut().expect("a put").lease += 1,
        |version| version.put.as_mut().expect("a put").value = "w".into(),
    ];
    let mut pair = MirrorFixture::compared();
    for change in changes {
        let (extent, mut versions) = pair.range(9);
        change(&mut versions[1]);
        let comparison = MirrorStep::Compare(extent, Fingerprint::of(&versions));
        assert_eq!(pair.send(comparison), Err(MirrorRejection::Differs));
    }
}

fn a_page_does_not_bring_a_deleted_key_back() {
    for swept in [false, true] {
        let mut pair = MirrorFixture::compared();
        let (_, versions) = pair.range(9);
        pair.write(&[delete("a"), put("c", 0)]);
        pair.follow(9);
        pair.compare_next(9);
        if swept {
            assert_eq!(pair.send(MirrorStep::Compact(5)), Ok(()));
            let mut collector = pair.target.garbage_collector().expect("memory");
            while collector.step(GcLimits::default()).expect("memory").is_some() {}
        }
        let (extent, present) = pair.range(9);
        let page = MirrorStep::Page(extent, [&versions[..1], &present].concat());
        assert_eq!(pair.send(page), Err(MirrorRejection::Diverged));
    }
}

fn a_compaction_leaves_room_for_repairs() {
    let mut pair = MirrorFixture::compared();
    pair.write(&[put("a", 0), put("b", 0)]);
    pair.skip();
    let _ = pair.send(MirrorStep::Compact(5));
    pair.converge();
    let compact = Command::Compact(Compact { revision: 5 });
    assert_eq!(apply(&mut pair.target, &compact).result, Err(KvError::Restoring));
}

fn a_mirror_opens_only_at_the_last_revision() {
    let mut pair = MirrorFixture::compared();
    pair.write(&[put("a", 0)]);
    assert_eq!(pair.send(pair.open()), Err(MirrorRejection::Misplaced));
}

fn a_mirror_opens_only_after_an_equal_round() {
    let mut pair = MirrorFixture::compared();
    pair.write(&[put("a", 0)]);
    pair.skip();
    for _ in 0..2 {
        assert_eq!(pair.send(pair.open()), Err(MirrorRejection::Uncompared));
        pair.compare_next(9);
    }
    pair.switch();
}

fn a_mirror_opens_only_with_as_many_keys_as_its_original() {
    let mut pair = MirrorFixture::compared();
    pair.write(&[delete_all()]);
    pair.follow_without("a");
    assert_eq!(pair.send(pair.open()), Err(MirrorRejection::Incomplete));
}

fn a_mirror_opens_only_with_the_lease_of_every_key() {
    let mut pair = MirrorFixture::begun(&[grant(-1), put("a", -1)]);
    pair.converge();
    assert_eq!(pair.send(MirrorStep::Leases(vec![(2, 60)])), Ok(()));
    assert_eq!(pair.send(pair.open()), Err(MirrorRejection::Incomplete));
    assert_eq!(pair.send(claim()), Ok(()));
    pair.switch();
    apply(&mut pair.target, &Command::LeaseRevoke(LeaseRevoke { id: -1 }));
    assert_eq!(read_all(&pair.target, 0, 0).map(|seen| seen.count), Ok(0));
}

fn history_begins_where_it_is_complete() {
    let mut pair = MirrorFixture::begun(&[put("a", 0), put("b", 0)]);
    pair.compare_next(1);
    pair.write(&[delete("b"), put("a", 0)]);
    pair.converge();
    pair.write(&[put("a", 0)]);
    pair.follow(9);
    pair.switch();
    pair.assert_same();
    assert_eq!(pair.target.progress().compacted, 5);
}

#[test]
fn each_condition_holds_and_its_mutant_dies() {
    mutant::assert_killed(&[
        (
            StorageMutant::DataOverwritten,
            a_store_with_data_does_not_become_a_mirror,
            "left: Ok(())\n right: Err(NotEmpty)",
        ),
        (
            StorageMutant::StrangerFollowed,
            a_mirror_has_one_source,
            "left: Ok(())\n right: Err(OtherSource)",
        ),
        (
            StorageMutant::OpenReclaimed,
            an_open_mirror_cannot_be_claimed_or_abandoned,
            "left: Ok(())\n right: Err(Open)",
        ),
        (
            StorageMutant::AbandonForgotten,
            an_abandoned_mirror_never_opens,
            "left: Ok(())\n right: Err(Abandoned)",
        ),
        (
            StorageMutant::TurnIgnored,
            a_claim_voids_the_steps_of_earlier_turns,
            "left: Ok(())\n right: Err(OtherTurn)",
        ),
        (
            StorageMutant::RevisionMissed,
            changes_are_taken_once_and_without_a_gap,
            "left: Ok(())\n right: Err(Misplaced)",
        ),
        (
            StorageMutant::SkipUnguarded,
            a_late_skip_has_no_effect,
            "left: Ok(())\n right: Err(Misplaced)",
        ),
        (
            StorageMutant::LossUnnoticed,
            a_lost_event_shows_in_the_next_change_of_its_key,
            "left: Ok(())\n right: Err(Uncompared)",
        ),
        (
            StorageMutant::PageOvertaken,
            a_page_of_an_earlier_revision_has_no_effect,
            "left: Ok(())\n right: Err(Misplaced)",
        ),
        (
            StorageMutant::RangeOmitted,
            a_round_omits_no_range,
            "left: Ok(())\n right: Err(Misplaced)",
        ),
        (
            StorageMutant::DifferenceIgnored,
            a_round_finds_and_repairs_a_lost_event,
            "left: Some(0)\n right: None",
        ),
        (
            StorageMutant::PastRewritten,
            a_page_does_not_bring_a_deleted_key_back,
            "left: Ok(())\n right: Err(Diverged)",
        ),
        (
            StorageMutant::CompactedUnverified,
            a_compaction_leaves_room_for_repairs,
            "left: Err(Diverged)\n right: Ok(())",
        ),
        (
            StorageMutant::OpenedBehind,
            a_mirror_opens_only_at_the_last_revision,
            "left: Ok(())\n right: Err(Misplaced)",
        ),
        (
            StorageMutant::OpenedUncompared,
            a_mirror_opens_only_after_an_equal_round,
            "left: Ok(())\n right: Err(Uncompared)",
        ),
        (
            StorageMutant::OpenedEarly,
            a_mirror_opens_only_with_as_many_keys_as_its_original,
            "left: Ok(())\n right: Err(Incomplete)",
        ),
        (
            StorageMutant::OrphanOpened,
            a_mirror_opens_only_with_the_lease_of_every_key,
            "left: Ok(())\n right: Err(Incomplete)",
        ),
        (
            StorageMutant::HistoryClaimed,
            history_begins_where_it_is_complete,
            "count: 1 })\n right: Ok(RangeReply",
        ),
    ]);
}

#[test]
fn a_mirror_that_restarts_within_its_first_revision_knows_its_keys() {
    let mut pair = MirrorFixture::begun(&[]);
    assert_eq!(pair.send(pair.page(9)), Ok(()));
    let success = ["a", "b"]
        .map(|key| {
            Op::Put(Put {
                key: key.into(),
                ..Put::default()
            })
        })
        .to_vec();
    pair.write(&[
        Command::Txn(Txn {
            success,
            ..Txn::default()
        }),
        put("a", 0),
    ]);
    pair.follow(1);
    assert_eq!((pair.at(), pair.mirror().keys), (1, 1));

    pair.target = reopened_with_cache(&pair.target, 1 << 20);
    pair.follow(usize::MAX);
    assert_eq!(pair.mirror().keys, 2);
    assert_eq!(pair.target.progress(), store_after(&pair.log).progress());
}
