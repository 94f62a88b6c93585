//! Requests to a node's client port and admin port.

use std::time::Duration;

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use status::NodeStatus;
use tonic::transport::Channel;

use crate::{Member, grpc, http_request};

impl Member {
    /// Returns all keys in the node's local state, each with its value and mod revision.
    pub async fn content(&self) -> Option<Vec<(Vec<u8>, Vec<u8>, i64)>> {
        let mut client = self.client().await?.max_decoding_message_size(1 << 30);
        let everything = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            serializable: true,
            ..RangeRequest::default()
        };
        let kvs = client.range(everything).await.ok()?.into_inner().kvs;
        Some(
            kvs.into_iter()
                .map(|kv| (kv.key.to_vec(), kv.value.to_vec(), kv.mod_revision))
                .collect(),
        )
    }

    /// Returns the node's `/v1/status`, if it responds.
    pub async fn status(&self) -> Option<NodeStatus> {
        let text = self.get("/v1/status").await?;
        serde_json::from_str(&text).ok()
    }

    /// Returns the body of the response to a GET request.
    pub async fn get(&self, path: &str) -> Option<String> {
        Some(http_request(self.http, &format!("GET {path}"), &[], "").await?.body)
    }

    /// Returns the body of the response to a POST request with a JSON body.
    pub async fn post(&self, path: &str, json: &str) -> Option<String> {
        let headers = ["Content-Type: application/json"];
        let response = http_request(self.http, &format!("POST {path}"), &headers, json).await?;
        Some(response.body)
    }

    /// Returns a channel to the client port, which connects at its first request.
    pub fn channel(&self) -> Channel {
        grpc::channel(&self.endpoint())
    }

    /// Connects to the client port, which must be open.
    pub async fn connect(&self) -> Channel {
        grpc::connect(&self.endpoint()).await
    }

    /// Connects to the client port, if it is open.
    pub async fn client(&self) -> Option<KvClient<Channel>> {
        let endpoint = grpc::endpoint(&self.endpoint()).connect_timeout(Duration::from_millis(500));
        endpoint.connect().await.ok().map(KvClient::new)
    }
}

/// Returns a put request for a text key and value.
pub fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    }
}

/// Reads all keys that begin with `prefix`, linearizably.
pub async fn read_prefix(client: &mut KvClient<Channel>, prefix: &str) -> RangeResponse {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("a prefix") += 1;
    let request = RangeRequest {
        key: prefix.to_owned().into(),
        range_end: end.into(),
        ..RangeRequest::default()
    };
    client.range(request).await.expect("a read").into_inner()
}
