//! Serves the keyspaces: those that have a folder here, and those that the catalogue adds.
//!
//! Folders come first: a node serves what it has although the log of `default`, with the catalogue, may be damaged or without a quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::clock::since_1970;
use engine::allowance::OPENED_AT_ONCE;
use engine::probes::has_started;
use paxos::MemberId;
use settings::Settings;
use settings::keyspace::Record;
use status::Role;
use storage::machine::{Command, Keyspace, KeyspaceChange, Keyspaces};
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracing::{Instrument, debug, error, info, info_span, warn};

use super::serving::{AGAIN, Offer, SharedParts, serve};
use super::{Roster, folder};
use crate::group::{Handles, NodeParts};
use crate::http::{Directory, Unserved};

/// How often it looks at the catalogue.
const ROUND: Duration = Duration::from_millis(200);

/// How often it looks whether `default` has applied its journal.
const NAP: Duration = Duration::from_millis(5);

/// How long a deleted keyspace can be had back.
const KEPT: Duration = Duration::from_secs(24 * 3600);

/// Keeps the keyspaces of a node.
pub struct Keeper {
    shared: Arc<SharedParts>,
    roster: Roster,
    /// Those that are served, or are being closed.
    tasks: BTreeMap<u64, Task>,
    /// Those that are not served any more, and have a folder still.
    closed: BTreeMap<u64, Record>,
    /// Keyspaces in which this node does not take part, by number, each with its row in the catalogue at the
    /// last check, and the time of that check.
    without: BTreeMap<u64, (Keyspace, Instant)>,
    /// The last known catalogue, and this node as a member of each keyspace, according to that catalogue.
    known: Arc<Keyspaces>,
    members: BTreeMap<u64, MemberId>,
    /// Since when this process knows that a keyspace is deleted.
    deleted: BTreeMap<u64, Instant>,
    purging: Option<JoinHandle<()>>,
}

/// A keyspace that is served until `halt` turns true, or until its log does without this node.
struct Task {
    record: Record,
    halt: watch::Sender<bool>,
    /// Whether the catalogue's newest configuration does not have this node.
    left_out: watch::Sender<bool>,
    handle: JoinHandle<()>,
}

impl Keeper {
    /// Begins to open the keyspaces that have a folder. `default` leads to that log, and `disk` is the node there. Needs the runtime.
    #[must_use]
    pub fn new(
        settings: Arc<Settings>,
        disk: MemberId,
        roster: Roster,
        node: NodeParts,
        default: Handles,
        directory: Directory,
        offer: Box<Offer>,
    ) -> Keeper {
        let shared = SharedParts {
            settings,
            node,
            default,
            disk,
            directory,
            offer,
            openings: Semaphore::new(OPENED_AT_ONCE),
        };
        let mut keeper = Keeper {
            shared: Arc::new(shared),
            roster,
            tasks: BTreeMap::new(),
            closed: BTreeMap::new(),
            without: BTreeMap::new(),
            known: Arc::default(),
            members: BTreeMap::new(),
            deleted: BTreeMap::new(),
            purging: None,
        };
        keeper.open_folders();
        keeper
    }

    fn open_folders(&mut self) {
        let known = self.shared.default.present.keyspaces().unwrap_or_default();
        for record in Record::all(&self.shared.settings.data_dir) {
            let record = match record {
                Ok(record) => record,
                Err(reason) => {
                    error!(%reason, "a keyspace is not served until the catalogue names it");
                    continue;
                }
            };
            let number = record.number();
            let row = known.catalogue.values().find(|row| row.number == number);
            let is_deleted = row.map_or(number <= known.issued, |row| row.deleted.is_some());
            if is_deleted || record.member(self.shared.disk.node) < self.roster.member(number) {
                self.closed.insert(number, record);
            } else {
                self.shared.directory.awaited().add(record.name());
                self.begin(record);
            }
        }
    }

    /// Runs until `halt` turns true; then every keyspace is closed in order.
    pub async fn run(mut self, mut halt: watch::Receiver<bool>) {
        tokio::select! {
            _ = halt.wait_for(|halt| *halt) => {}
            () = self.keep() => {}
        }
        for task in self.tasks.values() {
            task.halt.send_replace(true);
        }
        for task in self.tasks.into_values() {
            // A panic has been reported.
            let _ = task.handle.await;
        }
    }

