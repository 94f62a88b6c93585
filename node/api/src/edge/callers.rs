//! The clients that call a keyspace while it follows a live etcd: they have its address, so the switch reaches them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// For how long a call counts.
const LATELY: Duration = Duration::from_secs(60);

/// Maximum number of addresses.
const MOST: usize = 1000;

/// The time of each client's last call. Clones share them.
#[derive(Clone, Default)]
pub struct Callers(Arc<Mutex<BTreeMap<IpAddr, Instant>>>);

impl Callers {
    pub(crate) fn note(&self, client: IpAddr) {
        let mut calls = self.calls();
        if calls.len() < MOST || calls.contains_key(&client) {
            calls.insert(client, Instant::now());
        }
    }

    /// The clients of the last minute.
    #[must_use]
    pub fn lately(&self) -> Vec<IpAddr> {
        let mut calls = self.calls();
        calls.retain(|_, last| last.elapsed() < LATELY);
        calls.keys().copied().collect()
    }

    fn calls(&self) -> MutexGuard<'_, BTreeMap<IpAddr, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
