//! Finds the credentials that this node holds, so that its removal can list them.

use std::path::PathBuf;

use client::admin_http::TOKEN_VARIABLE;
use control::node_access::{count_replacements, find_successor};
use settings::token::{self, FileToken};
use settings::{PeerCertificateFiles, Settings};
use status::{CredentialsStatus, HeldCredential};

use crate::directory::AdminState;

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

/// The credentials that a node's settings and environment name.
pub(crate) struct NodeSecrets {
    pub(crate) certificates: PeerCertificateFiles,
    /// The keys of the TCP ports, unless they use the node's.
    server_keys: Vec<PathBuf>,
    has_bucket: bool,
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
    fn has_other_keys(&self) -> bool {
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

/// Returns the report for the status of `default`. Reads files.
pub(crate) fn report(default: &AdminState) -> Option<CredentialsStatus> {
    let (secrets, records) = (default.secrets.as_ref()?, default.state.access().unwrap_or_default());
    // The status reports an unusable file as the reason why a drain would be denied.
    let tokens = default.admin_token_file.as_deref().map(token::read_all);
    let tokens = tokens.and_then(Result::ok).unwrap_or_default();
    let is_replaced = |token: &FileToken| find_successor(&records, token.hash).is_some();
    let has_token = tokens.iter().any(|token| token.secret.is_some() && !is_replaced(token));

    let kinds = [
        (HeldCredential::AdminToken, has_token),
        (HeldCredential::CommandToken, std::env::var_os(TOKEN_VARIABLE).is_some()),
        (HeldCredential::Bucket, secrets.has_bucket),
        (HeldCredential::ServerKey, !secrets.server_keys.is_empty()),
        (HeldCredential::OtherKeys, secrets.has_other_keys()),
    ];
    let held = kinds.into_iter().filter(|(_, is_held)| *is_held);
    Some(CredentialsStatus {
        held: held.map(|(kind, _)| kind).collect(),
        token_replacements: count_replacements(&records),
        lists_replaced_token: tokens.iter().any(is_replaced),
    })
}
