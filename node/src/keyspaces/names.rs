//! The keyspace that a client means: by the name of the host that it calls, or by the port.

use std::sync::Arc;

use storage::machine::Keyspaces;

use super::{DEFAULT, Directory};
use crate::api::listen::label;
use crate::api::{Meant, Names};

/// The list of all keyspaces, as far as this node knows; nothing while it has no state.
type Catalogue = dyn Fn() -> Option<Arc<Keyspaces>> + Send + Sync;

/// Clients call `orders.synod.example` if the domain is `synod.example`. Clients that use an address, or a
/// name outside of this domain, get `default`.
pub struct ByHost {
    domain: String,
    keyspaces: Directory,
    catalogue: Box<Catalogue>,
}

impl ByHost {
    /// For the keyspaces of this domain.
    #[must_use]
    pub fn new(domain: &str, keyspaces: Directory, catalogue: Box<Catalogue>) -> ByHost {
        ByHost {
            domain: domain.trim_matches('.').to_ascii_lowercase(),
            keyspaces,
            catalogue,
        }
    }

    /// Whether there is no such keyspace. A node that is starting may not know yet.
    fn lacks(&self, name: &str) -> bool {
        (self.catalogue)().is_some_and(|known| !known.catalogue.contains_key(name))
    }
}

impl Names for ByHost {
    fn find(&self, host: &str) -> Meant {
        match label(host, &self.domain).as_deref() {
            None | Some(DEFAULT) => Meant::Default,
            Some(name) => match self.keyspaces.open(name) {
                Ok(open) => Meant::Other(open.clients),
                Err(reason) if self.keyspaces.find(name).is_some() => Meant::Unserved(reason),
                Err(reason) if self.lacks(name) => Meant::Unknown(reason),
                Err(_) => Meant::Unserved(format!("this node does not serve the keyspace {name} yet")),
            },
        }
    }
}

/// Every client of a port means the same.
pub struct ByPort {
    name: String,
    keyspaces: Directory,
}

impl ByPort {
    /// For the port of this keyspace.
    #[must_use]
    pub fn new(name: &str, keyspaces: Directory) -> ByPort {
        ByPort {
            name: name.to_owned(),
            keyspaces,
        }
    }
}

impl Names for ByPort {
    fn find(&self, _host: &str) -> Meant {
        match self.keyspaces.open(&self.name) {
            Ok(open) => Meant::Other(open.clients),
            Err(reason) => Meant::Unserved(reason),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(keyspaces: &Directory, known: Option<Keyspaces>) -> ByHost {
        let known = known.map(Arc::new);
        ByHost::new("synod.example", keyspaces.clone(), Box::new(move || known.clone()))
    }

    #[test]
    fn a_name_of_the_domain_means_a_keyspace_and_never_the_default_one_by_mistake() {
        let names = names(&Directory::default(), Some(Keyspaces::default()));
        let sentence = |host: &str| match names.find(host) {
            Meant::Default => None,
            Meant::Unknown(reason) => Some(reason),
            Meant::Unserved(_) | Meant::Other(_) => panic!("there is none"),
        };
        for host in [
            "10.1.0.1:2379",
            "[::1]:2379",
            "db-1",
            "synod.example:2379",
            "notsynod.example",
            "default.synod.example.",
        ] {
            assert_eq!(sentence(host), None, "{host}");
        }
        for host in ["orders.synod.example", "ORDERS.synod.example.:2379"] {
            let reason = sentence(host).expect("it is unknown");
            assert_eq!(reason, "there is no keyspace \"orders\" in this cluster");
        }
    }

    #[test]
    fn a_keyspace_that_may_be_there_is_not_called_unknown() {
        let keyspaces = Directory::default();
        let sentence = |known: Option<Keyspaces>| match names(&keyspaces, known).find("orders.synod.example") {
            Meant::Unserved(reason) => reason,
            _ => panic!("this node does not know"),
        };
        let reason = sentence(None);
        assert_eq!(reason, "this node does not serve the keyspace orders yet");
        // Its folder is there, and the catalogue is older.
        keyspaces.refuse("orders", crate::keyspaces::Unserved::Opening);
        let reason = sentence(Some(Keyspaces::default()));
        assert_eq!(
            reason,
            "this node does not serve the keyspace orders: it is being opened"
        );
    }
}
