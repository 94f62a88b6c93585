//! Serves the keyspaces: those that have a folder here, and those that the catalogue adds.
//!
//! Folders come first: a node serves what it has although the log of `default`, with the catalogue, may be damaged or without a quorum.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use paxos::MemberId;
use storage::machine::{Command, Keyspace, KeyspaceChange, Keyspaces};
use tokio::sync::watch;
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{Instrument, debug, error, info, info_span, warn};

use super::serving::{AGAIN, Offer, SharedParts, serve};
use super::{Directory, Unserved, folder};
use crate::clock::since_1970;
use crate::group::{Common, Handles};
use crate::settings::Settings;
use crate::settings::keyspace::Record;
use crate::status::Role;

/// How often it looks at the catalogue.
const ROUND: Duration = Duration::from_millis(200);

/// How long a deleted keyspace can be had back.
const KEPT: Duration = Duration::from_secs(24 * 3600);

/// Keeps the keyspaces of a node.
pub struct Keeper {
    shared: Arc<SharedParts>,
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

/// A keyspace that is served until `halt` turns true.
struct Task {
    record: Record,
    halt: watch::Sender<bool>,
    handle: JoinHandle<()>,
}

impl Keeper {
    /// For the node whose log of `default` these `handles` lead to. `disk` is the node there.
    #[must_use]
    pub fn new(
        settings: Arc<Settings>,
        disk: MemberId,
        common: Common,
        default: Handles,
        directory: Directory,
        offer: Box<Offer>,
    ) -> Keeper {
        let shared = SharedParts {
            settings,
            common,
            default,
            disk,
            directory,
            offer,
        };
        Keeper {
            shared: Arc::new(shared),
            tasks: BTreeMap::new(),
            closed: BTreeMap::new(),
            without: BTreeMap::new(),
            known: Arc::default(),
            members: BTreeMap::new(),
            deleted: BTreeMap::new(),
            purging: None,
        }
    }

    /// Runs until `halt` turns true; then every keyspace is closed in order.
    pub async fn run(mut self, mut halt: watch::Receiver<bool>) {
        for record in Record::all(&self.shared.settings.data_dir) {
            match record {
                Ok(record) => self.begin(record),
                Err(reason) => error!(%reason, "a keyspace is not served until the catalogue names it"),
            }
        }
        let mut rounds = interval(ROUND);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = halt.wait_for(|halt| *halt) => break,
                _ = rounds.tick() => {}
            }
            // While the state of `default` is being replaced there is no catalogue, so nothing changes.
            if let Some(known) = self.shared.default.present.keyspaces() {
                self.follow(known);
            }
        }
        for task in self.tasks.values() {
            task.halt.send_replace(true);
        }
        for task in self.tasks.into_values() {
            // A panic has been reported.
            let _ = task.handle.await;
        }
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
        let there = |number: &u64| known.catalogue.values().any(|keyspace| keyspace.number == *number);
        let present = self.tasks.keys().chain(self.closed.keys());
        let gone = present.filter(|number| **number <= known.issued && !there(number));
        for number in gone.copied().collect::<Vec<_>>() {
            self.erase(number);
        }
        for keyspace in known.catalogue.values() {
            if let Some(at) = keyspace.deleted {
                if self.end(keyspace.number) {
                    self.shared.directory.refuse(&keyspace.name, Unserved::Deleted);
                }
                self.purge(keyspace.number, at);
                continue;
            }
            self.deleted.remove(&keyspace.number);
            if !self.is_served(keyspace.number) && self.end(keyspace.number) && !self.has_namesake(keyspace) {
                self.settle(keyspace);
            }
        }
    }

    /// Whether it is served, and this node is the same member by what the catalogue knows.
    fn is_served(&self, number: u64) -> bool {
        let Some(task) = self.tasks.get(&number).filter(|task| !*task.halt.borrow()) else {
            return false;
        };
        // The catalogue may not have heard of the newest members.
        let known = self.members.get(&number);
        known.is_some_and(|known| task.record.member(known.node) >= Some(*known))
    }

    /// Whether an earlier keyspace of this name is still to be erased, and with it what the directory says of the name.
    fn has_namesake(&self, keyspace: &Keyspace) -> bool {
        let served = self.tasks.values().map(|task| &task.record);
        let mut present = served.chain(self.closed.values());
        present.any(|record| record.name() == keyspace.name && record.number() != keyspace.number)
    }

    /// Finds a place for a keyspace that has none here.
    fn settle(&mut self, keyspace: &Keyspace) {
        let looked = self.without.get(&keyspace.number);
        if looked.is_some_and(|(row, at)| row == keyspace && at.elapsed() < AGAIN) {
            return;
        }
        let trusted = self.shared.default.requests.status().trusted;
        let (settings, disk) = (&self.shared.settings, self.shared.disk);
        match block_in_place(|| folder::find(settings, keyspace, disk, trusted)) {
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
        // Every line in the log says which keyspace it is about.
        let span = info_span!("keyspace", name = record.name());
        let handle = tokio::spawn(serve(self.shared.clone(), record.clone(), halting).instrument(span));
        let (number, task) = (record.number(), Task { record, halt, handle });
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
        let Some(record) = self.closed.remove(&number) else {
            return;
        };
        self.deleted.remove(&number);
        let data_dir = &self.shared.settings.data_dir;
        let erased = block_in_place(|| {
            match std::fs::remove_dir_all(Record::dir(data_dir, number)) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => removed?,
            }
            record.forget(data_dir)
        });
        let keyspace = record.name();
        self.shared.directory.remove(keyspace);
        match erased {
            Ok(()) => info!(keyspace, number, "a keyspace that was deleted is erased"),
            Err(error) => warn!(keyspace, number, %error, "the data of a deleted keyspace could not be erased"),
        }
    }
}
