//! Authentication of administrators on the admin port.
//!
//! A caller presents a token from `admin.token_file`, or a named token. The file needs no state, so it also works on a
//! node that has lost its disk. Named tokens are checked against the newest reachable state, which needs no quorum.
//! The file may have only hashes. A command beside the node then [signs with the node's key](super::node_key).
//!
//! Without a token file, a caller on the node's own machine needs no token: over loopback, through `ssh`, or through
//! `kubectl exec` or `port-forward`, where Kubernetes checks the administrator's permissions. With the file, every
//! request needs a token, because a proxy next to the node may make all requests look local.
//!
//! Any web page in a browser on this machine can send requests. With DNS rebinding, a malicious page can make its own
//! host name resolve to this node, and the browser would treat both as the same site. So a request without a token must
//! address the node by IP address or as `localhost`, which such a page cannot do.

use std::net::IpAddr;
use std::path::Path;

use api::listen::http::is_address;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use control::node_access::{FileTokenError, NodeKeyError, TokenHash, find_file_token};
use settings::{PeerCertificateFiles, token};
use storage::machine::{AccessRecords, AdminRole};
use thiserror::Error;
use transport::proof::{self, ProofError, Signer};

use super::{AdminState, node_key, refusal};
use crate::admin::token_check::{self, ACTOR_PREFIX};
use crate::admin::tokens::{self, VerifyError};

/// An authenticated caller.
pub(super) struct Caller {
    /// The name in the audit log.
    pub(super) name: String,
    pub(super) role: AdminRole,
    /// `None` for a local caller who needs no token.
    pub(super) token: Option<AcceptedToken>,
}

/// The secret with which a caller has authenticated.
pub(super) enum AcceptedToken {
    Named(String),
    InFile(String),
    NodeKey(Signer),
}

/// What a request tells about its caller.
pub(super) struct Credentials<'r> {
    peer: IpAddr,
    host: &'r str,
    token: Option<&'r str>,
    proof: Option<&'r str>,
}

/// The reason why a request is denied.
#[derive(Debug, PartialEq, Eq, Error)]
pub(super) enum AdminAuthError {
    #[error(
        "this node accepts admin requests from its own machine only, not from {0}: run the command there (with Kubernetes \
         through kubectl exec or port-forward), use a token from `synod token create`, or set admin.token_file on the node"
    )]
    RemoteClient(IpAddr),
    #[error(
        "this node accepts admin requests only if they name it by its address: use http://127.0.0.1:PORT, or set \
         admin.token_file on the node"
    )]
    HostNameUsed,
    #[error(
        "this node accepts admin requests only with its admin token or a named token: name the file that holds it with \
         --token-file or in SYNOD_CLI_TOKEN_FILE"
    )]
    InvalidToken,
    #[error("this admin token has been replaced: use the new one from `synod token replace`")]
    ReplacedToken,
    #[error(transparent)]
    InvalidProof(#[from] ProofError),
    #[error(transparent)]
    NodeKey(#[from] NodeKeyError),
    #[error("this node cannot read its own certificate: {0}")]
    CertificateUnreadable(String),
    #[error("this node cannot read its admin token: admin.token_file {0}")]
    TokenUnreadable(String),
    #[error(transparent)]
    NamedToken(#[from] VerifyError),
    #[error("permission denied: the token has the role {role}, and this request needs the role {needed}")]
    InsufficientRole { role: AdminRole, needed: AdminRole },
}

impl Credentials<'_> {
    pub(super) fn of(peer: IpAddr, headers: &HeaderMap) -> Credentials<'_> {
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let authorization = header(header::AUTHORIZATION).and_then(|value| value.split_once(' '));
        let bearer = authorization.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        Credentials {
            peer: peer.to_canonical(),
            host: header(header::HOST).unwrap_or_default(),
            token: bearer.map(|(_, token)| token.trim()),
            proof: headers.get(proof::HEADER).and_then(|value| value.to_str().ok()),
        }
    }

    /// Returns the proof of a node's key if it counts after the token's `result`. A wrong token stays an error.
    fn find_proof(&self, result: &Result<Caller, AdminAuthError>) -> Option<&str> {
        let needs_proof = |error: &AdminAuthError| self.token.is_none() || *error == AdminAuthError::ReplacedToken;
        self.proof.filter(|_| result.as_ref().is_err_and(needs_proof))
    }
}

