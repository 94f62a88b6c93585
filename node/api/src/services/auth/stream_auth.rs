//! Authorization of open streams and of waiting calls, whose permissions may change meanwhile.
//!
//! After a change of users or roles, the permissions are checked again before the next message is processed or sent. A
//! token that was valid when the stream was opened does not expire for that stream, unless its user is deleted or the
//! password changes.

use std::sync::Arc;

use bytes::Bytes;
use storage::machine::auth::Access;
use tonic::{Request, Status};

use super::guard::{ClientCredentials, Principal};
use super::services::{check_enqueue, check_observe};
use crate::Api;

type PermissionCheck = Box<dyn Fn(&Principal<'_>) -> Result<(), Status> + Send + Sync>;

/// The credentials of a stream's client, and the permissions that the stream requires.
pub(crate) struct StreamAuth {
    api: Api,
    credentials: ClientCredentials,
    required: PermissionCheck,
    /// Whether authentication was enabled at the last check, and the auth revision at that time.
    last_checked: Option<(bool, u64)>,
    non_root_user: Option<Arc<str>>,
}

impl StreamAuth {
    /// Checks that the stream is still authorized. This counts as a use of its token.
    pub(crate) fn check(&mut self) -> Result<(), Status> {
        self.api.check_users_usable()?;

        let auth = self.api.inner.store.auth();
        let now = (auth.enabled, auth.revision);
        if self.last_checked != Some(now) {
            self.non_root_user = None;
            if auth.enabled {
                let user = self.credentials.authenticate(&self.api, &auth)?;
                (self.required)(&Principal::new(&user, &auth))?;
                self.non_root_user = (!auth.is_root(&user)).then(|| user.into());
            }
            self.last_checked = Some(now);
        }

        self.credentials.renew_token(&self.api);
        Ok(())
    }

    /// Returns the user name that the last check found, or `None` if the client has unrestricted access (it is root, or
    /// authentication is disabled).
    pub(crate) fn non_root_user(&self) -> Option<Arc<str>> {
        self.non_root_user.clone()
    }
}

impl Api {
    fn stream_auth<M>(
        &self,
        request: &Request<M>,
        needs: impl Fn(&Principal<'_>) -> Result<(), Status> + Send + Sync + 'static,
    ) -> StreamAuth {
        StreamAuth {
            api: self.clone(),
            credentials: ClientCredentials::from_request(request.metadata(), request.extensions()),
            required: Box::new(needs),
            last_checked: None,
            non_root_user: None,
        }
    }

    /// Returns the authorization for a stream that any user may open.
    pub(crate) fn stream_auth_for_user<M>(&self, request: &Request<M>) -> StreamAuth {
        self.stream_auth(request, |asker| asker.check_exists())
    }

    /// Returns the authorization for a stream that only root may open.
    pub(crate) fn stream_auth_for_root<M>(&self, request: &Request<M>) -> StreamAuth {
        self.stream_auth(request, |asker| asker.check_root())
    }

    /// Returns the authorization for a stream that reports the holder of an election or a lock.
    pub(crate) fn stream_auth_for_observer<M>(&self, request: &Request<M>, name: &Bytes) -> StreamAuth {
        let name = name.clone();
        self.stream_auth(request, move |asker| check_observe(asker, &name))
    }

    /// Returns the authorization for a call that waits in the queue of a lock or an election.
    pub(crate) fn stream_auth_for_waiter<M>(&self, request: &Request<M>, name: &Bytes) -> StreamAuth {
        let name = name.clone();
        self.stream_auth(request, move |asker| check_enqueue(asker, &name))
    }

    /// Returns the authorization for a stream that reads a range of keys.
    pub(crate) fn stream_auth_for_range<M>(&self, request: &Request<M>, key: &[u8], range_end: &[u8]) -> StreamAuth {
        let (key, range_end) = (key.to_vec(), range_end.to_vec());
        self.stream_auth(request, move |asker| asker.check_access(Access::Read, &key, &range_end))
    }
}
