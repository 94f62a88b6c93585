//! Decides which replicas of keyspaces a node starts, stops and erases, and when a deleted keyspace is purged.
//!
//! # The executor's contract
//!
//! Each process has one [`ReplicaController`].
//!
//! 1. When the process starts, it opens the directories for which [`opens_at_start`] holds, without waiting for
//!    `default`.
//! 2. It calls [`ReplicaController::step`] periodically while the state of `default` is complete, and performs the
//!    actions in order. An action that has failed is returned again later.
//! 3. It never waits for `default`. Each [`ReplicaAction::Propose`] and [`ReplicaAction::ReadBarrier`] gets exactly one
//!    [`ReplicaController::on_outcome`], at the latest after a timeout. At most one of them is outstanding.
//! 4. S7: a replica that [is left out](ReplicaController::is_left_out) serves no clients, and stops by itself once
//!    [`replica_may_stop`](storage::machine::replica_may_stop) holds.

mod deletions;
mod purges;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use paxos::MemberId;
use quorum::{Epoch, NodeId};
use storage::machine::{Command, DeletionCommand, Erasure, Keyspace, KeyspaceChange, Keyspaces, PlacementCommand};

pub use deletions::DeletionAge;
use deletions::DeletionTimers;
pub use purges::PurgeQuery;

use crate::recovery::RecoveryRecord;

/// The delays of a [`ReplicaController`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ReplicaTimings {
    /// The pause after a replica could not be started or erased, and between queries for purges.
    pub retry_interval: Duration,
    /// How long a deleted keyspace can be undeleted.
    pub grace_period: Duration,
    /// How often the ages of deletions are saved. A restart delays a purge by at most this time, plus the downtime.
    pub save_interval: Duration,
}

impl Default for ReplicaTimings {
    fn default() -> ReplicaTimings {
        ReplicaTimings {
            retry_interval: Duration::from_secs(5),
            grace_period: Duration::from_secs(24 * 3600),
            save_interval: Duration::from_secs(60),
        }
    }
}

/// What a node has of one keyspace.
#[derive(Copy, Clone, Debug, Default)]
pub struct LocalReplica<'a> {
    /// S2: the newest identity under which this disk has joined the keyspace, according to the roster.
    pub joined_as: Option<MemberId>,
    /// The replica, until it has stopped completely.
    pub running: Option<RunningReplica<'a>>,
}

/// A replica that has been started.
#[derive(Copy, Clone, Debug)]
pub struct RunningReplica<'a> {
    /// The name of its keyspace.
    pub name: &'a str,
    /// The identity under which it runs.
    pub member: Option<MemberId>,
}

/// The input of a step.
#[derive(Clone, Debug)]
pub struct ReplicaView<'a> {
    /// The catalogue, as this node has applied it.
    pub keyspaces: &'a Arc<Keyspaces>,
    /// A10: whether this node's disk is trusted in the log of `default`.
    pub is_trusted: bool,
    /// Whether this node's disk is full, so that the catalogue may not advance.
    pub is_disk_full: bool,
    /// The last recovery that this node knows.
    pub recovery: Option<&'a RecoveryRecord>,
    /// The keyspaces that run here, or have a directory or a line in the roster, by number.
    pub replicas: BTreeMap<u64, LocalReplica<'a>>,
}

/// What the executor must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaAction {
    /// S1 to S3: examine the directory, and start the replica if [`Keyspace::participation`] allows it.
    Start(Keyspace),
    /// S7: open the directory of this undeleted or recovered keyspace, if [`opens_at_start`] allows it. The newest
    /// configuration in the catalogue lacks the node, but the log may need it.
    Reopen(u64),
    /// Tell the replica of the keyspace with this number to stop.
    Stop(u64),
    /// S8: record in the roster that `member` has left, erase the directory, and call [`ReplicaController::on_erased`].
    Erase {
        /// The keyspace, whose replica has stopped.
        row: Keyspace,
        /// This node's last identity in it.
        member: MemberId,
    },
    /// Remove the purged keyspace with this number from the roster, and erase its directory.
    Remove(u64),
    /// S10: send a [`PurgeQuery`] for these numbers to the peers, and pass each response to
    /// [`ReplicaController::on_purged`].
    QueryPurges(BTreeSet<u64>),
    /// S10: like [`ReplicaAction::Erase`], for a keyspace that a peer has reported as purged. The line in the roster
    /// stays until [`ReplicaAction::Remove`], so that this node's outdated catalogue cannot start an empty replica (S2).
    ErasePurged {
        /// The keyspace, whose replica has stopped.
        row: Keyspace,
        /// This node's last identity in it.
        member: MemberId,
    },
    /// Store these ages for [`ReplicaController::new`] in the next process. Losing them only delays a purge.
    SaveDeletionAges(Vec<DeletionAge>),
    /// Wait until this node has applied everything that `default` has committed.
    ReadBarrier,
    /// Propose this command in the log of `default`.
    Propose(Bytes),
}

