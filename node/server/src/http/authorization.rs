//! Checks every request on the admin port against the [table of routes](super::routes), and audits it.
//!
//! The handler of a route with a role finds the caller's [`Actor`] and [`AdminRole`], and the [`AuditEntry`], in the
//! extensions of its request.

use std::net::SocketAddr;
use std::sync::Arc;

use admin_api::FailureOutcome;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use base::audit::{Actor, Event, Outcome};
use serde_json::json;
use storage::machine::AdminRole;
use tonic::codegen::Service as _;

use super::admin_auth::{self, AdminAuthError, Credentials};
use super::audit::AuditEntry;
use super::routes::{self, Kind, Policy};
use super::token_guard::TokenGuard;
use crate::admin::token_check::ACTOR_PREFIX;
use crate::admin::tokens::VerifyError;
use crate::directory::AdminState;

/// The maximum size of a body that may ask for a dry run. The handlers have the same limit.
const MAX_INSPECTED_BYTES: usize = 2 << 20;

/// Passes a request on to `handlers`, the routes of `keyspace`, if its caller may make it.
pub(super) async fn serve(
    default: &Arc<AdminState>,
    peer: SocketAddr,
    keyspace: &str,
    handlers: Router,
    mut request: Request,
) -> Response {
    let path = request.uri().path();
    let Some(route) = routes::with_path(path).find(|route| route.has_method(request.method().as_str())) else {
        return reject_unknown(path);
    };
    let Some(policy) = route.policy else {
        return call(handlers, request).await;
    };
    let begin_audit = |actor: &Actor| {
        let event = Event::new(policy.action, actor);
        AuditEntry::new(match policy.kind {
            Kind::Query | Kind::Cluster | Kind::ClusterOrDryRun(_) => event,
            Kind::Download | Kind::Keyspace | Kind::KeyspaceOrDryRun(_) => event.keyspace(keyspace),
        })
    };
    let credentials = Credentials::of(peer.ip(), request.headers());
    let caller = match admin_auth::authenticate(default, &credentials).await {
        Ok(caller) => caller,
        Err(error) => return deny(&begin_audit(&Actor::anonymous(Some(peer))), error),
    };
    let actor = Actor::new(caller.name, Some(peer));
    let audit = begin_audit(&actor);
    let revokes_itself = is_path_of_own_token(path, &actor);
    let guard = Arc::new(TokenGuard {
        default: default.clone(),
        token: caller.token,
        role: caller.role,
    });
    request = request.map(|body| guard.clone().guard_upload(body));
    let Some(needed) = find_needed_role(policy, &mut request, &audit).await else {
        audit.record(Outcome::Failed);
        let reason = "the request body is too large or incomplete\n";
        return (StatusCode::PAYLOAD_TOO_LARGE, reason).into_response();
    };
    if let Err(error) = admin_auth::check_role(caller.role, needed) {
        return deny(&audit, error);
    }
    request.extensions_mut().insert(actor);
    request.extensions_mut().insert(caller.role);
    request.extensions_mut().insert(audit.clone());
    let handler = call(handlers, request);
    let response = if revokes_itself {
        handler.await
    } else {
        guard
            .run(handler)
            .await
            .unwrap_or_else(|error| report_cancellation(&audit, &error))
    };
    if !response.status().is_success() {
        audit.detail("status", response.status().as_u16());
    }
    audit.record(outcome(policy.kind, &response));
    match policy.kind {
        Kind::Download if response.status().is_success() => response.map(|body| guard.guard_download(body)),
        _ => response,
    }
}

/// Returns whether `path` is the one at which the caller's own token is revoked.
fn is_path_of_own_token(path: &str, actor: &Actor) -> bool {
    let name = actor.name.strip_prefix(ACTOR_PREFIX);
    name.is_some_and(|name| path.rsplit_once('/') == Some((admin_api::tokens::PATH, name)))
}

/// Returns the response to a request whose token became invalid while it ran. An earlier step may have taken effect.
fn report_cancellation(audit: &AuditEntry, error: &VerifyError) -> Response {
    let reason = format!("the request was cancelled: {error}");
    audit.reason(&reason);
    let body = json!({ "outcome": "unknown", "reason": reason, "again": false });
    (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
}

/// Records a denied request, and returns its response.
pub(super) fn deny(audit: &AuditEntry, error: AdminAuthError) -> Response {
    audit.reason(&error);
    audit.record(Outcome::Denied);
    error.into_response()
}

/// Returns the role that a request needs, or `None` if that depends on a body that cannot be read.
async fn find_needed_role(policy: Policy, request: &mut Request, audit: &AuditEntry) -> Option<AdminRole> {
    match policy.kind {
        Kind::Query => audit.skip(),
        Kind::KeyspaceOrDryRun(inspect) | Kind::ClusterOrDryRun(inspect) => {
            let body = std::mem::take(request.body_mut());
            let body = to_bytes(body, MAX_INSPECTED_BYTES).await.ok()?;
            *request.body_mut() = Body::from(body.clone());
            if inspect(&body, audit) {
                audit.skip();
                return Some(AdminRole::Viewer);
            }
        }
        Kind::Download | Kind::Cluster | Kind::Keyspace => {}
    }
    Some(policy.role)
}

async fn call(mut handlers: Router, request: Request) -> Response {
    handlers.call(request).await.unwrap_or_else(|never| match never {})
}

fn reject_unknown(path: &str) -> Response {
    let methods: Vec<&str> = routes::with_path(path).map(|route| route.method).collect();
    if methods.is_empty() {
        return StatusCode::NOT_FOUND.into_response();
    }
    (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, methods.join(","))]).into_response()
}

/// Returns the outcome for the audit log. A handler whose status does not show an unknown outcome adds it as an extension.
pub(super) fn outcome(kind: Kind, response: &Response) -> Outcome {
    match (response.status().as_u16(), kind) {
        _ if response.extensions().get() == Some(&FailureOutcome::Unknown) => Outcome::Unknown,
        (..400, Kind::Download) => Outcome::Started,
        (..400, _) => Outcome::Succeeded,
        (401 | 403, _) => Outcome::Denied,
        (400..=499 | 501, _) | (_, Kind::Download) => Outcome::Failed,
        _ => Outcome::Unknown,
    }
}
