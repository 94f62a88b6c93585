//! What the holder of a node's certificate may do: which calls it may make (U7), and when the certificate may be
//! revoked (U8).

mod calls;
mod revocation;
#[cfg(test)]
mod tests;

pub use calls::{CallDecision, CallKind, KnownMembers, MembershipCheck, authorize_call};
pub use revocation::{ALL_CERTIFICATES, Revocation, RevocationError, check_revocation};
