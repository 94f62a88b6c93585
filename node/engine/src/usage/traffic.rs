//! Counts the requests and watches of one keyspace by client and by prefix, while a sample is running.
//!
//! Without a sample, an ending request only checks [`TrafficSampler::is_active`]. Watches outlast samples, so their
//! streams always keep a [`WatchList`].

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use admin_api::key_name::{MAX_NAME_BYTES, escape};
use admin_api::usage::{ClientRow, Row, Traffic, TrafficReport};
use parking_lot::Mutex;
use thiserror::Error;

use super::counters::TrafficCounters;
use super::grouping::Grouping;
use crate::client_connection::{ClientConnection, ClientName};

/// The maximum number of concurrent samples of a keyspace.
const MAX_SAMPLES: usize = 4;

/// A client. Its port is left out, because one program may open many connections.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClientId {
    name: Option<ClientName>,
    address: Option<IpAddr>,
}

impl ClientId {
    /// Returns the client of the current task's connection. `user` is the user of the request's token.
    #[must_use]
    pub fn current(user: Option<String>) -> ClientId {
        let connection = ClientConnection::current();
        ClientId {
            name: ClientName::of(user, connection.as_ref()),
            address: connection.map(|connection| connection.address.ip().to_canonical()),
        }
    }
}

/// A copy of as much of a key as determines its prefix. A slice of the key would keep its whole request in memory.
#[derive(Clone, Debug)]
pub struct SampledKey(Box<[u8]>);

impl SampledKey {
    /// Copies the start of `key`.
    #[must_use]
    pub fn new(key: &[u8]) -> SampledKey {
        SampledKey(key[..key.len().min(MAX_NAME_BYTES)].into())
    }
}

/// Receives the traffic of one keyspace on this node.
#[derive(Default)]
pub struct TrafficSampler {
    is_active: AtomicBool,
    samples: Mutex<Registry<SampleCounters>>,
    /// An entry for each open watch stream. The limits on connections and streams bound their number.
    watch_streams: Mutex<Registry<Arc<WatchStream>>>,
}

/// The keyspace has too many samples running on this node.
#[derive(Debug, Error)]
#[error("{MAX_SAMPLES} other samples of this keyspace are running on this node: stop one, or try again later")]
pub struct TooManySamplesError;

impl TrafficSampler {
    /// Returns whether any sample is running.
    #[inline]
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Adds traffic to all running samples.
    pub fn record(&self, client: &ClientId, key: Option<&SampledKey>, traffic: Traffic) {
        for sample in self.samples.lock().entries.values_mut() {
            sample.add(client, key, traffic);
        }
    }

    /// Starts a sample.
    ///
    /// # Errors
    /// Fails if too many are running.
    pub fn start(self: &Arc<Self>, grouping: Grouping) -> Result<Sample, TooManySamplesError> {
        let mut samples = self.samples.lock();
        if samples.entries.len() == MAX_SAMPLES {
            return Err(TooManySamplesError);
        }
        let id = samples.insert(SampleCounters {
            grouping,
            total: Traffic::default(),
            clients: TrafficCounters::new(),
            prefixes: TrafficCounters::new(),
        });
        self.is_active.store(true, Ordering::Relaxed);
        let sampler = self.clone();
        Ok(Sample { sampler, id })
    }

    /// Registers a watch stream.
    #[must_use]
    pub fn open_watch_stream(self: &Arc<Self>, client: ClientId) -> WatchList {
        let keys = Mutex::default();
        let stream = Arc::new(WatchStream { client, keys });
        WatchList {
            id: self.watch_streams.lock().insert(stream.clone()),
            sampler: self.clone(),
            stream,
        }
    }

    fn stop(&self, id: u64) -> Option<SampleCounters> {
        let mut samples = self.samples.lock();
        let counters = samples.entries.remove(&id);
        self.is_active.store(!samples.entries.is_empty(), Ordering::Relaxed);
        counters
    }
}

/// A running sample. Dropping it cancels the sample.
pub struct Sample {
    sampler: Arc<TrafficSampler>,
    id: u64,
}

impl Sample {
    /// Ends the sample, and adds the open watches. That takes a while if there are many.
    #[must_use]
    pub fn finish(self) -> TrafficReport {
        let mut counters = self.sampler.stop(self.id).expect("only its owner stops a sample");
        let watch = Traffic {
            watches: 1,
            ..Traffic::default()
        };
        let streams = Vec::from_iter(self.sampler.watch_streams.lock().entries.values().cloned());
        for stream in streams {
            for key in stream.keys.lock().values() {
                counters.add(&stream.client, Some(key), watch);
            }
        }
        counters.into_report()
    }
}

impl Drop for Sample {
    fn drop(&mut self) {
        self.sampler.stop(self.id);
    }
}