/// Identifies the caller.
pub(super) async fn authenticate(
    default: &AdminState,
    credentials: &Credentials<'_>,
) -> Result<Caller, AdminAuthError> {
    let result = check_token(default, credentials).await;
    match credentials.find_proof(&result).zip(default.secrets.as_ref()) {
        Some((proof, secrets)) => node_key::authenticate(&secrets.certificates, Some(default), proof).await,
        None => result,
    }
}

/// A named token has only its own role, even where no token is needed.
async fn check_token(default: &AdminState, credentials: &Credentials<'_>) -> Result<Caller, AdminAuthError> {
    let (file, records) = (
        default.admin_token_file.as_deref(),
        default.state.access().unwrap_or_default(),
    );
    let in_file = file.map(|file| check_file(file, &records, credentials.token));
    if let (Some(Ok(_)), Some(secret)) = (&in_file, credentials.token)
        && token_check::is_replaced_at_peer(default, token::hash(secret)).await
    {
        return Err(AdminAuthError::ReplacedToken);
    }

    match (in_file, credentials.token.filter(|token| token::is_named(token))) {
        (Some(Ok(caller)), _) => Ok(caller),
        (_, Some(secret)) => {
            let (name, role) = tokens::verify(default, secret).await?;
            let name = format!("{ACTOR_PREFIX}{name}");
            Ok(Caller {
                name,
                role,
                token: Some(AcceptedToken::Named(secret.to_owned())),
            })
        }
        (Some(Err(error)), None) => Err(error),
        (None, None) => check_local(credentials),
    }
}

/// Identifies the caller at a node that has no data, and so no named tokens.
pub(super) async fn authenticate_without_state(
    file: Option<&Path>,
    certificates: &PeerCertificateFiles,
    credentials: &Credentials<'_>,
) -> Result<Caller, AdminAuthError> {
    let result = match file {
        Some(file) => check_file(file, &AccessRecords::default(), credentials.token),
        None if credentials.token.is_some_and(token::is_named) => Err(VerifyError::StateIncomplete.into()),
        None => check_local(credentials),
    };
    match credentials.find_proof(&result) {
        Some(proof) => node_key::authenticate(certificates, None, proof).await,
        None => result,
    }
}

pub(super) fn check_role(role: AdminRole, needed: AdminRole) -> Result<(), AdminAuthError> {
    let error = AdminAuthError::InsufficientRole { role, needed };
    role.includes(needed).then_some(()).ok_or(error)
}

fn check_local(credentials: &Credentials<'_>) -> Result<Caller, AdminAuthError> {
    match credentials.peer {
        own if own.is_loopback() && is_address(credentials.host) => Ok(Caller {
            name: "local".to_owned(),
            role: AdminRole::Admin,
            token: None,
        }),
        own if own.is_loopback() => Err(AdminAuthError::HostNameUsed),
        other => Err(AdminAuthError::RemoteClient(other)),
    }
}

pub(super) fn check_file(
    file: &Path,
    records: &AccessRecords,
    presented: Option<&str>,
) -> Result<Caller, AdminAuthError> {
    // Read the file for each request: admin requests are rare, and the file may be replaced.
    let mut all = token::read_all(file).map_err(|error| AdminAuthError::TokenUnreadable(error.to_string()))?;
    let secret = presented.ok_or(AdminAuthError::InvalidToken)?;

    // Compare hashes, so that the timing reveals nothing about the token.
    let listed: Vec<TokenHash> = all.iter().map(|token| token.hash).collect();
    let found = match find_file_token(records, &listed, token::hash(secret)) {
        Ok(line) => all.swap_remove(line),
        Err(FileTokenError::Replaced) => return Err(AdminAuthError::ReplacedToken),
        Err(FileTokenError::Unknown) => return Err(AdminAuthError::InvalidToken),
    };
    let suffix = found.name.map(|name| format!(":{name}")).unwrap_or_default();
    Ok(Caller {
        name: format!("token-file{suffix}"),
        role: found.role,
        token: Some(AcceptedToken::InFile(secret.to_owned())),
    })
}

