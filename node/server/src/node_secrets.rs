//! The credentials that a node's settings and environment name.

use std::path::PathBuf;

use settings::{PeerCertificateFiles, Settings};

/// The variables that give access to a bucket. A keyspace with a URL of its own needs no other setting.
const BUCKET_VARIABLES: [&str; 7] = [
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "GOOGLE_SERVICE_ACCOUNT",
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_FEDERATED_TOKEN_FILE",
];

/// What a removal lists, apart from the tokens.
pub(crate) struct NodeSecrets {
    pub(crate) certificates: PeerCertificateFiles,
    /// The keys of the TCP ports, unless they use the node's.
    pub(crate) server_keys: Vec<PathBuf>,
    pub(crate) has_bucket: bool,
}

impl NodeSecrets {
    pub(crate) fn new(settings: &Settings) -> NodeSecrets {
        let ports = settings.client_tls.iter().chain(&settings.http_tls);
        let keys = ports.map(|port| port.key.clone());
        let has_url = (settings.backup.url.as_ref()).is_some_and(|url| !url.starts_with("file:"));
        NodeSecrets {
            certificates: settings.certificates.clone(),
            server_keys: keys.filter(|key| *key != settings.certificates.key).collect(),
            has_bucket: has_url || BUCKET_VARIABLES.iter().any(|name| std::env::var_os(name).is_some()),
        }
    }

    /// A directory that cannot be listed may have any key.
    pub(crate) fn has_other_keys(&self) -> bool {
        let own = &self.certificates.key;
        let is_other_key = |file: PathBuf| {
            let is_known = |key: &PathBuf| key.file_name() == file.file_name();
            file.extension().is_some_and(|it| it == "key") && !is_known(own) && !self.server_keys.iter().any(is_known)
        };
        let Ok(files) = std::fs::read_dir(own.with_file_name(".")) else {
            return true;
        };
        files.flatten().map(|file| file.path()).any(is_other_key)
    }
}
