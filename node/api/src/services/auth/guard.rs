//! Wraps the services while authentication is enabled: checks the user's permissions, and then calls the service.
//!
//! A revoked permission must take effect even on a node that is lagging. A read is therefore checked again after it has
//! run, and a write carries the auth revision at which it was authorized ([`Guarded`]). Other calls, such as membership
//! changes, are checked again once this node has applied everything that was chosen before them
//! ([`Api::check_auth_unchanged`]).
//!
//! The auth revision does not cover the keys of a lease. A call that needs permissions on those keys is checked against
//! the keys that the lease had when the request arrived, or later.

use std::time::Duration;

use bytes::Bytes;
use http::Extensions;
use storage::machine::auth::{Access, AuthState};
use storage::machine::{Command, GuardedCommand, KvError};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Code, Request, Response, Status};

use super::token;
use crate::context::CertificateName;
use crate::error::{is, of_kv};
use crate::{Api, deadline};

/// The revision of the users and roles at which a request was authorized.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) struct Rights(u64);

/// The maximum number of attempts for a request while users or roles keep changing.
const TRIES: usize = 16;

/// Wraps the API with permission checks.
#[derive(Clone)]
pub(crate) struct Guard {
    pub(super) api: Api,
}

/// The authenticated user of a request.
pub(super) struct Asker<'a> {
    pub(super) user: &'a str,
    auth: &'a AuthState,
}

impl<'a> Asker<'a> {
    pub(super) fn new(user: &'a str, auth: &'a AuthState) -> Asker<'a> {
        Asker { user, auth }
    }

    /// Checks that the user exists. A certificate may contain any name.
    pub(super) fn exists(&self) -> Result<(), Status> {
        allow(self.auth.users.contains_key(self.user))
    }

    /// Checks that the user has `access` to all keys of a range.
    pub(super) fn may(&self, access: Access, key: &[u8], range_end: &[u8]) -> Result<(), Status> {
        allow(self.auth.permits(self.user, access, key, range_end))
    }

    /// Checks that the user has the root role.
    pub(super) fn is_root(&self) -> Result<(), Status> {
        allow(self.auth.is_root(self.user))
    }

    /// Returns whether the user has the role.
    pub(super) fn has(&self, role: &str) -> bool {
        self.auth
            .users
            .get(self.user)
            .is_some_and(|user| user.roles.contains(role))
    }
}

pub(super) fn allow(allowed: bool) -> Result<(), Status> {
    allowed
        .then_some(())
        .ok_or_else(|| Status::permission_denied("etcdserver: permission denied"))
}

/// Returns whether `refused` is an authentication or permission error, which stale local state could have caused.
fn is_of_users(refused: &Status) -> bool {
    matches!(refused.code(), Code::PermissionDenied | Code::Unauthenticated)
}

/// Returns the current Unix time in seconds.
pub(super) fn now() -> u64 {
    base::clock::unix_time().as_secs()
}

/// The credentials that a client presented: a token, a certificate, or both.
pub(super) struct Proof {
    token: Option<AsciiMetadataValue>,
    certificate: Option<CertificateName>,
    /// The Unix time at which the request arrived. The token's expiry is checked against this time.
    at: u64,
}

impl Proof {
    pub(super) fn of(metadata: &MetadataMap, extensions: &Extensions) -> Proof {
        let token = metadata.get("token").or_else(|| metadata.get("authorization"));
        Proof {
            token: token.cloned(),
            certificate: extensions.get::<CertificateName>().cloned(),
            at: now(),
        }
    }

    /// Returns the user name from the token or, if there is no token, from the certificate.
    pub(super) fn name(&self, auth: &AuthState) -> Result<String, Status> {
        let invalid = || Status::unauthenticated("etcdserver: invalid auth token");
        if let Some(token) = &self.token {
            let sent = token.to_str().map_err(|_| invalid())?;
            return token::verify(auth, token::bare(sent), self.at).ok_or_else(invalid);
        }
        let certified = self.certificate.as_ref().map(|name| name.0.clone());
        certified.ok_or_else(|| of_kv(KvError::EmptyUser))
    }
}

impl Api {
    /// Returns the API for a request that was authorized at this auth revision.
    fn under(&self, rights: Option<Rights>) -> Api {
        Api { rights, ..self.clone() }
    }

    /// Encodes a command for the log. If authentication is enabled, the command carries the auth revision at which it
    /// was authorized.
    pub(crate) fn encode(&self, command: &Command) -> Bytes {
        let payload = command.encode();
        match self.rights {
            Some(Rights(auth)) => Command::Guarded(GuardedCommand { auth, payload }).encode(),
            None => payload,
        }
    }

    /// Checks that the result of a read may still be sent to the client.
    pub(crate) fn may_tell(&self) -> Result<(), Status> {
        self.check_not_handed_back()?;
        self.check_logged_in()
    }

    /// Fails if the request arrived without a user and authentication has been enabled since. The client must then
    /// authenticate and retry.
    pub(crate) fn check_logged_in(&self) -> Result<(), Status> {
        if self.asks_who() && self.rights.is_none() {
            Err(of_kv(KvError::AuthMoved))
        } else {
            Ok(())
        }
    }

    /// Checks that users and roles have not changed since the request was authorized. Calls that do not go through the
    /// log use this after a read barrier. On failure, the guard authorizes the request again.
    pub(crate) fn is_still_allowed(&self) -> Result<(), Status> {
        let auth = self.inner.store.auth();
        if auth.enabled && self.rights != Some(Rights(auth.revision)) {
            Err(of_kv(KvError::AuthMoved))
        } else {
            Ok(())
        }
    }

