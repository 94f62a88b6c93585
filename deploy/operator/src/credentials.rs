//! The password of a keyspace's user `root`.
//!
//! The operators of all regions need the same password, but share only keys in `default`, which clients may be able to
//! read. So each derives the password from a secret key. The namespace is part of the input: a tenant that forges the
//! record of owners still cannot obtain another tenant's password.

use anyhow::{Result, ensure};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::hmac;
use serde_json::{Value, json};

use crate::request::{Endpoint, post_with_password};

pub(crate) const USER: &str = "root";
pub(crate) const MIN_KEY_LENGTH: usize = 32;

/// The gRPC status of a login with a wrong user or password.
const INVALID_ARGUMENT: u64 = 3;
/// The gRPC status of a login while authentication is disabled, and of adding a user that exists.
const FAILED_PRECONDITION: u64 = 9;

/// The password that a keyspace should have, and those that it may have before a rotation.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Passwords {
    pub(crate) current: String,
    previous: Vec<String>,
}

impl Passwords {
    /// `keys` has one key per line, the current one first. Returns `None` if there is none, or one is too short.
    pub(crate) fn derive(keys: &str, namespace: &str, keyspace: &str, version: u32) -> Option<Passwords> {
        let keys = keys.split_whitespace();
        if keys.clone().any(|key| key.len() < MIN_KEY_LENGTH) {
            return None;
        }
        let mut passwords = keys.flat_map(|key| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
            (version.saturating_sub(1)..=version).rev().map(move |version| {
                let input = format!("{namespace}/{keyspace}/{version}");
                BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&key, input.as_bytes()))
            })
        });
        Some(Passwords {
            current: passwords.next()?,
            previous: passwords.collect(),
        })
    }

    /// Makes the keyspace require the current password. Returns `false` if it requires an unknown one.
    ///
    /// A region with an outdated key or version does not know the new password, so it cannot undo a rotation.
    pub(crate) async fn apply(&self, keyspace: &Endpoint) -> Result<bool> {
        let wanted = json!({ "name": USER, "password": self.current });
        for password in [&self.current].into_iter().chain(&self.previous) {
            let login = json!({ "name": USER, "password": password });
            let response = post_with_password(keyspace, "/v3/auth/authenticate", &login, None).await?;
            match response.grpc_code() {
                Some(INVALID_ARGUMENT) => continue,
                Some(FAILED_PRECONDITION) => enable_authentication(keyspace, &wanted).await?,
                _ => {
                    let session: Value = response.json()?;
                    if *password != self.current {
                        call(keyspace, "/v3/auth/user/changepw", &wanted, session["token"].as_str()).await?;
                    }
                }
            }
            return Ok(true);
        }
        Ok(false)
    }
}

/// Every step can be repeated, after a crash or by the operator of another region.
async fn enable_authentication(keyspace: &Endpoint, user: &Value) -> Result<()> {
    let added = post_with_password(keyspace, "/v3/auth/user/add", user, None).await?;
    if added.grpc_code() == Some(FAILED_PRECONDITION) {
        call(keyspace, "/v3/auth/user/changepw", user, None).await?;
    } else {
        ensure!(added.code.is_success(), "{}", added.reason());
    }
    let grant = json!({ "user": USER, "role": "root" });
    call(keyspace, "/v3/auth/user/grant", &grant, None).await?;
    call(keyspace, "/v3/auth/enable", &json!({}), None).await
}

async fn call(keyspace: &Endpoint, path: &str, body: &Value, token: Option<&str>) -> Result<()> {
    let response = post_with_password(keyspace, path, body, token).await?;
    response.json::<Value>().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef0123456789abcdef";
    const NEW: &str = "fedcba9876543210fedcba9876543210";

    /// The value comes from `openssl dgst -sha256 -hmac`. Another derivation would lock the operator out after an upgrade.
    #[test]
    fn the_derivation_is_stable_and_separates_tenants() {
        let derive = |namespace, name| Passwords::derive(OLD, namespace, name, 0).unwrap().current;
        assert_eq!(derive("shop", "orders"), "jntub6_ZIMIl86rmDNk-6y4y-4HOQe5mPOHJdUH7FWw");
        assert_ne!(derive("shop", "orders"), derive("other", "orders"));
        assert_ne!(derive("shop", "orders"), derive("shop", "other"));
    }

    #[test]
    fn a_rotation_knows_the_old_password_but_cannot_be_undone() {
        let derive = |keys: &str, version| Passwords::derive(keys, "shop", "orders", version).unwrap();
        let (old, both) = (derive(OLD, 1), format!("{NEW}\n{OLD}\n"));
        for new in [derive(OLD, 2), derive(&both, 1), derive(&both, 2)] {
            assert_ne!(new.current, old.current);
            assert!(new.previous.contains(&old.current) && !old.previous.contains(&new.current));
        }
    }

    #[test]
    fn a_missing_or_short_key_yields_no_password() {
        for keys in ["", "\n", "secret", &format!("secret\n{OLD}")] {
            assert!(Passwords::derive(keys, "shop", "orders", 0).is_none(), "{keys}");
        }
    }
}
