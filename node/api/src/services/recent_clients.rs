//! Tracks the clients that call a keyspace during a live migration from etcd. These clients evidently know the
//! keyspace's address, so they will keep working after the cutover.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long a client counts as recent after its last call.
const RECENT_WINDOW: Duration = Duration::from_secs(60);

/// The maximum number of tracked addresses.
const MAX_CLIENTS: usize = 1000;

/// The time of each client's last call. Clones share the same map.
#[derive(Clone, Default)]
pub struct RecentClients(Arc<Mutex<BTreeMap<IpAddr, Instant>>>);

impl RecentClients {
    pub(crate) fn record(&self, client: IpAddr) {
        let mut calls = self.0.lock();
        if calls.len() < MAX_CLIENTS || calls.contains_key(&client) {
            calls.insert(client, Instant::now());
        }
    }

    /// Returns the addresses of the clients that called within the last minute.
    #[must_use]
    pub fn addresses(&self) -> Vec<IpAddr> {
        let mut calls = self.0.lock();
        calls.retain(|_, last| last.elapsed() < RECENT_WINDOW);
        calls.keys().copied().collect()
    }
}
