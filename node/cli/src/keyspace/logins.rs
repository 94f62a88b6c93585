//! Decides whether a new keyspace would lack a login that protects its source. Creations, restores and migrations all
//! ask here before they change anything.

use settings::keyspace::DEFAULT;
use status::KeyspaceStatus;

/// The flags that answer a [`LostLoginError`], for all commands but `synod migrate`.
pub(crate) const LOGIN_FLAGS: &str = "Add --root-password-file FILE to require a login, or --no-auth to require none";

/// What protects a keyspace that a new one must not be more open than. `None` means that it is unknown.
#[derive(Clone, Debug)]
pub(crate) struct Original {
    pub(crate) name: String,
    pub(crate) requires_login: Option<bool>,
    pub(crate) has_own_ca: Option<bool>,
}

impl Original {
    /// Returns what the cluster knows of a keyspace. Only a replica that is open can rule out a protection.
    pub(crate) fn of(listed: &KeyspaceStatus) -> Original {
        let known = |is_set: bool| (is_set || listed.unserved.is_none()).then_some(is_set);
        Original {
            name: listed.name.clone(),
            requires_login: listed.auth_enabled.and_then(known),
            has_own_ca: known(listed.own_client_ca),
        }
    }

    /// Combines two reports on the same keyspace. It has each protection that either of them shows.
    pub(crate) fn merge(self, other: Original) -> Original {
        Original {
            requires_login: self.requires_login.max(other.requires_login),
            has_own_ca: self.has_own_ca.max(other.has_own_ca),
            ..self
        }
    }
}

/// A keyspace that is about to accept its first clients.
pub(crate) struct NewKeyspace<'a> {
    pub(crate) name: &'a str,
    pub(crate) requires_login: bool,
    pub(crate) has_own_ca: bool,
    /// The keyspace that its data comes from, if anything is known of it.
    pub(crate) source: Option<&'a Original>,
}

/// A new keyspace would accept clients that another one rejects.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LostLoginError {
    #[error("{original} requires a login, but {name} would accept clients without one")]
    Required { original: String, name: String },
    #[error("it is unknown whether {original} requires a login, and {name} would accept clients without one")]
    Unknown { original: String, name: String },
}

/// A copy from another cluster would accept every client on the network.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster {cluster} may have required client certificates, which a backup does not record, but anyone who \
     reaches this cluster could read and change the copy"
)]
pub(crate) struct LostCertificateError {
    cluster: String,
}

impl LostCertificateError {
    /// Fails if a copy without a login or a CA of its own, from the other cluster `origin`, would accept any client.
    pub(crate) fn check(origin: &str, accepts_any_client: bool) -> Result<(), LostCertificateError> {
        if accepts_any_client {
            let cluster = origin.escape_debug().to_string();
            return Err(LostCertificateError { cluster });
        }
        Ok(())
    }
}

impl NewKeyspace<'_> {
    /// Returns whether the keyspace will require its own client CA, or the cluster requires one for its name already.
    pub(crate) fn is_behind_own_ca(&self, all: &[KeyspaceStatus]) -> bool {
        self.has_own_ca || all.iter().any(|known| known.name == self.name && known.own_client_ca)
    }

    /// Compares the keyspace with its source, and with `default`, whose clients can reach it unless it has its own CA.
    /// `all` lists the cluster's keyspaces.
    pub(crate) fn check_login(&self, all: &[KeyspaceStatus]) -> Result<(), LostLoginError> {
        if self.requires_login {
            return Ok(());
        }
        let has_own_ca = self.is_behind_own_ca(all);
        let default = all.iter().find(|known| known.name == DEFAULT && !has_own_ca);
        for known in self.source.cloned().into_iter().chain(default.map(Original::of)) {
            let (original, name) = (known.name, self.name.to_owned());
            match known.requires_login {
                Some(true) => return Err(LostLoginError::Required { original, name }),
                None => return Err(LostLoginError::Unknown { original, name }),
                Some(false) => {}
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
            auth_enabled: Some(auth_enabled),
            ..KeyspaceStatus::default()
        }
    }

    fn orders(auth_enabled: bool) -> Original {
        Original::of(&keyspace("orders", auth_enabled))
    }

    fn is_allowed(default: bool, source: Option<&Original>, requires_login: bool, has_own_ca: bool) -> bool {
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
        assert!(is_allowed(false, Some(&orders(false)), false, false));
        assert!(!is_allowed(true, None, false, false));
        assert!(is_allowed(true, None, false, true));
        assert!(!is_allowed(false, Some(&orders(true)), false, true));
        assert!(is_allowed(true, Some(&orders(true)), true, false));
    }

    #[test]
    fn a_node_that_does_not_report_authentication_may_require_a_login() {
        let mut listed = keyspace("orders", false);
        listed.auth_enabled = None;
        assert!(!is_allowed(false, Some(&Original::of(&listed)), false, false));
    }

    #[test]
    fn a_source_that_is_not_served_may_require_a_login_unless_its_archive_tells() {
        let mut listed = keyspace("orders", false);
        listed.unserved = Some("it is deleted".to_owned());
        let source = Original::of(&listed);
        assert!(!is_allowed(false, Some(&source), false, false));
        assert!(is_allowed(false, Some(&source), true, false));
        assert!(is_allowed(false, Some(&source.merge(orders(false))), false, false));
        assert!(!is_allowed(
            false,
            Some(&orders(false).merge(orders(true))),
            false,
            false
        ));
    }
}
