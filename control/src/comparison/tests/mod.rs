//! Runs the comparators of a log whose states are numbers. The right state is 0.

mod elections;
mod provenance;
mod trust;

use test_common::random::{Random, RandomStream};

use super::Standing::{Consistent, Disputed, Majority, Outvoted, Repairing};
use super::*;
use crate::mutant::{self, ControlMutant};

const SEEDS: u64 = 150;

#[derive(Default)]
struct Replica {
    comparator: Comparator,
    rows: u64,
    digest: u64,
    id: u64,
    release: &'static str,
    is_down: bool,
    is_empty: bool,
    repairs: u32,
    trimmed: u64,
}

#[derive(Default)]
struct Log {
    replicas: Vec<Replica>,
    slot: u64,
    seconds: u64,
    learners: BTreeSet<NodeId>,
    hashes: u32,
    calls: u32,
}

impl Log {
    fn new(states: &[u64]) -> Log {
        let mut log = Log {
            slot: 1,
            seconds: 1,
            ..Log::default()
        };
        for (index, rows) in states.iter().copied().enumerate() {
            let comparator = Comparator::new(NodeId(index as u64), ComparisonRecord::default());
            log.replicas.push(Replica {
                comparator,
                rows,
                id: 1,
                ..Replica::default()
            });
            log.open(index, false);
        }
        log
    }

    fn open(&mut self, index: usize, is_copy: bool) {
        let replica = &mut self.replicas[index];
        let slot = if replica.is_empty { 0 } else { self.slot };
        let digest = Checksum {
            slot,
            value: replica.digest,
        };
        let opened = OpenedState {
            id: StateId(replica.id),
            release: replica.release,
            digest,
            is_copy,
        };
        replica.comparator.on_open(Duration::from_secs(self.seconds), opened);
    }

    fn restart(&mut self, index: usize) {
        let comparator = &mut self.replicas[index].comparator;
        *comparator = Comparator::new(comparator.node, comparator.record().clone());
        self.open(index, false);
    }

    /// Replaces the state of `to` with a snapshot, if `from` sends one.
    fn copy(&mut self, from: usize, to: usize) {
        let sender = &self.replicas[from];
        if from != to && !sender.is_down && !sender.comparator.standing().is_suspect() {
            let (rows, digest, receiver) = (sender.rows, sender.digest, &mut self.replicas[to]);
            (receiver.rows, receiver.digest, receiver.is_empty) = (rows, digest, false);
            receiver.id += 1;
            self.open(to, true);
        }
    }

    /// Appends an entry that `to` fetches from `from`, and that is the cause of any error of `from`.
    fn fetch(&mut self, from: usize, to: usize) {
        let (slot, digest, receiver) = (self.slot + 1, self.replicas[from].digest, &mut self.replicas[to]);
        receiver.comparator.on_fetched(NodeId(from as u64), slot..=slot, slot);
        receiver.digest = receiver.digest.max(digest);
        self.append(false);
    }

    fn append(&mut self, is_hash: bool) {
        self.slot += 1;
        self.hashes += u32::from(is_hash);
        for replica in self.replicas.iter_mut().filter(|replica| !replica.is_empty) {
            let (comparator, slot) = (&mut replica.comparator, self.slot);
            comparator.on_digest(Checksum {
                slot,
                value: replica.digest,
            });
            if is_hash && !replica.is_down && comparator.begin_hash(Duration::from_secs(self.seconds), slot) {
                comparator.finish_hash(
                    StateId(replica.id),
                    slot,
                    Some(replica.rows + replica.digest),
                    self.seconds,
                );
            }
        }
    }