    /// Never ends by itself.
    async fn keep(&mut self) {
        self.complete_roster().await;
        let mut rounds = interval(ROUND);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            // While the state of `default` is being replaced there is no catalogue, so nothing changes.
            if let Some(known) = self.shared.default.present.keyspaces() {
                self.follow(known);
            }
            self.await_the_rest();
        }
    }

    /// S2: the roster has every folder that is served, whichever build has made it.
    async fn complete_roster(&mut self) {
        let present = self.shared.default.present.clone();
        while !self.roster.is_known() {
            sleep(NAP).await;
            self.await_the_rest();
            let applied = present.applied();
            if let Some(known) = present.keyspaces() {
                self.roster.assume_the_worst(applied, &known);
            }
        }
        for (number, task) in &self.tasks {
            if let Some(member) = task.record.member(self.shared.disk.node)
                && let Err(error) = block_in_place(|| self.roster.enrol(*number, member))
            {
                warn!(keyspace = task.record.name(), %error, "the roster of keyspaces could not be written");
            }
        }
    }

    /// Has readiness wait only for the keyspaces that will vote and serve here soon, and do not yet.
    fn await_the_rest(&self) {
        let (directory, tolerated) = (&self.shared.directory, self.shared.settings.limits.ready_lag);
        directory.awaited().retain(|name| match directory.find(name) {
            Some(Ok(open)) => !has_started(&open.requests.status(), tolerated),
            Some(Err(reason)) => reason == Unserved::Opening,
            None => false,
        });
    }

    /// Applies the catalogue. Long tasks are finished in a later round.
    fn follow(&mut self, known: Arc<Keyspaces>) {
        if !Arc::ptr_eq(&self.known, &known) {
            let node = self.shared.disk.node;
            let member = |keyspace: &Keyspace| keyspace.newest()?.member(node).map(MemberId::of);
            let keyspaces = known.catalogue.values();
            self.members = keyspaces
                .filter_map(|keyspace| Some((keyspace.number, member(keyspace)?)))
                .collect();
            self.known = known.clone();
        }
        self.erase_purged(&known);
        for keyspace in known.catalogue.values() {
            if let Some(at) = keyspace.deleted {
                if self.end(keyspace.number) {
                    self.shared.directory.refuse(&keyspace.name, Unserved::Deleted);
                }
                self.purge(keyspace.number, at);
                continue;
            }
            self.deleted.remove(&keyspace.number);
            if let Some(task) = self.tasks.get(&keyspace.number) {
                let is_left_out = !self.members.contains_key(&keyspace.number);
                (task.left_out).send_if_modified(|was| std::mem::replace(was, is_left_out) != is_left_out);
            }
            if !self.is_served(keyspace.number) && self.end(keyspace.number) && !self.has_namesake(keyspace) {
                self.settle(keyspace);
            }
        }
    }

    /// Erases the keyspaces that the catalogue has no more.
    fn erase_purged(&mut self, known: &Keyspaces) {
        let there: BTreeSet<u64> = known.catalogue.values().map(|keyspace| keyspace.number).collect();
        let present = self.tasks.keys().chain(self.closed.keys()).copied();
        let present = present.chain(self.roster.numbers());
        let gone = present.filter(|number| *number <= known.issued && !there.contains(number));
        for number in gone.collect::<BTreeSet<_>>() {
            self.erase(number);
        }
        self.without.retain(|number, _| there.contains(number));
        self.deleted.retain(|number, _| there.contains(number));
        let is_served = |name: &str| self.tasks.values().any(|task| task.record.name() == name);
        let directory = &self.shared.directory;
        directory.retain(|name| known.catalogue.contains_key(name) || is_served(name));
    }

    /// Whether its replica runs, and the catalogue has no later incarnation of this node. A replica that the catalogue leaves out ends by itself.
    fn is_served(&self, number: u64) -> bool {
        let is_running = |task: &&Task| !*task.halt.borrow() && !task.handle.is_finished();
        let Some(task) = self.tasks.get(&number).filter(is_running) else {
            return false;
        };
        // The catalogue may not have heard of the newest members.
        let known = self.members.get(&number);
        known.is_none_or(|known| task.record.member(known.node) >= Some(*known))
    }

    /// Whether an earlier keyspace of this name is still being closed, and so decides what the directory says of the name.
    fn has_namesake(&self, keyspace: &Keyspace) -> bool {
        let mut served = self.tasks.values().map(|task| &task.record);
        served.any(|record| record.name() == keyspace.name && record.number() != keyspace.number)
    }

    /// Finds a place for a keyspace that has none here.
    fn settle(&mut self, keyspace: &Keyspace) {
        let looked = self.without.get(&keyspace.number);
        if looked.is_some_and(|(row, at)| row == keyspace && at.elapsed() < AGAIN) {
            return;
        }
        let trusted = self.shared.default.requests.status().trusted;
        let (settings, disk) = (&self.shared.settings, self.shared.disk);
        match block_in_place(|| folder::find(settings, &mut self.roster, keyspace, disk, trusted)) {
            Ok(record) => {
                self.without.remove(&keyspace.number);
                self.begin(record);
            }
            Err(reason) => {
                // Whether the disk is whole is known within seconds: until then each round looks again.
                if trusted {
                    self.without.insert(keyspace.number, (keyspace.clone(), Instant::now()));
                }
                self.shared.directory.refuse(&keyspace.name, reason);
            }
        }
    }

    /// After a day a deleted keyspace cannot be had back: the leader of `default` says so. What fails is tried again in a later round.
    fn purge(&mut self, number: u64, deleted: u64) {
        // A clock may be wrong by days. So this node must have known of the deletion for as long, by its own.
        let known = self.deleted.entry(number).or_insert_with(Instant::now).elapsed();
        let default = &self.shared.default.requests;
        let busy = self.purging.as_ref().is_some_and(|purging| !purging.is_finished());
        if busy
            || known < KEPT
            || since_1970() < Duration::from_secs(deleted) + KEPT
            || default.status().role != Role::Leader
        {
            return;
        }
        let command = Command::Keyspace(KeyspaceChange::Purge { number }).encode();
        let (default, patience) = (default.clone(), self.shared.settings.timing.request_timeout);
        self.purging = Some(tokio::spawn(async move {
            if let Err(failure) = default.propose(command, patience).await {
                debug!(%failure, number, "a deleted keyspace is not purged yet");
            }
        }));
    }

    fn begin(&mut self, record: Record) {
        self.shared.directory.refuse(record.name(), Unserved::Opening);
        let (halt, halting) = watch::channel(false);
        let (left_out, is_left_out) = watch::channel(false);
        // Every line in the log says which keyspace it is about.
        let span = info_span!("keyspace", name = record.name());
        let handle = tokio::spawn(serve(self.shared.clone(), record.clone(), halting, is_left_out).instrument(span));
        let (number, task) = (
            record.number(),
            Task {
                record,
                halt,
                left_out,
                handle,
            },
        );
        self.closed.remove(&number);
        self.tasks.insert(number, task);
    }

    /// Has it closed, if it is served; whether it is.
    fn end(&mut self, number: u64) -> bool {
        let Some(task) = self.tasks.get(&number) else {
            return true;
        };
        task.halt.send_replace(true);
        if !task.handle.is_finished() {
            return false;
        }
        if let Some(task) = self.tasks.remove(&number) {
            self.closed.insert(number, task.record);
        }
        true
    }

    /// The catalogue has it no more: its data go.
    fn erase(&mut self, number: u64) {
        if !self.end(number) {
            return;
        }
        self.closed.remove(&number);
        let data_dir = &self.shared.settings.data_dir;
        let erased = block_in_place(|| {
            // The roster first: what cannot be removed is tried again at the next start, not in every round.
            self.roster.strike(number)?;
            Record::erase(data_dir, number)
        });
        match erased {
            Ok(()) => info!(number, "a keyspace that was deleted is erased"),
            Err(error) => warn!(number, %error, "the data of a deleted keyspace could not be erased"),
        }
    }
}
