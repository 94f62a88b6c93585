//! A watch client that resumes on another node whenever its stream is closed.

use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;
use proto::mvccpb::Event;
use tokio::task::JoinHandle;

use super::script::Watcher;
use crate::support::Cluster;

/// The key, value and revision of each event.
type ReceivedEvents = Vec<(Vec<u8>, Vec<u8>, i64)>;

/// A watch client that runs in a background task until [`finish`](Self::finish) is called.
pub(super) struct ResumingWatcher {
    shared: Arc<WatcherState>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct WatcherState {
    events: Mutex<ReceivedEvents>,
    /// The first revision that the client has not received yet.
    next: AtomicI64,
    at: AtomicUsize,
}

impl ResumingWatcher {
    pub(super) fn start(cluster: &Cluster, prefix: &str) -> ResumingWatcher {
        let endpoints: Vec<String> = cluster.members.iter().map(crate::support::Member::endpoint).collect();
        let shared = Arc::<WatcherState>::default();
        shared.next.store(1, Ordering::SeqCst);
        let task = tokio::spawn(follow(endpoints, prefix.to_owned(), shared.clone()));
        ResumingWatcher { shared, task }
    }

    /// Waits until `count` more events have arrived.
    pub(super) async fn wait_for(&self, count: usize) {
        let len = || self.shared.events.lock().expect("no panic under this lock").len();
        let begin = len();
        while len() < begin + count {
            assert!(!self.task.is_finished(), "the client has given up");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns the index of the node that the client is watching.
    pub(super) fn node_index(&self) -> usize {
        self.shared.at.load(Ordering::SeqCst)
    }

    pub(super) fn next_revision(&self) -> i64 {
        self.shared.next.load(Ordering::SeqCst)
    }

    /// Waits until the client has received `revision`, and returns all of its events.
    pub(super) async fn finish(self, revision: i64) -> ReceivedEvents {
        while self.next_revision() <= revision {
            assert!(!self.task.is_finished(), "the client has given up");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        self.task.abort();
        std::mem::take(&mut *self.shared.events.lock().expect("no panic under this lock"))
    }
}

async fn follow(endpoints: Vec<String>, prefix: String, shared: Arc<WatcherState>) {
    let end = [&prefix[..prefix.len() - 1], "0"].concat();
    loop {
        let at = shared.at.load(Ordering::SeqCst);
        if let Some(mut watcher) = Watcher::try_open(&endpoints[at], true).await {
            watcher
                .watch_from(&prefix, &end, shared.next.load(Ordering::SeqCst))
                .await;
            while let Ok(response) = watcher.next().await {
                assert!(!response.canceled, "the next revision was compacted: {response:?}");
                for event in response.events {
                    let event = Event::decode(event).expect("a valid event");
                    let kv = event.kv.expect("an event is about a key");
                    shared.next.store(kv.mod_revision + 1, Ordering::SeqCst);
                    let mut events = shared.events.lock().expect("no panic under this lock");
                    events.push((kv.key.into(), kv.value.into(), kv.mod_revision));
                }
            }
        }
        shared.at.store((at + 1) % endpoints.len(), Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
