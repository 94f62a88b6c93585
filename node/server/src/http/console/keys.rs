//! The console's key browser: the read-only calls of the client API, behind admin authentication.
//!
//! If the keyspace has authentication enabled, the caller must also [log in](super::logins) as a user, and sees only
//! the keys that this user may read. Otherwise the caller sees all keys, and so needs a role that may read all data.
//! `?keyspace=NAME` selects a keyspace, which has its own users.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequestParts, Query, Request};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, post};
use axum::{Extension, Json, RequestPartsExt as _, Router};
use base::audit::Actor;
use base::clock::unix_time;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::Deserialize;
use serde_json::{Value, json};
use settings::keyspace::DEFAULT;
use storage::machine::AdminRole;
use storage::machine::auth::{Access, AuthState, KeyRange};
use tonic::codegen::Service as _;

use super::ConsoleState;
use super::logins::{Login, LoginScope};
use crate::http::audit::AuditEntry;
use crate::http::{AdminState, admin_auth, authorization};

const RANGE: &str = "/v3/kv/range";
const AUTHENTICATE: &str = "/v3/auth/authenticate";

/// Has the ID of a login in the page's requests, and the user's token in those to the gateway.
const TOKEN_HEADER: HeaderName = HeaderName::from_static("grpc-metadata-token");
const READ_HEADER: HeaderName = HeaderName::from_static("synod-read");
const READ_TIME_HEADER: HeaderName = HeaderName::from_static("synod-read-time");

/// How long a read waits for a quorum before it counts as unconfirmed.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn router() -> Router<Arc<AdminState>> {
    let refuse = async || (StatusCode::NOT_FOUND, "the console is read-only\n");
    Router::new()
        .route("/console/v3/{*call}", any(refuse))
        .route("/console/v3/kv/range", post(range))
        .route("/console/v3/auth/authenticate", post(log_in))
        .route("/console/v3/auth/logout", post(log_out))
        .route("/console/v3/session", post(session))
}

/// The query parameters of a call.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CallQuery {
    /// The keyspace; `default` if omitted.
    keyspace: Option<String>,
    /// Whether to tell if a read has the newest data.
    #[serde(default)]
    confirm: bool,
}

/// An administrator's request about one keyspace.
struct KeysCall {
    console: Arc<ConsoleState>,
    log: Arc<AdminState>,
    role: AdminRole,
    audit: AuditEntry,
    scope: LoginScope,
    login_id: Option<String>,
    confirm: bool,
    /// The head of the requests to the gateway. It lacks the admin token, which the API would take for a user's token.
    head: Parts,
}

/// The login of a request has ended, or has never existed.
struct LoginEndedError;

impl FromRequestParts<Arc<AdminState>> for KeysCall {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, default: &Arc<AdminState>) -> Result<KeysCall, Response> {
        type Extracted = (
            Extension<Arc<ConsoleState>>,
            Extension<AdminRole>,
            Extension<AuditEntry>,
            Query<CallQuery>,
        );
        let (Extension(console), Extension(role), Extension(audit), Query(query)): Extracted = parts.extract().await?;
        let keyspace = query.keyspace.unwrap_or_else(|| DEFAULT.to_owned());
        audit.keyspace(&keyspace);
        audit.target(parts.uri.path().trim_start_matches("/console"));
        let others = default.others.as_ref().filter(|_| keyspace != DEFAULT);
        let log = match others.map(|others| others.directory.open(&keyspace)) {
            None => default.clone(),
            Some(Ok(open)) => open.admin_state,
            Some(Err(reason)) => return Err((StatusCode::NOT_FOUND, format!("{reason}\n")).into_response()),
        };

        let mut head = parts.clone();
        let mut take = |name| Some(String::from_utf8_lossy(head.headers.remove(name)?.as_bytes()).into_owned());
        let (authorization, login_id) = (take(header::AUTHORIZATION).unwrap_or_default(), take(TOKEN_HEADER));
        head.headers.remove(header::CONTENT_LENGTH);
        Ok(KeysCall {
            console,
            log,
            role,
            audit,
            scope: LoginScope {
                keyspace,
                authorization,
            },
            login_id,
            confirm: query.confirm,
            head,
        })
    }
}

impl KeysCall {
    /// Returns the response that denies the request, if the caller's role does not suffice.
    fn denial(&self) -> Option<Response> {
        let has_users = self.log.state.auth().enabled;
        let needed = if has_users {
            AdminRole::Viewer
        } else {
            AdminRole::Backup
        };
        let error = admin_auth::check_role(self.role, needed).err()?;
        Some(authorization::deny(&self.audit, error))
    }

    fn login(&self) -> Result<Option<Login>, LoginEndedError> {
        let resume = |id: &String| self.console.logins.resume(&self.scope, id).ok_or(LoginEndedError);
        self.login_id.as_ref().map(resume).transpose()
    }