/// The open watches of one stream, whose number the watch hub limits. Dropping the list unregisters the stream.
pub struct WatchList {
    sampler: Arc<TrafficSampler>,
    id: u64,
    stream: Arc<WatchStream>,
}

impl WatchList {
    /// Records a new watch, which counts as a request.
    pub fn insert(&self, watch: i64, key: SampledKey) {
        self.record_request(&key, false);
        self.stream.keys.lock().insert(watch, key);
    }

    /// Records that a watch has ended.
    pub fn remove(&self, watch: i64) {
        self.stream.keys.lock().remove(&watch);
    }

    /// Records a request for a watch that was not created.
    pub fn record_rejection(&self, key: &SampledKey) {
        self.record_request(key, true);
    }

    /// Records events for a watch. `bytes` is called only during a sample.
    pub fn record_events(&self, watch: i64, bytes: impl FnOnce() -> usize) {
        if self.sampler.is_active() {
            let traffic = Traffic {
                sent_bytes: bytes() as u64,
                ..Traffic::default()
            };
            let keys = self.stream.keys.lock();
            self.sampler.record(&self.stream.client, keys.get(&watch), traffic);
        }
    }

    fn record_request(&self, key: &SampledKey, has_failed: bool) {
        if self.sampler.is_active() {
            let traffic = Traffic {
                requests: 1,
                errors: has_failed.into(),
                ..Traffic::default()
            };
            self.sampler.record(&self.stream.client, Some(key), traffic);
        }
    }
}

impl Drop for WatchList {
    fn drop(&mut self) {
        self.sampler.watch_streams.lock().entries.remove(&self.id);
    }
}

struct WatchStream {
    client: ClientId,
    /// The first key of each watch, by its id.
    keys: Mutex<BTreeMap<i64, SampledKey>>,
}

struct SampleCounters {
    grouping: Grouping,
    total: Traffic,
    clients: TrafficCounters<ClientId>,
    prefixes: TrafficCounters<Vec<u8>>,
}

impl SampleCounters {
    fn add(&mut self, client: &ClientId, key: Option<&SampledKey>, traffic: Traffic) {
        match key.and_then(|key| self.grouping.group(&key.0)) {
            Some(prefix) => self.prefixes.add(prefix, traffic),
            None if self.grouping.prefix().is_empty() => {}
            None => return,
        }
        self.clients.add(client, traffic);
        self.total += traffic;
    }

    fn into_report(self) -> TrafficReport {
        let client_row = |(client, counts): (ClientId, Traffic)| ClientRow {
            name: client.name.as_ref().map(ClientName::escaped),
            address: client.address.map(|address| address.to_string()),
            counts,
        };
        let prefix_row = |(prefix, counts): (Vec<u8>, Traffic)| Row {
            name: escape(&prefix),
            counts,
        };
        TrafficReport {
            total: self.total,
            truncated: self.clients.has_evicted || self.prefixes.has_evicted,
            clients: self.clients.into_rows().into_iter().map(client_row).collect(),
            prefixes: self.prefixes.into_rows().into_iter().map(prefix_row).collect(),
        }
    }
}

/// Entries with ids that are never reused.
struct Registry<T> {
    last_id: u64,
    entries: BTreeMap<u64, T>,
}

impl<T> Default for Registry<T> {
    fn default() -> Registry<T> {
        Registry {
            last_id: 0,
            entries: BTreeMap::new(),
        }
    }
}

impl<T> Registry<T> {
    fn insert(&mut self, entry: T) -> u64 {
        self.last_id += 1;
        self.entries.insert(self.last_id, entry);
        self.last_id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sampler_is_active_only_while_a_sample_runs() {
        let sampler = Arc::<TrafficSampler>::default();
        let start = || sampler.start(Grouping::new("", 1).unwrap());
        assert!(!sampler.is_active());
        let mut samples = Vec::from_iter((0..MAX_SAMPLES).map(|_| start().unwrap()));
        assert!(start().is_err());
        samples.truncate(1);
        assert!(sampler.is_active());
        assert_eq!(samples.remove(0).finish().total, Traffic::default());
        assert!(!sampler.is_active());
    }

    #[test]
    fn watches_count_until_they_end_or_their_stream_closes() {
        let sampler = Arc::<TrafficSampler>::default();
        let count = |prefix| {
            let sample = sampler.start(Grouping::new(prefix, 1).unwrap()).unwrap();
            sample.finish().total.watches
        };
        let list = sampler.open_watch_stream(ClientId::current(None));
        for (watch, key) in [(0, b"a/1"), (1, b"a/2"), (2, b"b/1")] {
            list.insert(watch, SampledKey::new(key));
        }
        list.remove(0);
        assert_eq!((count(""), count("a/")), (2, 1));
        drop(list);
        assert_eq!(count(""), 0);
    }
}
