//! Clients that record their operations, to check linearizability and to measure write latency.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use test_common::linearizable::register::{Op, Register, RegisterState, Reply, VersionedValue};
use test_common::linearizable::{History, Linearizability, check};
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use crate::support::{Cluster, Member, grpc, progress, put};

/// The number of operations per key before the clients move to a new key, which keeps the checker's search short.
const OPERATIONS_PER_KEY: u64 = 300;
/// The number of keys that are in use at a time.
const ACTIVE_KEYS: u64 = 3;
const MAX_CHECKER_STEPS: u64 = 5_000_000;
/// The timeout of a client's request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);

/// A group of running clients that record a history.
pub(crate) struct RecordingClients {
    shared: Arc<RecorderState>,
    tasks: Vec<JoinHandle<()>>,
}

/// The statistics of the writes in a time span.
pub(crate) struct WriteStats {
    pub p50: Duration,
    pub p99: Duration,
    /// The number of acknowledged writes.
    pub(crate) count: usize,
    /// The number of failed writes, after each of which the client switched to the next node.
    pub(crate) failed: usize,
}

struct RecorderState {
    start: Instant,
    stop: AtomicBool,
    written: AtomicU64,
    next: AtomicU64,
    history: Mutex<History<Register>>,
    /// The start time of each write, and its latency if it was acknowledged.
    writes: Mutex<Vec<(Instant, Option<Duration>)>>,
}

impl RecordingClients {
    /// Starts `count` clients, which all write and read the same few keys through any node that responds.
    pub(crate) fn start(cluster: &Cluster, count: u64) -> RecordingClients {
        let shared = Arc::new(RecorderState {
            start: Instant::now(),
            stop: AtomicBool::new(false),
            written: AtomicU64::new(0),
            next: AtomicU64::new(1),
            history: Mutex::default(),
            writes: Mutex::default(),
        });
        let endpoints: Vec<String> = cluster.members.iter().map(Member::endpoint).collect();
        let tasks = (0..count).map(|client| tokio::spawn(run_client(shared.clone(), client, endpoints.clone())));
        RecordingClients {
            tasks: tasks.collect(),
            shared,
        }
    }

    /// Waits until `more` further writes are acknowledged.
    pub(crate) async fn wait_for(&self, cluster: &Cluster, more: u64) {
        progress::wait_for(&self.shared.written, more, cluster).await;
    }

    /// Returns the statistics of the writes that started between `from` and `to`.
    pub(crate) fn writes_between(&self, from: Instant, to: Instant) -> WriteStats {
        let writes = self.shared.writes.lock().expect("no client panics");
        let within = writes.iter().filter(|(asked, _)| (from..to).contains(asked));
        let (answered, not): (Vec<_>, Vec<_>) = within.partition(|(_, took)| took.is_some());
        let mut took: Vec<Duration> = answered.into_iter().filter_map(|(_, took)| took).collect();
        took.sort_unstable();
        let at = |per_cent: usize| took.get(took.len() * per_cent / 100).copied().unwrap_or_default();
        WriteStats {
            p50: at(50),
            p99: at(99),
            count: took.len(),
            failed: not.len(),
        }
    }

    /// Stops the clients, asserts that their history is linearizable, and returns the checker's report.
    pub(crate) async fn stop_and_check(self) -> String {
        self.shared.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.expect("a client does not panic");
        }
        let history = std::mem::take(&mut *self.shared.history.lock().expect("no client panics"));
        let report = check(&history, MAX_CHECKER_STEPS);
        assert_eq!(report.verdict, Linearizability::Linearizable, "{report}");
        report.to_string()
    }
}

async fn run_client(shared: Arc<RecorderState>, client: u64, endpoints: Vec<String>) {
    let mut clients: Vec<_> = endpoints.iter().map(|one| KvClient::new(grpc::channel(one))).collect();
    let mut at = client as usize % clients.len();
    while !shared.stop.load(Ordering::Relaxed) {
        let number = shared.next.fetch_add(1, Ordering::Relaxed);
        let key = format!(
            "h/{}/{}",
            number / (OPERATIONS_PER_KEY * ACTIVE_KEYS),
            number % ACTIVE_KEYS
        );
        let answered = if number.is_multiple_of(2) {
            shared.write(&mut clients[at], client, key, number).await
        } else {
            shared.read(&mut clients[at], client, key).await
        };
        if !answered {
            at = (at + 1) % clients.len();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

impl RecorderState {
    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).expect("a test is short")
    }

    /// Writes a value and returns whether the write was acknowledged. Otherwise its outcome is recorded as unknown.
    async fn write(&self, node: &mut KvClient<Channel>, client: u64, key: String, value: u64) -> bool {
        let called = self.now();
        let call =
            self.history
                .lock()
                .expect("no client panics")
                .call(client, key.clone().into(), Op::Put(value), called);
        let asked = Instant::now();
        let request = put(&key, &value.to_string());
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, node.put(request)).await;
        let answered = matches!(answer, Ok(Ok(_)));
        let took = answered.then(|| asked.elapsed());
        self.writes.lock().expect("no client panics").push((asked, took));
        if answered {
            let mut history = self.history.lock().expect("no client panics");
            history.answer(call, Reply::Done, self.now());
            self.written.fetch_add(1, Ordering::Relaxed);
        }
        answered
    }

    async fn read(&self, node: &mut KvClient<Channel>, client: u64, key: String) -> bool {
        let called = self.now();
        let call = self
            .history
            .lock()
            .expect("no client panics")
            .call(client, key.clone().into(), Op::Get, called);
        let request = RangeRequest {
            key: key.into(),
            ..RangeRequest::default()
        };
        let Ok(Ok(answer)) = tokio::time::timeout(REQUEST_TIMEOUT, node.range(request)).await else {
            return false;
        };
        let held = answer.into_inner().kvs.first().map(|kv| VersionedValue {
            value: String::from_utf8_lossy(&kv.value).parse().unwrap_or(0),
            version: kv.version.unsigned_abs(),
        });
        let mut history = self.history.lock().expect("no client panics");
        history.answer(call, Reply::Got(RegisterState(held)), self.now());
        true
    }
}
