//! Detects whether a change of users or roles affects what one user may read.

use ring::digest::{Context, SHA256};
use storage::machine::auth::{Access, AuthState};

/// A hash of the ranges that a user may read. Unlike a copy of them, it is small enough to keep for every stream.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum ReadPermissions {
    Unrestricted,
    Ranges([u8; 32]),
}

impl ReadPermissions {
    pub(super) fn of(auth: &AuthState, user: &str) -> ReadPermissions {
        if !auth.enabled || auth.is_root(user) {
            return ReadPermissions::Unrestricted;
        }

        let names = auth.users.get(user).into_iter().flat_map(|user| &user.roles);
        let roles = names.filter_map(|name| auth.roles.get(name));
        let mut hash = Context::new(&SHA256);
        for (range, access) in roles.flat_map(|role| &role.permissions) {
            if access.includes(Access::Read) {
                for bound in [&range.key, &range.range_end] {
                    hash.update(&bound.len().to_le_bytes());
                    hash.update(bound);
                }
            }
        }

        ReadPermissions::Ranges(hash.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}
