//! Authorization of open streams, whose permissions may change while they are open.
//!
//! After a change of users or roles, the permissions are checked again before the next message is processed or sent. A
//! token that was valid when the stream was opened does not expire for that stream, unless its user is deleted or the
//! password changes.

use std::sync::Arc;

use bytes::Bytes;
use storage::machine::auth::Access;
use tonic::{Request, Status};

use super::guard::{Asker, Proof};
use super::services::holder;
use crate::Api;

type Needs = Box<dyn Fn(&Asker<'_>) -> Result<(), Status> + Send + Sync>;

/// The credentials of a stream's client, and the permissions that the stream requires.
pub(crate) struct Standing {
    api: Api,
    shown: Proof,
    needs: Needs,
    /// Whether authentication was enabled at the last check, and the auth revision at that time.
    judged: Option<(bool, u64)>,
    limited: Option<Arc<str>>,
}

impl Standing {
    /// Checks that the stream is still authorized.
    pub(crate) fn holds(&mut self) -> Result<(), Status> {
        let auth = self.api.inner.store.auth();
        let now = (auth.enabled, auth.revision);
        if self.judged == Some(now) {
            return Ok(());
        }
        self.limited = None;
        if auth.enabled {
            let user = self.shown.name(&auth)?;
            (self.needs)(&Asker::new(&user, &auth))?;
            self.limited = (!auth.is_root(&user)).then(|| user.into());
        }
        self.judged = Some(now);
        Ok(())
    }

    /// Returns the user at the last check, or `None` if the client has unrestricted access.
    pub(crate) fn limited_user(&self) -> Option<Arc<str>> {
        self.limited.clone()
    }
}

impl Api {
    fn standing<M>(
        &self,
        request: &Request<M>,
        needs: impl Fn(&Asker<'_>) -> Result<(), Status> + Send + Sync + 'static,
    ) -> Standing {
        Standing {
            api: self.clone(),
            shown: Proof::of(request.metadata(), request.extensions()),
            needs: Box::new(needs),
            judged: None,
            limited: None,
        }
    }

    /// Returns the authorization for a stream that any user may open.
    pub(crate) fn standing_of_user<M>(&self, request: &Request<M>) -> Standing {
        self.standing(request, |asker| asker.exists())
    }

    /// Returns the authorization for a stream that only root may open.
    pub(crate) fn standing_of_root<M>(&self, request: &Request<M>) -> Standing {
        self.standing(request, |asker| asker.is_root())
    }

    /// Returns the authorization for a stream that reports the holder of an election or a lock.
    pub(crate) fn standing_in_queue<M>(&self, request: &Request<M>, name: &Bytes) -> Standing {
        let name = name.clone();
        self.standing(request, move |asker| holder(asker, &name))
    }

    /// Returns the authorization for a stream that reads a range of keys.
    pub(crate) fn standing_of_reader<M>(&self, request: &Request<M>, key: &[u8], range_end: &[u8]) -> Standing {
        let (key, range_end) = (key.to_vec(), range_end.to_vec());
        self.standing(request, move |asker| asker.may(Access::Read, &key, &range_end))
    }
}
