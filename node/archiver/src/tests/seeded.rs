//! Random faults. `ARCHIVER_SEEDS=FIRST..END` selects other seeds.

use std::io::Read;
use std::time::Duration;

use archive::{Segment, Target};
use backup::encryption::decrypt;
use base::random::Random;
use object_store::path::Path;

use super::cluster::Cluster;
use super::store::{DIRECTORY_URL, FaultyStore, URL};
use super::{KEEP, MONTH_SECONDS, wait};
use crate::mutant::{ACTIVE, ArchiverMutant};
use crate::source::timestamp;

/// Seeds in which a damaged segment, and a damaged base, are older than the first intact base.
const RARE_CASES: [u64; 2] = [15, 19];
const STEPS: usize = 120;
/// The longest time that the store delays a request, the archiver's retries, and then one listing of an idle archive.
const RECOVERY_SECONDS: u64 = 100 + KEEP.as_secs();

#[test]
fn restores_are_right_or_refused_and_the_status_becomes_true() {
    let seeds: Vec<u64> = match std::env::var("ARCHIVER_SEEDS") {
        Ok(range) => {
            let (first, end) = range.split_once("..").expect("FIRST..END");
            (first.parse().unwrap()..end.parse().unwrap()).collect()
        }
        Err(_) => (0..13).chain(RARE_CASES).collect(),
    };
    let failures: Vec<(u64, String)> = seeds
        .into_iter()
        .filter_map(|seed| Some((seed, find_failure(seed)?)))
        .collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn each_mutant_is_detected() {
    for (mutant, first_seed, message) in [
        (ArchiverMutant::ForeignLinkAccepted, 102, "false status"),
        (ArchiverMutant::BucketNotChecked, 2, "false status"),
        (ArchiverMutant::WallClockTrusted, 11, "deleted too early"),
        (ArchiverMutant::MarksNeverLate, 13, "is restored as"),
        (ArchiverMutant::DirectoryClockTrusted, 11, "deleted too early"),
        (ArchiverMutant::ClockSkewIgnored, 12, "is restored as"),
        (ArchiverMutant::ContentNotChecked, 9, "false status"),
        (ArchiverMutant::HistoryIdKept, 0, "not archived"),
        (ArchiverMutant::ColdObjectsIgnored, 2, "false status"),
        (ArchiverMutant::UploadNotRepeatable, 2, "not archived"),
        (ArchiverMutant::FixedTimeout, 1, "not archived"),
        (ArchiverMutant::EntriesNotAwaited, 0, "has left a gap"),
    ] {
        ACTIVE.set(Some(mutant));
        let detects = |seed: &u64| find_failure(*seed).is_some_and(|failure| failure.contains(message));
        let seed = (first_seed..first_seed + 200).find(detects);
        println!("{mutant:?} is detected by {seed:?}");
        assert!(seed.is_some(), "{mutant:?} survives");
    }
}

/// Runs a seed, and returns the message of the assertion that fails.
fn find_failure(seed: u64) -> Option<String> {
    println!("seed {seed}");
    let simulate = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build();
        runtime.unwrap().block_on(run(seed));
    };
    let panic = std::panic::catch_unwind(simulate).err()?;
    let literal = panic.downcast_ref::<&str>().copied().unwrap_or_default();
    Some(
        panic
            .downcast_ref::<String>()
            .map_or(literal, String::as_str)
            .to_owned(),
    )
}

struct Simulation {
    random: Random,
    /// The original, and perhaps a copy of its disks.
    clusters: Vec<Cluster>,
    started: Duration,
}

async fn run(seed: u64) {
    let mut random = Random::new(seed);
    let store = FaultyStore::new(seed, [URL, DIRECTORY_URL][random.index(2)]);
    let clock_errors = [0, 1].map(|node| {
        if random.below(3) == 0 {
            clock_error(&mut random, node)
        } else {
            0
        }
    });
    let original = Cluster::start(store.clone(), random.below(3) == 0, clock_errors);
    original.log().has_relay = seed % 5 < 3;
    println!(
        "{store}, encrypted: {}, clock errors: {clock_errors:?}",
        original.is_encrypted
    );
    let mut simulation = Simulation {
        random,
        clusters: vec![original],
        started: store.clock.now(),
    };
    // Each run has its own selection of faults, so that frequent ones do not hide the effects of the others.
    let faults: Vec<Fault> = FAULTS.into_iter().filter(|_| simulation.random.below(3) > 0).collect();
    println!("{faults:?}");
    for step in 1..=STEPS {
        wait(simulation.random.below(7)).await;
        let cluster = simulation.random.index(simulation.clusters.len());
        match faults.get(simulation.random.index(3 * FAULTS.len())) {
            Some(fault) => simulation.inject(*fault, cluster).await,
            None => simulation.clusters[cluster].write(),
        }
        if step % 30 == 0 {
            simulation.check_restore();
        }
    }
    store.state().fault_percent = 0;
    store.state().is_slow = false;
    simulation
        .clusters
        .iter()
        .for_each(|cluster| cluster.log().is_leader_silent = false);
    wait(RECOVERY_SECONDS).await;
    simulation.check_retention();
    simulation.check_status().await;
    simulation.check_planned_operations().await;
}

