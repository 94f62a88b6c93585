//! Wrong entries in a journal. The right digest is 0.

use super::*;

fn log_with_wrong_entry(replicas: usize, wrong: usize) -> Log {
    let mut log = Log::new(&vec![0; replicas]);
    log.replicas[wrong].digest = 1;
    log
}

#[test]
fn one_wrong_entry_and_its_copies_never_outvote_a_right_replica() {
    let is_right_replica_outvoted = |seed: &u64| {
        let mut random = Random::new(*seed, RandomStream::Faults);
        let mut log = log_with_wrong_entry(3 + random.index(5), 0);
        (0..100).any(|_| {
            let [one, other] = [(); 2].map(|()| random.index(log.replicas.len()));
            match random.below(8) {
                0 => log.replicas[one].is_down ^= true,
                1 => log.restart(one),
                2 | 3 => log.fetch(one, other),
                4 => log.append(true),
                _ => log.step(one),
            }
            let mut right = log.replicas.iter().filter(|replica| replica.digest == 0);
            right.any(|replica| replica.comparator.standing() == Outvoted)
        })
    };
    let find_seed = || (0..SEEDS).find(is_right_replica_outvoted);
    assert_eq!(find_seed(), None, "the failing seed");
    assert_kills(ControlMutant::FetchedLogOutvotes, || find_seed().is_none());
}

#[test]
fn entries_fetched_before_the_error_do_not_prevent_a_repair() {
    let mut log = Log::new(&[0; 3]);
    log.fetch(0, 1);
    log.replicas[2].digest = 1;
    (0..20).for_each(|_| log.append(false));
    assert_eq!(log.run()[2], Repairing);
}

#[test]
fn entries_fetched_after_the_decision_do_not_prevent_a_repair() {
    let mut log = log_with_wrong_entry(3, 2);
    log.replicas[2].repairs = 1;
    assert_eq!(log.run()[2], Outvoted);
    log.fetch(0, 1);
    log.append(true);
    log.replicas[2].repairs = 0;
    assert_eq!(log.run()[2], Repairing);
}

#[test]
fn a_repair_discards_the_wrong_entry() {
    assert_kills(ControlMutant::RepairReplaysLog, || {
        let mut log = log_with_wrong_entry(3, 2);
        log.append(false);
        let wrong_slot = log.slot;
        log.run();
        log.replicas[2].trimmed >= wrong_slot
    });
}

#[test]
fn an_outvoted_replica_serves_only_entries_that_no_right_one_has() {
    assert_kills(ControlMutant::OutvotedLogServed, || {
        let mut log = log_with_wrong_entry(5, 2);
        (log.replicas[2].repairs, log.replicas[4].is_down) = (1, true);
        log.run();
        log.append(false);
        log.step(2);
        let withholds = |log: &Log, slot| log.replicas[2].comparator.withholds_entry(NodeId(4), slot);
        let before_restart = [log.slot, log.slot + 1].map(|slot| withholds(&log, slot));
        log.restart(2);
        before_restart == [true, false] && withholds(&log, 2)
    });
}

#[test]
fn the_record_is_stored_only_for_a_page_that_it_does_not_cover() {
    let mut comparator = Comparator::default();
    let pages = [(1, 1..=10, 30), (1, 11..=30, 35), (1, 31..=35, 35), (2, 31..=35, 35)];
    let must_store = pages.map(|(peer, page, available)| comparator.on_fetched(NodeId(peer), page, available));
    assert_eq!(must_store, [true, false, true, true]);
}