    /// Runs a read barrier and then [`Api::check_auth_unchanged`]. The barrier is skipped while authentication is
    /// disabled, so that the call needs no quorum.
    pub(crate) async fn hear_of_users(&self, deadline: Duration) -> Result<(), Status> {
        if self.asks_who() {
            self.barrier(deadline).await?;
        }
        self.is_still_allowed()
    }

    /// If the request has no user, confirms with a read barrier that authentication is disabled. This is needed for
    /// commands that the state machine accepts without an auth revision, because nodes also propose them.
    pub(crate) async fn hear_that_users_are_off(&self, deadline: Duration) -> Result<(), Status> {
        if self.rights.is_some() {
            return Ok(());
        }
        self.barrier(deadline).await?;
        self.may_tell()
    }

    /// Runs `call` with the node's own permissions, to clean up after an authorized request whose client has
    /// disconnected.
    pub(crate) async fn as_of_now<T, F: Future<Output = Result<T, Status>>>(
        &self,
        call: impl Fn(Api) -> F,
    ) -> Result<T, Status> {
        for _ in 0..TRIES {
            let auth = self.inner.store.auth();
            let rights = auth.enabled.then_some(Rights(auth.revision));
            match call(self.under(rights)).await {
                Err(status) if is(&status, KvError::AuthMoved) => {}
                done => return done,
            }
        }
        Err(of_kv(KvError::AuthMoved))
    }
}

impl Guard {
    /// Runs `call` if `check` authorizes the request's user.
    pub(super) async fn pass<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        request: Request<M>,
        check: impl Fn(&Asker<'_>, &M) -> Result<(), Status>,
        call: impl Fn(Api, Request<M>) -> F,
    ) -> Result<Response<R>, Status> {
        self.pass_with(request, |_| Vec::new(), check, call).await
    }

    /// Like [`authorize`](AuthGuard::authorize), for requests that attach keys to `leases` or revoke them. Revoking a
    /// lease deletes its keys, so the user needs write permission on all of them.
    pub(super) async fn pass_with<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        request: Request<M>,
        leases: impl Fn(&M) -> Vec<i64>,
        check: impl Fn(&Asker<'_>, &M) -> Result<(), Status>,
        call: impl Fn(Api, Request<M>) -> F,
    ) -> Result<Response<R>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let leases = leases(&message);
        for _ in 0..TRIES {
            let request = Request::from_parts(metadata.clone(), extensions.clone(), message.clone());
            let result = self.weigh(&metadata, &extensions, &leases, |asker| check(asker, &message));
            let rights = result.await?;
            match call(self.api.under(rights), request).await {
                // The write had no effect, because users or roles have changed. Authorize it again.
                Err(status) if rights.is_some() && is(&status, KvError::AuthMoved) => {}
                done => return done,
            }
        }
        Err(of_kv(KvError::AuthMoved))
    }

    /// Authorizes a request, including write access to the keys of `leases`. Returns the auth revision, or `None` while
    /// authentication is disabled.
    pub(super) async fn weigh(
        &self,
        metadata: &MetadataMap,
        extensions: &Extensions,
        leases: &[i64],
        check: impl Fn(&Asker<'_>) -> Result<(), Status>,
    ) -> Result<Option<Rights>, Status> {
        let deadline = deadline::of(metadata, self.api.inner.default_deadline);
        let mut is_root = false;
        let result = self.judge(metadata, extensions, |asker| {
            is_root = asker.is_root().is_ok();
            check(asker)
        });
        let result = match result {
            // The user, password or permission may just have been changed through another node. Catch up and check
            // again.
            Err(refused) if is_of_users(&refused) && self.api.status().healthy => {
                if self.api.barrier(deadline).await.is_err() {
                    return Err(refused);
                }
                self.judge(metadata, extensions, &check)?
            }
            result => result?,
        };
        if leases.is_empty() || is_root || result.is_none() {
            return Ok(result);
        }
        self.api.barrier(deadline).await?;
        let mut keys = Vec::new();
        for lease in leases {
            keys.extend(self.api.keys_of_lease(*lease).await?);
        }
        self.judge(metadata, extensions, |asker| {
            check(asker)?;
            keys.iter().try_for_each(|key| asker.may(Access::Write, key, b""))
        })
    }

    /// Like [`authorize`](AuthGuard::authorize), for reads. Checks again afterwards, because the read may have seen a
    /// newer state than the first check.
    pub(super) async fn show<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        request: Request<M>,
        check: impl Fn(&Asker<'_>, &M) -> Result<(), Status>,
        call: impl Fn(Api, Request<M>) -> F,
    ) -> Result<Response<R>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let again = Request::from_parts(metadata.clone(), extensions.clone(), message.clone());
        let response = self.pass(again, &check, call).await?;
        self.judge(&metadata, &extensions, |asker| check(asker, &message))?;
        Ok(response)
    }

    /// Authorizes a request against the local state only. Returns the auth revision, or `None` while authentication is
    /// disabled.
    pub(super) fn judge(
        &self,
        metadata: &MetadataMap,
        extensions: &Extensions,
        check: impl FnOnce(&Asker<'_>) -> Result<(), Status>,
    ) -> Result<Option<Rights>, Status> {
        let auth = self.api.inner.store.auth();
        if !auth.enabled {
            return Ok(None);
        }
        let user = Proof::of(metadata, extensions).name(&auth)?;
        check(&Asker::new(&user, &auth))?;
        Ok(Some(Rights(auth.revision)))
    }
}
