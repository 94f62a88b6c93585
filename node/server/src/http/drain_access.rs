//! Predicts whether this node would accept its own `synod drain`.
//!
//! The stop command of a systemd unit or a pod has the node's settings and environment. If it is denied, the node stops
//! without a maintenance permit, and hardly anybody reads its output. So the status reports that beforehand.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base::clock::unix_time;
use client::admin_http::TOKEN_VARIABLE;
use settings::token;
use storage::machine::AdminRole;
use thiserror::Error;

use super::admin_auth::{self, AdminAuthError};
use crate::admin::tokens;
use crate::directory::AdminState;

/// The reason why the drain would be denied. The status is public, so these texts name no file and no token.
#[derive(Debug, PartialEq, Eq, Error)]
pub(super) enum DrainAccessError {
    #[error("its token file is unreadable or malformed")]
    UnusableFile,
    #[error("the token that the node's environment selects is wrong, expired or revoked")]
    InvalidToken,
    #[error("the first token in its file has the role {0}, but needs maintainer or admin")]
    InsufficientRole(AdminRole),
    #[error("it needs admin.token_file, because listen.http does not include the loopback address")]
    NoToken,
}

/// Checks the drain's access against the state of `default`. Reads files, but calls no other node.
pub(super) fn check(default: &AdminState) -> Result<(), DrainAccessError> {
    // The other variables set `admin.token_file`, of which the node may have a copy.
    let given = std::env::var_os(TOKEN_VARIABLE).map(PathBuf::from);
    // Under systemd the drain runs as root, and may read a file that the node may not.
    let is_protected =
        |file: &PathBuf| File::open(file).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    if given.as_ref().is_some_and(is_protected) {
        return Ok(());
    }
    check_token_file(default, given.as_deref().or(default.admin_token_file.as_deref()))
}

/// Follows [`admin_auth::authenticate`] for a command that sends the first token of `file`.
fn check_token_file(default: &AdminState, file: Option<&Path>) -> Result<(), DrainAccessError> {
    let secret = file.map(token::read).transpose();
    let secret = match secret.map_err(|_| DrainAccessError::UnusableFile)? {
        // The file has only a hash, so the drain signs with the node's key.
        Some(None) => return Ok(()),
        secret => secret.flatten(),
    };
    let (accepted, records) = (default.admin_token_file.as_deref(), default.state.access());
    let known = records.clone().unwrap_or_default();
    let in_file = accepted.map(|file| admin_auth::check_file(file, &known, secret.as_deref()));
    let address = default.listen.http.ip().to_canonical();
    let role = match (in_file, secret.filter(|secret| token::is_named(secret))) {
        (Some(Ok(caller)), _) => caller.role,
        (_, Some(secret)) => {
            // A node without its state cannot tell yet.
            let Some(records) = records else {
                return Ok(());
            };
            let found = tokens::find_valid(&records, &secret, unix_time().as_secs());
            found.map_err(|_| DrainAccessError::InvalidToken)?.1
        }
        // The node's key counts instead.
        (Some(Err(AdminAuthError::ReplacedToken)), None) => return Ok(()),
        (Some(Err(AdminAuthError::TokenUnreadable(_))), None) => return Err(DrainAccessError::UnusableFile),
        (Some(Err(_)), None) => return Err(DrainAccessError::InvalidToken),
        (None, None) if address.is_loopback() || address.is_unspecified() => AdminRole::Admin,
        (None, None) => return Err(DrainAccessError::NoToken),
    };
    admin_auth::check_role(role, AdminRole::Maintainer).map_err(|_| DrainAccessError::InsufficientRole(role))
}

#[cfg(test)]
mod tests {
    use status::NodeStatus;

    use super::*;
    use crate::http::tests::test_state;

    #[tokio::test]
    async fn a_drain_without_a_token_needs_the_loopback_address() {
        let mut state = std::sync::Arc::into_inner(test_state(NodeStatus::default())).unwrap();
        for (listen, expected) in [
            ("127.0.0.1:7480", Ok(())),
            ("[::]:7480", Ok(())),
            ("10.1.0.1:7480", Err(DrainAccessError::NoToken)),
        ] {
            state.listen.http = listen.parse().unwrap();
            assert_eq!(check_token_file(&state, None), expected, "{listen}");
        }
    }
}
