//! The query with which a node that is far behind checks that it has the same users and roles as the leader.

use bytes::Bytes;
use storage::machine::auth::AuthState;

/// The query. The leader responds with the [`version`] of its users and roles; builds up to b010ee19 do not respond.
pub const QUERY: Bytes = Bytes::from_static(b"u");

/// Returns a value that is equal for two states of a log only if they authorize the same calls.
#[must_use]
pub fn version(auth: &AuthState) -> Bytes {
    if auth.enabled {
        Bytes::copy_from_slice(&auth.revision.to_le_bytes())
    } else {
        Bytes::from_static(b"off")
    }
}
