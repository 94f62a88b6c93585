//! Ends a request on the admin port when its token stops being valid.
//!
//! A request can outlast its authentication: the client may delay its body or its download, and the handler may wait
//! for a leader, from which the node then learns of a revocation.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{Body, Bytes, HttpBody as _};
use base::polling;
use control::node_access::NodeKeyError;
use storage::machine::AdminRole;
use tonic::codegen::tokio_stream::{StreamExt as _, once};

use super::admin_auth::{self, AcceptedToken, AdminAuthError};
use super::node_key;
use crate::admin::token_check::TokenCheckError;
use crate::admin::tokens::{self, VerifyError};
use crate::directory::AdminState;

/// How often a transfer has its token verified in full, which may involve other nodes.
const VERIFY_INTERVAL: Duration = Duration::from_secs(5);

/// The token of a request in progress, and the role with which it was accepted.
pub(super) struct TokenGuard {
    pub(super) default: Arc<AdminState>,
    pub(super) token: Option<AcceptedToken>,
    pub(super) role: AdminRole,
}

impl TokenGuard {
    /// Runs a handler, and cancels it before its next step once this node has applied the revocation of its token.
    pub(super) async fn run<T>(&self, handler: impl Future<Output = T>) -> Result<T, VerifyError> {
        let mut handler = pin!(handler);
        poll_fn(|context| {
            if let Some(AcceptedToken::Named(secret)) = &self.token {
                tokens::check_still_valid(&self.default, secret)?;
            }
            handler.as_mut().poll(context).map(Ok)
        })
        .await
    }

    /// Makes a request's body fail if the token is invalid when its end arrives.
    pub(super) fn guard_upload(self: Arc<Self>, body: Body) -> Body {
        if self.token.is_none() || body.is_end_stream() {
            return body;
        }
        let verified_at = Instant::now();
        let end = once(self).then(move |guard| async move {
            guard
                .check(verified_at.elapsed() >= polling::scale(VERIFY_INTERVAL))
                .await
                .map_err(axum::Error::new)?;
            Ok(Bytes::new())
        });
        Body::from_stream(body.into_data_stream().chain(end))
    }

    /// Makes a response's body fail when the token becomes invalid.
    pub(super) fn guard_download(self: Arc<Self>, body: Body) -> Body {
        let mut verified_at = Instant::now();
        Body::from_stream(body.into_data_stream().then(move |chunk| {
            let (guard, is_due) = (self.clone(), verified_at.elapsed() >= polling::scale(VERIFY_INTERVAL));
            if is_due {
                verified_at = Instant::now();
            }
            async move {
                guard.check(is_due).await.map_err(axum::Error::new)?;
                chunk
            }
        }))
    }

    /// Fails if the token is known to be invalid. A node that merely cannot tell at the moment lets the request go on.
    async fn check(&self, may_ask_peers: bool) -> Result<(), AdminAuthError> {
        match (&self.token, &self.default.admin_token_file) {
            (Some(AcceptedToken::Named(secret)), _) if may_ask_peers => {
                match tokens::verify(&self.default, secret).await {
                    Ok(_) | Err(VerifyError::StateIncomplete | VerifyError::Outdated(TokenCheckError::Unconfirmed)) => {
                        Ok(())
                    }
                    Err(error) => Err(error.into()),
                }
            }
            (Some(AcceptedToken::Named(secret)), _) => Ok(tokens::check_still_valid(&self.default, secret)?),
            (Some(AcceptedToken::InFile(secret)), Some(file)) => {
                let records = self.default.state.access().unwrap_or_default();
                match admin_auth::check_file(file, &records, Some(secret)) {
                    Ok(caller) => admin_auth::check_role(caller.role, self.role),
                    Err(AdminAuthError::TokenUnreadable(_)) => Ok(()),
                    Err(error) => Err(error),
                }
            }
            (Some(AcceptedToken::NodeKey(signer)), _) => match node_key::authorize(signer, Some(&self.default), true) {
                Ok(role) => admin_auth::check_role(role, self.role),
                Err(AdminAuthError::NodeKey(NodeKeyError::Unconfirmed(_))) => Ok(()),
                Err(error) => Err(error),
            },
            _ => Ok(()),
        }
    }
}
