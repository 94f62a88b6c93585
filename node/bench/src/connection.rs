//! One HTTP/2 connection that carries gRPC calls, without a gRPC library.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use client::connection::{self, Endpoint, login};
use h2::client::SendRequest;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, TE};
use http::{Method, Request, Uri, Version};
use percent_encoding::percent_decode;
use prost::Message;
use thiserror::Error;

use super::cluster::EndpointPool;

/// How long to wait before a broken connection is opened again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// The HTTP/2 flow-control window. It is large enough that it never limits the clients of this benchmark.
pub const WINDOW_BYTES: u32 = 4 << 20;

/// A call failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{}", self.label())]
pub enum CallError {
    /// The server responded with an error status.
    Status {
        /// The gRPC code.
        code: u32,
        /// The server's message.
        message: String,
    },
    /// The connection failed.
    Broken(String),
    /// The call timed out.
    TimedOut,
}

impl CallError {
    /// Returns the label under which the error is counted: the gRPC code and the server's message.
    pub(super) fn label(&self) -> String {
        match self {
            CallError::Status { code, message } => format!("{}: {message}", code_name(*code)),
            CallError::Broken(reason) => format!("connection: {reason}"),
            CallError::TimedOut => "no answer in time".to_owned(),
        }
    }

    /// Returns whether the server rejected the request because it is overloaded, has no leader or has no quorum.
    pub(super) fn is_rejection(&self) -> bool {
        matches!(self, CallError::Status { code: 8 | 9 | 14, .. })
    }

    /// Returns whether a retry of the request may succeed.
    pub(super) fn is_retryable(&self) -> bool {
        match self {
            CallError::Status { code, .. } => matches!(code, 4 | 8 | 14),
            CallError::Broken(_) | CallError::TimedOut => true,
        }
    }
}

fn code_name(code: u32) -> &'static str {
    const NAMES: [&str; 17] = [
        "Ok",
        "Cancelled",
        "Unknown",
        "InvalidArgument",
        "DeadlineExceeded",
        "NotFound",
        "AlreadyExists",
        "PermissionDenied",
        "ResourceExhausted",
        "FailedPrecondition",
        "Aborted",
        "OutOfRange",
        "Unimplemented",
        "Internal",
        "Unavailable",
        "DataLoss",
        "Unauthenticated",
    ];
    NAMES.get(code as usize).copied().unwrap_or("UnknownCode")
}

/// The gRPC code for a missing permission.
pub(super) const PERMISSION_DENIED: u32 = 7;

/// gRPC's code for an invalid or expired token.
const UNAUTHENTICATED: u32 = 16;

/// The timeout for connecting to an endpoint.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to one endpoint, shared by the clients of one thread. After a failure it reconnects to the same
/// endpoint or to the next one that responds.
pub(super) struct Connection {
    endpoint: RefCell<String>,
    cluster: Rc<EndpointPool>,
    sender: RefCell<SendRequest<Bytes>>,
    /// Counts reconnections, so that only one of the clients reopens a failed connection.
    generation: Cell<u64>,
}

impl Connection {
    /// Opens a connection; its frames are driven by a task of the current `LocalSet`.
    pub(super) async fn open(endpoint: &str, cluster: Rc<EndpointPool>) -> Result<Connection, CallError> {
        let sender = RefCell::new(handshake(endpoint, WINDOW_BYTES).await?);
        Ok(Connection {
            endpoint: RefCell::new(endpoint.to_owned()),
            cluster,
            sender,
            generation: Cell::new(0),
        })
    }