    fn step(&mut self, index: usize) {
        if self.replicas[index].is_down {
            return;
        }
        let peers = (0..self.replicas.len()).filter(|peer| *peer != index);
        let view = ComparisonView {
            now: Duration::from_secs(self.seconds),
            unix_seconds: self.seconds,
            peers: peers.map(|peer| NodeId(peer as u64)).collect(),
            learners: self.learners.clone(),
            is_leader: index == 0,
            can_propose: !self.replicas[index].is_empty,
            trimmed: self.replicas[index].trimmed,
            disk_blocker: (self.replicas[index].repairs > 0).then_some(RepairBlocker::EvidenceExists),
        };
        for peer in &view.peers {
            let other = &self.replicas[peer.0 as usize];
            if other.is_down || self.replicas[index].comparator.needs_report(*peer) {
                let report = (!other.is_down).then(|| other.comparator.report());
                self.replicas[index].comparator.on_report(*peer, report);
                self.calls += 1;
            }
        }
        let replica = &mut self.replicas[index];
        match replica.comparator.step(&view) {
            Some(ComparisonAction::Hash) => {
                assert!(replica.comparator.claim_hash(&view));
                self.append(true);
            }
            Some(ComparisonAction::Repair { trim_slot, .. }) => {
                replica.trimmed = trim_slot;
                (replica.id, replica.repairs, replica.is_empty) = (replica.id + 1, replica.repairs + 1, true);
                self.open(index, false);
            }
            None => {}
        }
    }

    /// Runs for a minute, without snapshots, and returns the standings.
    fn run(&mut self) -> Vec<Standing> {
        for _ in 0..6 {
            self.seconds += 10;
            (0..self.replicas.len()).for_each(|index| self.step(index));
        }
        self.replicas
            .iter()
            .map(|replica| replica.comparator.standing())
            .collect()
    }
}

/// Returns a log in which fewer than half of the replicas are wrong, often in the same way.
fn random_log(random: &mut Random) -> Log {
    let mut states = vec![0; 3 + random.index(5)];
    let wrong = random.index(states.len().div_ceil(2));
    states[..wrong].fill_with(|| 1 + u64::from(random.chance(200)));
    random.shuffle(&mut states);
    Log::new(&states)
}

/// Returns whether a right replica is outvoted during random outages, restarts and snapshots.
fn is_right_replica_outvoted(seed: u64) -> bool {
    let mut random = Random::new(seed, RandomStream::Faults);
    let mut log = random_log(&mut random);
    (0..150).any(|_| {
        let [one, other] = [(); 2].map(|()| random.index(log.replicas.len()));
        log.seconds += random.below(4);
        match random.below(12) {
            0 | 1 => log.replicas[one].is_down ^= true,
            2 => log.restart(one),
            3 => log.copy(one, other),
            4 => log.append(random.chance(500)),
            _ => log.step(one),
        }
        log.replicas
            .iter()
            .any(|replica| replica.rows == 0 && replica.comparator.standing() == Outvoted)
    })
}

/// Asserts that `property` holds, but not with the mutant.
#[track_caller]
fn assert_kills(killed: ControlMutant, property: impl Fn() -> bool) {
    assert!(property());
    mutant::set(Some(killed));
    let holds = property();
    mutant::set(None);
    assert!(!holds, "{killed:?} survives");
}

#[test]
fn a_wrong_minority_and_its_copies_never_outvote_a_right_replica() {
    let find_seed = || (0..SEEDS).find(|seed| is_right_replica_outvoted(*seed));
    assert_eq!(find_seed(), None, "the failing seed");
    for killed in [ControlMutant::CopyOutvotes, ControlMutant::RespondersOutvote] {
        assert_kills(killed, || find_seed().is_none());
    }
}

