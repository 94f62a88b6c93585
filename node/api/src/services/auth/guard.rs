//! The services while users are switched on: they check the user's rights, and then call the service itself.
//!
//! A read is checked again after its execution, and a write names the revision of the users under which it was allowed ([`Guarded`]): so a right
//! that was revoked before the request is gone, even if this node was behind. Other calls, such as changes of members, are checked again when
//! this node has applied everything that was chosen before them ([`Api::is_still_allowed`]).
//!
//! The keys of a lease are not part of the users' revision. A call that needs rights to them is checked against the
//! keys that the lease had when the request arrived, or later.

use std::time::Duration;

use bytes::Bytes;
use http::Extensions;
use storage::machine::auth::{Access, Auth};
use storage::machine::{Command, Guarded, KvError};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Code, Request, Response, Status};

use super::token;
use crate::error::{is, of_kv};
use crate::{Api, deadline};

/// The revision of the users under which a request was allowed.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) struct Rights(u64);

/// How often a request is checked again because users have changed meanwhile.
const TRIES: usize = 16;

/// The user that a client's certificate names.
#[derive(Clone, Debug)]
pub struct CertificateName(pub String);

/// The API behind a guard.
#[derive(Clone)]
pub(crate) struct Guard {
    pub(super) api: Api,
}

/// The user that sends a request, and its rights.
pub(super) struct Asker<'a> {
    pub(super) user: &'a str,
    auth: &'a Auth,
}

impl<'a> Asker<'a> {
    pub(super) fn new(user: &'a str, auth: &'a Auth) -> Asker<'a> {
        Asker { user, auth }
    }

    /// Whether the user exists: a certificate may have any name.
    pub(super) fn exists(&self) -> Result<(), Status> {
        allow(self.auth.users.contains_key(self.user))
    }

    /// Whether the user may read, or write, all keys of a range.
    pub(super) fn may(&self, access: Access, key: &[u8], range_end: &[u8]) -> Result<(), Status> {
        allow(self.auth.permits(self.user, access, key, range_end))
    }

    /// Whether the user has all rights.
    pub(super) fn is_root(&self) -> Result<(), Status> {
        allow(self.auth.is_root(self.user))
    }

    /// Whether the user has the role.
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

/// Whether a request was refused for what this node knows of users, which may be too little.
fn is_of_users(refused: &Status) -> bool {
    matches!(refused.code(), Code::PermissionDenied | Code::Unauthenticated)
}

/// Seconds since 1970.
pub(super) fn now() -> u64 {
    base::clock::since_1970().as_secs()
}

/// A client's proof of its user.
pub(super) struct Proof {
    token: Option<AsciiMetadataValue>,
    certificate: Option<CertificateName>,
    /// The time of the login, in seconds since 1970.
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

    /// The user's name: from a token, or else from a certificate.
    pub(super) fn name(&self, auth: &Auth) -> Result<String, Status> {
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
    /// The API for a request that was allowed under these rights.
    fn under(&self, rights: Option<Rights>) -> Api {
        Api { rights, ..self.clone() }
    }

    /// A command for the log, with the revision of the rights under which it was allowed, if users are switched on.
    pub(crate) fn encode(&self, command: &Command) -> Bytes {
        let payload = command.encode();
        match self.rights {
            Some(Rights(auth)) => Command::Guarded(Guarded { auth, payload }).encode(),
            None => payload,
        }
    }

    /// Whether the result of a read may be sent.
    pub(crate) fn may_tell(&self) -> Result<(), Status> {
        self.check_not_handed_back()?;
        self.check_logged_in()
    }

    /// If users were switched on after the request arrived without a user, the client must repeat it and log in.
    pub(crate) fn check_logged_in(&self) -> Result<(), Status> {
        if self.asks_who() && self.rights.is_none() {
            Err(of_kv(KvError::AuthMoved))
        } else {
            Ok(())
        }
    }

    /// Whether a call that does not go through the log may continue, now that this node has applied everything chosen before it. If
    /// not, it is checked again.
    pub(crate) fn is_still_allowed(&self) -> Result<(), Status> {
        let auth = self.inner.store.auth();
        if auth.enabled && self.rights != Some(Rights(auth.revision)) {
            Err(of_kv(KvError::AuthMoved))
        } else {
            Ok(())
        }
    }

    /// Waits until this node has applied everything chosen before the call. While users are switched off, the call needs no quorum.
    pub(crate) async fn hear_of_users(&self, deadline: Duration) -> Result<(), Status> {
        if self.asks_who() {
            self.barrier(deadline).await?;
        }
        self.is_still_allowed()
    }

    /// For commands that the state machine accepts without rights, because nodes propose them too: if the request came without a
    /// user, makes sure that users are switched off.
    pub(crate) async fn hear_that_users_are_off(&self, deadline: Duration) -> Result<(), Status> {
        if self.rights.is_some() {
            return Ok(());
        }
        self.barrier(deadline).await?;
        self.may_tell()
    }

    /// Runs `call` as the node itself, to finish an allowed request whose client is gone.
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
    /// Runs `call` for a request, if `check` allows it to its user.
    pub(super) async fn pass<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        request: Request<M>,
        check: impl Fn(&Asker<'_>, &M) -> Result<(), Status>,
        call: impl Fn(Api, Request<M>) -> F,
    ) -> Result<Response<R>, Status> {
        self.pass_with(request, |_| Vec::new(), check, call).await
    }

    /// [`pass`](Guard::pass) for requests that attach keys to `leases`, or end them. The end of a lease deletes its keys, so
    /// the user must be allowed to write all of them.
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
            let judged = self.weigh(&metadata, &extensions, &leases, |asker| check(asker, &message));
            let rights = judged.await?;
            match call(self.api.under(rights), request).await {
                // The write had no effect because users or roles have changed: check again.
                Err(status) if rights.is_some() && is(&status, KvError::AuthMoved) => {}
                done => return done,
            }
        }
        Err(of_kv(KvError::AuthMoved))
    }

    /// The rights under which a request is allowed; nothing while users are switched off.
    pub(super) async fn weigh(
        &self,
        metadata: &MetadataMap,
        extensions: &Extensions,
        leases: &[i64],
        check: impl Fn(&Asker<'_>) -> Result<(), Status>,
    ) -> Result<Option<Rights>, Status> {
        let deadline = deadline::of(metadata, self.api.inner.default_deadline);
        let mut is_root = false;
        let judged = self.judge(metadata, extensions, |asker| {
            is_root = asker.is_root().is_ok();
            check(asker)
        });
        let judged = match judged {
            // User, password or right may be a moment old, and come from another node.
            Err(refused) if is_of_users(&refused) && self.api.status().healthy => {
                if self.api.barrier(deadline).await.is_err() {
                    return Err(refused);
                }
                self.judge(metadata, extensions, &check)?
            }
            judged => judged?,
        };
        if leases.is_empty() || is_root || judged.is_none() {
            return Ok(judged);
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

    /// [`pass`](Guard::pass) for reads: the state that they have seen may be newer than the rights that were checked.
    pub(super) async fn show<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        request: Request<M>,
        check: impl Fn(&Asker<'_>, &M) -> Result<(), Status>,
        call: impl Fn(Api, Request<M>) -> F,
    ) -> Result<Response<R>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let again = Request::from_parts(metadata.clone(), extensions.clone(), message.clone());
        let shown = self.pass(again, &check, call).await?;
        self.judge(&metadata, &extensions, |asker| check(asker, &message))?;
        Ok(shown)
    }

    /// The rights under which a request is allowed; nothing while users are switched off.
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
