//! One HTTP/1.1 request over an open connection, with timeouts and a limit on the size of the response.

use std::io;
use std::time::Duration;

use http::{Request, header};
use http_body_util::BodyExt as _;
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use thiserror::Error;
use tokio::task::JoinHandle;

use super::error::find_source;
use super::{AsyncStream, ConnectError, root_cause};

/// An HTTP request got no complete response. The message does not name the endpoint.
#[derive(Clone, Debug, Error)]
pub enum HttpError {
    /// The connection failed or timed out.
    #[error(transparent)]
    Connection(#[from] ConnectError),
    /// The server does not speak HTTP/1.
    #[error("the response is not HTTP: check that this is the admin port (listen.http, usually 7480)")]
    NotHttp,
    /// The connection was closed before the end of the body.
    #[error("the connection was closed before the end of the response")]
    Truncated,
    /// The body exceeds this number of bytes.
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    /// The body is not valid UTF-8.
    #[error("the response is not UTF-8 text")]
    NotUtf8,
}

impl HttpError {
    fn from_hyper(error: &hyper::Error, timeout: Duration) -> HttpError {
        if error.is_parse() {
            return HttpError::NotHttp;
        }
        HttpError::Connection(match find_source::<io::Error>(error) {
            Some(cause) => ConnectError::from_io(cause, timeout),
            None if error.is_incomplete_message() || error.is_canceled() => ConnectError::Closed,
            None => ConnectError::Network(root_cause(error)),
        })
    }
}

/// The task that drives a connection. Dropping it closes the connection.
struct ConnectionTask(JoinHandle<hyper::Result<()>>);

impl Drop for ConnectionTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A response whose body has not been read yet. Dropping it closes the connection.
pub struct HttpResponse {
    response: http::Response<Incoming>,
    timeout: Duration,
    _connection: ConnectionTask,
}

/// Sends `request` and waits for the response headers. The request must have a `Host` header.
///
/// `timeout` applies to this call, and then to each read of the body.
pub async fn send(
    stream: impl AsyncStream + 'static,
    mut request: Request<String>,
    timeout: Duration,
) -> Result<HttpResponse, HttpError> {
    let close = header::HeaderValue::from_static("close");
    request.headers_mut().insert(header::CONNECTION, close);
    let exchange = async {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // The request is queued before the task starts, so that hyper reports every connection error through this future.
        let response = sender.send_request(request);
        let connection = ConnectionTask(tokio::spawn(connection));
        Ok(HttpResponse {
            response: response.await?,
            timeout,
            _connection: connection,
        })
    };
    match tokio::time::timeout(timeout, exchange).await {
        Ok(result) => result.map_err(|error| HttpError::from_hyper(&error, timeout)),
        Err(_) => Err(ConnectError::Timeout(timeout).into()),
    }
}

impl HttpResponse {
    /// Returns the status code.
    #[must_use]
    pub fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    /// Returns the response headers.
    #[must_use]
    pub fn headers(&self) -> &http::HeaderMap {
        self.response.headers()
    }

    /// Returns the next part of the body, or `None` at its end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, HttpError> {
        loop {
            let frame = tokio::time::timeout(self.timeout, self.response.body_mut().frame()).await;
            let frame = frame.map_err(|_| ConnectError::Timeout(self.timeout))?.transpose();
            match frame.map_err(|error| HttpError::from_hyper(&error, self.timeout)) {
                Ok(None) => return Ok(None),
                Ok(Some(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
                // Some servers close a TLS connection without the `close_notify` alert.
                Err(HttpError::Connection(ConnectError::Closed)) if self.is_close_delimited() => return Ok(None),
                Err(HttpError::Connection(ConnectError::Closed)) => return Err(HttpError::Truncated),
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the whole body as text, and fails if it exceeds `max_bytes`.
    pub async fn text(mut self, max_bytes: usize) -> Result<String, HttpError> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            if body.len() + chunk.len() > max_bytes {
                return Err(HttpError::TooLarge(max_bytes));
            }
            body.extend_from_slice(&chunk);
        }
        String::from_utf8(body).map_err(|_| HttpError::NotUtf8)
    }

    /// Returns whether only the end of the connection marks the end of the body.
    fn is_close_delimited(&self) -> bool {
        !self.headers().contains_key(header::CONTENT_LENGTH) && !self.headers().contains_key(header::TRANSFER_ENCODING)
    }
}