/// What follows for this node from one row of the catalogue. Decoding a row in every step would cost too much.
#[derive(Clone, Debug)]
struct ReplicaTarget {
    member: Option<MemberId>,
    /// The epoch of the newest configuration.
    epoch: Option<Epoch>,
    erasure: Option<Erasure>,
    /// Starts as false even if the erasure is reported, because a crash may have undone it.
    is_erased: bool,
    /// Whether the keyspace was deleted since the replica was last started.
    was_deleted: bool,
    erase_at: Duration,
    start_at: Duration,
    reopen_at: Duration,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum RequestState {
    Idle,
    Proposing,
    AwaitingBarrier,
    /// The catalogue in the next view is current.
    PassedBarrier,
}

/// Keeps the replicas of one node in line with the catalogue.
#[derive(Clone, Debug)]
pub struct ReplicaController {
    node: NodeId,
    timings: ReplicaTimings,
    /// The catalogue from which `targets` were derived.
    keyspaces: Arc<Keyspaces>,
    targets: BTreeMap<u64, ReplicaTarget>,
    deletions: DeletionTimers,
    /// S10: the keyspaces in `targets` that a peer has reported as purged.
    purged: BTreeSet<u64>,
    query_purges_at: Duration,
    request: RequestState,
    has_named_purges: bool,
}

/// Returns whether a starting process opens the directory that `member` has in keyspace `number`. `keyspaces` may be
/// outdated. `joined_as` is the identity in the roster, and `has_left` whether the roster says that `member` has left.
#[must_use]
pub fn opens_at_start(
    keyspaces: &Keyspaces,
    number: u64,
    member: Option<MemberId>,
    joined_as: Option<MemberId>,
    has_left: bool,
) -> bool {
    let row = keyspaces.catalogue.values().find(|row| row.number == number);
    let is_deleted = match row {
        Some(row) => row.deleted.is_some(),
        // A number that was issued and has no row is purged. A higher one is only unknown to this catalogue.
        None => number <= keyspaces.issued,
    };
    !is_deleted && member >= joined_as && !has_left
}

impl ReplicaController {
    /// Creates the controller of `node`. `ages` are those that an earlier process has saved.
    #[must_use]
    pub fn new(node: NodeId, timings: ReplicaTimings, ages: Vec<DeletionAge>) -> ReplicaController {
        ReplicaController {
            node,
            timings,
            keyspaces: Arc::default(),
            targets: BTreeMap::new(),
            deletions: DeletionTimers::new(ages),
            purged: BTreeSet::new(),
            query_purges_at: Duration::ZERO,
            request: RequestState::Idle,
            has_named_purges: false,
        }
    }

    /// Returns the actions that are due. `now` is a monotonic time.
    pub fn step(&mut self, now: Duration, view: &ReplicaView) -> Vec<ReplicaAction> {
        self.update_targets(view);

        let mut actions = Vec::new();
        for (number, replica) in &view.replicas {
            // A higher number belongs to a keyspace that this node's catalogue does not have yet.
            if *number <= view.keyspaces.issued && !self.targets.contains_key(number) {
                actions.push(match replica.running {
                    Some(_) => ReplicaAction::Stop(*number),
                    None => ReplicaAction::Remove(*number),
                });
            }
        }

        for row in view.keyspaces.catalogue.values() {
            actions.extend(self.step_replica(now, view, row));
        }
        actions.extend(self.next_purge_query(now, view));

        self.deletions.advance(now, view.keyspaces);
        let unsaved = self.deletions.take_unsaved(now, self.timings.save_interval);
        actions.extend(unsaved.map(ReplicaAction::SaveDeletionAges));

        actions.extend(self.next_request());

        for action in &actions {
            assert_erases_no_running_replica(action, view);
        }
        actions
    }

