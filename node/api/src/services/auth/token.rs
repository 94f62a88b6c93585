//! Authentication tokens: a signed user name that every node can verify locally.
//!
//! The format is `EXPIRES.SINCE.NAME.TAG`, all in hexadecimal: the expiry as a Unix timestamp, the auth revision at
//! which the password was set, the user name, and a MAC over these three. The MAC's secret is part of the replicated
//! state. A token becomes invalid when it expires, the password changes, the user is deleted, or authentication is
//! disabled.

use ring::hmac;
use storage::machine::auth::AuthState;

/// Issues a token that is valid until `expires`. The caller must have verified the user's password.
pub(super) fn issue(auth: &AuthState, user: &str, expires: u64) -> String {
    let since = auth.users.get(user).map_or(0, |user| user.since);
    let claim = format!("{expires:x}.{since:x}.{}", hex(user.as_bytes()));
    // Without a signing secret the tag is empty, and no node accepts the token.
    let tag = key(auth).map_or(String::new(), |key| hex(hmac::sign(&key, claim.as_bytes()).as_ref()));
    format!("{claim}.{tag}")
}

/// Strips an optional `Bearer` prefix from a header value. etcd clients send the token without one.
pub(super) fn strip_bearer(sent: &str) -> &str {
    match sent.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim(),
        _ => sent,
    }
}

/// Returns the token's user if the token is valid at `now`.
pub(super) fn verify(auth: &AuthState, token: &str, now: u64) -> Option<String> {
    let (claim, tag) = token.rsplit_once('.')?;
    hmac::verify(&key(auth)?, claim.as_bytes(), &from_hex(tag)?).ok()?;
    let [expires, since, name] = claim.split('.').collect::<Vec<_>>()[..] else {
        return None;
    };
    let name = String::from_utf8(from_hex(name)?).ok()?;
    let user = auth.users.get(&name)?;
    let good = u64::from_str_radix(expires, 16).ok()? > now && u64::from_str_radix(since, 16).ok()? == user.since;
    good.then_some(name)
}

fn key(auth: &AuthState) -> Option<hmac::Key> {
    let secret = auth.signing_key()?;
    Some(hmac::Key::new(hmac::HMAC_SHA256, secret))
}

fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write;
    bytes
        .iter()
        .fold(String::with_capacity(2 * bytes.len()), |mut text, byte| {
            write!(text, "{byte:02x}").expect("writing to a string does not fail");
            text
        })
}

fn from_hex(hex: &str) -> Option<Vec<u8>> {
    let (pairs, []) = hex.as_bytes().as_chunks::<2>() else {
        return None;
    };
    let byte = |pair: &[u8; 2]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    pairs.iter().map(byte).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use storage::machine::auth::User;

    use super::*;

    fn auth(secret: &'static [u8], since: u64) -> AuthState {
        let user = User {
            since,
            ..User::default()
        };
        AuthState {
            enabled: true,
            secret: Bytes::from_static(secret),
            users: [("ann.é".to_owned(), user)].into(),
            ..AuthState::default()
        }
    }

    #[test]
    fn a_token_is_valid_until_it_expires_or_the_password_or_secret_changes() {
        let here = auth(b"secret", 7);
        let token = issue(&here, "ann.é", 2000);
        assert_eq!(verify(&here, &token, 1000), Some("ann.é".to_owned()));
        assert_eq!(verify(&here, &token, 2000), None, "expired");
        assert_eq!(verify(&auth(b"secret", 8), &token, 1000), None, "another password");
        assert_eq!(verify(&auth(b"another", 7), &token, 1000), None, "another secret");
        for at in 0..token.len() {
            let mut forged = token.clone().into_bytes();
            forged[at] = if forged[at] == b'1' { b'2' } else { b'1' };
            let forged = String::from_utf8(forged).expect("ASCII");
            assert_eq!(verify(&here, &forged, 1000), None, "{forged}");
        }
        for rubbish in ["", ".", "...", "1.2.3", "é.é.é.é", "simple.5"] {
            assert_eq!(verify(&here, rubbish, 0), None, "{rubbish}");
        }
    }
}
