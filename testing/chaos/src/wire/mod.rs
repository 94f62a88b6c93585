//! The clients' requests and responses in the etcd v3 API.

pub(crate) mod lease;
mod tenant;
mod watch;

use std::time::Duration;

use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request as TxnOp;
use proto::etcdserverpb::response_op::Response as TxnOpResponse;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest,
};
use test_common::random::Random;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

pub(crate) use watch::{WatchSpec, WatchStream, WatchUpdate};

/// How long a client waits for a response before it treats the outcome as unknown.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long a client waits for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// etcd's error for a write that is rejected because a disk is full.
pub(crate) const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

/// A key-value request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum KvRequest {
    /// Reads a key. With `stale`, the read is serializable.
    Get { key: String, stale: bool },
    /// Reads several keys at one revision.
    GetAll(Vec<String>),
    /// Writes a key.
    Put { key: String, values: Vec<u64> },
    /// Writes if the comparison holds.
    PutIf {
        key: String,
        is: WriteCondition,
        values: Vec<u64>,
    },
    /// Deletes a key.
    Delete(String),
}

/// The comparison that a conditional write makes on its key.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum WriteCondition {
    Version(i64),
    Value(u64),
    Modified(i64),
}

/// The content of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredEntry {
    /// The numbers in the value: one for a register, and all elements for a list.
    pub(crate) values: Vec<u64>,
    pub(crate) version: i64,
    /// The revision of the last write.
    pub(crate) modified: i64,
}

/// A response, with the store's revision from its header.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct KvResponse {
    pub(crate) revision: i64,
    pub(crate) body: ResponseBody,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ResponseBody {
    Found(Vec<Option<StoredEntry>>),
    Put,
    Compared(bool),
    Deleted(bool),
}

/// The outcome of an operation, as its client sees it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum KvOutcome {
    Done(KvResponse),
    /// The operation definitely had no effect.
    Refused(String),
    /// The operation may have taken effect, or may do so later.
    Unknown(String),
}

/// The nodes that the clients use.
pub(crate) trait Target: Send + Sync + 'static {
    /// Connects to a random node. `client` is the number of a key-value client.
    fn connect(&self, client: Option<u64>, random: &mut Random) -> impl Future<Output = Option<Connection>> + Send;

    /// Returns the number of key-value clients.
    fn clients(&self) -> u64;

    /// Returns the maximum delay between a response and a key-value client's next request.
    fn max_think_time(&self) -> Duration;
}

/// A client's connection to one node.
pub(crate) struct Connection {
    pub(crate) node: u64,
    channel: Channel,
    client: KvClient<Channel>,
}

impl Connection {
    /// Connects to a node. Returns `None` if it does not accept the connection in time.
    pub(crate) async fn open(node: u64, port: u16) -> Option<Connection> {
        Connection::open_with_authority(node, port, "127.0.0.1").await
    }

