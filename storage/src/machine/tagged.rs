//! The encoding of commands and rows that consist of a fixed prefix and one value.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding;
use crate::tables::{Tables, TablesError};

/// The format version, which is the first byte of a row.
const ROW_PREFIX: [u8; 1] = [1];

pub(super) fn encode(prefix: &[u8], value: &impl Serialize) -> Vec<u8> {
    encoding::append(prefix.to_vec(), value)
}

pub(super) fn decode<V: DeserializeOwned>(prefix: &[u8], bytes: &[u8]) -> Option<V> {
    postcard::from_bytes_exact(bytes.strip_prefix(prefix)?).ok()
}

pub(super) fn encode_row(value: &impl Serialize) -> Vec<u8> {
    encode(&ROW_PREFIX, value)
}

pub(super) fn decode_row<V: DeserializeOwned>(table_key: &[u8], row: &[u8]) -> Result<V, TablesError> {
    decode(&ROW_PREFIX, row).ok_or_else(|| TablesError::Damaged {
        what: format!("the row \"{}\" is invalid", table_key.escape_ascii()),
    })
}

/// Reads a row. A missing row has the default value.
pub(super) fn load_row<V: DeserializeOwned + Default>(
    tables: &impl Tables,
    table_key: &[u8],
) -> Result<V, TablesError> {
    let row = tables.get(table_key)?;
    row.map_or_else(|| Ok(V::default()), |row| decode_row(table_key, &row))
}
