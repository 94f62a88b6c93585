//! U3: decides whether the leader serves a query that another node has authorized from its own users and roles.

use storage::machine::auth::AuthState;

use crate::mutant::{ControlMutant, mutated};

/// A number that is equal for two states of a log only if their users and roles authorize the same calls. Nodes of
/// different builds exchange it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuthVersion(pub u64);

impl AuthVersion {
    /// Returns the version of `auth`. All states in which authentication is disabled have the same one.
    #[must_use]
    pub fn of(auth: &AuthState) -> AuthVersion {
        AuthVersion(if auth.enabled { auth.revision } else { u64::MAX })
    }

    /// Returns whether a call that was authorized under this version is also authorized under `current`.
    #[must_use]
    pub fn is_current(self, current: &AuthState) -> bool {
        !current.enabled || self == AuthVersion::of(current) || mutated(ControlMutant::StaleUsersAccepted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auth(enabled: bool, revision: u64) -> AuthState {
        let mut auth = AuthState::default();
        (auth.enabled, auth.revision) = (enabled, revision);
        auth
    }

    /// Returns whether a leader with `current` accepts what nodes with three different states have authorized.
    fn accepted(current: &AuthState) -> [bool; 3] {
        [auth(false, 5), auth(true, 4), auth(true, 5)].map(|auth| AuthVersion::of(&auth).is_current(current))
    }

    #[test]
    fn only_the_current_users_authorize_while_authentication_is_enabled() {
        assert_eq!(accepted(&auth(true, 5)), [false, false, true]);
        assert_eq!(accepted(&auth(false, 6)), [true; 3]);
    }

    #[test]
    fn the_mutant_accepts_stale_users() {
        crate::mutant::set(Some(ControlMutant::StaleUsersAccepted));
        assert_eq!(accepted(&auth(true, 5)), [true; 3]);
        crate::mutant::set(None);
    }
}
