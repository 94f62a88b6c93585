//! The ID by which backup files of different stores are told apart.

use std::fmt;

/// The gRPC and HTTP header in which a node names the [`StoreId`] of the snapshot that it sends.
pub const STORE_HEADER: &str = "synod-store-id";

/// Identifies one history of one keyspace. Unlike the cluster ID, it differs between clusters of the same name, and
/// between the two sides of a recovery that may have lost writes.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StoreId(pub u64);

impl StoreId {
    /// Parses exactly what `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<StoreId> {
        let id = StoreId(u64::from_str_radix(text, 16).ok()?);
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
