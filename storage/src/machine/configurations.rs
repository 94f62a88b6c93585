//! The log's configurations at the applied slot, which are part of the replicated state (R2, C3).
//!
//! The state machine only stores them. The core decides from the log whether a change takes effect. It starts from the
//! stored configurations, both after a restart and after installing a peer's snapshot.

use paxos::{ConfigChange, Configurations, Slot};
use quorum::{Configuration, Epoch};

use super::format::StateFormat;
use super::keys;
use super::parts::StatePart;
use crate::tables::{ScanStep, TableBatch, Tables, TablesError, TablesSnapshot};

/// The configurations, and whether they have changes that are not in the tables yet.
#[derive(Default)]
pub(super) struct ConfigurationState {
    /// The first configuration of the cluster, if it was set.
    pub(super) genesis: Option<Configuration>,
    /// The configurations, or `None` if the first one was never changed.
    configurations: Option<Configurations>,
    dirty: bool,
}

impl StatePart for ConfigurationState {
    fn load(tables: &impl Tables) -> Result<ConfigurationState, TablesError> {
        let bytes = tables.get(keys::CONFIGURATIONS)?;
        Ok(ConfigurationState {
            configurations: bytes.map(|bytes| decode(&bytes)).transpose()?,
            ..ConfigurationState::default()
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if let (true, Some(configurations)) = (self.dirty, &self.configurations) {
            batch.put(keys::CONFIGURATIONS, &configurations.encode());
            self.dirty = false;
        }
    }

    fn min_format(&self) -> StateFormat {
        StateFormat::Basic
    }
}

impl ConfigurationState {
    pub(super) fn configurations(&self) -> Option<&Configurations> {
        self.configurations.as_ref()
    }

    /// Returns the newest configuration, if the first one was set.
    pub(super) fn newest(&self) -> Option<&Configuration> {
        let changed = self.configurations.as_ref().map(Configurations::newest);
        changed.or(self.genesis.as_ref())
    }

    /// Applies a configuration change that was chosen in `slot`. Returns the new epoch if the change takes effect.
    pub(super) fn apply_change(&mut self, slot: Slot, change: &ConfigChange) -> Option<Epoch> {
        let mut configurations = self.configurations.clone().unwrap_or_else(|| {
            let genesis = self.genesis.clone();
            Configurations::new(genesis.unwrap_or_else(|| {
                panic!("R2: a change is chosen in slot {slot}, but the first configuration is unknown")
            }))
        });
        // The error is dropped, because the core reports it to the node that proposed the change.
        configurations.apply_change(slot, change).ok()?;
        self.configurations = Some(configurations);
        self.dirty = true;
        Some(change.configuration.epoch())
    }
}

/// Reads the configurations from a snapshot of the tables. Returns `None` if the first one was never changed.
pub(crate) fn read_from_snapshot(tables: &impl TablesSnapshot) -> Result<Option<Configurations>, TablesError> {
    let mut found = Ok(None);
    let behind = [keys::CONFIGURATIONS, &[0]].concat();
    tables.scan(keys::CONFIGURATIONS, Some(&behind), &mut |_, bytes| {
        found = decode(bytes).map(Some);
        ScanStep::Stop
    })?;
    found
}

/// Returns whether a row contains the configurations, which have no meaning in another cluster.
#[must_use]
pub fn is_configurations_row(table_key: &[u8]) -> bool {
    table_key == keys::CONFIGURATIONS
}

fn decode(bytes: &[u8]) -> Result<Configurations, TablesError> {
    let decoded = Configurations::decode(bytes.to_vec().into());
    decoded.map_err(|error| TablesError::Damaged {
        what: format!("the configurations cannot be read: {error}"),
    })
}
