//! What the holder of a node's certificate may do: which calls it may make (U7), and when the certificate may be
//! revoked (U8). Also which node's state decides about an admin token (U9), when a node counts itself as revoked
//! (U10), and whether a removed node may join again (U12).

mod calls;
mod removal;
mod revocation;
#[cfg(test)]
mod tests;
mod tokens;

pub use calls::{CallDecision, CallKind, KnownMembers, MembershipCheck, authorize_call};
pub use removal::{RejoinError, check_rejoin, find_client_limits, record_removal};
pub use revocation::{ALL_CERTIFICATES, PeerResponses, Revocation, RevocationError, check_revocation};
pub use tokens::{TokenDecision, TokenReport, decide_token};
