//! The users who are logged in through this node's console.
//!
//! A user's token is signed and not stored, so nothing but a new password revokes it. The node therefore keeps the
//! token, and gives the page an ID that it can end. An ID works only in its keyspace, and with the admin token of its
//! login.

use std::collections::VecDeque;

use axum::http::HeaderValue;
use parking_lot::Mutex;
use ring::rand::SystemRandom;
use settings::token::hash;

/// The number of logins that a node keeps. One more ends the one that has been idle for the longest time.
const MAX_LOGINS: usize = 1024;

/// The logins, the least recently used first.
#[derive(Default)]
pub(super) struct Logins(Mutex<VecDeque<([u8; 32], Login)>>);

/// A user who has given the right password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Login {
    pub(super) user: String,
    /// The token for the client API.
    pub(super) token: HeaderValue,
}

/// What must stay the same during a login.
pub(super) struct LoginScope {
    pub(super) keyspace: String,
    /// The header with the admin token; empty if the caller needs none.
    pub(super) authorization: String,
}

impl LoginScope {
    /// Keys are hashes, so that the timing of a lookup reveals nothing about an ID.
    fn key(&self, id: &str) -> [u8; 32] {
        hash(&[&self.keyspace, &self.authorization, id].join("\n"))
    }
}

impl Logins {
    /// Stores a login, and returns its ID. Fails if the system provides no random numbers.
    pub(super) fn begin(&self, scope: &LoginScope, login: Login) -> Option<String> {
        let random = ring::rand::generate::<[u8; 32]>(&SystemRandom::new()).ok()?;
        let id = random.expose().map(|byte| format!("{byte:02x}")).concat();
        let mut logins = self.0.lock();
        if logins.len() == MAX_LOGINS {
            logins.pop_front();
        }
        logins.push_back((scope.key(&id), login));
        Some(id)
    }

    /// Returns the login with this ID, unless it has ended.
    pub(super) fn resume(&self, scope: &LoginScope, id: &str) -> Option<Login> {
        let (key, mut logins) = (scope.key(id), self.0.lock());
        let position = logins.iter().position(|(known, _)| *known == key)?;
        let (_, login) = logins.remove(position)?;
        logins.push_back((key, login.clone()));
        Some(login)
    }

    /// Ends the login with this ID, if there is one.
    pub(super) fn end(&self, scope: &LoginScope, id: &str) {
        let key = scope.key(id);
        self.0.lock().retain(|(known, _)| *known != key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(keyspace: &str, authorization: &str) -> LoginScope {
        LoginScope {
            keyspace: keyspace.to_owned(),
            authorization: authorization.to_owned(),
        }
    }

    fn begin(logins: &Logins) -> String {
        let login = Login {
            user: "ann".to_owned(),
            token: HeaderValue::from_static("signed"),
        };
        logins.begin(&scope("a", "one"), login).expect("random numbers")
    }

    #[test]
    fn a_login_works_in_its_scope_until_it_ends() {
        let logins = Logins::default();
        let id = begin(&logins);
        assert_eq!(logins.resume(&scope("b", "one"), &id), None);
        assert_eq!(logins.resume(&scope("a", "two"), &id), None);
        assert_eq!(logins.resume(&scope("a", "one"), &id).expect("a login").user, "ann");
        logins.end(&scope("a", "one"), &id);
        assert_eq!(logins.resume(&scope("a", "one"), &id), None);
    }

    #[test]
    fn the_limit_ends_the_login_that_is_idle_longest() {
        let logins = Logins::default();
        let ids = Vec::from_iter((0..MAX_LOGINS).map(|_| begin(&logins)));
        let works = |index: usize| logins.resume(&scope("a", "one"), &ids[index]).is_some();
        assert!(works(0));
        begin(&logins);
        assert_eq!([works(0), works(1), works(2)], [true, false, true]);
    }
}
