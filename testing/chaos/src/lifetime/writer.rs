//! The client of one keyspace. It keeps writing new keys, and records them in the keyspace's ledger.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use parking_lot::{Mutex, MutexGuard};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{AuthenticateRequest, PutRequest, RangeRequest};
use test_common::random::Random;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::connector::{APPLICATION, Connector};
use super::ledger::Ledger;
use crate::key_history::{KeyHistory, Violation};

pub(super) const ROOT_PASSWORD: &str = "secret";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const WRITE_INTERVAL: Duration = Duration::from_millis(600);

/// What a keyspace demands of its clients.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Open,
    Password,
    /// A certificate of the tenant's CA.
    Certificate,
}

pub(super) struct Writer {
    keyspace: String,
    access: Access,
    connector: Arc<Connector>,
    history: Arc<KeyHistory>,
    ledger: Mutex<Ledger>,
    token: Mutex<Option<AsciiMetadataValue>>,
}

/// A writer with its task, which ends when this is dropped.
pub(super) struct RunningWriter {
    pub(super) writer: Arc<Writer>,
    task: JoinSet<()>,
}

impl super::Lifetime {
    /// Starts the writer of a new keyspace, which has the content of `ledger`.
    pub(super) fn start_writer(&mut self, keyspace: &str, access: Access, ledger: Ledger) {
        let writer = Arc::new(Writer {
            keyspace: keyspace.to_owned(),
            access,
            connector: self.deployment.connector.clone(),
            history: self.history.clone(),
            ledger: Mutex::new(ledger),
            token: Mutex::default(),
        });
        let mut task = JoinSet::new();
        task.spawn(writer.clone().run(self.timing.fork()));
        self.writers.insert(keyspace.to_owned(), RunningWriter { writer, task });
    }

    /// Stops the periodic writes. The checks can still use the writers.
    pub(super) async fn pause_writers(&mut self) {
        for running in self.writers.values_mut() {
            running.task.shutdown().await;
        }
    }

    /// Undoes [`Self::pause_writers`].
    pub(super) fn resume_writers(&mut self) {
        for RunningWriter { writer, task } in self.writers.values_mut() {
            task.spawn(writer.clone().run(self.timing.fork()));
        }
    }
}

impl Writer {
    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    async fn run(self: Arc<Writer>, mut random: Random) {
        loop {
            sleep(WRITE_INTERVAL).await;
            if let Some(node) = self.connector.pick_node(&mut random)
                && let Ok(channel) = self.connect(node).await
            {
                while self.write(&channel).await.is_ok() && !random.chance(50) {
                    sleep(WRITE_INTERVAL).await;
                }
            }
        }
    }

    /// Connects to a node, and logs in if the last token is no longer valid.
    pub(super) async fn connect(&self, node: u64) -> anyhow::Result<Channel> {
        let client = (self.access == Access::Certificate).then_some(APPLICATION);
        let channel = self.connector.share(node, &self.keyspace, client).await?;
        if self.access == Access::Password && self.token.lock().is_none() {
            let token = log_in(&channel, "root", ROOT_PASSWORD).await?;
            *self.token.lock() = Some(token.parse()?);
        }
        Ok(channel)
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = self.token.lock().clone() {
            request.metadata_mut().insert("token", token);
        }
        request
    }

    async fn call<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> anyhow::Result<T> {
        with_timeout(call).await.map_err(|status| {
            if matches!(status.code(), Code::Unauthenticated | Code::InvalidArgument) {
                self.token.lock().take();
            }
            anyhow!("{:?}: {}", status.code(), status.message())
        })
    }

    /// Writes the next key, and returns its value.
    pub(super) async fn write(&self, channel: &Channel) -> anyhow::Result<String> {
        let floor = self.ledger().highest();
        let key = self.ledger().begin_write();
        let put = self.request(PutRequest {
            key: key.to_string().into(),
            value: value(key).into(),
            ..PutRequest::default()
        });
        let response = self.call(KvClient::new(channel.clone()).put(put)).await?;
        let revision = response.header.context("no header")?.revision;
        let result = self.ledger().acknowledge(key, revision, floor);
        self.report(result);
        Ok(value(key))
    }

    /// Reads all keys, and checks them. Returns the revision, and the number of keys.
    pub(super) async fn read(&self, channel: &Channel) -> anyhow::Result<(i64, usize)> {
        let floor = self.ledger().highest();
        let range = self.request(RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            ..RangeRequest::default()
        });
        let response = self.call(KvClient::new(channel.clone()).range(range)).await?;
        let revision = response.header.context("no header")?.revision;
        let (mut found, mut foreign) = (BTreeMap::new(), None);
        for entry in &response.kvs {
            match String::from_utf8_lossy(&entry.key).parse() {
                Ok(key) if entry.value == value(key) => _ = found.insert(key, entry.mod_revision),
                _ => foreign = Some(format!("{:?} = {:?}", entry.key, entry.value)),
            }
        }
        let result = self.ledger().check_read((revision, floor), &found, foreign);
        self.report(result);
        Ok((revision, found.len()))
    }

    fn report(&self, result: Result<(), Violation>) {
        if let Err(mut violation) = result {
            violation.text = format!("{}: {}", self.keyspace, violation.text);
            self.history.report_violation(violation);
        }
    }
}

fn value(key: usize) -> String {
    format!("value of key {key}.")
}

async fn with_timeout<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
    let response = timeout(REQUEST_TIMEOUT, call).await;
    let response = response.map_err(|_| Status::deadline_exceeded("no response"))?;
    response.map(Response::into_inner)
}

/// Returns the token of a user.
pub(super) async fn log_in(channel: &Channel, user: &str, password: &str) -> Result<String, Status> {
    let request = AuthenticateRequest {
        name: user.to_owned(),
        password: password.to_owned(),
    };
    Ok(with_timeout(AuthClient::new(channel.clone()).authenticate(request))
        .await?
        .token)
}

/// Returns whether a client with only this certificate of the tenant, or none, can read from a keyspace.
pub(super) async fn can_read(connector: &Connector, node: u64, keyspace: &str, client: Option<&str>) -> bool {
    let Ok(channel) = connector.connect(node, keyspace, client).await else {
        return false;
    };
    let range = RangeRequest {
        key: vec![0].into(),
        ..RangeRequest::default()
    };
    with_timeout(KvClient::new(channel).range(range)).await.is_ok()
}
