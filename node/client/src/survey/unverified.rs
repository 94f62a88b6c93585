//! Reads a public route of a node whose certificate cannot be verified.

use std::time::Duration;

use http::{Request, header};

use crate::connection::{Connector, Endpoint, TlsOptions, http1};

/// The maximum size of a response.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// Sends a `GET` request over TLS without a token, and returns the body of a response with status 200. Anyone may have
/// forged that response, so it can only be a reason not to act. Of `trust`, only the client certificate is used.
///
/// # Panics
/// If called from asynchronous code.
#[must_use]
pub fn get_unverified(endpoint: &str, path: &str, trust: &TlsOptions, timeout: Duration) -> Option<String> {
    let trust = TlsOptions {
        insecure_skip_tls_verify: Some(true),
        insecure_transport: Some(false),
        ..trust.clone()
    };
    let connector = Connector::new(endpoint, &trust, timeout).ok()?;
    let request = Request::get(path).header(header::HOST, endpoint.parse::<Endpoint>().ok()?.to_string());
    let request = request.body(String::new()).ok()?;

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .ok()?;
    let body = runtime.block_on(async {
        let stream = connector.dial(&[]).await.ok()?;
        let response = http1::send(stream, request, timeout).await.ok();
        let response = response.filter(|response| response.status() == 200)?;
        response.text(MAX_RESPONSE_BYTES).await.ok()
    });
    // Dropping the runtime would wait for a DNS lookup that has timed out.
    runtime.shutdown_background();
    body
}
