//! What this node has of each keyspace's own client CA, whether or not its client port uses TLS.

use std::path::Path;
use std::sync::Arc;

use control::serving::TenantCa;
use tracing::warn;

use super::tenant_list::TenantList;
use super::{PortTls, TlsError};

/// The keyspace CAs of the client port, and the local list of keyspaces that have had one. Cheap to clone.
#[derive(Clone)]
pub struct LocalCas {
    tls: Option<PortTls>,
    list: Arc<TenantList>,
}

impl LocalCas {
    /// Combines the client port's TLS configuration with the list in `data_dir`.
    ///
    /// # Errors
    /// Fails if the list cannot be read.
    pub fn open(tls: Option<PortTls>, data_dir: &Path) -> Result<LocalCas, TlsError> {
        let list = match tls.as_ref().and_then(PortTls::tenant_list) {
            Some(list) => list,
            None => Arc::new(TenantList::open(data_dir)?),
        };
        Ok(LocalCas { tls, list })
    }

    /// Returns the state of a keyspace's CA.
    #[must_use]
    pub fn state(&self, keyspace: &str) -> TenantCa {
        match self
            .tls
            .as_ref()
            .map_or(TenantCa::Absent, |tls| tls.tenant_ca(keyspace))
        {
            TenantCa::Absent if self.is_listed(keyspace) => TenantCa::Unusable,
            state => state,
        }
    }

    /// Returns whether the keyspace has a file `NAME.none`, even beside a CA.
    #[must_use]
    pub fn has_waiver(&self, keyspace: &str) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.has_waiver(keyspace))
    }

    /// Returns the keyspaces in the local list whose CA is not loaded.
    #[must_use]
    pub fn listed_without_ca(&self) -> Vec<String> {
        self.list
            .names()
            .into_iter()
            .filter(|name| self.state(name) != TenantCa::Loaded)
            .collect()
    }

    /// Returns whether the local list has the keyspace.
    #[must_use]
    pub fn is_listed(&self, keyspace: &str) -> bool {
        self.list.contains(keyspace)
    }

    /// Adds a keyspace to the local list, or removes it. This blocks while the file is written.
    pub fn set_listed(&self, keyspace: &str, is_listed: bool) {
        self.list.set(keyspace, is_listed);
        if let Err(error) = self.list.persist() {
            warn!(keyspace, %error, "failed to store the list of keyspaces with their own CA");
        }
    }
}
