//! A mix of requests like that of Kubernetes and of applications that keep configuration and sessions in etcd.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use base::random::Random;
use bytes::Bytes;
use node_bench::connection::{CallError, decode};
use prost::Message;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest,
    PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use crate::HOST;
use crate::connection::Connection;

/// The kinds of object, each with its typical size in bytes.
const RESOURCES: [(&str, u64); 4] = [("leases", 400), ("services", 900), ("pods", 3000), ("nodes", 7000)];
const OBJECTS_PER_NAMESPACE: u64 = 60;
const PAGE_SIZE: i64 = 25;
const LEASE_SECONDS: u32 = 10;
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);
/// An overloaded machine may cause an election or a timeout, which should not fail a build.
const MAX_REJECTED_PERCENT: u64 = 2;

type Result<T> = std::result::Result<T, CallError>;

/// Runs `count` clients, which share one connection to each port, and then compacts the history before their start.
pub(crate) async fn run(duration: Duration, count: u64, ports: &[&str]) -> anyhow::Result<()> {
    let mut connections = Vec::new();
    for port in ports {
        connections.push(Rc::new(Connection::open(format!("{HOST}:{port}")).await?));
    }
    let first = &connections[0];
    let response: PutResponse = first.call("KV/Put", put("/training/start", Vec::new(), 0)).await?;
    let start = revision(response.header);

    let mut watches = Vec::new();
    for connection in &connections {
        for (resource, _) in RESOURCES {
            watches.push(watch(connection, &format!("/registry/{resource}"), start + 1).await?);
        }
    }

    let deadline = Instant::now() + duration;
    let mut clients = Vec::new();
    for (number, connection) in (0..count).zip(connections.iter().cycle()) {
        let client = Client {
            connection: connection.clone(),
            number,
            random: Random::new(start.unsigned_abs() << 16 | number),
            revisions: HashMap::new(),
            lease: None,
        };
        clients.push(spawn_local(client.run(deadline)));
    }

    // This watch must read the history first.
    sleep(duration / 4).await;
    watches.push(watch(first, "/registry", start + 1).await?);

    let mut succeeded = 0;
    let mut rejected = 0;
    for client in clients {
        let counts = client.await??;
        succeeded += counts.0;
        rejected += counts.1;
    }
    ensure!(
        succeeded > 0 && rejected * 100 <= succeeded * MAX_REJECTED_PERCENT,
        "{rejected} operations were rejected, and only {succeeded} succeeded"
    );
    for mut events in watches {
        let received = timeout(EVENT_TIMEOUT, events.recv()).await;
        received.ok().flatten().context("a watch received no events")?;
    }

    let compaction = CompactionRequest {
        revision: start,
        physical: false,
    };
    first.call::<()>("KV/Compact", compaction).await?;
    println!("{succeeded} operations, {rejected} rejected");
    Ok(())
}

/// Watches a directory with previous values. The result receives a message once a response has events.
async fn watch(connection: &Connection, directory: &str, start_revision: i64) -> Result<mpsc::Receiver<()>> {
    let RangeRequest { key, range_end, .. } = range_of(directory);
    let request_union = Some(RequestUnion::CreateRequest(WatchCreateRequest {
        key,
        range_end,
        start_revision,
        progress_notify: true,
        prev_kv: true,
        ..Default::default()
    }));
    let mut stream = connection.stream("Watch/Watch", WatchRequest { request_union }).await?;

    let (sender, receiver) = mpsc::channel(1);
    spawn_local(async move {
        while let Ok(response) = stream.responses.next().await.and_then(decode::<WatchResponse>) {
            if !response.events.is_empty() {
                let _ = sender.try_send(());
            }
        }
    });
    Ok(receiver)
}

/// A client that has one request in flight, and writes the objects of its own namespace.
struct Client {
    connection: Rc<Connection>,
    number: u64,
    random: Random,
    /// The modification revision of each object, as far as this client knows it.
    revisions: HashMap<String, i64>,
    /// The lease for short-lived keys, and when to replace it.
    lease: Option<(i64, Instant)>,
}

impl Client {
    /// Returns the numbers of successful and of rejected operations.
    async fn run(mut self, deadline: Instant) -> Result<(u64, u64)> {
        // Even the shortest run writes every kind of object, so that every watch has events.
        for (resource, size) in RESOURCES {
            let object = format!("/registry/{resource}/default/client-{}", self.number);
            let request = put(&object, self.value(size), 0);
            self.call("KV/Put", request).await?;
        }

        let mut succeeded = 0;
        let mut rejected = 0;
        while Instant::now() < deadline {
            match self.operation().await {
                Ok(()) => succeeded += 1,
                Err(CallError::Status { .. }) => rejected += 1,
                Err(error) => return Err(error),
            }
        }
        Ok((succeeded, rejected))
    }

