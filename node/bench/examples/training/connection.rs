//! A connection whose calls take the same path through a node as those of etcd's Go client.
//!
//! That client sends the time until its deadline, so its header block differs from call to call and changes the HPACK
//! table. It also ends the stream in the frame of the message. tonic would end it with an empty frame, for which a node
//! copies the message, so this module uses the HTTP/2 client of `synod bench`.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use http::{HeaderValue, Request};
use node_bench::connection::{CallError, WINDOW_BYTES, decode, exchange, frame, handshake, request};
use node_bench::stream::GrpcStream;
use prost::Message;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Connection {
    endpoint: String,
    sender: SendRequest<Bytes>,
    calls: Cell<u32>,
}

impl Connection {
    pub(crate) async fn open(endpoint: String) -> Result<Connection, CallError> {
        Ok(Connection {
            sender: handshake(&endpoint, WINDOW_BYTES).await?,
            endpoint,
            calls: Cell::new(0),
        })
    }

    /// Makes a unary call of a method such as `KV/Put`.
    pub(crate) async fn call<T: Message + Default>(&self, method: &str, message: impl Message) -> Result<T, CallError> {
        let number = self.calls.replace(self.calls.get() + 1);
        let remaining = HeaderValue::try_from(format!("{}u", 20_000_000 - number % 9973)).expect("the text is ASCII");
        let mut request = self.request(method)?;
        request.headers_mut().insert("grpc-timeout", remaining);

        let response = timeout(TIMEOUT, exchange(&mut self.sender.clone(), request, frame(&message))).await;
        decode(response.map_err(|_| CallError::TimedOut)??)
    }

    /// Starts a streaming call with its first message.
    pub(crate) async fn stream(&self, method: &str, first: impl Message) -> Result<GrpcStream, CallError> {
        let stream = GrpcStream::start(self.sender.clone(), self.request(method)?, frame(&first));
        timeout(TIMEOUT, stream).await.map_err(|_| CallError::TimedOut)?
    }

    fn request(&self, method: &str) -> Result<Request<()>, CallError> {
        let mut request = request(&self.endpoint, &format!("/etcdserverpb.{method}"))?;
        let headers = request.headers_mut();
        headers.insert("user-agent", HeaderValue::from_static("synod-training"));
        headers.insert("client-api-version", HeaderValue::from_static("3.6"));
        Ok(request)
    }
}
