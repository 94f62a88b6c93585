//! Requests to a node's client port and admin port.

use std::time::Duration;

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use status::NodeStatus;
use tonic::transport::Channel;

use crate::Member;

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
        self.http_request(&format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
        ))
        .await
    }

    /// Returns the body of the response to a POST request with a JSON body.
    pub async fn post(&self, path: &str, json: &str) -> Option<String> {
        let length = json.len();
        self.http_request(&format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\
             Connection: close\r\n\r\n{json}"
        ))
        .await
    }

    async fn http_request(&self, request: &str) -> Option<String> {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", self.http)).await.ok()?;
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.ok()?;
        answer.split_once("\r\n\r\n").map(|(_, body)| body.to_owned())
    }

    /// Connects to the client port.
    pub async fn client(&self) -> Option<KvClient<Channel>> {
        let endpoint = Channel::from_shared(self.endpoint())
            .expect("a URL")
            .connect_timeout(Duration::from_millis(500));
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
