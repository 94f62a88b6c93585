//! Authentication of administrators on the admin port.
//!
//! Without an admin token (`admin.token_file`), administrators must connect from the node's own machine: over loopback,
//! through `ssh`, or through `kubectl exec` or `port-forward`, where Kubernetes checks the administrator's permissions.
//! With a token, every request must carry it, even over loopback, because a proxy next to the node may make all
//! requests look local.
//!
//! Any web page in a browser on this machine can send requests. With DNS rebinding, a malicious page can make its own
//! host name resolve to this node, and the browser would treat both as the same site. So a request without a token must
//! address the node by IP address or as `localhost`, which such a page cannot do.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use api::listen::http::is_address;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use ring::digest::{SHA256, digest};
use settings::token;
use tracing::warn;

use super::AdminState;

/// The reason why a request is not authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
enum AdminAuthError {
    /// The request comes from another machine, and the node has no token.
    RemoteClient(IpAddr),
    /// The request addresses this node by a host name, which an attacker may control through DNS rebinding.
    HostNameUsed,
    /// The request has no token, or a wrong one.
    InvalidToken,
    /// The node cannot read its own token.
    TokenUnreadable(String),
}

/// The middleware that passes on requests from administrators and rejects all others.
pub(super) async fn authenticate(
    State(pages): State<Arc<AdminState>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let headers = request.headers();
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let (host, authorization) = (header(header::HOST), header(header::AUTHORIZATION));
    match check_admin(
        pages.admin_token_file.as_deref(),
        peer.ip(),
        host.unwrap_or_default(),
        authorization,
    ) {
        Ok(()) => next.run(request).await,
        Err(denied) => {
            warn!(%peer, path = request.uri().path(), reason = ?denied, "admin request rejected: authentication failed");
            denied.into_response()
        }
    }
}

fn check_admin(
    file: Option<&Path>,
    peer: IpAddr,
    host: &str,
    authorization: Option<&str>,
) -> Result<(), AdminAuthError> {
    let Some(file) = file else {
        return match peer.to_canonical() {
            own if own.is_loopback() && is_address(host) => Ok(()),
            own if own.is_loopback() => Err(AdminAuthError::HostNameUsed),
            other => Err(AdminAuthError::RemoteClient(other)),
        };
    };
    // Read the file for each request: admin requests are rare, and the file may be replaced.
    let word = token::read(file).map_err(|error| AdminAuthError::TokenUnreadable(error.to_string()))?;
    let authorization = authorization.and_then(|authorization| authorization.split_once(' '));
    let authorization = authorization.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    // Compare hashes, so that the timing reveals nothing about the token.
    let hash = |word: &str| digest(&SHA256, word.as_bytes());
    match authorization {
        Some((_, authorization)) if hash(authorization.trim()).as_ref() == hash(&word).as_ref() => Ok(()),
        _ => Err(AdminAuthError::InvalidToken),
    }
}

impl IntoResponse for AdminAuthError {
    fn into_response(self) -> Response {
        match self {
            AdminAuthError::RemoteClient(peer) => (
                StatusCode::FORBIDDEN,
                format!(
                    "this node accepts admin requests from its own machine only, not from {peer}: run the command there (with Kubernetes \
                     through kubectl exec or port-forward), or set admin.token_file on the node\n"
                ),
            )
                .into_response(),
            AdminAuthError::HostNameUsed => (
                StatusCode::FORBIDDEN,
                "this node accepts admin requests only if they name it by its address: use \
                 http://127.0.0.1:PORT, or set admin.token_file on the node\n",
            )
                .into_response(),
            AdminAuthError::InvalidToken => (
                StatusCode::UNAUTHORIZED,
                [(header::WWW_AUTHENTICATE, "Bearer")],
                "this node accepts admin requests only with its admin token: name the file that holds it with --token-file \
                 or in SYNOD_ADMIN_TOKEN_FILE\n",
            )
                .into_response(),
            AdminAuthError::TokenUnreadable(reason) => (
                StatusCode::SERVICE_UNAVAILABLE,
                format!("this node cannot read its admin token: admin.token_file {reason}\n"),
            )
                .into_response(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(peer: &str) -> IpAddr {
        peer.parse().expect("an address")
    }

    const HOST: &str = "127.0.0.1:7480";

    #[test]
    fn without_a_token_only_the_machine_itself_may_change_something() {
        for own in ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(check_admin(None, from(own), HOST, None), Ok(()), "{own}");
            for name in ["", "example.org:7480", "127.0.0.1.example.org"] {
                let refused = check_admin(None, from(own), name, None);
                assert_eq!(refused, Err(AdminAuthError::HostNameUsed), "{name}");
                let answer = refused.expect_err("refused").into_response();
                assert_eq!(answer.status(), StatusCode::FORBIDDEN);
            }
        }
        for other in ["10.1.0.1", "0.0.0.0", "::ffff:10.1.0.1", "2001:db8::1", "fe80::1"] {
            let refused = check_admin(None, from(other), HOST, Some("Bearer 0123456789abcdef"));
            assert_eq!(refused, Err(AdminAuthError::RemoteClient(from(other).to_canonical())));
            let answer = refused.expect_err("refused").into_response();
            assert_eq!(answer.status(), StatusCode::FORBIDDEN);
        }
    }

    #[test]
    fn with_a_token_every_request_needs_it_and_it_may_be_renewed() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("token");
        let write = |word: &str| std::fs::write(&path, word).expect("written");
        let check_admin = |peer: &str, authorization: Option<&str>| {
            check_admin(Some(&path), from(peer), "db-1.example.org", authorization)
        };
        write("0123456789abcdef\n");
        for peer in ["127.0.0.1", "10.1.0.1"] {
            assert_eq!(check_admin(peer, Some("Bearer 0123456789abcdef")), Ok(()));
            assert_eq!(check_admin(peer, Some("bearer 0123456789abcdef ")), Ok(()));
            for wrong in [
                "Bearer 0123456789abcdeg",
                "Basic 0123456789abcdef",
                "0123456789abcdef",
                "Bearer ",
                "",
            ] {
                assert_eq!(
                    check_admin(peer, Some(wrong)),
                    Err(AdminAuthError::InvalidToken),
                    "{wrong}"
                );
            }
            assert_eq!(check_admin(peer, None), Err(AdminAuthError::InvalidToken));
        }
        write("another word that is");
        assert_eq!(
            check_admin("127.0.0.1", Some("Bearer 0123456789abcdef"))
                .map_err(IntoResponse::into_response)
                .map_err(|answer| answer.status()),
            Err(StatusCode::SERVICE_UNAVAILABLE)
        );
        write("fedcba9876543210");
        assert_eq!(
            check_admin("10.1.0.1", Some("Bearer 0123456789abcdef")),
            Err(AdminAuthError::InvalidToken)
        );
        assert_eq!(check_admin("10.1.0.1", Some("Bearer fedcba9876543210")), Ok(()));
    }
}