    /// Returns a handle for one client.
    pub(super) fn client(&self) -> ClientHandle<'_> {
        ClientHandle {
            connection: self,
            sender: self.sender.borrow().clone(),
            generation: self.generation.get(),
        }
    }

    async fn reopen(&self, seen: u64) -> Result<(), CallError> {
        tokio::time::sleep(RECONNECT_PAUSE).await;
        if self.generation.get() == seen {
            self.generation.set(seen + 1);
            let broken = self.endpoint.borrow().clone();
            match self.cluster.reconnect(&broken).await {
                Ok((endpoint, sender)) => {
                    *self.endpoint.borrow_mut() = endpoint;
                    *self.sender.borrow_mut() = sender;
                }
                Err(error) => {
                    self.generation.set(seen);
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}

/// Opens a connection with a flow-control window of `window` bytes. A task of the current `LocalSet` drives it.
pub async fn handshake(endpoint: &str, window: u32) -> Result<SendRequest<Bytes>, CallError> {
    let broken = |what: &str, error: &dyn std::fmt::Display| CallError::Broken(format!("{what} {endpoint}: {error}"));
    let parsed = parse_endpoint(endpoint)?;
    let stream = connection::dial(&parsed, CONNECT_TIMEOUT).await;
    let stream = stream.map_err(|error| broken("cannot connect to", &error))?;
    let (sender, driver) = h2::client::Builder::new()
        .initial_window_size(window)
        .initial_connection_window_size(window)
        .enable_push(false)
        .handshake(stream)
        .await
        .map_err(|error| broken("HTTP/2 handshake failed with", &error))?;
    tokio::task::spawn_local(async move {
        // Ignore the error here: a request that is waiting on this connection fails too, and is counted as an error.
        let _ = driver.await;
    });
    Ok(sender)
}

/// One client's handle on a connection.
pub(super) struct ClientHandle<'a> {
    connection: &'a Connection,
    sender: SendRequest<Bytes>,
    generation: u64,
}

impl ClientHandle<'_> {
    /// Sends a framed request and returns the response message.
    pub(super) async fn call(&mut self, path: &str, frame: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        let token = login::token();
        let result = self.exchange_with_timeout(path, frame, timeout).await;
        if let (
            Err(CallError::Status {
                code: UNAUTHENTICATED, ..
            }),
            Some(token),
        ) = (&result, token)
        {
            // The token has expired. If the login fails, the next call detects and counts it.
            let endpoint = self.connection.endpoint.borrow().clone();
            let _ = login::refresh_token(&endpoint, &token, timeout).await;
        }
        // A timeout also triggers a reconnection, because a machine that loses power does not close its connections.
        if let Err(CallError::Broken(_) | CallError::TimedOut) = &result {
            // If reopening fails, the next call detects and counts it.
            let _ = self.connection.reopen(self.generation).await;
            self.sender = self.connection.sender.borrow().clone();
            self.generation = self.connection.generation.get();
        }
        result
    }

    /// Like [`ClientHandle::call`], but decodes the response and does not reopen a failed connection.
    pub(super) async fn call_once<T: Message + Default>(
        &mut self,
        path: &str,
        frame: Bytes,
        timeout: Duration,
    ) -> Result<T, CallError> {
        decode(self.exchange_with_timeout(path, frame, timeout).await?)
    }

    async fn exchange_with_timeout(&mut self, path: &str, frame: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        let request = request(&self.connection.endpoint.borrow(), path)?;
        let answered = tokio::time::timeout(timeout, exchange(&mut self.sender, request, frame)).await;
        answered.unwrap_or(Err(CallError::TimedOut))
    }
}

/// Makes a unary call, and returns the response message. The frame of the request's message also ends the stream.
pub async fn exchange(sender: &mut SendRequest<Bytes>, request: Request<()>, frame: Bytes) -> Result<Bytes, CallError> {
    poll_fn(|cx| sender.poll_ready(cx))
        .await
        .map_err(|error| broken(&error))?;
    let (response, mut body) = sender.send_request(request, false).map_err(|error| broken(&error))?;
    body.send_data(frame, true).map_err(|error| broken(&error))?;

    let response = response.await.map_err(|error| broken(&error))?;
    if let Some(error) = status(response.headers()) {
        return error.map_or_else(
            || Err(CallError::Broken("a response without a message".to_owned())),
            Err,
        );
    }
    if response.status() != http::StatusCode::OK {
        return Err(CallError::Broken(format!("HTTP status {}", response.status())));
    }

    let mut body = response.into_body();
    let mut received = BytesMut::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk.map_err(|error| broken(&error))?;
        // Fails only if the stream has ended, which the next read reports.
        let _ = body.flow_control().release_capacity(chunk.len());
        received.extend_from_slice(&chunk);
    }

    let trailers = body
        .trailers()
        .await
        .map_err(|error| broken(&error))?
        .unwrap_or_default();
    match status(&trailers) {
        Some(None) if received.len() >= 5 => Ok(received.freeze().slice(5..)),
        Some(None) => Err(CallError::Broken("a response without a message".to_owned())),
        Some(Some(error)) => Err(error),
        None => Err(CallError::Broken("a response without a status".to_owned())),
    }
}

