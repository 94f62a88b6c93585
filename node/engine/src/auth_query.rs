//! U3: guarded queries, which the leader serves only if they were authorized with its own users and roles.
//!
//! A guarded query is the tag `u`, an [`AuthVersion`] as a little-endian 64-bit number, and the inner query. With an
//! empty inner query, it only compares the users.

use std::time::Duration;

use bytes::Bytes;
use control::auth_version::AuthVersion;
use paxos::LeaderQuery;
use storage::machine::auth::AuthState;

use crate::requests::{RequestError, RequestHandle};

const TAG: &[u8] = b"u";

/// The response to a query with an outdated version. No inner query has this response.
const STALE: Bytes = Bytes::from_static(b"u-");

/// The response to an empty inner query with the current version.
const CURRENT: Bytes = Bytes::from_static(b"u+");

/// Why a guarded query has failed.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GuardedQueryError {
    /// The query had no effect. The node must catch up, and authorize it again.
    #[error("users or roles have changed")]
    StaleUsers,
    /// The leader has not responded.
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// Sends `query` to the leader, guarded by `version`.
///
/// # Errors
/// [`GuardedQueryError::StaleUsers`] if the leader has other users or roles.
pub async fn send(
    requests: &RequestHandle,
    version: AuthVersion,
    query: Bytes,
    timeout: Duration,
) -> Result<Bytes, GuardedQueryError> {
    let query = [TAG, &version.0.to_le_bytes(), &query].concat().into();
    let response = requests.query_leader(query, timeout).await?;
    if response == STALE {
        return Err(GuardedQueryError::StaleUsers);
    }
    Ok(response)
}

/// At the leader, whose users are `auth`: checks the guard of `query`, if it has one, and passes the rest to `serve`.
pub fn answer(
    query: &LeaderQuery,
    auth: &AuthState,
    serve: impl FnOnce(&LeaderQuery) -> Option<Bytes>,
) -> Option<Bytes> {
    let Some(guarded) = query.text.strip_prefix(TAG) else {
        return serve(query);
    };
    let (version, inner) = guarded.split_first_chunk()?;
    if !AuthVersion(u64::from_le_bytes(*version)).is_current(auth) {
        return Some(STALE);
    }
    if inner.is_empty() {
        return Some(CURRENT);
    }
    serve(&LeaderQuery {
        text: query.text.slice_ref(inner),
        ..query.clone()
    })
}
