//! A login: a name and a password for a token.

use tonic::{Code, Request, Response, Status};

use super::super::Api;
use super::super::listen::Reached;
use super::super::open_stream::needs_leader;
use super::{Answer, guard, token};
use crate::proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};

impl Api {
    /// etcd's clients log in before they continue a watch. They end the watch if that fails with one of etcd's texts, and try again after
    /// any other UNAVAILABLE. So a passing failure gets a text of our own, unless the client has asked to end without a leader.
    pub(super) async fn log_in(&self, request: Request<AuthenticateRequest>) -> Answer<AuthenticateResponse> {
        let needs_leader = needs_leader(request.metadata());
        self.check_password(request).await.map_err(|refused| {
            let is_final = needs_leader && refused.message() == "etcdserver: no leader";
            if refused.code() == Code::Unavailable && !is_final {
                Status::unavailable(format!("synod: no login now, try again: {}", refused.message()))
            } else {
                refused
            }
        })
    }

    async fn check_password(&self, request: Request<AuthenticateRequest>) -> Answer<AuthenticateResponse> {
        let reached = request.extensions().get::<Reached>();
        let address = reached.map(|reached| reached.from.ip());
        let (deadline, AuthenticateRequest { name, password }) = self.admit(request)?;
        let busy = |status: &Status| {
            if status.code() == Code::ResourceExhausted {
                self.inner.metrics.login_refused(true);
            }
        };
        // A login gets its place in the queue first, because names and passwords may be as long as messages.
        let mut place = self.inner.passwords.enter(address, &name).inspect_err(busy)?;
        place.hold(self.barrier(deadline)).await.inspect_err(busy)?;
        let auth = self.inner.store.auth();
        if !auth.enabled {
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        }
        let hash = auth.users.get(&name).map(|user| user.password.clone());
        let hash = hash.filter(|hash| !hash.is_empty());
        if !place.matches(password, hash).await.inspect_err(busy)? {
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
