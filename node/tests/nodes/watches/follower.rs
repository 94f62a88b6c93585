//! A client that watches, and continues at another node whenever its stream ends.

use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;
use proto::mvccpb::Event;
use tokio::task::JoinHandle;

use super::script::Watcher;
use crate::support::Cluster;

/// Key, value and revision of each event.
type Told = Vec<(Vec<u8>, Vec<u8>, i64)>;

/// It runs until it is finished or dropped.
pub(super) struct Follower {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    told: Mutex<Told>,
    /// The first revision that it has not received.
    next: AtomicI64,
    at: AtomicUsize,
}

impl Follower {
    pub(super) fn start(cluster: &Cluster, prefix: &str) -> Follower {
        let endpoints: Vec<String> = cluster.members.iter().map(crate::support::Member::endpoint).collect();
        let shared = Arc::<Shared>::default();
        shared.next.store(1, Ordering::SeqCst);
        let task = tokio::spawn(follow(endpoints, prefix.to_owned(), shared.clone()));
        Follower { shared, task }
    }

    /// Waits until this number of further events has arrived.
    pub(super) async fn wait_for(&self, count: usize) {
        let len = || self.shared.told.lock().expect("no panic under this lock").len();
        let begin = len();
        while len() < begin + count {
            assert!(!self.task.is_finished(), "the client has given up");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// The node that it watches.
    pub(super) fn at(&self) -> usize {
        self.shared.at.load(Ordering::SeqCst)
    }

    pub(super) fn next(&self) -> i64 {
        self.shared.next.load(Ordering::SeqCst)
    }

    /// Waits until it has received `revision`, and returns all its events.
    pub(super) async fn finish(self, revision: i64) -> Told {
        while self.next() <= revision {
            assert!(!self.task.is_finished(), "the client has given up");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        self.task.abort();
        std::mem::take(&mut *self.shared.told.lock().expect("no panic under this lock"))
    }
}

async fn follow(endpoints: Vec<String>, prefix: String, shared: Arc<Shared>) {
    let end = [&prefix[..prefix.len() - 1], "0"].concat();
    loop {
        let at = shared.at.load(Ordering::SeqCst);
        if let Some(mut watcher) = Watcher::try_open(&endpoints[at], true).await {
            watcher.begin(&prefix, &end, shared.next.load(Ordering::SeqCst)).await;
            while let Ok(response) = watcher.next().await {
                assert!(!response.canceled, "what it needs next is gone: {response:?}");
                for event in response.events {
                    let event = Event::decode(event).expect("it is one");
                    let kv = event.kv.expect("an event is about a key");
                    shared.next.store(kv.mod_revision + 1, Ordering::SeqCst);
                    let mut told = shared.told.lock().expect("no panic under this lock");
                    told.push((kv.key.into(), kv.value.into(), kv.mod_revision));
                }
            }
        }
        shared.at.store((at + 1) % endpoints.len(), Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