#[test]
fn a_wrong_minority_is_repaired_and_confirmed() {
    for seed in 0..SEEDS {
        let mut random = Random::new(seed, RandomStream::Faults);
        let mut log = random_log(&mut random);
        let expected = Vec::from_iter(log.replicas.iter().map(|replica| u32::from(replica.rows != 0)));
        while let Some(empty) = log.run().iter().position(|standing| *standing == Repairing) {
            log.copy(random.index(expected.len()), empty);
        }
        for (replica, repairs) in log.replicas.iter().zip(&expected) {
            let status = replica.comparator.status();
            assert_eq!(
                (replica.rows, replica.repairs, status.standing),
                (0, *repairs, Consistent),
                "seed {seed}"
            );
            assert!(status.agreed_slot > status.mismatch_slot, "seed {seed}: {status:?}");
            assert_eq!(
                status.trusted_slot > status.mismatch_slot,
                expected.contains(&1),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn replicas_are_repaired_one_at_a_time() {
    assert_kills(ControlMutant::RepairsOverlap, || {
        Log::new(&[0, 1, 0, 1, 0]).run() == [Majority, Repairing, Majority, Outvoted, Majority]
    });
}

#[test]
fn a_tie_is_only_reported_and_outlasts_restarts_and_outages() {
    let mut log = Log::new(&[0, 1]);
    assert_eq!(log.run(), [Disputed; 2]);
    log.replicas[1].is_down = true;
    log.restart(0);
    log.append(true);
    assert_eq!(log.run(), [Disputed; 2]);
    // The wrong state is lost.
    (log.replicas[1].is_down, log.replicas[1].is_empty, log.replicas[1].id) = (false, true, 2);
    log.restart(1);
    assert_eq!(log.run(), [Consistent; 2]);
}

#[test]
fn a_majority_decides_a_mismatch_with_a_peer_that_has_failed_since() {
    let mut log = Log::new(&[0, 1, 0]);
    log.replicas[2].is_down = true;
    assert_eq!(log.run()[0], Disputed);
    (log.replicas[1].is_down, log.replicas[2].is_down) = (true, false);
    assert_eq!(log.run()[0], Majority);
}

#[test]
fn a_learner_without_a_state_does_not_prevent_a_majority() {
    let mut log = Log::new(&[0, 0, 1, 0]);
    (log.learners, log.replicas[3].is_empty) = ([NodeId(3)].into(), true);
    log.restart(3);
    assert_eq!(log.run()[2], Repairing);
}

#[test]
fn a_disputed_state_does_not_spread() {
    assert_kills(ControlMutant::DisputedStateCopied, || {
        let mut log = Log::new(&[0, 1, 0]);
        log.replicas[2].is_down = true;
        log.run();
        log.copy(1, 2);
        log.replicas[2].rows == 0
    });
}

#[test]
fn a_wrong_digest_stops_a_replica_before_its_rows_are_hashed() {
    let mut log = Log::new(&[0; 3]);
    log.run();
    log.replicas[0].digest = 1;
    (0..20).for_each(|_| log.append(false));
    // The replicas are at different slots.
    log.replicas[1].comparator.on_digest(Checksum {
        slot: log.slot + 1,
        value: 0,
    });
    log.step(0);
    let status = log.replicas[0].comparator.status();
    assert_eq!(
        (status.standing, status.blocker),
        (Outvoted, Some(RepairBlocker::NoMajority))
    );
    assert_eq!(log.run()[0], Repairing);
}

#[test]
fn a_replica_is_repaired_only_once() {
    let mut log = Log::new(&[0, 0, 1]);
    log.replicas[2].repairs = 1;
    assert_eq!(log.run(), [Majority, Majority, Outvoted]);
}

#[test]
fn nothing_is_repaired_until_the_last_replica_is_upgraded() {
    let mut log = Log::new(&[0; 3]);
    log.run();
    log.replicas[0].digest = 1;
    log.append(false);
    for (index, expected) in [Disputed, Disputed, Repairing].into_iter().enumerate() {
        log.replicas[index].release = "next";
        log.restart(index);
        assert_eq!(log.run()[0], expected);
    }
}

#[test]
fn a_silent_replica_is_not_an_agreement() {
    let mut log = Log::new(&[0; 3]);
    log.replicas[2].is_down = true;
    log.run();
    let status = log.replicas[0].comparator.status();
    assert_eq!((status.agreed_slot, status.digests_agreed_unix_seconds), (0, 0));
    assert_eq!((status.uncompared, log.hashes), (vec![NodeId(2)], 1));
    log.replicas[2].is_down = false;
    log.run();
    assert_eq!(log.replicas[0].comparator.status().agreed_slot, log.slot);
}

#[test]
fn an_idle_log_needs_no_reports_and_one_hash_a_day() {
    let mut log = Log::new(&[0; 3]);
    log.run();
    (0..3).for_each(|index| log.restart(index));
    log.run();
    (log.calls, log.seconds) = (0, 23 * 3600);
    log.run();
    assert_eq!((log.calls, log.hashes), (0, 1));
    log.seconds += 3600;
    log.run();
    assert_eq!(log.hashes, 2);
}