    /// Connects to a node, and selects a keyspace by its host name. The name is sent, but never resolved.
    pub(crate) async fn open_with_authority(node: u64, port: u16, host: &str) -> Option<Connection> {
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).ok()?;
        let endpoint = endpoint.origin(format!("http://{host}:{port}").parse().ok()?);
        let connected =
            tokio::time::timeout(CONNECT_TIMEOUT, endpoint.connect_timeout(CONNECT_TIMEOUT).connect()).await;
        Some(Connection::new(node, connected.ok()?.ok()?))
    }

    pub(crate) fn new(node: u64, channel: Channel) -> Connection {
        Connection {
            node,
            client: KvClient::new(channel.clone()),
            channel,
        }
    }

    /// Sends a request, and waits for the response until the client's deadline.
    pub(crate) async fn request(&mut self, request: &KvRequest) -> KvOutcome {
        // The request carries the deadline, but the client enforces it too, because a paused node cannot.
        match tokio::time::timeout(REQUEST_TIMEOUT * 11 / 10, self.send(request)).await {
            Ok(Ok(told)) => KvOutcome::Done(told),
            Ok(Err(status)) => outcome(&status),
            Err(_) => KvOutcome::Unknown("no answer".to_owned()),
        }
    }

    /// Writes arbitrary bytes to a key. Returns whether the write was acknowledged.
    pub(crate) async fn put_bytes(&mut self, key: &str, value: &[u8]) -> bool {
        let request = PutRequest {
            value: value.to_vec().into(),
            ..put(key, &[])
        };
        let response = tokio::time::timeout(REQUEST_TIMEOUT, self.client.put(with_deadline(request))).await;
        matches!(response, Ok(Ok(_)))
    }

    async fn send(&mut self, ask: &KvRequest) -> Result<KvResponse, Status> {
        match ask {
            KvRequest::Get { key, stale } => {
                let answer = self.client.range(with_deadline(range(key, *stale))).await?.into_inner();
                let found = vec![entry(&answer)];
                to_response(answer.header, ResponseBody::Found(found))
            }
            KvRequest::GetAll(keys) => {
                let success = keys.iter().map(|key| step(TxnOp::RequestRange(range(key, false))));
                let txn = TxnRequest {
                    success: success.collect(),
                    ..TxnRequest::default()
                };
                let answer = self.client.txn(with_deadline(txn)).await?.into_inner();
                let found = answer.responses.iter().map(|one| match &one.response {
                    Some(TxnOpResponse::ResponseRange(range)) => Ok(entry(range)),
                    other => Err(Status::internal(format!("a range was answered with {other:?}"))),
                });
                to_response(answer.header, ResponseBody::Found(found.collect::<Result<_, _>>()?))
            }
            KvRequest::Put { key, values } => {
                let answer = self.client.put(with_deadline(put(key, values))).await?.into_inner();
                to_response(answer.header, ResponseBody::Put)
            }
            KvRequest::PutIf { key, is, values } => {
                let txn = TxnRequest {
                    compare: vec![compare(key, *is)],
                    success: vec![step(TxnOp::RequestPut(put(key, values)))],
                    ..TxnRequest::default()
                };
                let answer = self.client.txn(with_deadline(txn)).await?.into_inner();
                to_response(answer.header, ResponseBody::Compared(answer.succeeded))
            }
            KvRequest::Delete(key) => {
                let request = DeleteRangeRequest {
                    key: key.clone().into(),
                    ..DeleteRangeRequest::default()
                };
                let answer = self.client.delete_range(with_deadline(request)).await?.into_inner();
                to_response(answer.header, ResponseBody::Deleted(answer.deleted > 0))
            }
        }
    }

    /// Returns the revision and all keys of the node's local state.
    pub(crate) async fn read_all(&mut self) -> Result<(i64, Vec<(String, StoredEntry)>), Status> {
        let request = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            serializable: true,
            ..RangeRequest::default()
        };
        let mut client = self.client.clone().max_decoding_message_size(1 << 30);
        let answer = client.range(request).await?.into_inner();
        let all = answer.kvs.iter().map(|kv| {
            let entry = StoredEntry {
                values: numbers(&kv.value),
                version: kv.version,
                modified: kv.mod_revision,
            };
            (String::from_utf8_lossy(&kv.key).into_owned(), entry)
        });
        let revision = answer.header.map_or(0, |header| header.revision);
        Ok((revision, all.collect()))
    }
}

