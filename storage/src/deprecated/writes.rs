//! The journal's interface for the deprecated [`Write`] and [`Envelope`] of release 0.5.

#![allow(missing_docs, reason = "each item names its documented replacement")]

use std::path::Path;

use paxos::{Envelope, Record, Slot, Write, WriteId};
use prometheus::Registry;

use crate::journal::{AppendError, Identity, Journal, JournalError, JournalSettings, OpenError, WriterHooks};
use crate::memory::MemoryBudget;
use crate::{Store, StoreError, StoreSettings};

#[deprecated(note = "use `WriterHooks`")]
pub struct JournalHooks {
    pub release: Box<dyn FnMut(Vec<Envelope>) + Send>,
    pub persisted: Box<dyn FnMut(WriteId) + Send>,
    pub failed: Box<dyn FnOnce(JournalError) + Send>,
}

impl From<JournalHooks> for WriterHooks {
    fn from(mut hooks: JournalHooks) -> Self {
        Self {
            release: Box::new(move |envelopes| (hooks.release)(convert(envelopes))),
            persisted: hooks.persisted,
            failed: hooks.failed,
        }
    }
}

#[deprecated(note = "use `AppendError`")]
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum SubmitError {
    #[error("{}", AppendError::Full { writes: Vec::new(), queued_writes: *queued_writes, queued_bytes: *queued_bytes })]
    Full {
        writes: Vec<Write>,
        queued_writes: usize,
        queued_bytes: usize,
    },
    #[error(transparent)]
    Failed(#[from] JournalError),
}

impl From<AppendError> for SubmitError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Full {
                writes,
                queued_writes,
                queued_bytes,
            } => Self::Full {
                writes: convert(writes),
                queued_writes,
                queued_bytes,
            },
            AppendError::Failed(error) => Self::Failed(error),
        }
    }
}

impl Journal {
    #[deprecated(note = "use `start`")]
    pub fn open(
        dir: &Path,
        expected: &Identity,
        settings: JournalSettings,
        hooks: JournalHooks,
        registry: &Registry,
    ) -> Result<Journal, OpenError> {
        Journal::start(dir, expected, settings, hooks.into(), registry)
    }

    #[deprecated(note = "use `append`")]
    pub fn submit(&self, writes: Vec<Write>) -> Result<(), SubmitError> {
        Ok(self.append(convert(writes))?)
    }

    #[deprecated(note = "use `append_and_wait`")]
    pub fn write_and_wait(&self, trim: Option<Slot>, records: Vec<Record>) -> Result<(), SubmitError> {
        Ok(self.append_and_wait(trim, records)?)
    }
}

impl Store {
    #[deprecated(note = "use `start`")]
    pub fn open(
        dir: &Path,
        expected: &Identity,
        settings: StoreSettings,
        hooks: JournalHooks,
        registry: &Registry,
    ) -> Result<Store, StoreError> {
        Store::start(dir, expected, settings, hooks.into(), registry)
    }

    #[deprecated(note = "use `start_with_budget`")]
    pub fn open_with_budget(
        dir: &Path,
        expected: &Identity,
        settings: StoreSettings,
        hooks: JournalHooks,
        registry: &Registry,
        budget: Option<&MemoryBudget>,
    ) -> Result<Store, StoreError> {
        Store::start_with_budget(dir, expected, settings, hooks.into(), registry, budget)
    }
}

fn convert<A, B: From<A>>(items: Vec<A>) -> Vec<B> {
    items.into_iter().map(B::from).collect()
}