    async fn operation(&mut self) -> Result<()> {
        let random = &mut self.random;
        let (resource, size) = RESOURCES[random.index(RESOURCES.len())];
        let namespace = format!("/registry/{resource}/team-{}", self.number);
        let object = format!("{namespace}/object-{}", random.below(OBJECTS_PER_NAMESPACE));
        let setting = format!("/config/service-{}/setting-{}", random.below(50), random.below(100));

        match random.below(100) {
            0..42 => {
                let update = Request::RequestPut(put(&object, self.value(size), 0));
                let written = self.compare_and_swap(&object, update).await?;
                self.revisions.insert(object, written);
                Ok(())
            }
            42..47 => {
                let delete = Request::RequestDeleteRange(delete(&object, false));
                self.compare_and_swap(&object, delete).await?;
                self.revisions.remove(&object);
                Ok(())
            }
            47..53 => self.create_event().await,
            53..61 => {
                let mut request = put(&setting, self.value(80), 0);
                request.prev_kv = self.random.below(4) == 0;
                self.call("KV/Put", request).await
            }
            61..63 => self.call("KV/DeleteRange", delete(&setting, true)).await,
            63..90 => self.call("KV/Range", get(&object)).await,
            90..95 => {
                let mut request = get(&setting);
                request.serializable = true;
                self.call("KV/Range", request).await
            }
            95..98 => self.list(&namespace).await,
            98 => {
                let mut request = range_of(&namespace);
                request.keys_only = random.below(2) == 0;
                request.count_only = !request.keys_only;
                self.call("KV/Range", request).await
            }
            _ => self.session().await,
        }
    }

    /// Runs `change` if the object is unchanged, and otherwise reads it. Returns the object's revision after a put.
    async fn compare_and_swap(&self, object: &str, change: Request) -> Result<i64> {
        let expected = self.revisions.get(object).copied().unwrap_or(0);
        let only = |request| vec![RequestOp { request: Some(request) }];
        let request = TxnRequest {
            compare: vec![Compare {
                target: CompareTarget::Mod.into(),
                key: key(object),
                target_union: Some(TargetUnion::ModRevision(expected)),
                ..Default::default()
            }],
            success: only(change),
            failure: only(Request::RequestRange(get(object))),
        };

        let mut response: TxnResponse = self.connection.call("KV/Txn", request).await?;
        Ok(match response.responses.pop().and_then(|last| last.response) {
            Some(Response::ResponseRange(read)) => read.kvs.first().map_or(0, |found| found.mod_revision),
            _ => revision(response.header),
        })
    }

    /// Creates a key that expires with its lease.
    async fn create_event(&mut self) -> Result<()> {
        let lease = match self.lease {
            Some((lease, until)) if Instant::now() < until => lease,
            _ => {
                let lease = self.grant().await?;
                self.lease = Some((lease, Instant::now() + Duration::from_secs((LEASE_SECONDS / 4).into())));
                lease
            }
        };

        let event = format!("/registry/events/team-{}/{:x}", self.number, self.random.next_u64());
        let create = Request::RequestPut(put(&event, self.value(600), lease));
        self.compare_and_swap(&event, create).await.map(drop)
    }

    /// Reads a directory page by page, at one revision.
    async fn list(&self, directory: &str) -> Result<()> {
        let mut request = range_of(directory);
        request.limit = PAGE_SIZE;
        loop {
            let page: RangeResponse = self.connection.call("KV/Range", request.clone()).await?;
            match page.kvs.last() {
                Some(last) if page.more => request.key = [&last.key[..], &[0]].concat().into(),
                _ => return Ok(()),
            }
            if request.revision == 0 {
                request.revision = revision(page.header);
            }
        }
    }

    /// Takes a lock with a lease of its own, and releases it by revoking the lease.
    async fn session(&self) -> Result<()> {
        let lease = self.grant().await?;
        let lock = format!("/locks/{}/{lease:x}", self.number);
        let acquire = Request::RequestPut(put(&lock, Vec::new(), lease));
        self.compare_and_swap(&lock, acquire).await?;
        self.call("Lease/LeaseRevoke", LeaseRevokeRequest { id: lease }).await
    }

    async fn grant(&self) -> Result<i64> {
        let ttl = LEASE_SECONDS.into();
        let request = LeaseGrantRequest { ttl, id: 0 };
        let response: LeaseGrantResponse = self.connection.call("Lease/LeaseGrant", request).await?;
        Ok(response.id)
    }

    /// Makes a call, and ignores the fields of its response.
    async fn call(&self, method: &str, request: impl Message) -> Result<()> {
        self.connection.call(method, request).await
    }

    /// Returns a value of about this size. Like a real object, it is partly compressible.
    fn value(&mut self, typical_size: u64) -> Vec<u8> {
        const FIELDS: [&str; 4] = [
            "metadata.annotations",
            "spec.containers.image",
            "status.conditions",
            "uid",
        ];
        let size = (typical_size / 2 + self.random.below(typical_size)) as usize;
        let mut value = Vec::new();
        while value.len() < size {
            let field = FIELDS[self.random.index(FIELDS.len())];
            value.extend(format!("\"{field}\":\"{:x}\",", self.random.below(1 << 24)).bytes());
        }
        value.truncate(size);
        value
    }
}

fn key(name: &str) -> Bytes {
    name.to_owned().into()
}

fn get(name: &str) -> RangeRequest {
    RangeRequest {
        key: key(name),
        ..Default::default()
    }
}

fn range_of(directory: &str) -> RangeRequest {
    RangeRequest {
        range_end: format!("{directory}0").into(),
        ..get(&format!("{directory}/"))
    }
}

fn put(name: &str, value: Vec<u8>, lease: i64) -> PutRequest {
    PutRequest {
        key: key(name),
        value: value.into(),
        lease,
        ..Default::default()
    }
}

fn delete(name: &str, prev_kv: bool) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key(name),
        prev_kv,
        ..Default::default()
    }
}

fn revision(header: Option<ResponseHeader>) -> i64 {
    header.unwrap_or_default().revision
}