/// Converts an error to an outcome. Only errors that guarantee that nothing happened count as refused.
fn outcome(status: &Status) -> KvOutcome {
    const NOT_DONE: [&str; 5] = [
        "there is no connection available",
        "etcdserver: no leader",
        "etcdserver: no quorum",
        "etcdserver: leader changed",
        NO_SPACE,
    ];
    let text = status.message();
    let refused = match status.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::Unimplemented => true,
        Code::ResourceExhausted => text == "etcdserver: too many requests" || NOT_DONE.contains(&text),
        Code::Unavailable => NOT_DONE.contains(&text),
        _ => false,
    };
    // A node that sends a write to the next endpoint names the cause in a trailer.
    let cause = status
        .metadata()
        .get("synod-reason")
        .and_then(|cause| cause.to_str().ok());
    let text = format!("{:?}: {}", status.code(), cause.unwrap_or(text));
    if refused {
        KvOutcome::Refused(text)
    } else {
        KvOutcome::Unknown(text)
    }
}

fn with_deadline<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(REQUEST_TIMEOUT);
    request
}

fn to_response(header: Option<ResponseHeader>, body: ResponseBody) -> Result<KvResponse, Status> {
    let header = header.ok_or_else(|| Status::internal("an answer without a header"))?;
    Ok(KvResponse {
        revision: header.revision,
        body,
    })
}

fn range(key: &str, stale: bool) -> RangeRequest {
    RangeRequest {
        key: key.to_owned().into(),
        serializable: stale,
        ..RangeRequest::default()
    }
}

fn put(key: &str, values: &[u64]) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: text(values).into(),
        ..PutRequest::default()
    }
}

fn step(request: TxnOp) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn compare(key: &str, is: WriteCondition) -> Compare {
    let (target, operand) = match is {
        WriteCondition::Version(version) => (CompareTarget::Version, TargetUnion::Version(version)),
        WriteCondition::Value(value) => (CompareTarget::Value, TargetUnion::Value(text(&[value]).into())),
        WriteCondition::Modified(revision) => (CompareTarget::Mod, TargetUnion::ModRevision(revision)),
    };
    Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key: key.to_owned().into(),
        target_union: Some(operand),
        ..Compare::default()
    }
}

fn entry(answer: &RangeResponse) -> Option<StoredEntry> {
    answer.kvs.first().map(|kv| StoredEntry {
        values: numbers(&kv.value),
        version: kv.version,
        modified: kv.mod_revision,
    })
}

/// Encodes a list of numbers as a value. One value in eight is padded to a size at which nodes store it in a value log
/// file. The padding depends on the value, so that reading from the wrong file is detected.
fn text(values: &[u64]) -> String {
    let words: Vec<String> = values.iter().map(u64::to_string).collect();
    let large = values.last().filter(|last| last.is_multiple_of(8));
    words.join(",") + &large.map_or(String::new(), |last| format!(";{last:019}").repeat(250))
}

/// Decodes the numbers in a value. Returns `[0]`, which no client writes, if the value is malformed.
fn numbers(value: &[u8]) -> Vec<u64> {
    let written = String::from_utf8_lossy(value);
    let words = written.split(';').next().unwrap_or_default().split(',');
    let numbers: Vec<u64> = words.map(|word| word.parse().unwrap_or(0)).collect();
    if text(&numbers) == written { numbers } else { vec![0] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_definite_errors_count_as_refused() {
        let refused = |status: Status| matches!(outcome(&status), KvOutcome::Refused(_));
        assert!(refused(Status::unavailable("etcdserver: no leader")));
        assert!(refused(Status::resource_exhausted("etcdserver: too many requests")));
        for text in [
            "etcdserver: request timed out",
            "etcdserver: request timed out, possibly due to previous leader failure",
            "etcdserver: server stopped",
            "transport error",
        ] {
            assert!(!refused(Status::unavailable(text)), "{text}");
        }
        assert!(!refused(Status::cancelled("Timeout expired")));
    }

    #[test]
    fn values_round_trip() {
        assert_eq!(numbers(text(&[3, 1, 2]).as_bytes()), [3, 1, 2]);
        assert_eq!(numbers(b"what"), [0]);
        let large = text(&[3, 16]);
        assert_eq!(
            (numbers(large.as_bytes()), numbers(&large.as_bytes()[..4096])),
            (vec![3, 16], vec![0])
        );
    }
}
