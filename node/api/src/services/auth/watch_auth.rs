//! Authorization of watch streams. A stream tracks the ranges of its current watches, and ends when its client may no
//! longer read one of them.

use std::collections::VecDeque;

use foldhash::HashMap;
use storage::machine::auth::{Access, AuthState, KeyRange};
use storage::machine::watch::{WatchError, WatchPayload, WatchSpec};
use tonic::{Request, Status};

use super::guard::{self, ClientCredentials};
use crate::Api;

/// The authorization state of a watch stream.
pub(crate) struct WatchAuth {
    credentials: ClientCredentials,
    /// The user name; `None` until a watch is requested while authentication is enabled.
    name: Option<String>,
    /// Whether authentication was enabled at the last check, and the auth revision at that time.
    last_checked: Option<(bool, u64)>,
    /// The ranges of the authorized watches that have no response yet. The hub responds in order, and the queues of the
    /// dispatcher and the mailbox bound their number.
    requested: VecDeque<KeyRange>,
    /// The ranges of the open watches, by ID. The hub limits their number.
    open: HashMap<i64, KeyRange>,
}

impl WatchAuth {
    pub(crate) fn from_request<M>(request: &Request<M>) -> WatchAuth {
        WatchAuth {
            credentials: ClientCredentials::from_request(request.metadata(), request.extensions()),
            name: None,
            last_checked: None,
            requested: VecDeque::new(),
            open: HashMap::default(),
        }
    }

    /// Must be called for each authorized watch that is sent to the hub.
    pub(crate) fn on_request(&mut self, watch: &WatchSpec) {
        self.requested.push_back(KeyRange {
            key: watch.key.clone(),
            range_end: watch.range_end.clone(),
        });
    }

    /// Must be called for each response of the hub.
    pub(crate) fn on_response(&mut self, response: &WatchPayload) {
        match response {
            WatchPayload::Created(watch) => {
                let range = self.requested.pop_front().expect("each watch was requested");
                self.open.insert(*watch, range);
            }
            WatchPayload::Refused(WatchError::Denied) | WatchPayload::Events { .. } | WatchPayload::Progress(_) => {}
            WatchPayload::Refused(_) => _ = self.requested.pop_front(),
            WatchPayload::Cancelled(watch) | WatchPayload::Compacted { watch, .. } => _ = self.open.remove(watch),
        }
    }

    /// Returns whether the credentials are still valid, and permit all watches.
    fn is_authorized(&mut self, api: &Api, auth: &AuthState) -> bool {
        if self.name.is_none() && self.requested.is_empty() && self.open.is_empty() {
            return true;
        }
        let Ok(name) = self.credentials.authenticate(api, auth) else {
            return false;
        };

        let mut ranges = self.requested.iter().chain(self.open.values());
        auth.is_root(&name) || ranges.all(|range| auth.permits(&name, Access::Read, &range.key, &range.range_end))
    }
}

impl Api {
    /// Checks that the client may create a watch.
    pub(crate) fn authorize_watch(&self, stream: &mut WatchAuth, watch: &WatchSpec) -> Result<(), Status> {
        let auth = self.inner.store.auth();
        if !auth.enabled {
            return Ok(());
        }

        let name = match stream.name.take() {
            Some(name) => name,
            None => stream.credentials.authenticate(self, &auth)?,
        };
        stream.credentials.renew_token(self);

        let is_permitted = auth.permits(&name, Access::Read, &watch.key, &watch.range_end);
        stream.name = Some(name);
        guard::require(is_permitted)
    }

    /// Checks that the client may still read all watched keys after a change of users or roles. If not, returns an
    /// error that ends the stream. Clients then open a new stream, on which each watch is authorized again.
    pub(crate) fn reauthorize_watches(&self, stream: &mut WatchAuth) -> Result<(), Status> {
        let auth = self.inner.store.auth();
        let now = Some((auth.enabled, auth.revision));
        let before = std::mem::replace(&mut stream.last_checked, now);

        if before == now || !auth.enabled || stream.is_authorized(self, &auth) {
            return Ok(());
        }
        Err(Status::unavailable(
            "synod: permissions have changed: restart the watch",
        ))
    }
}