/// Encodes a message with the gRPC prefix: one byte for "not compressed" and four bytes of length.
pub fn frame(message: &impl Message) -> Bytes {
    let len = message.encoded_len();
    let mut frame = BytesMut::with_capacity(5 + len);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(len).expect("a request of the generator is far below 4 GiB"));
    message.encode(&mut frame).expect("the buffer grows as needed");
    frame.freeze()
}

/// Decodes a response message.
pub fn decode<T: Message + Default>(message: Bytes) -> Result<T, CallError> {
    T::decode(message).map_err(|error| CallError::Broken(format!("cannot decode the response: {error}")))
}

/// Builds the request headers of a call.
pub fn request(endpoint: &str, path: &str) -> Result<Request<()>, CallError> {
    let authority = parse_endpoint(endpoint)?;
    let uri = Uri::builder()
        .scheme("http")
        .authority(authority.to_string())
        .path_and_query(path)
        .build()
        .map_err(|error| CallError::Broken(format!("{endpoint}: {error}")))?;
    let mut request = Request::new(());
    *request.method_mut() = Method::POST;
    *request.uri_mut() = uri;
    *request.version_mut() = Version::HTTP_2;
    let headers = request.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(TE, HeaderValue::from_static("trailers"));
    if let Some(token) = login::token() {
        headers.insert("token", token);
    }
    Ok(request)
}

fn parse_endpoint(text: &str) -> Result<Endpoint, CallError> {
    text.parse::<Endpoint>()
        .map_err(|error| CallError::Broken(error.to_string()))
}

pub(super) fn broken(error: &h2::Error) -> CallError {
    CallError::Broken(error.to_string())
}

/// Returns the gRPC status if these headers carry one. `Some(None)` means success.
pub(super) fn status(headers: &HeaderMap) -> Option<Option<CallError>> {
    const STATUS: HeaderName = HeaderName::from_static("grpc-status");
    const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
    let code: u32 = headers.get(STATUS)?.to_str().ok()?.parse().ok()?;
    if code == 0 {
        return Some(None);
    }
    let message = headers
        .get(MESSAGE)
        .map(|value| percent_decode(value.as_bytes()).decode_utf8_lossy().into_owned())
        .unwrap_or_default();
    Some(Some(CallError::Status { code, message }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_found_and_its_text_decoded() {
        let mut headers = HeaderMap::new();
        assert_eq!(status(&headers), None);
        headers.insert("grpc-status", HeaderValue::from_static("14"));
        headers.insert(
            "grpc-message",
            HeaderValue::from_static("etcdserver: no%20leader, 100%"),
        );
        let message = "etcdserver: no leader, 100%".to_owned();
        let error = status(&headers).expect("it is there").expect("it is an error");
        assert_eq!(error, CallError::Status { code: 14, message });
        assert_eq!(error.label(), "Unavailable: etcdserver: no leader, 100%");
        assert!(error.is_rejection());
        headers.insert("grpc-status", HeaderValue::from_static("0"));
        assert_eq!(status(&headers), Some(None));
    }
}
