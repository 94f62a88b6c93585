//! Lists the credentials that a removed machine keeps.

use client::survey::cluster_status::ClusterStatus;
use quorum::NodeId;
use status::HeldCredential::{self, AdminToken, Bucket, CommandToken, OtherKeys, ServerKey, Unknown};

/// Returns the advice for a removed node. `live` is the status from before the removal.
pub(super) fn format_advice(live: &ClusterStatus, node: NodeId) -> String {
    let status = live.nodes.iter().find(|(_, status)| status.node == node);
    let reported = status.and_then(|(_, status)| status.credentials.as_ref());
    let mut lines = vec![
        format!(
            "node {node} cannot join again or administer the cluster with its present certificate. If others can get \
             its files:"
        ),
        format!("  its key: synod member revoke {node}"),
        "  its data, with password hashes and the secret that signs logins: erase the disk".to_owned(),
    ];

    let held = if let Some(reported) = reported {
        &reported.held[..]
    } else {
        lines.push("It has not reported its other credentials. Check for:".to_owned());
        &[AdminToken, CommandToken, Bucket, ServerKey, OtherKeys]
    };
    lines.extend(held.iter().map(|kind| format!("  {}", describe(*kind))));
    lines.join("\n")
}

fn describe(kind: HeldCredential) -> &'static str {
    match kind {
        AdminToken => "a token instead of its hash in admin.token_file: synod token replace",
        CommandToken => "the token in its SYNOD_CLI_TOKEN_FILE: synod token revoke NAME, or synod token replace",
        Bucket => "the credentials of the backup bucket: replace them at the provider",
        ServerKey => "the TLS key of the client port or the admin port: renew that certificate",
        OtherKeys => "other keys beside its own, such as those of its region's pods: renew and revoke those too",
        Unknown => "a credential that this version of the command does not know",
    }
}
