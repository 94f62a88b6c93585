//! The keyspaces that a starting node must open before it is ready.
//!
//! A rolling restart stops the next node as soon as this node is ready, so by then this node must vote in its
//! keyspaces. Once a keyspace is up to date or has failed, readiness never waits for it again. Otherwise a later
//! problem in one keyspace would make load balancers remove the node for the clients of all keyspaces.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{CheckResult, ProbeError};

/// The names of the keyspaces that readiness waits for. Clones share the same set.
#[derive(Clone, Default)]
pub struct StartingKeyspaces(Arc<Mutex<BTreeSet<String>>>);

impl StartingKeyspaces {
    /// Makes readiness wait for this keyspace.
    pub fn add(&self, name: &str) {
        self.0.lock().insert(name.to_owned());
    }

    /// Whether readiness waits for this keyspace.
    pub fn has(&self, name: &str) -> bool {
        self.0.lock().contains(name)
    }

    /// Keeps waiting only for the keyspaces that are still starting.
    pub fn retain(&self, is_starting: impl Fn(&str) -> bool) {
        self.0.lock().retain(|name| is_starting(name));
    }

    /// Runs the `keyspaces` check of `/readyz`.
    pub fn check(&self) -> CheckResult {
        let names = self.0.lock();
        let result = match names.first() {
            None => Ok(()),
            Some(first) => Err(ProbeError::KeyspacesOpening {
                first: first.clone(),
                more: names.len() - 1,
            }),
        };
        ("keyspaces", result)
    }
}
