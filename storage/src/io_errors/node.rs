//! A store on a real directory, driven as a node drives it.

use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};

use paxos::effect::Write;
use paxos::{ClusterId, Entry, Record, Slot, WriteId};
use prometheus::Registry;
use quorum::{Incarnation, NodeId};
use tempfile::TempDir;

use super::Fallible;
use super::history::HISTORY;
use crate::journal::{Identity, JournalError, WriterHooks};
use crate::machine::GcLimits;
use crate::machine::reply::CommandResult;
use crate::tables::Tables as _;
use crate::{Store, StoreSettings};

pub(super) struct TestNode {
    pub(super) store: Store,
    /// The last slot that the journal has reported as durable.
    pub(super) durable: Slot,
    journal_events: Receiver<Result<(), JournalError>>,
}

pub(super) fn identity() -> Identity {
    Identity {
        cluster: "test".to_owned(),
        cluster_id: ClusterId(1),
        node: NodeId(1),
        incarnation: Incarnation(1),
    }
}

pub(super) fn settings() -> StoreSettings {
    let mut settings = StoreSettings::default();
    settings.journal.value_file_bytes = 40_000;
    settings.journal.large_value_bytes = 16 << 10;
    settings.journal.log_block_bytes = 64 << 10;
    settings.journal.memtable_bytes = 2 << 20;
    settings.state.memtable_bytes = 2 << 20;
    settings
}

/// Returns the directory of a node whose flushed slots are only in the state, and whose recent slots are only in the
/// journal.
pub(super) fn template() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    Store::create(dir.path(), &identity()).unwrap();
    let mut old_layout = settings();
    old_layout.journal.large_value_bytes = usize::MAX;
    let mut node = TestNode::open_with(dir.path(), old_layout).unwrap();
    node.run(HISTORY.old_layout).unwrap();
    node.store.machine.flusher().flush().unwrap();
    drop(node);

    let mut node = TestNode::start(dir.path()).unwrap();
    node.run(HISTORY.flushed).unwrap();
    let flushed = node.store.machine.flusher().flush().unwrap();
    node.store.journal.recover_with_snapshot(flushed, flushed).unwrap();
    node.store.journal.wait_until_idle();
    node.commit(HISTORY.recent).unwrap();
    dir
}

impl TestNode {
    pub(super) fn open(dir: &Path) -> Fallible<TestNode> {
        TestNode::open_with(dir, settings())
    }

    fn open_with(dir: &Path, settings: StoreSettings) -> Fallible<TestNode> {
        let (persisted, journal_events) = sync_channel(4);
        let failed = persisted.clone();
        let hooks = WriterHooks {
            release: Box::new(drop),
            persisted: Box::new(move |_| _ = persisted.send(Ok(()))),
            failed: Box::new(move |error| _ = failed.send(Err(error))),
        };
        let store = Store::start(dir, &identity(), settings, hooks, &Registry::new())?;
        let durable = store.recovered.chosen;
        Ok(TestNode {
            store,
            durable,
            journal_events,
        })
    }

    /// Opens the store, and replays its journal.
    pub(super) fn start(dir: &Path) -> Fallible<TestNode> {
        let mut node = TestNode::open(dir)?;
        let recovered = &node.store.recovered;
        assert!(
            recovered.applied >= recovered.trimmed,
            "an undamaged state was discarded"
        );
        node.run(node.durable)?;
        Ok(node)
    }

    /// Writes the history up to `to` to the journal.
    fn commit(&mut self, to: Slot) -> Fallible<()> {
        for Entry { slot, value } in HISTORY.entries(self.durable, to).iter().cloned() {
            let records = vec![Record::Learned { slot, value }, Record::Chosen(slot)];
            self.store.journal.append(vec![Write {
                id: WriteId(slot.0),
                records,
                then: Vec::new(),
            }])?;
            self.journal_events.recv()??;
            self.durable = slot;
        }
        Ok(())
    }

    /// Commits the history up to `to`, reads it back from the journal, and applies it. Returns the results.
    pub(super) fn run(&mut self, to: Slot) -> Fallible<Vec<CommandResult>> {
        self.commit(to)?;
        let Store { journal, machine, .. } = &mut self.store;
        let (first, mut results) = (machine.progress().applied.next(), Vec::new());
        for (slot, value) in (first.0..).map(Slot).zip(journal.load(first, to, usize::MAX)?) {
            machine.apply_entries(&[Entry { slot, value }], |_| true, |_, result| results.push(result))?;
        }
        Ok(results)
    }

    pub(super) fn collect_versions(&self) -> Fallible<()> {
        let mut collector = self.store.machine.garbage_collector()?;
        let limits = GcLimits {
            rows: 400,
            ..GcLimits::default()
        };
        while collector.step(limits)?.is_some() {}
        Ok(())
    }

    pub(super) fn collect_value_files(&self) -> Fallible<()> {
        let tables = self.store.machine.tables();
        tables.drain_value_log(true);
        while tables.collect()? {}
        Ok(())
    }
}
