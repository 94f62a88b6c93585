//! The writes with which one replica follows the plan of a recovery.

use std::collections::BTreeMap;

use paxos::{Configurations, JournalEntry, Record, Slot, Value};
use quorum::NodeId;
use serde::{Deserialize, Serialize};
use storage::machine::RecoveryCommand;

use super::encoded;

/// What one replica must write, in the order of the fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Installation {
    /// The slot to which a replica that no journal can bring up to date trims its own. It then votes, and fetches a
    /// snapshot (C3).
    pub trim: Option<u64>,
    /// C4: the configurations at that slot. Without them, a later attempt could not apply the changes in the pages.
    #[serde(default, with = "encoded")]
    pub(super) trimmed_configurations: Option<Configurations>,
    /// The values to copy, in pages of any size, as [`Installation::page_records`].
    pub sources: Vec<SlotSource>,
    /// R20: the copied slot whose commands must be the first to get new revisions.
    #[serde(default)]
    pub(super) skip_revisions_at: Option<u64>,
    /// The new entries, without the no-ops between and after them.
    #[serde(with = "encoded")]
    pub(super) entries: BTreeMap<Slot, JournalEntry>,
    #[serde(with = "encoded")]
    pub(super) configurations: Configurations,
}

/// Consecutive slots, and a survivor whose journal has their values.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SlotSource {
    /// The survivor, which may be the reader itself.
    pub node: NodeId,
    /// The first slot.
    #[serde(with = "encoded")]
    pub from: Slot,
    /// The last slot.
    #[serde(with = "encoded")]
    pub to: Slot,
}

/// Returns the atomic write that extends a chosen prefix with `values`, from the slot `from` on.
fn chosen_records(from: Slot, values: Vec<Value>) -> Vec<Record> {
    let end = Slot(from.0 + values.len() as u64 - 1);
    let learned = (from.0..)
        .map(Slot)
        .zip(values)
        .map(|(slot, value)| Record::Learned { slot, value });
    learned.chain([Record::Chosen(end)]).collect()
}

impl Installation {
    /// Returns the atomic write of `attempt` for `values`, which were copied from the slot `from` on.
    #[must_use]
    pub fn page_records(&self, attempt: u64, from: Slot, mut values: Vec<Value>) -> Vec<Record> {
        // R20: the lost nodes may have used these revisions for other commands. The jump is a part of the slot's batch,
        // so no crash can leave the uncertain commands without it.
        let index = self.skip_revisions_at.and_then(|slot| slot.checked_sub(from.0));
        if let Some(Value::Commands(batch)) = index.and_then(|index| values.get_mut(index as usize)) {
            *batch = RecoveryCommand::skip_revisions_before(attempt, RecoveryCommand::REVISION_JUMP.into(), batch);
        }

        let mut records = chosen_records(from, values);
        records.extend(self.trimmed_configurations.clone().map(Record::Configurations));
        records
    }

    /// Returns the last atomic write, with the new entries.
    #[must_use]
    pub fn final_records(&self) -> Vec<Record> {
        let end = self.configurations.newest_from();
        let first = self.entries.keys().next().copied().unwrap_or(end);

        let value = |slot| {
            self.entries
                .get(&Slot(slot))
                .map_or(Value::Noop, |entry| entry.value().clone())
        };
        let mut records = chosen_records(first, (first.0..end.0).map(value).collect());
        records.push(Record::Configurations(self.configurations.clone()));
        records
    }
}
