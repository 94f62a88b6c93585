//! Web pages that call the gateway.
//!
//! Any web page can make a browser send requests to any address that the browser reaches, at home or in a company's
//! network. While users are switched off, such a request can write. But the browser names the page's origin in the
//! header `Origin`, and no page can change that.
//!
//! `listen.cors` lists other origins whose pages may call, like etcd's `--cors`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use settings::Origins;
use tonic::Status;

use super::refusal;
use crate::edge::entrance::Entrance;
use crate::listen::Reached;
use crate::listen::http::is_address;

const FOREIGN: &str = "synod: web pages of another origin may not call this node. Add the origin to listen.cors, or let the page's own server pass the call on without the header Origin";

/// The value of `Access-Control-Allow-Origin` for an origin, if its pages may call.
fn permit(origins: &Origins, headers: &HeaderMap) -> Option<HeaderValue> {
    let origin = headers.get(header::ORIGIN)?;
    match origins {
        Origins::Any => Some(HeaderValue::from_static("*")),
        Origins::Listed(known) => {
            let is_known = known.iter().any(|known| known.as_bytes() == origin.as_bytes());
            is_known.then(|| origin.clone())
        }
    }
}

/// Adds the headers that let pages read the answers, and answers preflight requests.
pub(crate) async fn share(State(origins): State<Arc<Origins>>, request: Request, next: Next) -> Response {
    let Some(permitted) = permit(&origins, request.headers()) else {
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

/// Refuses calls from pages of other origins. Programs send no origin, or the address that they call.
pub(super) async fn admit(State(origins): State<Arc<Origins>>, request: Request, next: Next) -> Response {
    if permit(&origins, request.headers()).is_some() || !is_foreign(&request) {
        return next.run(request).await;
    }
    refusal(&Status::permission_denied(FOREIGN))
}

/// Whether a request may come from a page that was loaded elsewhere.
fn is_foreign(request: &Request) -> bool {
    let header = |name: HeaderName| Some(request.headers().get(name)?.to_str().unwrap_or_default());
    let Some(origin) = header(header::ORIGIN) else {
        return false;
    };
    let called = header(header::HOST).or(request.uri().authority().map(|authority| authority.as_str()));
    let (called, extensions) = (called.unwrap_or_default(), request.extensions());
    // Another site can make its own name resolve to this node (DNS rebinding). It has no certificate for that, and no name of the cluster.
    let is_proven = is_address(called)
        || extensions.get::<Reached>().is_some_and(|reached| reached.encrypted)
        || extensions.get::<Arc<Entrance>>().is_some_and(|way| way.is_own(called));
    // Libraries for WebSocket send an origin unasked. Browsers add these headers there, and no page can change them.
    let is_program = header(header::SEC_WEBSOCKET_KEY).is_some()
        && header(header::ACCEPT_LANGUAGE).is_none()
        && !header(header::USER_AGENT).is_some_and(|agent| agent.contains("Mozilla"));
    !(is_same(origin, called) && (is_proven || is_program))
}

/// Whether an origin is the host and port that are called. Programs write it with any scheme or none, and with a path.
fn is_same(origin: &str, called: &str) -> bool {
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

    fn is_own(origin: &str, called: &str, encrypted: bool, more: &[(&str, &str)]) -> bool {
        let at = std::net::SocketAddr::from(([127, 0, 0, 1], 2379));
        let reached = Reached {
            from: at,
            at,
            encrypted,
        };
        let mut request = Request::builder().extension(reached);
        for (name, value) in [("origin", origin), ("host", called)].iter().chain(more) {
            request = request.header(*name, *value);
        }
        !is_foreign(&request.body(axum::body::Body::empty()).expect("a request"))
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
            assert!(is_own(origin, called, encrypted, &[]), "{origin}");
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
            // Its name has resolved to this node since the page was loaded.
            ("http://example.org:2379", "example.org:2379", false),
        ] {
            assert!(!is_own(origin, called, encrypted, &[]), "{origin}");
        }
    }

    #[test]
    fn a_web_socket_to_any_name_is_opened_for_a_program_but_not_for_a_browser() {
        let (origin, called, key) = (
            "http://db.internal:2379",
            "db.internal:2379",
            ("sec-websocket-key", "a2V5"),
        );
        assert!(is_own(origin, called, false, &[key]));
        assert!(is_own(
            origin,
            called,
            false,
            &[key, ("user-agent", "Go-http-client/1.1")]
        ));
        assert!(!is_own("http://example.org", called, false, &[key]));
        for browser in [("user-agent", "Mozilla/5.0 (X11)"), ("accept-language", "en")] {
            assert!(!is_own(origin, called, false, &[key, browser]), "{browser:?}");
        }
    }
}
