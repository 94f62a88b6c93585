//! gRPC over a connection with or without TLS.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use tonic::codegen::{InterceptedService, Service};
use tonic::transport::Channel;

use super::login::{self, AddToken};
use super::{AsyncStream, Endpoint, HTTP2, Trust, dial_with, trust};

/// Calls a node as this process's user, if it has one.
pub type Caller = InterceptedService<Channel, AddToken>;

/// A channel to the port for clients. `timeout` is for the connection, and for the login.
///
/// # Errors
/// A sentence that begins with the endpoint.
pub async fn channel(endpoint: &str, timeout: Duration) -> Result<Caller, String> {
    let channel = connect(endpoint, timeout).await?;
    let entered = login::through(&channel, timeout).await;
    entered.map_err(|reason| format!("{endpoint}: {reason}"))?;
    Ok(InterceptedService::new(channel, AddToken))
}

/// A channel to the port for clients, without a login.
pub(super) async fn connect(endpoint: &str, timeout: Duration) -> Result<Channel, String> {
    let endpoint: Endpoint = endpoint.parse()?;
    let named = |reason: String| format!("{endpoint}: {reason}");
    let uri = format!("http://{endpoint}");
    let builder = Channel::from_shared(uri).map_err(|error| named(error.to_string()))?;
    let dialler = Dialler(trust::given().clone(), endpoint.clone(), timeout);
    let connected = builder.connect_timeout(timeout).connect_with_connector(dialler).await;
    connected.map_err(|error| named(innermost(&error)))
}

/// The reason of an error, which the library's own text hides.
pub fn innermost(error: &dyn Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

struct Dialler(Trust, Endpoint, Duration);

impl Service<Uri> for Dialler {
    type Response = TokioIo<Box<dyn AsyncStream>>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (trust, endpoint, timeout) = (self.0.clone(), self.1.clone(), self.2);
        Box::pin(async move { Ok(TokioIo::new(dial_with(&trust, &endpoint, HTTP2, timeout).await?)) })
    }
}
