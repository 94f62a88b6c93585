//! Reloads the TLS files of a port when they change.

use std::sync::Arc;

use base::renewed;
use tokio::sync::watch;
use tracing::{info, warn};

use super::PortTls;
use super::contents::TlsFileContents;
use super::server_configs::{ServerConfigs, build_configs};
use crate::edge::keyspace_selector::KeyspaceResolver;
use crate::listen::shared_lists::SharedRevocations;
use crate::listen::tenants::KeyspaceCas;

/// The files that decide which clients are trusted. Each takes effect even if another file is unusable, and is `None`
/// if it cannot be read.
#[derive(Clone, Default, PartialEq, Eq)]
struct TrustFiles {
    ca: Option<Vec<u8>>,
    revoked: Option<Vec<u8>>,
    keyspaces: Option<KeyspaceCas>,
    shared: Option<SharedRevocations>,
}

impl From<TlsFileContents> for TrustFiles {
    fn from(contents: TlsFileContents) -> TrustFiles {
        TrustFiles {
            ca: Some(contents.ca),
            revoked: Some(contents.revoked),
            keyspaces: Some(contents.keyspaces),
            shared: Some(contents.shared),
        }
    }
}

/// The result of one poll of the files.
#[derive(Clone, PartialEq, Eq)]
struct PolledFiles {
    /// All files, or else the error and the usable part. The error is text, so that two errors can be compared.
    contents: Result<TlsFileContents, (String, Box<TrustFiles>)>,
    expired_cas: usize,
}

impl PortTls {
    /// Reloads the files whenever they change, until `stop` becomes true. Connected clients are verified again. If the
    /// files are invalid or do not match, the previous ones stay in use, but valid CAs and CRLs still take effect.
    ///
    /// `on_reload` receives the expiry of a newly loaded certificate as a Unix timestamp, and whether all files are
    /// valid.
    pub async fn reload_on_change(
        self,
        port: &'static str,
        names: Arc<dyn KeyspaceResolver>,
        on_reload: impl Fn(Option<i64>, bool) + Send + Sync,
        stop: watch::Receiver<bool>,
    ) {
        let install = |configs: Arc<ServerConfigs>| {
            let (expires_at, problems) = (configs.expires_at, configs.contents.keyspaces.problems());
            let is_valid = problems.is_empty() && configs.keyspaces.values().all(Result::is_ok);
            self.configs.send_replace(configs);
            *self.reload_error.lock() = None;
            on_reload(Some(expires_at), is_valid);
            for problem in problems {
                warn!("client_tls.keyspace_ca_dir: {problem}");
            }
        };
        let initial = self.configs().contents.clone();
        install(self.configs());

        let build = |contents: TlsFileContents| {
            let configs = build_configs(&self.files, self.protocols, &contents);
            configs.map_err(|error| (error.to_string(), Box::new(contents.into())))
        };
        let renew = |polled: PolledFiles| match polled.contents.and_then(build) {
            Ok(configs) => {
                install(Arc::new(configs));
                info!(
                    port,
                    "TLS certificate or CA files reloaded, new connections use the new files"
                );
            }
            Err((reason, trust)) => {
                self.replace_trust(&trust);
                on_reload(None, false);
                warn!(port, %reason, "failed to reload TLS files, keeping the previous certificate");
                *self.reload_error.lock() = Some(reason);
            }
        };
        renewed::poll_for_changes(
            PolledFiles {
                contents: Ok(initial),
                expired_cas: 0,
            },
            || self.poll(names.clone()),
            renew,
            stop,
        )
        .await;
    }

    /// Combines each valid file of `trust` with the other files that are in use.
    fn replace_trust(&self, trust: &TrustFiles) {
        let mut configs = self.configs();
        let mut try_change = |change: &dyn Fn(&mut TlsFileContents)| {
            let mut contents = configs.contents.clone();
            change(&mut contents);
            if let Ok(changed) = build_configs(&self.files, self.protocols, &contents) {
                configs = Arc::new(changed);
            }
        };
        // This runs even without new keyspace CAs, because one of the present ones may have expired.
        try_change(&|contents| {
            if let Some(keyspaces) = &trust.keyspaces {
                contents.keyspaces.clone_from(keyspaces);
            }
            if let Some(shared) = &trust.shared {
                contents.shared.clone_from(shared);
            }
        });
        if let Some(ca) = &trust.ca {
            try_change(&|contents| contents.ca.clone_from(ca));
        }
        if let Some(revoked) = &trust.revoked {
            try_change(&|contents| contents.revoked.clone_from(revoked));
        }
        self.configs.send_replace(configs);
    }

    /// Reads the files on a blocking thread.
    async fn poll(&self, names: Arc<dyn KeyspaceResolver>) -> PolledFiles {
        let port = self.clone();
        let polled = tokio::task::spawn_blocking(move || PolledFiles {
            contents: TlsFileContents::read(&port.files, port.tenants.as_deref(), &port.shared, Some(&*names))
                .map_err(|error| (error.to_string(), Box::new(port.read_trust(&*names)))),
            expired_cas: port.configs().contents.count_expired(),
        });
        polled.await.unwrap_or_else(|panic| PolledFiles {
            contents: Err((panic.to_string(), Box::default())),
            expired_cas: 0,
        })
    }

    fn read_trust(&self, names: &dyn KeyspaceResolver) -> TrustFiles {
        let ca = self.files.client_ca.as_ref();
        TrustFiles {
            ca: ca.and_then(|ca| std::fs::read(&ca.file).ok()),
            revoked: ca.and_then(|ca| std::fs::read(ca.crl_file.as_ref()?).ok()),
            keyspaces: self.tenants.as_ref().and_then(|tenants| tenants.read(Some(names)).ok()),
            shared: Some(self.shared.read()),
        }
    }
}
