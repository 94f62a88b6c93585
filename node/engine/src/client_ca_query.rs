//! U11: the query with which a node that is behind asks the leader whether the keyspace requires its own client CA.

use std::time::Duration;

use bytes::Bytes;
use storage::machine::KeyspacePolicy;

use crate::requests::{RequestError, RequestHandle};

const QUERY: &[u8] = b"p-ca";
const REQUIRED: Bytes = Bytes::from_static(b"+");
const NOT_REQUIRED: Bytes = Bytes::from_static(b"-");

/// Returns whether the leader's state has the requirement.
///
/// # Errors
/// Fails if no leader responds.
pub async fn send(requests: &RequestHandle, timeout: Duration) -> Result<bool, RequestError> {
    let response = requests.query_leader(Bytes::from_static(QUERY), timeout).await?;
    Ok(response != NOT_REQUIRED)
}

/// At the leader: returns the response, or `None` for another query.
pub(crate) fn answer(query: &[u8], policy: KeyspacePolicy) -> Option<Bytes> {
    let is_required = policy.client_ca.is_required();
    (query == QUERY).then_some(if is_required { REQUIRED } else { NOT_REQUIRED })
}
