//! The real state machine, on tables in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use paxos::{Batch, CommandId, Configurations, Entry, Slot, Value};
use quorum::{Configuration, NodeId};
use storage::machine::reply::CommandResult;
use storage::machine::watch::WatchHub;
use storage::machine::{
    AdoptedPlacement, GarbageCollector, GcLimits, GoalRecord, Keyspaces, Lease, LeaseEvent, MaintenancePermits, Reader,
    Revision, StateMachine as Store,
};
use storage::tables::Tables;

use crate::mutant::Mutant;
use crate::world::tables::{MUTANT_ORIGIN, SimulatedTables};
use crate::world::users;
use crate::world::watcher::WATCH_LIMITS;
use crate::world::workload::{Query, QueryResult};

/// The size of the cache of recently used keys. It is small, so that some lookups miss.
const HEAD_CACHE_BYTES: usize = 2 << 10;

/// The state machine of one process, or of a checker.
pub(crate) struct SimulatedStateMachine {
    store: Store<SimulatedTables>,
    reader: Reader<SimulatedTables>,
    sweeper: GarbageCollector<SimulatedTables>,
    /// Delivers events to watchers.
    pub(crate) hub: WatchHub<SimulatedTables>,
    deduplication_mutant: Option<DeduplicationMutant>,
}

/// A mutant that makes the state machine treat duplicate or outdated commands as new (X1).
struct DeduplicationMutant {
    mutant: Mutant,
    /// The commands that were applied. The next field, `newest`, has the boot number of each node's latest process.
    done: BTreeSet<CommandId>,
    newest: BTreeMap<NodeId, u64>,
    renamed: u64,
}

/// The size of one garbage collection step. It is small, so that many other events occur during a collection.
const GC_STEP: GcLimits = GcLimits {
    rows: 7,
    bytes: u64::MAX,
};

impl SimulatedStateMachine {
    /// Opens the state machine in these tables, for a cluster whose initial configuration is `genesis`.
    pub(crate) fn open(tables: SimulatedTables, genesis: &Configuration) -> SimulatedStateMachine {
        let mut store = Store::open(tables, HEAD_CACHE_BYTES).expect("tables in memory can be read");
        store.set_genesis(genesis.clone());
        let reader = store.reader();
        let sweeper = store.garbage_collector().expect("tables in memory can be read");
        let hub = store.hub(WATCH_LIMITS);
        SimulatedStateMachine {
            store,
            reader,
            sweeper,
            hub,
            deduplication_mutant: None,
        }
    }

    /// Enables the mutant if it concerns the deduplication of commands.
    pub(crate) fn with_mutant(mut self, mutant: Option<Mutant>) -> SimulatedStateMachine {
        self.deduplication_mutant = mutant
            .filter(|mutant| matches!(mutant, Mutant::RepeatApplied | Mutant::EarlierProcessApplied))
            .map(|mutant| DeduplicationMutant {
                mutant,
                done: BTreeSet::new(),
                newest: BTreeMap::new(),
                renamed: 0,
            });
        self
    }

    /// Returns the last applied slot.
    pub(crate) fn applied(&self) -> Slot {
        self.store.progress().applied
    }

    /// Returns the highest process number among the applied commands of a node.
    pub(crate) fn newest_process(&self, node: NodeId) -> u64 {
        self.store.newest_process(node)
    }

    /// Returns a digest that two machines share only if they have applied the same entries in the same order.
    pub(crate) fn digest(&self) -> u64 {
        self.store.progress().digest
    }

    /// The store's revision.
    pub(crate) fn revision(&self) -> Revision {
        self.store.progress().revision
    }

    /// Returns the payload to propose for a client's command. If authentication is enabled, the command is wrapped with
    /// the auth revision at which it was authorized (U1).
    pub(crate) fn guarded(&self, payload: Bytes) -> Bytes {
        users::guarded(&self.reader.auth(), payload)
    }

    /// Returns the configurations as of the applied slot, or `None` if there was no change yet.
    pub(crate) fn configurations(&self) -> Option<Configurations> {
        self.store.configurations().cloned()
    }

