//! A login: a name and a password for a token.

use std::time::Duration;

use proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use tokio::time::sleep;
use tonic::{Code, Request, Response, Status};

use super::super::holding::Held;
use super::super::open_stream::needs_leader;
use super::{Answer, guard, token};
use crate::Api;
use crate::listen::Reached;

/// Bytes of name and password up to which a login may wait outside the queue.
const SHORT: usize = 1024;

/// How often it asks for a place, and the pause after each time: a minute in all.
const TRIES: usize = 240;
const PAUSE: Duration = Duration::from_millis(250);

impl Api {
    /// etcd's clients log in before they continue a watch. They end the watch if that fails with one of etcd's texts, and try again after
    /// any other UNAVAILABLE. So a passing failure gets a text of our own, unless the client has asked to end without a leader.
    pub(super) async fn log_in(&self, request: Request<AuthenticateRequest>) -> Answer<AuthenticateResponse> {
        let needs_leader = needs_leader(request.metadata());
        self.check_in_turn(request).await.map_err(|refused| {
            if refused.code() == Code::ResourceExhausted {
                self.inner.metrics.login_refused(true);
            }
            let is_final = needs_leader && refused.message() == "etcdserver: no leader";
            if refused.code() == Code::Unavailable && !is_final {
                Status::unavailable(format!("synod: no login now, try again: {}", refused.message()))
            } else {
                refused
            }
        })
    }

    /// Logins that have waited for a leader go on all at once, and may be more than the queue has places. They wait for one.
    async fn check_in_turn(&self, request: Request<AuthenticateRequest>) -> Answer<AuthenticateResponse> {
        let (metadata, extensions, login) = request.into_parts();
        if extensions.get::<Held>().is_some() && login.name.len() + login.password.len() <= SHORT {
            for _ in 0..TRIES {
                let again = Request::from_parts(metadata.clone(), extensions.clone(), login.clone());
                match self.check_password(again).await {
                    Err(refused) if refused.code() == Code::ResourceExhausted => sleep(PAUSE).await,
                    checked => return checked,
                }
            }
        }
        self.check_password(Request::from_parts(metadata, extensions, login))
            .await
    }

    async fn check_password(&self, request: Request<AuthenticateRequest>) -> Answer<AuthenticateResponse> {
        let reached = request.extensions().get::<Reached>();
        let address = reached.map(|reached| reached.from.ip());
        let (deadline, AuthenticateRequest { name, password }) = self.admit(request)?;
        // A login gets its place in the queue first, because names and passwords may be as long as messages.
        let mut place = self.inner.passwords.enter(address, &name)?;
        place.hold(self.barrier(deadline)).await?;
        let auth = self.inner.store.auth();
        if !auth.enabled {
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        }
        let hash = auth.users.get(&name).map(|user| user.password.clone());
        let hash = hash.filter(|hash| !hash.is_empty());
        if !place.matches(password, hash).await? {
            self.inner.metrics.login_refused(false);
            let refused = "etcdserver: authentication failed, invalid user ID or password";
            return Err(Status::invalid_argument(refused));
        }
        let auth = self.signing(deadline).await?;
        Ok(Response::new(AuthenticateResponse {
            header: Some(self.header(self.inner.store.revision())),
            token: token::issue(&auth, &name, guard::now().saturating_add(self.token_life.as_secs())),
        }))
    }
}
