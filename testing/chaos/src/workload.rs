//! The clients that read and write, watch, and hold leases, from their start to their final checks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use test_common::random::{Random, RandomStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::key_history::{KeyHistory, Violation};
use crate::sabotage::DeliberateBug;
use crate::watch_history::{LEASED_PREFIX, WatchHistory};
use crate::wire::{StoredEntry, Target};
use crate::{client, lease_client, watcher};

/// The timeout for each step of the recovery. It tests whether the cluster recovers, not how fast.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) const RECOVERY: &str = "a healed cluster works again";

/// Running clients of one keyspace, which was empty at their start.
pub(crate) struct Workload<T> {
    pub(crate) history: Arc<KeyHistory>,
    pub(crate) watches: Arc<WatchHistory>,
    pub(crate) target: Arc<T>,
    clients: JoinSet<()>,
    lease_clients: JoinSet<()>,
    watchers: JoinSet<()>,
    release_leases: watch::Sender<bool>,
    random: Random,
}

impl<T: Target> Workload<T> {
    pub(crate) fn start(
        history: &Arc<KeyHistory>,
        watches: &Arc<WatchHistory>,
        target: &Arc<T>,
        seed: u64,
        sabotage: Option<(DeliberateBug, &Arc<Cluster>)>,
    ) -> Workload<T> {
        let (release_leases, released) = watch::channel(false);
        let bug = sabotage.map(|(bug, _)| bug);
        let [mut random, mut leases, mut watching] =
            [RandomStream::Workload, RandomStream::Leases, RandomStream::Watches].map(|it| Random::new(seed, it));
        Workload {
            clients: client::start(history, target, &mut random, sabotage),
            lease_clients: lease_client::start(watches, target, &mut leases, bug, &released),
            watchers: watcher::start(watches, target, &mut watching, bug),
            history: history.clone(),
            watches: watches.clone(),
            target: target.clone(),
            release_leases,
            random,
        }
    }

    /// Reads each key for the last time, and waits until all leases have ended. Does nothing after a violation.
    pub(crate) async fn finish_operations(&mut self) {
        if !self.history.has_violation() {
            self.history.finish();
            await_clients(&self.history, &mut self.clients, "keys were not read").await;
            self.release_leases.send_replace(true);
            let missing = "clients did not release their leases";
            await_clients(&self.history, &mut self.lease_clients, missing).await;
        }
        let begun = Instant::now();
        while !self.history.has_violation() {
            if let Some(connection) = self.target.connect(None, &mut self.random).await
                && connection.leases().await.is_ok_and(|leases| leases.is_empty())
            {
                return;
            }
            if begun.elapsed() > RECOVERY_TIMEOUT {
                let text = format!("leases without keep-alives did not end within {RECOVERY_TIMEOUT:?}");
                self.history.report_violation(Violation::new(RECOVERY, text));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Compares the store's final revision and content with what the clients have written, and the watchers received.
    pub(crate) async fn check(&mut self, revision: i64, content: &[(String, StoredEntry)]) {
        let leased = content
            .iter()
            .filter_map(|(key, _)| key.strip_prefix(LEASED_PREFIX)?.parse().ok());
        leased.for_each(|lease| self.watches.on_key_read(lease, true));
        self.history.compare(content);
        self.watches.set_final_revision(revision);
        await_clients(&self.history, &mut self.watchers, "not all events were delivered").await;
        self.watches.check(content);
    }

    pub(crate) async fn stop(&mut self) {
        for group in [&mut self.clients, &mut self.lease_clients, &mut self.watchers] {
            group.shutdown().await;
        }
    }
}

/// Waits for a group of clients to finish. On timeout, reports a violation that begins with `missing`.
async fn await_clients(history: &KeyHistory, clients: &mut JoinSet<()>, missing: &str) {
    let all = async { while clients.join_next().await.is_some() {} };
    if tokio::time::timeout(RECOVERY_TIMEOUT, all).await.is_err() {
        let text = format!("{missing} within {RECOVERY_TIMEOUT:?} after everything was healed");
        history.report_violation(Violation::new(RECOVERY, text));
    }
}