    /// Applies entries, and returns the replies to the commands that `wanted` selects.
    pub(crate) fn apply(
        &mut self,
        entries: &[Entry],
        wanted: impl Fn(CommandId) -> bool,
    ) -> Vec<(CommandId, CommandResult)> {
        let mut answers = Vec::new();
        let renamed: Vec<Entry>;
        let entries = match &mut self.deduplication_mutant {
            Some(deduplication_mutant) => {
                renamed = entries.iter().map(|entry| deduplication_mutant.rename(entry)).collect();
                &renamed
            }
            None => entries,
        };
        self.store
            .apply_entries(entries, wanted, |id, applied| answers.push((id, applied)))
            .expect("clients give commands, and tables in memory do not fail");
        answers
    }

    /// Only with a mutant: marks a slot as applied without applying its entry.
    pub(crate) fn skip(&mut self, slot: Slot) {
        let value = Value::Noop;
        self.apply(&[Entry { slot, value }], |_| false);
    }

    /// Returns all client leases.
    pub(crate) fn leases(&self) -> impl Iterator<Item = Lease> {
        self.store.leases()
    }

    /// Returns the lease changes since the last call.
    pub(crate) fn take_lease_changes(&mut self) -> Vec<LeaseEvent> {
        self.store.take_lease_events()
    }

    /// Returns the keyspace catalogue.
    pub(crate) fn keyspaces(&self) -> Arc<Keyspaces> {
        self.reader.keyspaces()
    }

    /// Returns the placement that this log has adopted.
    pub(crate) fn placement(&self) -> Option<Arc<AdoptedPlacement>> {
        self.reader.placement()
    }

    pub(crate) fn goal(&self) -> Option<Arc<GoalRecord>> {
        self.reader.goal()
    }

    pub(crate) fn permits(&self) -> Arc<MaintenancePermits> {
        self.reader.maintenance_permits()
    }

    /// Returns the underlying tables.
    pub(crate) fn tables(&self) -> &SimulatedTables {
        self.store.tables()
    }

    /// Runs one garbage collection step on compacted versions. Returns whether there was any work.
    pub(crate) fn collect_garbage(&mut self) -> bool {
        let swept = self.sweeper.step(GC_STEP).expect("tables in memory do not fail");
        swept.is_some()
    }

    /// Returns a digest of the tables' contents, excluding compacted versions.
    pub(crate) fn tables_digest(&self) -> u64 {
        self.store.tables().digest(self.store.progress().compacted)
    }

    /// Makes all effects durable.
    pub(crate) fn flush(&self) {
        self.store.tables().flush().expect("tables in memory do not fail");
    }

    /// Reads from the applied state.
    pub(crate) fn read(&self, query: &Query) -> QueryResult {
        match query {
            Query::Range(range) => QueryResult::Range(self.reader.range(range).map_err(|error| error.to_string())),
            Query::Txn(txn) => QueryResult::Txn(self.reader.txn(txn).map_err(|error| error.to_string())),
        }
    }
}

impl DeduplicationMutant {
    /// Returns a copy of the entry in which the commands that the mutant wrongly applies have new IDs, so that the real
    /// state machine does not recognize them as duplicates.
    fn rename(&mut self, entry: &Entry) -> Entry {
        let Value::Commands(batch) = &entry.value else {
            return entry.clone();
        };
        let mut commands: Vec<_> = batch.iter().collect();
        for command in &mut commands {
            let id = command.id;
            let newest = self.newest.entry(id.origin).or_default();
            *newest = id.boot.max(*newest);
            let earlier = id.boot < *newest;
            let again = !self.done.insert(id);
            let slips = match self.mutant {
                Mutant::RepeatApplied => again && !earlier,
                _ => earlier,
            };
            if slips {
                self.renamed += 1;
                command.id.origin = MUTANT_ORIGIN;
                command.id.sequence = self.renamed;
            }
        }
        Entry {
            slot: entry.slot,
            value: Value::Commands(Batch::pack(&commands)),
        }
    }
}
