//! Lists keys by the rules of Kubernetes 1.37 and of etcd 3.7's Go client.

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{RangeRequest, RangeStreamResponse};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use super::grpc;

/// The number of attempts that the Go client makes for a `Range`.
const RANGE_ATTEMPTS: usize = 100;

pub(crate) fn all_keys() -> RangeRequest {
    RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    }
}

pub(crate) fn from_go_client(range: RangeRequest) -> Request<RangeRequest> {
    let mut request = Request::new(range);
    request
        .metadata_mut()
        .insert("client-api-version", "3.7".parse().expect("ASCII"));
    request
}

/// Lists all keys, and returns their number. Calls use the endpoints in turn. The stream is never retried, and only
/// `UNIMPLEMENTED` leads to a `Range`, which is retried after `UNAVAILABLE`.
pub(crate) async fn list_as_kubernetes(endpoints: &[Channel]) -> Result<usize, Status> {
    let mut clients = endpoints
        .iter()
        .cycle()
        .map(|channel| KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX));
    let mut first = clients.next().expect("an endpoint");
    let mut error = match first.range_stream(from_go_client(all_keys())).await {
        Err(error) if error.code() == Code::Unimplemented => error,
        stream => return count_keys(stream?.into_inner()).await,
    };
    for mut client in clients.take(RANGE_ATTEMPTS) {
        match client.range(from_go_client(all_keys())).await {
            Err(unavailable) if unavailable.code() == Code::Unavailable => error = unavailable,
            response => return Ok(response?.into_inner().kvs.len()),
        }
    }
    Err(error)
}

/// Begins a list of all keys, of which the node can send only a little until the caller reads it.
pub(crate) async fn begin_list(port: u16) -> Result<Streaming<RangeStreamResponse>, Status> {
    let endpoint = grpc::endpoint(&grpc::local_url(port)).initial_stream_window_size(1 << 16);
    let mut client = KvClient::new(endpoint.connect_lazy());
    Ok(client.range_stream(from_go_client(all_keys())).await?.into_inner())
}

/// Reads a stream to its end, and returns the number of its keys.
pub(crate) async fn count_keys(mut stream: Streaming<RangeStreamResponse>) -> Result<usize, Status> {
    let mut keys = 0;
    while let Some(chunk) = stream.message().await? {
        keys += chunk.range_response.expect("a range").kvs.len();
    }
    Ok(keys)
}