    /// S9: sets whether every member can apply a [`DeletionCommand`], with which a purge names its deletion.
    pub fn set_named_purges(&mut self, is_supported: bool) {
        self.has_named_purges = is_supported;
    }

    /// S10: records a peer's response to a [`ReplicaAction::QueryPurges`].
    pub fn on_purged(&mut self, numbers: &BTreeSet<u64>) {
        let known = numbers.iter().filter(|number| self.targets.contains_key(number));
        self.purged.extend(known);
    }

    /// Returns whether a peer has reported as purged a keyspace that is still in this node's catalogue.
    #[must_use]
    pub fn is_purged(&self, number: u64) -> bool {
        self.purged.contains(&number)
    }

    /// Records that a [`ReplicaAction::Erase`] or [`ReplicaAction::ErasePurged`] of the last step has succeeded.
    pub fn on_erased(&mut self, number: u64) {
        if let Some(target) = self.targets.get_mut(&number) {
            target.is_erased = true;
        }
    }

    /// Ends the pause after a failed [`ReplicaAction::Start`], because its cause has changed.
    pub fn retry_start(&mut self, number: u64) {
        if let Some(target) = self.targets.get_mut(&number) {
            target.start_at = Duration::ZERO;
        }
    }

    /// Records the outcome of the request to `default`. The next view must be read after this call.
    pub fn on_outcome(&mut self, has_succeeded: bool) {
        self.request = match self.request {
            RequestState::AwaitingBarrier if has_succeeded => RequestState::PassedBarrier,
            _ => RequestState::Idle,
        };
    }

    /// Returns whether the keyspace's newest configuration in the catalogue of the last step lacks this node.
    #[must_use]
    pub fn is_left_out(&self, number: u64) -> bool {
        self.targets.get(&number).is_some_and(|target| target.member.is_none())
    }

    fn update_targets(&mut self, view: &ReplicaView) {
        if Arc::ptr_eq(&self.keyspaces, view.keyspaces) {
            return;
        }

        let mut previous = std::mem::take(&mut self.targets);
        for row in view.keyspaces.catalogue.values() {
            let joined_as = view.replicas.get(&row.number).and_then(|replica| replica.joined_as);
            let target = match previous.remove(&row.number) {
                Some(target) if self.keyspaces.catalogue.get(&row.name) == Some(row) => target,
                earlier => ReplicaTarget {
                    was_deleted: row.deleted.is_some() || earlier.is_some_and(|earlier| earlier.was_deleted),
                    member: row
                        .newest()
                        .and_then(|newest| newest.member(self.node).map(MemberId::of)),
                    epoch: row.newest().map(|newest| newest.epoch()),
                    erasure: row.erasure(self.node, joined_as),
                    is_erased: false,
                    erase_at: Duration::ZERO,
                    start_at: Duration::ZERO,
                    reopen_at: Duration::ZERO,
                },
            };
            self.targets.insert(row.number, target);
        }

        self.purged.retain(|number| self.targets.contains_key(number));
        self.keyspaces = view.keyspaces.clone();
    }

    fn next_purge_query(&mut self, now: Duration, view: &ReplicaView) -> Option<ReplicaAction> {
        // S10: a node with a full disk applies nothing in `default`, so it would never learn of the purge that frees
        // its disk.
        if !view.is_disk_full || now < self.query_purges_at {
            return None;
        }

        self.query_purges_at = now + self.timings.retry_interval;
        let mut numbers: BTreeSet<u64> = view.replicas.keys().copied().collect();
        numbers.retain(|number| self.targets.contains_key(number) && !self.purged.contains(number));
        if numbers.is_empty() {
            return None;
        }
        Some(ReplicaAction::QueryPurges(numbers))
    }

    /// S10: stops and erases the replica of a keyspace that a peer has reported as purged.
    fn step_purged_replica(&mut self, now: Duration, view: &ReplicaView, row: &Keyspace) -> Option<ReplicaAction> {
        let target = self.targets.get_mut(&row.number)?;
        let replica = view.replicas.get(&row.number)?;

        if replica.running.is_some() {
            return Some(ReplicaAction::Stop(row.number));
        }

        if target.is_erased || now < target.erase_at {
            return None;
        }
        target.erase_at = now + self.timings.retry_interval;
        let row = row.clone();
        let member = replica.joined_as.max(target.member)?;
        Some(ReplicaAction::ErasePurged { row, member })
    }

