//! Cross-origin protection and CORS for the gateway.
//!
//! Any web page can make a browser send requests to any address that the browser can reach, including private networks.
//! While authentication is disabled, such a request could modify the store. The gateway therefore checks the `Origin`
//! header, in which the browser sends the page's origin and which a page cannot forge.
//!
//! `listen.cors` lists the other origins that may call the gateway, like etcd's `--cors`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use settings::AllowedOrigins;
use tonic::Status;

use super::gateway::error_response;
use super::keyspace_selector::KeyspaceSelector;
use crate::context::ConnectionInfo;
use crate::context::host::is_address;

const CROSS_ORIGIN_MESSAGE: &str = "synod: cross-origin requests are not allowed. Add the origin to listen.cors, or proxy the request through the page's own server without the Origin header";

/// Returns the value of `Access-Control-Allow-Origin` if the request's origin is allowed.
fn allowed_origin(origins: &AllowedOrigins, headers: &HeaderMap) -> Option<HeaderValue> {
    let origin = headers.get(header::ORIGIN)?;
    match origins {
        AllowedOrigins::Any => Some(HeaderValue::from_static("*")),
        AllowedOrigins::Listed(known) => {
            let is_known = known.iter().any(|known| known.as_bytes() == origin.as_bytes());
            is_known.then(|| origin.clone())
        }
    }
}

/// Middleware that adds CORS headers to responses and handles preflight requests.
pub(crate) async fn add_cors_headers(
    State(origins): State<Arc<AllowedOrigins>>,
    request: Request,
    next: Next,
) -> Response {
    let Some(permitted) = allowed_origin(&origins, request.headers()) else {
        return next.run(request).await;
    };
    let mut response = if request.method() == Method::OPTIONS {
        StatusCode::OK.into_response()
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, permitted);
    for (name, value) in [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE"),
        (
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            "accept, content-type, authorization",
        ),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Middleware that rejects cross-origin calls from origins that are not allowed. Non-browser clients pass the check,
/// because they either send no `Origin` header or set it to this node's address.
pub(super) async fn check_origin(State(origins): State<Arc<AllowedOrigins>>, request: Request, next: Next) -> Response {
    if allowed_origin(&origins, request.headers()).is_some() || !is_cross_origin(&request) {
        return next.run(request).await;
    }
    error_response(&Status::permission_denied(CROSS_ORIGIN_MESSAGE))
}

/// Returns whether the request may come from a page with a different origin.
fn is_cross_origin(request: &Request) -> bool {
    let header = |name: HeaderName| Some(request.headers().get(name)?.to_str().unwrap_or_default());
    let Some(origin) = header(header::ORIGIN) else {
        return false;
    };
    let called = header(header::HOST).or(request.uri().authority().map(|authority| authority.as_str()));
    let (called, extensions) = (called.unwrap_or_default(), request.extensions());
    // Equal origin and host are not enough, because another site can make its own name resolve to this node (DNS
    // rebinding). Rebinding is ruled out if the host is an IP address, if the connection uses TLS (this node has no
    // certificate for that site), or if the host is one of the cluster's host names.
    let is_proven = is_address(called)
        || extensions
            .get::<ConnectionInfo>()
            .is_some_and(|reached| reached.encrypted)
        || extensions
            .get::<Arc<KeyspaceSelector>>()
            .is_some_and(|selector| selector.is_cluster_host(called));
    // WebSocket client libraries also send `Origin` by default. Browsers are told apart from them by the headers below,
    // which a page cannot remove.
    let is_non_browser = header(header::SEC_WEBSOCKET_KEY).is_some()
        && header(header::ACCEPT_LANGUAGE).is_none()
        && !header(header::USER_AGENT).is_some_and(|agent| agent.contains("Mozilla"));
    !(is_same_origin(origin, called) && (is_proven || is_non_browser))
}

/// Returns whether `origin` has the same host and port as `called`, the host of the request. The schemes and paths are
/// not compared, because non-browser clients may send any scheme or none, and may append a path.
fn is_same_origin(origin: &str, called: &str) -> bool {
    let (scheme, rest) = origin.split_once("://").unwrap_or(("", origin));
    let usual = if matches!(scheme, "https" | "wss") {
        ":443"
    } else {
        ":80"
    };
    let [from, called] =
        [rest.split('/').next().unwrap_or_default(), called].map(|host| host.strip_suffix(usual).unwrap_or(host));
    !from.is_empty() && origin != "null" && from.eq_ignore_ascii_case(called)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(origin: &str, called: &str, encrypted: bool, more: &[(&str, &str)]) -> bool {
        let at = std::net::SocketAddr::from(([127, 0, 0, 1], 2379));
        let reached = ConnectionInfo {
            remote: at,
            local: at,
            encrypted,
        };
        let mut request = Request::builder().extension(reached);
        for (name, value) in [("origin", origin), ("host", called)].iter().chain(more) {
            request = request.header(*name, *value);
        }
        !is_cross_origin(&request.body(axum::body::Body::empty()).expect("a request"))
    }

    #[test]
    fn a_page_may_call_only_the_address_that_it_came_from() {
        for (origin, called, encrypted) in [
            ("http://127.0.0.1:2379", "127.0.0.1:2379", false),
            ("ws://127.0.0.1:2379/v3/watch", "127.0.0.1:2379", false),
            ("127.0.0.1:2379", "127.0.0.1:2379", false),
            ("http://[::1]:2379/", "[::1]:2379", false),
            ("http://localhost:2379", "LOCALHOST:2379", false),
            ("https://db-1.example.org:2379", "db-1.example.org:2379", true),
            ("https://db-1.example.org", "db-1.example.org:443", true),
        ] {
            assert!(is_allowed(origin, called, encrypted, &[]), "{origin}");
        }
        for (origin, called, encrypted) in [
            ("null", "127.0.0.1:2379", false),
            ("null", "null", true),
            ("", "", false),
            ("http://", "", true),
            ("https://example.org", "127.0.0.1:2379", false),
            ("http://127.0.0.1:3000", "127.0.0.1:2379", false),
            ("http://127.0.0.1", "127.0.0.1:2379", false),
            ("https://example.org", "db-1.example.org:2379", true),
            // DNS rebinding: the page's host name now resolves to this node.
            ("http://example.org:2379", "example.org:2379", false),
        ] {
            assert!(!is_allowed(origin, called, encrypted, &[]), "{origin}");
        }
    }

    #[test]
    fn a_web_socket_to_any_name_is_allowed_only_for_non_browser_clients() {
        let (origin, called, key) = (
            "http://db.internal:2379",
            "db.internal:2379",
            ("sec-websocket-key", "a2V5"),
        );
        assert!(is_allowed(origin, called, false, &[key]));
        assert!(is_allowed(
            origin,
            called,
            false,
            &[key, ("user-agent", "Go-http-client/1.1")]
        ));
        assert!(!is_allowed("http://example.org", called, false, &[key]));
        for browser in [("user-agent", "Mozilla/5.0 (X11)"), ("accept-language", "en")] {
            assert!(!is_allowed(origin, called, false, &[key, browser]), "{browser:?}");
        }
    }
}
