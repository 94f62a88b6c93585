//! Tracks the clients that call a keyspace during a live migration from etcd. These clients know the keyspace's
//! address, so they will follow the switchover.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a client counts as recent after its last call.
const LATELY: Duration = Duration::from_secs(60);

/// The maximum number of tracked addresses.
const MOST: usize = 1000;

/// The time of each client's last call. Clones share the same map.
#[derive(Clone, Default)]
pub struct Callers(Arc<Mutex<BTreeMap<IpAddr, Instant>>>);

impl Callers {
    pub(crate) fn note(&self, client: IpAddr) {
        let mut calls = self.calls();
        if calls.len() < MOST || calls.contains_key(&client) {
            calls.insert(client, Instant::now());
        }
    }

    /// Returns the addresses of the clients that called within the last minute.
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