    fn step_replica(&mut self, now: Duration, view: &ReplicaView, row: &Keyspace) -> Option<ReplicaAction> {
        if self.is_purged(row.number) {
            return self.step_purged_replica(now, view, row);
        }

        let target = self.targets.get_mut(&row.number)?;
        // S8: a recovery may have made a departed replica the only voter. The catalogue learns that from the replica.
        let recovered = view
            .recovery
            .and_then(|record| record.logs.get(&row.id))
            .map(|log| Epoch(log.epoch));
        let erasure = match recovered {
            Some(epoch) if !row.is_settled_at(epoch) => None,
            _ => target.erasure,
        };

        if let Some(running) = view.replicas.get(&row.number).and_then(|replica| replica.running) {
            target.start_at = Duration::ZERO;
            // The catalogue may lag behind the keyspace's own configuration, so only a later identity counts.
            let must_stop = row.deleted.is_some() || erasure.is_some() || running.member < target.member;
            return must_stop.then_some(ReplicaAction::Stop(row.number));
        }

        if let Some(Erasure { incarnation, .. }) = erasure
            && !target.is_erased
            && now >= target.erase_at
        {
            target.erase_at = now + self.timings.retry_interval;
            let member = MemberId {
                node: self.node,
                incarnation,
            };
            return Some(ReplicaAction::Erase {
                row: row.clone(),
                member,
            });
        }

        // A purged keyspace occupies its name until its replica has stopped.
        let mut running = view.replicas.values().filter_map(|replica| replica.running);
        if row.deleted.is_some() || now < target.start_at || running.any(|running| running.name == row.name) {
            return None;
        }

        let was_deleted = std::mem::take(&mut target.was_deleted);
        let is_recovered = recovered > target.epoch
            && now >= target.reopen_at
            && view.recovery.is_some_and(|record| record.unfinished(row.id).is_none());
        if (was_deleted || is_recovered)
            && target.member.is_none()
            && erasure.is_none()
            && view.replicas.contains_key(&row.number)
        {
            target.reopen_at = now + self.timings.retry_interval;
            return Some(ReplicaAction::Reopen(row.number));
        }

        // A disk becomes trusted within seconds of a start, and the node should then join without a delay.
        if view.is_trusted {
            target.start_at = now + self.timings.retry_interval;
        }
        Some(ReplicaAction::Start(row.clone()))
    }

    fn next_request(&mut self) -> Option<ReplicaAction> {
        let command = match (self.request, self.deletions.find_expired(self.timings.grace_period)) {
            (RequestState::Proposing | RequestState::AwaitingBarrier, _) => return None,
            (RequestState::Idle, Some(_)) => {
                // S9: while this node was cut off, the keyspace may have been undeleted and deleted again.
                self.request = RequestState::AwaitingBarrier;
                return Some(ReplicaAction::ReadBarrier);
            }
            (RequestState::PassedBarrier, Some(DeletionAge { number, deleted, .. })) if self.has_named_purges => {
                Some(DeletionCommand::Purge { number, at: deleted }.encode())
            }
            (RequestState::PassedBarrier, Some(DeletionAge { number, .. })) => {
                Some(Command::Keyspace(KeyspaceChange::Purge { number }).encode())
            }
            (_, None) => self.find_unreported_erasure().map(|report| report.encode()),
        };

        self.request = match command {
            Some(_) => RequestState::Proposing,
            None => RequestState::Idle,
        };
        command.map(ReplicaAction::Propose)
    }

    fn find_unreported_erasure(&self) -> Option<PlacementCommand> {
        self.targets.iter().find_map(|(number, target)| {
            let erasure = target.erasure?;
            (target.is_erased && !erasure.is_reported).then_some(PlacementCommand::Erased {
                number: *number,
                node: self.node,
                incarnation: erasure.incarnation,
            })
        })
    }
}

/// Checks one planned action. A replica that still runs would keep voting after its promises are erased.
fn assert_erases_no_running_replica(action: &ReplicaAction, view: &ReplicaView) {
    let number = match action {
        ReplicaAction::Remove(number) => *number,
        ReplicaAction::Erase { row, .. } | ReplicaAction::ErasePurged { row, .. } => row.number,
        _ => return,
    };
    let running = view.replicas.get(&number).and_then(|replica| replica.running);
    assert!(
        running.is_none(),
        "keyspace {number} is erased while its replica runs: {running:?}"
    );
}