/// Returns whether `key` is `object` or one of its records.
fn belongs_to(key: &Path, object: &Path) -> bool {
    key.filename().unwrap().starts_with(object.filename().unwrap())
}

/// Returns an error in seconds. Those of the two nodes differ, because nothing shows an error that all clocks share.
fn clock_error(random: &mut Random, node: usize) -> i64 {
    [0, 0, 45, -45, MONTH_SECONDS, -MONTH_SECONDS][random.index(6)] << node
}

#[derive(Copy, Clone, Debug)]
enum Fault {
    Requests,
    LostObject,
    DamagedObject,
    EmptiedBucket,
    Restart,
    Failover,
    SilentLeader,
    ClockJump,
    RestartWithOtherClock,
    TrimmedJournal,
    CopiedDisks,
    ColdObjects,
    ImmutableObjects,
    SlowDownloads,
    LeaderFromSnapshot,
}

const FAULTS: [Fault; 15] = [
    Fault::Requests,
    Fault::LostObject,
    Fault::DamagedObject,
    Fault::EmptiedBucket,
    Fault::Restart,
    Fault::Failover,
    Fault::SilentLeader,
    Fault::ClockJump,
    Fault::RestartWithOtherClock,
    Fault::TrimmedJournal,
    Fault::CopiedDisks,
    Fault::ColdObjects,
    Fault::ImmutableObjects,
    Fault::SlowDownloads,
    Fault::LeaderFromSnapshot,
];

impl Simulation {
    async fn inject(&mut self, fault: Fault, index: usize) {
        let (has_copy, random) = (self.clusters.len() > 1, &mut self.random);
        let cluster = &mut self.clusters[index];
        let store = cluster.store.clone();
        println!(
            "{}: {fault:?} in cluster {index} at slot {}",
            timestamp(store.clock.now()),
            cluster.log().entries.len()
        );
        match fault {
            Fault::Requests => store.state().fault_percent = [0, 5, 30, 100][random.index(4)],
            Fault::LostObject => {
                let keys = store
                    .keys(["/log/", ".snap", ".descriptor", "chain/", "keyspace.json"][random.index(5)])
                    .await;
                store
                    .lose(keys.get(random.index(keys.len().max(1))).cloned().as_slice())
                    .await;
            }
            Fault::EmptiedBucket => store.lose(&store.keys("").await).await,
            Fault::Restart => cluster.restart(random.index(2)),
            Fault::Failover => cluster.fail_over(),
            Fault::SilentLeader => cluster.log().is_leader_silent ^= true,
            Fault::ClockJump | Fault::RestartWithOtherClock => {
                let node = random.index(2);
                cluster.log().clock_errors[node] = clock_error(random, node);
                if matches!(fault, Fault::RestartWithOtherClock) {
                    cluster.restart(node);
                }
            }
            Fault::DamagedObject => {
                let mut keys = store.keys(["/log/", ".snap", ".descriptor"][random.index(3)]).await;
                keys.retain(|key| !store.state().cold.iter().any(|cold| belongs_to(cold, key)));
                if let Some(key) = keys.get(random.index(keys.len().max(1))) {
                    println!("{key}");
                    store.damage(key).await;
                }
            }
            Fault::ColdObjects => {
                let (age, state) = (Duration::from_secs(random.below(60)), &mut *store.state());
                let old = state
                    .written
                    .iter()
                    .filter(|(_, at)| **at + age < store.clock.now())
                    .map(|(key, _)| key.clone());
                // Nothing shows the damage of a cold object.
                state
                    .cold
                    .extend(old.filter(|key| !state.damaged.iter().any(|damaged| belongs_to(key, damaged))));
            }
            // A directory needs to rewrite the ages of its objects.
            Fault::ImmutableObjects => store.state().is_immutable = store.url == URL,
            Fault::SlowDownloads => store.state().is_slow ^= true,
            Fault::LeaderFromSnapshot => cluster.transfer_after_snapshot(),
            Fault::TrimmedJournal => cluster.trim(),
            Fault::CopiedDisks if has_copy => {}
            Fault::CopiedDisks => {
                let copy = cluster.start_copy(random.index(3), ["production", "staging"][random.index(2)]);
                self.clusters.push(copy);
            }
        }
    }

