//! Handles `Authenticate`: exchanges a user name and password for a token.

use std::net::IpAddr;
use std::time::Duration;

use base::audit::Outcome;
use proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use storage::machine::auth::AuthState;
use tokio::time::sleep;
use tonic::{Code, Request, Response, Status};

use super::super::admission::DelayedMarker;
use super::super::open_stream::needs_leader;
use super::{RpcResult, guard, token};
use crate::Api;
use crate::context::ConnectionInfo;

/// The maximum combined size of the user name and password of a login that is retried while the queue is full. Such
/// logins wait outside the queue, so their memory must be bounded separately.
const MAX_RETRIED_LOGIN_BYTES: usize = 1024;

/// The number of times that a login tries to enter a full queue, and the delay between attempts. Together they amount
/// to one minute.
const MAX_ATTEMPTS: usize = 240;
const RETRY_DELAY: Duration = Duration::from_millis(250);

impl Api {
    /// Handles a login. etcd clients log in before they resume a watch. They abort the watch if the login fails with
    /// one of etcd's error texts, but retry after any other UNAVAILABLE error. Transient failures are therefore
    /// reported with a text of Synod's own. The exception is "no leader", which is returned unchanged to a client that
    /// requires a leader.
    pub(super) async fn log_in(&self, request: Request<AuthenticateRequest>) -> RpcResult<AuthenticateResponse> {
        let needs_leader = needs_leader(request.metadata());
        let event = self.new_audit_event(&request);
        self.check_password_with_retries(request).await.map_err(|refused| {
            // Other errors mean that the node checks no passwords at present.
            match refused.code() {
                Code::InvalidArgument => event.reason(refused.message()).record(Outcome::Denied),
                Code::ResourceExhausted => event.reason(refused.message()).record(Outcome::Failed),
                _ => {}
            }
            if refused.code() == Code::ResourceExhausted {
                self.inner.metrics.login_refused(true);
            }
            let is_final = needs_leader && refused.message() == "etcdserver: no leader";
            if refused.code() == Code::Unavailable && !is_final {
                Status::unavailable(format!(
                    "synod: login is temporarily unavailable, try again: {}",
                    refused.message()
                ))
            } else {
                refused
            }
        })
    }

    /// Checks the password. If the login was delayed at admission and the queue is full, retries for a while, because
    /// logins that waited for a leader all resume at once and can overflow the queue.
    async fn check_password_with_retries(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> RpcResult<AuthenticateResponse> {
        let (metadata, extensions, login) = request.into_parts();
        if extensions.get::<DelayedMarker>().is_some()
            && login.name.len() + login.password.len() <= MAX_RETRIED_LOGIN_BYTES
        {
            for _ in 0..MAX_ATTEMPTS {
                let again = Request::from_parts(metadata.clone(), extensions.clone(), login.clone());
                match self.check_password(again).await {
                    Err(refused) if refused.code() == Code::ResourceExhausted => sleep(RETRY_DELAY).await,
                    checked => return checked,
                }
            }
        }
        self.check_password(Request::from_parts(metadata, extensions, login))
            .await
    }

    async fn check_password(&self, request: Request<AuthenticateRequest>) -> RpcResult<AuthenticateResponse> {
        let reached = request.extensions().get::<ConnectionInfo>();
        let address = reached.map(|reached| reached.remote.ip());
        let (timeout, AuthenticateRequest { name, password }) = self.admit(request)?;
        for _ in 0..guard::MAX_ATTEMPTS {
            if let Some(token) = self.try_issue_token(address, &name, &password, timeout).await? {
                let header = Some(self.header(self.inner.store.revision()));
                return Ok(Response::new(AuthenticateResponse { header, token }));
            }
        }
        Err(Status::unavailable("the password keeps changing"))
    }

    /// Verifies the password, and returns a token. Returns `None` if the stored password has changed meanwhile, because
    /// the token would then belong to a password that was not verified.
    async fn try_issue_token(
        &self,
        address: Option<IpAddr>,
        name: &str,
        password: &str,
        timeout: Duration,
    ) -> Result<Option<String>, Status> {
        // Enter the bounded queue before waiting for the read barrier. This limits the memory of waiting logins, whose
        // names and passwords can be as large as any message.
        let mut place = self.inner.passwords.enqueue(address, name)?;
        place.run_unless_evicted(self.read_barrier(timeout)).await?;
        let auth = self.inner.store.auth();
        if !auth.enabled {
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        }
        let hash = password_hash(&auth, name);
        if !place.verify(password.to_owned(), hash.cloned()).await? {
            self.inner.metrics.login_refused(false);
            let refused = "etcdserver: authentication failed, invalid user ID or password";
            return Err(Status::invalid_argument(refused));
        }
        let current = self.ensure_signing_secret(timeout).await?;
        let expires = guard::now().saturating_add(self.token_life.as_secs());
        let is_unchanged = current.enabled && password_hash(&current, name) == hash;
        Ok(is_unchanged.then(|| token::issue(&current, name, expires)))
    }
}

/// Returns `None` if the user does not exist or has no password.
fn password_hash<'a>(auth: &'a AuthState, user: &str) -> Option<&'a String> {
    Some(&auth.users.get(user)?.password).filter(|hash| !hash.is_empty())
}