    /// Passes a call on to the JSON gateway of the keyspace.
    async fn forward(&self, path: &'static str, login: Option<&Login>, body: Body) -> Response {
        let mut request = Request::from_parts(self.head.clone(), body);
        (*request.method_mut(), *request.uri_mut()) = (Method::POST, Uri::from_static(path));
        request
            .headers_mut()
            .extend(login.map(|login| (TOKEN_HEADER, login.token.clone())));
        let Ok(response) = self.log.gateway.clone().call(request).await;
        // Authentication may have been disabled before the keys were read.
        self.denial().unwrap_or(response)
    }
}

impl IntoResponse for LoginEndedError {
    fn into_response(self) -> Response {
        let body = json!({ "code": tonic::Code::Unauthenticated as i32, "message": "etcdserver: invalid auth token" });
        (StatusCode::UNAUTHORIZED, Json(body)).into_response()
    }
}

async fn range(call: KeysCall, body: Body) -> Result<Response, LoginEndedError> {
    if let Some(denial) = call.denial() {
        return Ok(denial);
    }
    let login = call.login()?;
    if !call.confirm {
        return Ok(call.forward(RANGE, login.as_ref(), body).await);
    }

    let millis = u64::try_from(unix_time().as_millis()).unwrap_or(u64::MAX);
    let requests = &call.log.requests;
    let is_confirmed = requests.status().leader.is_some() && requests.read_barrier(CONFIRMATION_TIMEOUT).await.is_ok();
    let state = if is_confirmed { "confirmed" } else { "unconfirmed" };
    let headers = [
        (READ_HEADER, HeaderValue::from_static(state)),
        (READ_TIME_HEADER, millis.into()),
    ];
    Ok((headers, call.forward(RANGE, login.as_ref(), body).await).into_response())
}

async fn log_in(call: KeysCall, body: Bytes) -> Response {
    if let Some(denial) = call.denial() {
        return denial;
    }
    let response = call.forward(AUTHENTICATE, None, body.clone().into()).await;
    if !response.status().is_success() {
        return response;
    }

    let text = |json: &[u8], field: &str| Some(serde_json::from_slice::<Value>(json).ok()?[field].as_str()?.to_owned());
    let granted = to_bytes(response.into_body(), call.log.largest_request)
        .await
        .unwrap_or_default();
    let token = text(&granted, "token").and_then(|token| HeaderValue::try_from(token).ok());
    let login = text(&body, "name")
        .zip(token)
        .map(|(user, token)| Login { user, token });
    match login.and_then(|login| call.console.logins.begin(&call.scope, login)) {
        Some(id) => Json(json!({ "token": id })).into_response(),
        None => (StatusCode::INTERNAL_SERVER_ERROR, "the login could not be stored\n").into_response(),
    }
}

async fn log_out(call: KeysCall) -> Json<Value> {
    if let Some(id) = &call.login_id {
        call.console.logins.end(&call.scope, id);
    }
    Json(json!({}))
}

/// Tells who is logged in, and which keys they may read.
async fn session(call: KeysCall, Extension(actor): Extension<Actor>) -> Result<Response, LoginEndedError> {
    if let Some(denial) = call.denial() {
        return Ok(denial);
    }
    call.audit.skip();
    let (auth, login) = (call.log.state.auth(), call.login()?);
    let login = login.filter(|_| auth.enabled);
    let readable = match &login {
        Some(login) if !auth.is_root(&login.user) => Some(readable_ranges(&auth, &login.user)),
        None if auth.enabled => Some(BTreeSet::new()),
        _ => None,
    };

    // Only the API knows whether the token is still valid. It checks that before the permissions.
    if login.is_some() {
        let key = readable.iter().flatten().next().map_or(&[0][..], |range| &range.key);
        let probe = json!({ "key": BASE64_STANDARD.encode(key), "count_only": true, "serializable": true });
        let response = call.forward(RANGE, login.as_ref(), probe.to_string().into()).await;
        if ![StatusCode::OK, StatusCode::FORBIDDEN].contains(&response.status()) {
            return Ok(response);
        }
    }

    let encode = |range: &KeyRange| {
        let [key, range_end] = [&range.key, &range.range_end].map(|bytes| BASE64_STANDARD.encode(bytes));
        json!({ "key": key, "range_end": range_end })
    };
    let body = json!({
        "admin": actor.name,
        "role": call.role.to_string(),
        "auth_enabled": auth.enabled,
        "user": login.map(|login| login.user),
        "readable": readable.map(|ranges| Vec::from_iter(ranges.into_iter().map(encode))),
    });
    Ok(Json(body).into_response())
}

/// Returns the ranges that the roles of a user make readable.
fn readable_ranges<'a>(auth: &'a AuthState, user: &str) -> BTreeSet<&'a KeyRange> {
    let roles = auth.users.get(user).into_iter().flat_map(|user| &user.roles);
    let permissions = roles
        .filter_map(|role| auth.roles.get(role))
        .flat_map(|role| &role.permissions);
    let readable = permissions.filter(|(_, access)| access.includes(Access::Read));
    readable.map(|(range, _)| range).collect()
}