    /// Restarts and transfers leave no gap, also with lost responses, slow downloads and brief outages.
    async fn check_planned_operations(&mut self) {
        self.clusters.truncate(1);
        let (cluster, random) = (&mut self.clusters[0], &mut self.random);
        cluster.write();
        wait(RECOVERY_SECONDS / 3).await;
        let first = cluster.status().archived_slot;
        for _ in 0..2 {
            cluster.store.state().is_slow = random.below(3) == 0;
            cluster.store.state().loses_next_segment = random.below(2) == 0;
            cluster.store.state().is_down = true;
            cluster.write();
            wait(3).await;
            let (time, revision) = (timestamp(cluster.store.clock.now()), cluster.log().revision());
            wait(3).await;
            match random.below(3) {
                0 => cluster.restart_all(),
                1 => cluster.fail_over(),
                _ => cluster.transfer_after_snapshot(),
            }
            wait(random.below(2) * 60).await;
            cluster.store.state().is_down = false;
            let deadline = cluster.store.clock.now() + Duration::from_secs(2 * RECOVERY_SECONDS);
            loop {
                wait(20).await;
                let status = cluster.status();
                if status.error.is_none() && status.lag_seconds == 0.0 && status.archived_revision == revision {
                    break;
                }
                assert!(cluster.store.clock.now() < deadline, "not archived: {status:?}");
            }
            if let Ok(state) = cluster.restore(Target::Time(time)) {
                assert_eq!(state.0.revision.0, revision, "{time} is restored as another revision");
            }
        }
        // Retention may have deleted segments by now, so this looks at all that were ever written.
        let (directory, last) = (
            format!("{}/log/", cluster.history().id()),
            cluster.status().archived_slot,
        );
        let state = cluster.store.state();
        for slot in (first + 1..=last).map(|slot| format!("{slot:020}")) {
            let mut names = state
                .written
                .keys()
                .filter_map(|key| Some(key.as_ref().split_once(&directory)?.1));
            assert!(
                names.any(|name| (&name[21..41]..=&name[..20]).contains(&slot.as_str())),
                "a planned operation has left a gap at slot {slot}"
            );
        }
    }

    /// Restores a random target. Unless that fails, one of the clusters must have had the result at the target.
    fn check_restore(&mut self) {
        let original = &self.clusters[0];
        let elapsed = original.store.clock.now().saturating_sub(self.started);
        let time = self.started + Duration::from_millis(self.random.below(elapsed.as_secs() * 1000));
        let revision = original.log().revision_at(time);
        for target in [Target::Time(timestamp(time)), Target::Revision(revision)] {
            let Ok(state) = original.restore(target) else { continue };
            let is_right = |cluster: &Cluster| {
                let log = cluster.log();
                let expected = match target {
                    Target::Time(_) => {
                        log.revision_at(time.saturating_sub(Duration::from_secs(1)))..=log.revision_at(time)
                    }
                    _ => revision..=revision,
                };
                log.has_had(state) && expected.contains(&state.0.revision.0)
            };
            assert!(
                self.clusters.iter().any(is_right),
                "{target} at revision {revision} is restored as {state:?}"
            );
        }
    }

    /// An object may be deleted only if a base that replaces it was written `KEEP` before.
    fn check_retention(&self) {
        let state = self.clusters[0].store.state();
        for (deleted, at) in &state.deleted {
            let slot = &deleted.filename().unwrap()[..20];
            let history = deleted.as_ref().rsplitn(3, '/').last().unwrap();
            let mut bases = state.written.iter().filter(|(key, _)| {
                key.extension() == Some("snap") && *key != deleted && key.as_ref().starts_with(history)
            });
            let is_replaced = bases.any(|(key, written)| key.filename().unwrap() >= slot && *written + KEEP <= *at);
            assert!(is_replaced, "{deleted} was deleted too early");
        }
    }

    /// Each cluster can be restored from its own objects, and only a copy makes one change its history ID.
    async fn check_status(&self) {
        println!(
            "{:#?}",
            self.clusters[0]
                .store
                .keys("")
                .await
                .iter()
                .map(|key| key.filename())
                .collect::<Option<Vec<_>>>()
        );
        for cluster in &self.clusters {
            assert!(self.clusters.len() > 1 || !cluster.has_new_history());
            cluster.assert_archived().await;
            let cold = std::mem::take(&mut cluster.store.state().cold);
            let history = cluster.history();
            let timeline = cluster.intact_timeline().await;
            for stored in timeline.chain_after(timeline.windows().pop().unwrap().from.slot) {
                let bytes = history.bucket().get(&history.segment_key(stored.name)).await.unwrap();
                let mut plaintext = Vec::new();
                decrypt(&bytes[..], &Cluster::identities())
                    .unwrap()
                    .read_to_end(&mut plaintext)
                    .unwrap();
                for entry in Segment::decode(history.id(), stored.name, &plaintext.into())
                    .unwrap()
                    .entries
                {
                    let own = cluster.log().entries[usize::try_from(entry.slot.0).unwrap() - 1]
                        .0
                        .clone();
                    assert!(
                        own == entry.value,
                        "the window has another cluster's slot {}",
                        entry.slot
                    );
                }
            }
            cluster.store.state().cold = cold;
        }
    }
}
