//! The clients of the API server. They repeat no request, and never resume their watch.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use reqwest::{Method, Response};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::api_server::{ApiClient, parse_version};
use crate::key_history::KeyHistory;
use crate::lifetime::advice::TIMEOUT;

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const CLIENTS: usize = 3;
const THINK_TIME: Duration = Duration::from_millis(150);
/// Longer than any drill, because the API server would otherwise end the watch after 30 to 60 minutes.
const WATCH_TIMEOUT_SECONDS: u64 = 30 * 24 * 3600;

pub(super) struct Request {
    pub(super) span: RangeInclusive<Instant>,
    /// The resource version of an acknowledged write, or the error.
    pub(super) result: Result<Option<u64>, String>,
}

/// Clients that create, read, update and list ConfigMaps.
pub(super) struct Clients {
    is_stopping: watch::Sender<bool>,
    tasks: JoinSet<Vec<Request>>,
}

impl Clients {
    pub(super) fn start(api: &ApiClient, history: &Arc<KeyHistory>) -> Clients {
        let is_stopping = watch::Sender::new(false);
        let run = |number| run_client(number, api.clone(), history.clone(), is_stopping.subscribe());
        let tasks = (0..CLIENTS).map(run).collect();
        Clients { is_stopping, tasks }
    }

    /// Waits for the requests in flight, and returns all requests.
    pub(super) async fn stop(self) -> Vec<Request> {
        self.is_stopping.send_replace(true);
        self.tasks.join_all().await.into_iter().flatten().collect()
    }
}

async fn run_client(
    number: usize,
    api: ApiClient,
    history: Arc<KeyHistory>,
    is_stopping: watch::Receiver<bool>,
) -> Vec<Request> {
    let mut requests = Vec::new();
    loop {
        let name = format!("map-{number}-{}", history.now());
        let object = |value: &str| Some(json!({ "metadata": { "name": name }, "data": { "value": value } }));
        let steps = [
            (Method::POST, String::new(), object("created")),
            (Method::GET, format!("/{name}"), None),
            (Method::PUT, format!("/{name}"), object("updated")),
            (Method::GET, format!("?fieldSelector=metadata.name%3D{name}"), None),
        ];

        for (method, suffix, body) in steps {
            sleep(THINK_TIME).await;
            if *is_stopping.borrow() {
                return requests;
            }

            let is_write = body.is_some();
            let start = Instant::now();
            let response = timeout(TIMEOUT, api.call(method, &format!("{CONFIG_MAPS}{suffix}"), body)).await;
            let span = start..=Instant::now();
            match response.context("no response").flatten() {
                Ok(version) => {
                    let result = Ok(is_write.then_some(version));
                    requests.push(Request { span, result });
                }
                Err(error) => {
                    let seconds = history.now() as f64 / 1e6;
                    let text = format!("at {seconds:.1} s, after {:.1?}: {error:#}", start.elapsed());
                    history.note(&format!("kube-apiserver: {text}"));
                    let result = Err(text);
                    requests.push(Request { span, result });
                    // The next steps may need this one.
                    break;
                }
            }
        }
    }
}

/// One watch of all ConfigMaps.
pub(super) struct Watch {
    /// The resource versions of the events.
    pub(super) versions: watch::Receiver<BTreeSet<u64>>,
    task: JoinSet<anyhow::Result<()>>,
}

impl Watch {
    pub(super) async fn start(api: &ApiClient) -> anyhow::Result<Watch> {
        let version = api.call(Method::GET, &format!("{CONFIG_MAPS}?limit=1"), None).await?;
        let path = format!("{CONFIG_MAPS}?watch=1&resourceVersion={version}&timeoutSeconds={WATCH_TIMEOUT_SECONDS}");
        let response = api.open(Method::GET, &path, None).await?;

        let (sender, versions) = watch::channel(BTreeSet::new());
        let task = JoinSet::from_iter([read_events(response, sender)]);
        Ok(Watch { versions, task })
    }

    /// Waits until the watch has these events. The error says why it has not.
    pub(super) async fn await_events(&mut self, written: &BTreeSet<u64>) -> anyhow::Result<()> {
        let arrival = timeout(
            TIMEOUT,
            self.versions.wait_for(|watched| watched.last() >= written.last()),
        );
        if arrival.await.context("the watch is silent")?.is_err() {
            self.task.join_next().await.context("the watch has ended")???;
        }
        Ok(())
    }
}

async fn read_events(mut response: Response, versions: watch::Sender<BTreeSet<u64>>) -> anyhow::Result<()> {
    let mut buffer = Vec::new();
    while let Some(chunk) = response.chunk().await.context("the watch has failed")? {
        buffer.extend(chunk);
        while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            let event: Value = serde_json::from_slice(buffer.drain(..=end).as_slice())?;
            let version = parse_version(&event["object"]).context("the watch has failed")?;
            versions.send_modify(|versions| _ = versions.insert(version));
        }
    }
    bail!("the API server has ended the watch")
}
