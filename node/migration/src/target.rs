//! How a migration creates and deletes its keyspace.

use std::fmt::Display;

use client::admin::import::CopyError;

/// The keyspace that replaces the old etcd. The caller chooses its placement and its quorum system.
pub trait TargetKeyspace {
    /// The caller's error type. Its alternate format (`{:#}`) is shown in a dry run.
    type Error: From<CopyError> + Display;

    /// Checks that the requested placement suits the keyspace, which may exist already.
    fn check_placement(&self) -> Result<(), Self::Error>;

    /// Checks that the keyspace may open with the old etcd's users, who must log in only if `requires_login`.
    fn check_login(&self, requires_login: bool) -> Result<(), Self::Error>;

    /// Checks that the keyspace could be created.
    fn check_creation(&self) -> Result<(), Self::Error>;

    /// Creates the keyspace, closed to clients, unless it exists. Waits until it has a leader.
    fn create(&self) -> Result<(), Self::Error>;

    /// Deletes the keyspace, and frees its name.
    fn delete_and_purge(&self) -> Result<(), Self::Error>;
}
