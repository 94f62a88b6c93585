//! Decides whether a new keyspace would lack a login that protects its source. Creations, restores and migrations all
//! ask here before they change anything.

use settings::keyspace::DEFAULT;
use status::KeyspaceStatus;

/// The flags that answer a [`LostLoginError`], for all commands but `synod migrate`.
pub(crate) const LOGIN_FLAGS: &str = "Add --root-password-file FILE to require a login, or --no-auth to allow that";

/// A keyspace that is about to accept its first clients.
pub(crate) struct NewKeyspace<'a> {
    pub(crate) name: &'a str,
    pub(crate) requires_login: bool,
    pub(crate) has_own_ca: bool,
    /// The keyspace that its data comes from, if this cluster has it.
    pub(crate) source: Option<&'a KeyspaceStatus>,
}

/// A new keyspace would accept clients that another one rejects.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LostLoginError {
    #[error("{original} requires a login, but {name} would accept clients without one")]
    Required { original: String, name: String },
    #[error("{original} is not served, so it may require a login, but {name} would accept clients without one")]
    Unknown { original: String, name: String },
}

impl NewKeyspace<'_> {
    /// Compares the keyspace with its source, and with `default`, whose clients can reach it unless it has its own CA.
    /// `all` lists the cluster's keyspaces.
    pub(crate) fn check_login(&self, all: &[KeyspaceStatus]) -> Result<(), LostLoginError> {
        if self.requires_login {
            return Ok(());
        }
        let has_own_ca = self.has_own_ca || all.iter().any(|known| known.name == self.name && known.own_client_ca);
        let default = all.iter().find(|known| known.name == DEFAULT && !has_own_ca);
        for known in self.source.into_iter().chain(default) {
            let (original, name) = (known.name.clone(), self.name.to_owned());
            if known.auth_enabled {
                return Err(LostLoginError::Required { original, name });
            }
            if known.unserved.is_some() {
                return Err(LostLoginError::Unknown { original, name });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keyspace(name: &str, auth_enabled: bool) -> KeyspaceStatus {
        KeyspaceStatus {
            name: name.to_owned(),
            auth_enabled,
            ..KeyspaceStatus::default()
        }
    }

    fn is_allowed(default: bool, source: Option<&KeyspaceStatus>, requires_login: bool, has_own_ca: bool) -> bool {
        let new = NewKeyspace {
            name: "copy",
            requires_login,
            has_own_ca,
            source,
        };
        new.check_login(&[keyspace(DEFAULT, default)]).is_ok()
    }

    #[test]
    fn an_own_ca_replaces_the_login_of_default_but_not_that_of_the_source() {
        assert!(is_allowed(false, Some(&keyspace("orders", false)), false, false));
        assert!(!is_allowed(true, None, false, false));
        assert!(is_allowed(true, None, false, true));
        assert!(!is_allowed(false, Some(&keyspace("orders", true)), false, true));
        assert!(is_allowed(true, Some(&keyspace("orders", true)), true, false));
    }

    #[test]
    fn a_source_that_is_not_served_may_require_a_login() {
        let mut source = keyspace("orders", false);
        source.unserved = Some("it is deleted".to_owned());
        assert!(!is_allowed(false, Some(&source), false, false));
        assert!(is_allowed(false, Some(&source), true, false));
    }
}
