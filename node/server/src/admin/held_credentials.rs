//! Finds the credentials that this node holds, so that its removal can list them.

use client::admin_http::TOKEN_VARIABLE;
use control::node_access::{count_replacements, find_successor};
use settings::token::{self, FileToken};
use status::{CredentialsStatus, HeldCredential};

use crate::directory::AdminState;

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
