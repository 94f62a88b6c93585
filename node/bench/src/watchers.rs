//! Watching clients, which measure the time from a put to its event.
//!
//! The value of a measured put contains its scheduled time, so that the watching client needs no list of puts.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use proto::mvccpb;
use tokio::task::JoinHandle;

use super::connection::{CallError, broken, frame};
use super::error::BenchError;
use super::load::SharedRun;
use super::plan::{BenchPlan, WorkloadKind};
use super::stats::RunStats;
use super::stream::{GrpcStream, ReadMode, ResponseStream};
use super::workload::{RequestKind, key};

/// How often to check whether all events have arrived.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Counts the expected and the received events of all threads.
pub(super) struct EventCounter {
    epoch: Instant,
    expected: AtomicU64,
    received: AtomicU64,
    /// The number of threads whose clients are still writing.
    writing: AtomicUsize,
}

impl EventCounter {
    pub(super) fn new(threads: usize) -> EventCounter {
        EventCounter {
            epoch: Instant::now(),
            expected: AtomicU64::new(0),
            received: AtomicU64::new(0),
            writing: AtomicUsize::new(threads),
        }
    }

    /// Returns the timestamp for a put's value: its scheduled time, or 0 if the put is not measured.
    pub(super) fn stamp(&self, due: Instant, measured: bool) -> u64 {
        let since = due.saturating_duration_since(self.epoch);
        if measured {
            u64::try_from(since.as_nanos()).unwrap_or(u64::MAX).max(1)
        } else {
            0
        }
    }

    /// Records the number of watchers that will receive a put.
    pub(super) fn expect_events(&self, watchers: u64) {
        self.expected.fetch_add(watchers, Ordering::Relaxed);
    }

    fn is_complete(&self) -> bool {
        self.writing.load(Ordering::Acquire) == 0
            && self.received.load(Ordering::Relaxed) >= self.expected.load(Ordering::Relaxed)
    }
}

/// The open watch streams of one thread.
pub(super) struct Watchers {
    eager: Vec<ResponseStream>,
    /// These streams are kept open but never read.
    silent: Vec<GrpcStream>,
}

impl Watchers {
    /// Opens one thread's share of the watches.
    pub(super) async fn open_all(plan: &BenchPlan, thread: usize) -> Result<Watchers, BenchError> {
        let mut watchers = Watchers {
            eager: Vec::new(),
            silent: Vec::new(),
        };
        let WorkloadKind::Watch {
            watchers: count,
            streams,
            silent,
            prefix,
        } = plan.work
        else {
            return Ok(watchers);
        };
        for index in (thread..streams).step_by(plan.threads) {
            let numbers = (index as u64..count).step_by(streams);
            let wanted = numbers.map(|number| watch_request(plan, (!prefix).then_some(number % plan.key_space)));
            let stream = open(plan, index, wanted.collect(), ReadMode::Eager).await?;
            watchers.eager.push(stream.responses);
        }
        for index in (thread..silent).step_by(plan.threads) {
            let stream = open(plan, index, vec![watch_request(plan, None)], ReadMode::Silent).await?;
            watchers.silent.push(stream);
        }
        Ok(watchers)
    }

    /// Reads events until the tasks are aborted.
    pub(super) fn listen(&mut self, shared: &Arc<SharedRun>, tally: &Rc<RefCell<RunStats>>) -> Vec<JoinHandle<()>> {
        let streams = self.eager.drain(..).map(|answers| {
            let (shared, tally) = (shared.clone(), tally.clone());
            tokio::task::spawn_local(async move {
                let error = record_events(answers, &shared.events, &tally).await;
                tally.borrow_mut().record_error(&format!("a watch: {}", error.label()));
            })
        });
        streams.collect()
    }
}

/// Waits, after this thread's clients have ended, until all events have arrived or the request timeout has passed.
pub(super) async fn wait_for_events(
    shared: &SharedRun,
    thread: usize,
    listening: Vec<JoinHandle<()>>,
    tally: &RefCell<RunStats>,
) {
    let ledger = &shared.events;
    ledger.writing.fetch_sub(1, Ordering::AcqRel);
    let end = Instant::now() + shared.plan.timeout;
    while !ledger.is_complete() && Instant::now() < end {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    listening.iter().for_each(JoinHandle::abort);
    let (owed, told) = (
        ledger.expected.load(Ordering::Relaxed),
        ledger.received.load(Ordering::Relaxed),
    );
    if thread == 0 && told < owed {
        tally
            .borrow_mut()
            .record_errors("an event did not arrive in time", owed - told);
    }
}

/// Returns the request for a watch on one key, or on all keys.
fn watch_request(plan: &BenchPlan, number: Option<u64>) -> WatchCreateRequest {
    let one = number.map(|number| key(number, plan.key_size));
    WatchCreateRequest {
        range_end: if one.is_some() { "" } else { "l" }.into(),
        key: one.unwrap_or_else(|| "k".into()),
        ..WatchCreateRequest::default()
    }
}

/// Opens a stream, and returns once the server has created all the watches.
async fn open(
    plan: &BenchPlan,
    index: usize,
    wanted: Vec<WatchCreateRequest>,
    reader: ReadMode,
) -> Result<GrpcStream, BenchError> {
    let endpoint = &plan.endpoints[index % plan.endpoints.len()];
    let failed = |cause| BenchError::Watch {
        endpoint: endpoint.clone(),
        cause,
    };
    let count = wanted.len();
    let mut requests = wanted.into_iter().map(|wanted| {
        frame(&WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(wanted)),
        })
    });
    let first = requests.next().expect("there are never more streams than watches");
    let path = "/etcdserverpb.Watch/Watch";
    let mut stream = GrpcStream::open(endpoint, path, first, reader, plan.timeout)
        .await
        .map_err(failed)?;
    for request in requests {
        let sent = stream.requests.send_data(request, false);
        sent.map_err(|error| failed(broken(&error)))?;
    }
    for _ in 0..count {
        let answer = tokio::time::timeout(plan.timeout, stream.responses.next()).await;
        let answer = answer.unwrap_or(Err(CallError::TimedOut)).map_err(failed)?;
        match WatchResponse::decode(answer) {
            Ok(response) if response.created && !response.canceled => {}
            Ok(response) => {
                return Err(BenchError::WatchRejected {
                    endpoint: endpoint.clone(),
                    reason: response.cancel_reason,
                });
            }
            Err(error) => {
                return Err(failed(CallError::Broken(format!(
                    "cannot decode the response: {error}"
                ))));
            }
        }
    }
    Ok(stream)
}

/// Records the arrival of each event, until the stream ends.
async fn record_events(mut answers: ResponseStream, ledger: &EventCounter, tally: &RefCell<RunStats>) -> CallError {
    loop {
        let message = match answers.next().await {
            Ok(message) => message,
            Err(error) => return error,
        };
        let now = Instant::now();
        let response = match WatchResponse::decode(message) {
            Ok(response) => response,
            Err(error) => return CallError::Broken(error.to_string()),
        };
        let mut tally = tally.borrow_mut();
        let mut received = 0;
        for event in response.events {
            let kv = mvccpb::Event::decode(event).ok().and_then(|event| event.kv);
            let value = kv.map(|kv| kv.value).unwrap_or_default();
            let stamp = value.first_chunk().map_or(0, |stamp| u64::from_be_bytes(*stamp));
            if stamp > 0 {
                let due = ledger.epoch + Duration::from_nanos(stamp);
                tally.record(RequestKind::Event, now.saturating_duration_since(due));
                received += 1;
            }
        }
        ledger.received.fetch_add(received, Ordering::Relaxed);
    }
}
