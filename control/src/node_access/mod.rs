//! What the holder of a node's certificate may do: which calls it may make (U7), and when the certificate may be
//! revoked (U8). Also which node's state decides about an admin token (U9), when a node counts itself as revoked
//! (U10), whether a removed node may join again (U12), what a node's key may do on the admin port (U16), and how a
//! token of the nodes' files is replaced (U17, U18).

mod calls;
mod node_key;
mod removal;
mod replacement;
mod restore;
mod revocation;
#[cfg(test)]
mod tests;
mod tokens;

pub use calls::{CallDecision, CallKind, KnownMembers, MembershipCheck, authorize_call};
pub use node_key::{ConfirmedMembers, NodeKeyError, authorize_own_key, authorize_peer_key};
pub use removal::{RejoinError, check_rejoin, find_client_limits, record_removal};
pub use replacement::{
    FileTokenError, Replacement, ReplacementError, TokenHash, count_replacements, find_file_token, find_successor,
    find_unconfirmed, is_replacement, name_replacement,
};
pub use restore::{implied_record, with_implied_records};
pub use revocation::{ALL_CERTIFICATES, PeerResponses, Revocation, RevocationError, check_revocation};
pub use tokens::{TokenDecision, TokenReport, decide_token};
