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

use super::connection::{CallError, broken};
use super::error::BenchError;
use super::load::Load;
use super::plan::{Plan, Work};
use super::stream::{Answers, Reader, Stream};
use super::tally::Tally;
use super::workload::{Kind, frame, key};

/// How often to check whether all events have arrived.
const LOOK: Duration = Duration::from_millis(5);

/// Counts the expected and the received events of all threads.
pub(super) struct Ledger {
    epoch: Instant,
    owed: AtomicU64,
    told: AtomicU64,
    /// The number of threads whose clients are still writing.
    writing: AtomicUsize,
}

impl Ledger {
    pub(super) fn new(threads: usize) -> Ledger {
        Ledger {
            epoch: Instant::now(),
            owed: AtomicU64::new(0),
            told: AtomicU64::new(0),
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
    pub(super) fn owe(&self, watchers: u64) {
        self.owed.fetch_add(watchers, Ordering::Relaxed);
    }

    fn is_settled(&self) -> bool {
        self.writing.load(Ordering::Acquire) == 0
            && self.told.load(Ordering::Relaxed) >= self.owed.load(Ordering::Relaxed)
    }
}

/// The open watch streams of one thread.
pub(super) struct Watchers {
    eager: Vec<Answers>,
    /// These streams are kept open but never read.
    silent: Vec<Stream>,
}

impl Watchers {
    /// Opens one thread's share of the watches.
    pub(super) async fn gather(plan: &Plan, thread: usize) -> Result<Watchers, BenchError> {
        let mut watchers = Watchers {
            eager: Vec::new(),
            silent: Vec::new(),
        };
        let Work::Watch {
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
            let stream = open(plan, index, wanted.collect(), Reader::Eager).await?;
            watchers.eager.push(stream.answers);
        }
        for index in (thread..silent).step_by(plan.threads) {
            let stream = open(plan, index, vec![watch_request(plan, None)], Reader::Silent).await?;
            watchers.silent.push(stream);
        }
        Ok(watchers)
    }

    /// Reads events until the tasks are aborted.
    pub(super) fn listen(&mut self, shared: &Arc<Load>, tally: &Rc<RefCell<Tally>>) -> Vec<JoinHandle<()>> {
        let streams = self.eager.drain(..).map(|answers| {
            let (shared, tally) = (shared.clone(), tally.clone());
            tokio::task::spawn_local(async move {
                let error = hear(answers, &shared.ledger, &tally).await;
                tally.borrow_mut().fail(&format!("a watch: {}", error.label()));
            })
        });
        streams.collect()
    }
}

/// Waits, after this thread's clients have ended, until all events have arrived or the request timeout has passed.
pub(super) async fn settle(shared: &Load, thread: usize, listening: Vec<JoinHandle<()>>, tally: &RefCell<Tally>) {
    let ledger = &shared.ledger;
    ledger.writing.fetch_sub(1, Ordering::AcqRel);
    let end = Instant::now() + shared.plan.timeout;
    while !ledger.is_settled() && Instant::now() < end {
        tokio::time::sleep(LOOK).await;
    }
    listening.iter().for_each(JoinHandle::abort);
    let (owed, told) = (ledger.owed.load(Ordering::Relaxed), ledger.told.load(Ordering::Relaxed));
    if thread == 0 && told < owed {
        tally
            .borrow_mut()
            .fail_often("an event did not arrive in time", owed - told);
    }
}

/// Returns the request for a watch on one key, or on all keys.
fn watch_request(plan: &Plan, number: Option<u64>) -> WatchCreateRequest {
    let one = number.map(|number| key(number, plan.key_size));
    WatchCreateRequest {
        range_end: if one.is_some() { "" } else { "l" }.into(),
        key: one.unwrap_or_else(|| "k".into()),
        ..WatchCreateRequest::default()
    }
}

/// Opens a stream, and returns once the server has created all the watches.
async fn open(
    plan: &Plan,
    index: usize,
    wanted: Vec<WatchCreateRequest>,
    reader: Reader,
) -> Result<Stream, BenchError> {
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
    let mut stream = Stream::open(endpoint, path, first, reader, plan.timeout)
        .await
        .map_err(failed)?;
    for request in requests {
        let sent = stream.questions.send_data(request, false);
        sent.map_err(|error| failed(broken(&error)))?;
    }
    for _ in 0..count {
        let answer = tokio::time::timeout(plan.timeout, stream.answers.next()).await;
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
async fn hear(mut answers: Answers, ledger: &Ledger, tally: &RefCell<Tally>) -> CallError {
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
        let mut told = 0;
        for event in response.events {
            let kv = mvccpb::Event::decode(event).ok().and_then(|event| event.kv);
            let value = kv.map(|kv| kv.value).unwrap_or_default();
            let stamp = value.first_chunk().map_or(0, |stamp| u64::from_be_bytes(*stamp));
            if stamp > 0 {
                let due = ledger.epoch + Duration::from_nanos(stamp);
                tally.record(Kind::Event, now.saturating_duration_since(due));
                told += 1;
            }
        }
        ledger.told.fetch_add(told, Ordering::Relaxed);
    }
}
