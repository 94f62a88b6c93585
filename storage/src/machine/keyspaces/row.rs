//! The row in which a state stores its keyspace data.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{AdoptedPlacement, Keyspaces, Placement, ReadMode};
use crate::encoding;
use crate::machine::apply::StateMachine;
use crate::machine::format::StateFormat;
use crate::machine::keys;
use crate::machine::parts::StatePart;
use crate::machine::progress::SharedState;
use crate::tables::{TableBatch, Tables, TablesError};

/// The format version, which is the first byte of the row.
const FORMAT: u8 = 1;
/// The format version while the keyspace has local reads or a write limit. Those two settings follow the other fields.
const FORMAT_EXTENDED: u8 = 2;
/// The format version while there is a placement. The fields of format 2 are followed by the placements of the
/// catalogue, by keyspace name, and by the one that this log has adopted.
const FORMAT_PLACEMENTS: u8 = 3;

/// The keyspace data, and whether it has changes that are not in the tables yet.
#[derive(Default)]
pub(in crate::machine) struct KeyspaceState {
    pub(in crate::machine) keyspaces: Arc<Keyspaces>,
    pub(in crate::machine) adopted: Option<Arc<AdoptedPlacement>>,
    /// Whether the row is in format 3.
    has_placements: bool,
    /// Whether the data has changed since the state was opened.
    has_changed: bool,
    dirty: bool,
}

impl StatePart for KeyspaceState {
    fn load(tables: &impl Tables) -> Result<KeyspaceState, TablesError> {
        let Some(row) = tables.get(keys::KEYSPACES)? else {
            return Ok(KeyspaceState::default());
        };
        KeyspaceState::decode(&row).ok_or_else(|| TablesError::Damaged {
            what: "the row of keyspaces is invalid".to_owned(),
        })
    }

    fn drain_into(&mut self, batch: &mut impl TableBatch) {
        if std::mem::take(&mut self.dirty) {
            batch.put(keys::KEYSPACES, &self.encode());
        }
    }

    fn min_format(&self) -> StateFormat {
        if self.has_placements {
            StateFormat::Goals
        } else if self.has_extended_settings() {
            StateFormat::Imports
        } else if *self.keyspaces != Keyspaces::default() {
            StateFormat::Keyspaces
        } else {
            StateFormat::AFTER_USE.required_if(self.has_changed)
        }
    }

    fn publish(&self, shared: &SharedState<impl Tables>) {
        shared.publish_keyspaces(&self.keyspaces);
        shared.publish_placement(self.adopted.as_ref());
    }
}

impl KeyspaceState {
    fn new(keyspaces: Keyspaces, adopted: Option<Arc<AdoptedPlacement>>) -> KeyspaceState {
        KeyspaceState {
            has_placements: adopted.is_some() || keyspaces.catalogue.values().any(|row| row.placement.is_some()),
            keyspaces: Arc::new(keyspaces),
            adopted,
            has_changed: false,
            dirty: false,
        }
    }

    /// Returns whether the row needs format 2.
    fn has_extended_settings(&self) -> bool {
        self.keyspaces.reads != ReadMode::AtLeader || self.keyspaces.write_limit.is_some()
    }

    fn encode(&self) -> Vec<u8> {
        let keyspaces = &*self.keyspaces;
        let extended = (keyspaces, keyspaces.reads, keyspaces.write_limit);
        if self.has_placements {
            let rows = keyspaces.catalogue.iter();
            let placements = rows.filter_map(|(name, row)| Some((name, row.placement.as_deref()?)));
            let placements: BTreeMap<&String, &Placement> = placements.collect();
            encoding::append(
                vec![FORMAT_PLACEMENTS],
                &(extended, placements, self.adopted.as_deref()),
            )
        } else if self.has_extended_settings() {
            encoding::append(vec![FORMAT_EXTENDED], &extended)
        } else {
            encoding::append(vec![FORMAT], keyspaces)
        }
    }

    fn decode(row: &[u8]) -> Option<KeyspaceState> {
        let (&format, rest) = row.split_first()?;
        if !(FORMAT..=FORMAT_PLACEMENTS).contains(&format) {
            return None;
        }
        let (mut keyspaces, mut rest) = postcard::take_from_bytes::<Keyspaces>(rest).ok()?;
        if format >= FORMAT_EXTENDED {
            ((keyspaces.reads, keyspaces.write_limit), rest) = postcard::take_from_bytes(rest).ok()?;
        }
        if format < FORMAT_PLACEMENTS {
            return Some(KeyspaceState::new(keyspaces, None));
        }
        let (placements, adopted): (BTreeMap<String, Placement>, Option<AdoptedPlacement>) =
            postcard::from_bytes(rest).ok()?;
        for (name, placement) in placements {
            keyspaces.catalogue.get_mut(&name)?.placement = Some(Box::new(placement));
        }
        Some(KeyspaceState::new(keyspaces, adopted.map(Arc::new)))
    }
}

impl Keyspaces {
    /// Decodes a row of a snapshot into the keyspace data and the adopted placement. Returns `None` for any other row.
    #[must_use]
    pub fn from_row(table_key: &[u8], value: &[u8]) -> Option<(Arc<Keyspaces>, Option<Arc<AdoptedPlacement>>)> {
        let state = (table_key == keys::KEYSPACES).then(|| KeyspaceState::decode(value))??;
        Some((state.keyspaces, state.adopted))
    }
}

/// Returns `false` if this is the row of keyspaces and it is invalid.
#[cfg(feature = "rocks")]
pub(in crate::machine) fn is_valid_row(table_key: &[u8], value: &[u8]) -> bool {
    table_key != keys::KEYSPACES || KeyspaceState::decode(value).is_some()
}

/// Returns whether a row is the keyspace data, which has no meaning in another cluster.
pub(in crate::machine) fn is_keyspaces_row(table_key: &[u8]) -> bool {
    table_key == keys::KEYSPACES || table_key == keys::TOMBSTONES
}

impl<T: Tables> StateMachine<T> {
    /// Replaces the keyspace data, if it has changed.
    pub(in crate::machine) fn store_keyspaces(&mut self, keyspaces: Keyspaces, adopted: Option<Arc<AdoptedPlacement>>) {
        if keyspaces != *self.keyspace_state.keyspaces || adopted != self.keyspace_state.adopted {
            self.keyspace_state = KeyspaceState {
                has_changed: true,
                dirty: true,
                ..KeyspaceState::new(keyspaces, adopted)
            };
            self.digest.bytes(&self.keyspace_state.encode());
        }
    }
}
