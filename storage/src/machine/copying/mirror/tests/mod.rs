//! Tests of a mirror against a changing source, with one explicit case for each condition.

mod switch;

use proptest::prelude::*;

use super::super::super::auth::User;
use super::super::super::command::{Command, Compact, DeleteRange, LeaseRevoke};
use super::super::super::testing::{apply, reopened};
use super::super::super::{Alarm, AlarmChange, Content, KvError, Stride, mutant};
use super::super::tests::{SOURCE, Store, after, at_once, commands, delete, empty, grant, put, rows, seen};
use super::super::{CopiedVersion, CopyChange, CopyStep};
use super::*;

/// A source, its mirror, and the mirror's log.
struct Pair {
    old: Store,
    new: Store,
    log: Vec<Command>,
}

fn of(source: u64, turn: u64, step: MirrorStep) -> Command {
    let sighting = Sighting::default();
    let step = CopyStep::Mirror(Box::new(MirrorChange { turn, sighting, step }));
    Command::Copy(CopyChange { source, step })
}

fn claim() -> MirrorStep {
    MirrorStep::Claim(Origin {
        mark: 5,
        ..Origin::default()
    })
}

impl Pair {
    /// Returns a pair whose mirror is at the source's revision, but has no keys yet.
    fn begun(commands: &[Command]) -> Pair {
        let (old, new, log) = (after(commands), empty(), Vec::new());
        let mut pair = Pair { old, new, log };
        assert_eq!(pair.propose(of(SOURCE, 0, claim())), Ok(()));
        pair.skip();
        pair
    }

    /// Returns a pair at revision 3 in which `a` and `b` are copied and compared.
    fn compared() -> Pair {
        let mut pair = Pair::begun(&[put("a", 0), put("b", 0)]);
        assert_eq!(pair.take(pair.page(9)), Ok(()));
        pair.settle();
        pair
    }

    fn mirror(&self) -> Mirror {
        let copied = self.new.reader().copied().expect("a copy");
        copied.mirror.clone().expect("a mirror")
    }

    fn at(&self) -> i64 {
        self.new.progress().revision.0
    }

    fn write(&mut self, commands: &[Command]) {
        commands.iter().for_each(|command| _ = apply(&mut self.old, command));
    }

    fn propose(&mut self, command: Command) -> Result<(), Objection> {
        let reply = apply(&mut self.new, &command).result.expect("a reply");
        self.log.push(command);
        match reply {
            Reply::Objection(objection) => Err(objection),
            _ => Ok(()),
        }
    }

    fn take(&mut self, step: MirrorStep) -> Result<(), Objection> {
        self.propose(of(SOURCE, self.mirror().turn, step))
    }

    /// Returns all versions of the source, sorted by revision and key.
    fn history(&self) -> Vec<CopiedVersion> {
        let version = |(key, value): &(Vec<u8>, Vec<u8>)| match Content::read(key, value).expect("a row") {
            Some(Content::Version { key, revision, put }) => {
                Some(CopiedVersion::new(key.into_owned().into(), revision, put))
            }
            _ => None,
        };
        let mut versions: Vec<_> = rows(&self.old).iter().filter_map(version).collect();
        versions.sort_by_key(|version| version.revision);
        versions
    }