impl IntoResponse for AdminAuthError {
    fn into_response(self) -> Response {
        let code = match self {
            // Commands try their next endpoint after this response.
            Self::NamedToken(VerifyError::StateIncomplete | VerifyError::Removed | VerifyError::Outdated(_))
            | Self::NodeKey(NodeKeyError::Unconfirmed(_)) => return refusal(StatusCode::SERVICE_UNAVAILABLE, &self),
            Self::TokenUnreadable(_) | Self::CertificateUnreadable(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::InvalidToken
            | Self::ReplacedToken
            | Self::NamedToken(_)
            | Self::InvalidProof(_)
            | Self::NodeKey(_) => StatusCode::UNAUTHORIZED,
            Self::RemoteClient(_) | Self::HostNameUsed | Self::InsufficientRole { .. } => StatusCode::FORBIDDEN,
        };
        (code, [(header::WWW_AUTHENTICATE, "Bearer")], format!("{self}\n")).into_response()
    }
}

#[cfg(test)]
mod tests {
    use status::NodeStatus;

    use super::*;
    use crate::http::tests::test_state;

    const HOST: &str = "127.0.0.1:7480";
    /// The hash of `0123456789abcdef`.
    const HASH: &str = "sha256:9f9f5111f7b27a781f1f1ddde5ebc2dd2b796bfc7365c9c28b548e564176929f";

    /// Authenticates at a node without a state. Returns the caller's name and role, or the status code.
    async fn check(file: Option<&Path>, peer: &str, host: &str, authorization: &str) -> Result<String, u16> {
        let mut state = std::sync::Arc::into_inner(test_state(NodeStatus::default())).unwrap();
        state.admin_token_file = file.map(Path::to_owned);
        let headers = [(header::HOST, host), (header::AUTHORIZATION, authorization)];
        let headers = HeaderMap::from_iter(headers.map(|(name, value)| (name, value.parse().unwrap())));
        match authenticate(&state, &Credentials::of(peer.parse().unwrap(), &headers)).await {
            Ok(Caller { name, role, .. }) => Ok(format!("{name} {role}")),
            Err(error) => Err(error.into_response().status().as_u16()),
        }
    }

    #[tokio::test]
    async fn without_a_token_only_the_machine_itself_may_change_something() {
        for authorization in ["", "Bearer 0123456789abcdef"] {
            for own in ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"] {
                assert_eq!(check(None, own, HOST, authorization).await.unwrap(), "local admin");
                for name in ["", "example.org:7480", "127.0.0.1.example.org"] {
                    assert_eq!(check(None, own, name, authorization).await, Err(403), "{name}");
                }
            }
            for other in ["10.1.0.1", "0.0.0.0", "::ffff:10.1.0.1", "2001:db8::1", "fe80::1"] {
                assert_eq!(check(None, other, HOST, authorization).await, Err(403), "{other}");
            }
        }
    }

    #[tokio::test]
    async fn a_node_without_a_state_accepts_no_named_token() {
        let named = format!("Bearer synod_{}", "0".repeat(64));
        assert_eq!(check(None, "127.0.0.1", HOST, &named).await, Err(503));
    }

    #[tokio::test]
    async fn with_a_token_every_request_needs_it_and_it_may_be_renewed() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("token");
        let write = |text: &str| std::fs::write(&path, text).expect("written");
        let with_hash = format!("Bearer {HASH}");
        for peer in ["127.0.0.1", "10.1.0.1"] {
            let check = async |authorization| check(Some(&path), peer, "db-1.example.org", authorization).await;
            write("0123456789abcdef\nfedcba9876543210 backup nightly\n");
            for right in ["Bearer 0123456789abcdef", "bearer 0123456789abcdef "] {
                assert_eq!(check(right).await.unwrap(), "token-file admin");
            }
            let second = check("Bearer fedcba9876543210").await;
            assert_eq!(second.unwrap(), "token-file:nightly backup");
            for wrong in [
                "Bearer 0123456789abcdeg",
                "Basic 0123456789abcdef",
                "0123456789abcdef",
                "Bearer ",
                "",
            ] {
                assert_eq!(check(wrong).await, Err(401), "{wrong}");
            }
            write("another word that is");
            assert_eq!(check("Bearer 0123456789abcdef").await, Err(503));
            write("fedcba9876543210");
            assert_eq!(check("Bearer 0123456789abcdef").await, Err(401));
            assert_eq!(check("Bearer fedcba9876543210").await.unwrap(), "token-file admin");
            write(HASH);
            assert_eq!(check("Bearer 0123456789abcdef").await.unwrap(), "token-file admin");
            assert_eq!(check(&with_hash).await, Err(401));
        }
    }
}