    /// Returns a step with up to `most` of the next changes, if there are any.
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
            assert_eq!(self.take(changes), Ok(()));
        }
    }

    /// Applies the next changes, as if the watch had lost the events of `key`.
    fn follow_without(&mut self, key: &str) {
        let mut changes = self.changes(usize::MAX).expect("changes");
        if let MirrorStep::Changes { versions, .. } = &mut changes {
            versions.retain(|version| version.key != key);
        }
        assert_eq!(self.take(changes), Ok(()));
    }

    fn skip(&mut self) {
        let (after, revision) = (self.at(), self.old.progress().revision.0);
        assert_eq!(
            self.take(MirrorStep::Skip { after, revision }).is_ok(),
            revision > after
        );
    }

    /// Returns the next `most` keys of the round.
    fn range(&self, most: usize) -> (Extent, Vec<CopiedVersion>) {
        let (at, first) = (self.at(), self.mirror().round.next);
        let history = self.history().into_iter().filter(|version| version.revision <= at);
        let newest: std::collections::BTreeMap<_, _> = history.map(|version| (version.key.clone(), version)).collect();
        let mut versions: Vec<_> = newest.into_values().collect();
        versions.retain(|version| version.put.is_some() && version.key >= first);
        let end = versions.get(most).map(|next| next.key.clone());
        versions.truncate(most);
        (Extent { at, first, end }, versions)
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
    fn pass(&mut self, most: usize) {
        match self.take(self.comparison(most)) {
            Err(Objection::Differs) => assert_eq!(self.take(self.page(most)), Ok(())),
            Err(objection) => assert!(objection == Objection::Misplaced && self.mirror().part > 0),
            Ok(()) => {}
        }
    }

    /// Applies all changes, and runs rounds until one finds all keys equal.
    fn settle(&mut self) {
        self.follow(usize::MAX);
        for _ in 0..3 {
            if self.mirror().equal.is_none() {
                self.pass(usize::MAX);
            }
        }
        assert!(self.mirror().equal.is_some());
    }

    fn open(&self) -> MirrorStep {
        let inventory = Inventory {
            versions: seen(&self.old, 0, 0).expect("keys").count as u64,
            leases: self.old.leases().count() as u64,
            ..Inventory::default()
        };
        let at = self.old.progress().revision.0;
        MirrorStep::Open { at, inventory }
    }

    fn switch(&mut self) {
        let leases = self.old.leases().map(|lease| (lease.id, lease.ttl)).collect();
        assert_eq!(self.take(MirrorStep::Leases(leases)), Ok(()));
        assert_eq!(self.take(self.open()), Ok(()));
    }

    /// Asserts that both stores are equal at every revision that both still have.
    fn assert_same(&self) {
        let (old, new) = (self.old.progress(), self.new.progress());
        assert_eq!(old.revision, new.revision);
        for revision in old.compacted.max(new.compacted).max(1)..=old.revision.0 {
            for limit in [0, 1] {
                assert_eq!(seen(&self.new, revision, limit), seen(&self.old, revision, limit));
            }
        }
        for id in 1..3 {
            assert_eq!(self.new.reader().lease_keys(id), self.old.reader().lease_keys(id));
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
enum Doing {
    Write(Vec<Command>),
    DeleteAll,
    Follow(usize),
    Pass(usize),
    /// Repeats an earlier entry.
    Repeat(prop::sample::Index),
    Skip,
    Claim,
    Compact,
    Restart,
}

fn doing() -> impl Strategy<Value = Doing> {
    prop_oneof![
        4 => commands().prop_map(|commands| Doing::Write(commands.into_iter().take(4).collect())),
        1 => Just(Doing::DeleteAll),
        6 => (1..5usize).prop_map(Doing::Follow),
        8 => (1..5usize).prop_map(Doing::Pass),
        3 => any::<prop::sample::Index>().prop_map(Doing::Repeat),
        1 => Just(Doing::Skip),
        1 => Just(Doing::Claim),
        2 => Just(Doing::Compact),
        1 => Just(Doing::Restart),
    ]
}

proptest! {
    #[test]
    fn a_mirror_is_its_original_at_every_revision_that_it_has_and_lives_on_like_it(
        before in commands(),
        during in prop::collection::vec(doing(), 0..60),
        later in commands(),
    ) {
        let mut pair = Pair::begun(&before);
        for doing in during {
            match doing {
                Doing::Write(commands) => pair.write(&commands),
                Doing::DeleteAll => pair.write(&[delete_all()]),
                Doing::Follow(most) => pair.follow(most),
                Doing::Pass(most) => pair.pass(most),
                Doing::Repeat(index) => _ = pair.propose(index.get(&pair.log).clone()),
                Doing::Skip => pair.skip(),
                Doing::Claim => {
                    prop_assert_eq!(pair.take(MirrorStep::Leases(vec![(9, 9)])), Ok(()));
                    prop_assert_eq!(pair.take(claim()), Ok(()));
                }
                Doing::Compact => {
                    let _ = pair.take(MirrorStep::Compact(pair.mirror().verified));
                    let mut sweeper = pair.new.sweeper().expect("memory");
                    while sweeper.step(Stride::default()).expect("memory").is_some() {}
                }
                Doing::Restart => pair.new = reopened(&pair.new),
            }
            #[cfg(feature = "rocks")]
            prop_assert_eq!(pair.new.reader().examine(b"", u64::MAX).expect("memory").fault, None);
        }
        pair.settle();
        pair.switch();
        pair.assert_same();
        // Compare with a node that applies all entries at once, and never collects garbage.
        let follower = at_once(&pair.log);
        prop_assert_eq!(follower.progress(), pair.new.progress());
        prop_assert_eq!(seen(&follower, 0, 0), seen(&pair.old, 0, 0));
        for command in later.iter().filter(|command| !matches!(command, Command::Compact(_))) {
            prop_assert_eq!(apply(&mut pair.new, command), apply(&mut pair.old, command));
        }
        pair.assert_same();
    }
}

fn a_store_with_data_does_not_become_a_mirror() {
    let (old, new, log) = (empty(), after(&[put("x", 0)]), Vec::new());
    let mut pair = Pair { old, new, log };
    assert_eq!(pair.propose(of(SOURCE, 0, claim())), Err(Objection::NotEmpty));
}

fn a_mirror_has_one_original() {
    let mut pair = Pair::compared();
    assert_eq!(
        pair.propose(of(8, pair.mirror().turn, claim())),
        Err(Objection::OtherSource)
    );
    let (source, step) = (SOURCE, CopyStep::Leases(vec![(1, 1)]));
    let restored = apply(&mut pair.new, &Command::Copy(CopyChange { source, step }));
    assert_eq!(restored.result, Err(KvError::NotEmpty));
}

fn an_open_mirror_is_neither_claimed_nor_given_up() {
    let mut pair = Pair::compared();
    pair.switch();
    for step in [claim(), MirrorStep::Abandon] {
        assert_eq!(pair.take(step), Err(Objection::Open));
    }
}

fn a_mirror_that_was_given_up_never_opens() {
    let mut pair = Pair::compared();
    let (raise, alarm, member) = (true, Alarm::NoSpace, 1);
    let full = AlarmChange { raise, alarm, member };
    pair.new.change_alarm(full);
    assert_eq!(pair.take(MirrorStep::Abandon), Ok(()), "even during a NOSPACE alarm");
    pair.new.change_alarm(AlarmChange { raise: false, ..full });
    for step in [claim(), pair.open()] {
        assert_eq!(pair.take(step), Err(Objection::Abandoned));
    }
}

fn a_claim_voids_the_steps_of_earlier_turns() {
    let mut pair = Pair::compared();
    let (users, roles) = (vec![("u".to_owned(), User::default())], Vec::new());
    assert_eq!(pair.take(MirrorStep::Users { users, roles }), Ok(()));
    assert_eq!(pair.take(claim()), Ok(()));
    for step in [pair.open(), claim()] {
        assert_eq!(
            pair.propose(of(SOURCE, pair.mirror().turn - 1, step)),
            Err(Objection::OtherTurn)
        );
    }
    pair.new = reopened(&pair.new);
    pair.switch();
    assert!(pair.new.reader().auth().users.is_empty());
}

fn changes_are_taken_once_and_without_a_gap() {
    let mut pair = Pair::compared();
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
        assert_eq!(pair.take(changes), Err(Objection::Misplaced), "{after} {chosen:?}");
    }
    pair.follow(3);
    assert_eq!(
        (pair.at(), pair.mirror().part),
        (5, 1),
        "half of a revision does not count"
    );
    assert_eq!(pair.take(pair.page(9)), Err(Objection::Misplaced));
}

fn a_late_skip_has_no_effect() {
    let mut pair = Pair::compared();
    for (after, revision) in [(1, 2), (1, 9), (3, 2)] {
        assert_eq!(
            pair.take(MirrorStep::Skip { after, revision }),
            Err(Objection::Misplaced)
        );
    }
}

fn a_lost_event_shows_in_the_next_change_of_its_key() {
    let mut pair = Pair::compared();
    pair.write(&[delete_all()]);
    pair.follow_without("a");
    pair.write(&[put("a", 0)]);
    pair.follow(9);
    assert_eq!(pair.take(pair.open()), Err(Objection::Uncompared));
}

fn a_page_of_an_earlier_revision_has_no_effect() {
    let mut pair = Pair::begun(&[put("a", 0), put("b", 0)]);
    let page = pair.page(9);
    pair.write(&[delete("a")]);
    pair.follow(9);
    assert_eq!(pair.take(page), Err(Objection::Misplaced));
}

fn a_round_omits_no_range() {
    let mut pair = Pair::begun(&[put("a", 0), put("b", 0)]);
    let (mut extent, versions) = pair.range(9);
    extent.first = "b".into();
    let page = MirrorStep::Page(extent, versions[1..].to_vec());
    assert_eq!(pair.take(page), Err(Objection::Misplaced));
}

fn a_round_finds_and_repairs_a_lost_event() {
    let mut pair = Pair::compared();
    pair.write(&[delete_all(), put("c", 0)]);
    pair.follow_without("a");
    pair.pass(9);
    assert_eq!(pair.mirror().equal, None);
    pair.settle();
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
    let mut pair = Pair::compared();
    for change in changes {
        let (extent, mut versions) = pair.range(9);
        change(&mut versions[1]);
        let comparison = MirrorStep::Compare(extent, Fingerprint::of(&versions));
        assert_eq!(pair.take(comparison), Err(Objection::Differs));
    }
}

fn a_page_does_not_bring_a_deleted_key_back() {
    for swept in [false, true] {
        let mut pair = Pair::compared();
        let (_, versions) = pair.range(9);
        pair.write(&[delete("a"), put("c", 0)]);
        pair.follow(9);
        pair.pass(9);
        if swept {
            assert_eq!(pair.take(MirrorStep::Compact(5)), Ok(()));
            let mut sweeper = pair.new.sweeper().expect("memory");
            while sweeper.step(Stride::default()).expect("memory").is_some() {}
        }
        let (extent, present) = pair.range(9);
        let page = MirrorStep::Page(extent, [&versions[..1], &present].concat());
        assert_eq!(pair.take(page), Err(Objection::Diverged));
    }
}

fn a_compaction_leaves_room_for_repairs() {
    let mut pair = Pair::compared();
    pair.write(&[put("a", 0), put("b", 0)]);
    pair.skip();
    let _ = pair.take(MirrorStep::Compact(5));
    pair.settle();
    let compact = Command::Compact(Compact { revision: 5 });
    assert_eq!(apply(&mut pair.new, &compact).result, Err(KvError::Restoring));
}

fn a_mirror_opens_only_at_the_last_revision() {
    let mut pair = Pair::compared();
    pair.write(&[put("a", 0)]);
    assert_eq!(pair.take(pair.open()), Err(Objection::Misplaced));
}

fn a_mirror_opens_only_after_an_equal_round() {
    let mut pair = Pair::compared();
    pair.write(&[put("a", 0)]);
    pair.skip();
    for _ in 0..2 {
        assert_eq!(pair.take(pair.open()), Err(Objection::Uncompared));
        pair.pass(9);
    }
    pair.switch();
}

fn a_mirror_opens_only_with_as_many_keys_as_its_original() {
    let mut pair = Pair::compared();
    pair.write(&[delete_all()]);
    pair.follow_without("a");
    assert_eq!(pair.take(pair.open()), Err(Objection::Incomplete));
}

fn a_mirror_opens_only_with_the_lease_of_every_key() {
    let mut pair = Pair::begun(&[grant(-1), put("a", -1)]);
    pair.settle();
    assert_eq!(pair.take(MirrorStep::Leases(vec![(2, 60)])), Ok(()));
    assert_eq!(pair.take(pair.open()), Err(Objection::Incomplete));
    assert_eq!(pair.take(claim()), Ok(()));
    pair.switch();
    apply(&mut pair.new, &Command::LeaseRevoke(LeaseRevoke { id: -1 }));
    assert_eq!(seen(&pair.new, 0, 0).map(|seen| seen.count), Ok(0));
}

fn history_begins_where_it_is_whole() {
    let mut pair = Pair::begun(&[put("a", 0), put("b", 0)]);
    pair.pass(1);
    pair.write(&[delete("b"), put("a", 0)]);
    pair.settle();
    pair.write(&[put("a", 0)]);
    pair.follow(9);
    pair.switch();
    pair.assert_same();
    assert_eq!(pair.new.progress().compacted, 5);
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
            a_mirror_has_one_original,
            "left: Ok(())\n right: Err(OtherSource)",
        ),
        (
            StorageMutant::OpenReclaimed,
            an_open_mirror_is_neither_claimed_nor_given_up,
            "left: Ok(())\n right: Err(Open)",
        ),
        (
            StorageMutant::AbandonForgotten,
            a_mirror_that_was_given_up_never_opens,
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
            history_begins_where_it_is_whole,
            "count: 1 })\n right: Ok(RangeReply",
        ),
    ]);
}
