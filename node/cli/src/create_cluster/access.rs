//! B16: keeps the machines that the lost cluster had locked out from the one that replaces it.

use admin_api::revocations::RevocationRequest;
use anyhow::{Context, Result};
use client::admin::calls;
use control::node_access::implied_record;
use status::NodeStatus;
use storage::machine::AccessRecords;

use crate::keyspace_client::AdminTarget;

/// If the cluster has the name of the lost one, repeats that one's revocations. A member's number may have belonged to
/// a machine that was removed, even after the backup, so its older certificates are revoked too.
pub(super) fn revoke_old_certificates(admin: &AdminTarget, cluster: &NodeStatus, saved: &AccessRecords) -> Result<()> {
    let Some(implied) = implied_record(cluster.identity) else {
        return Ok(());
    };
    let members = cluster.newest_members().iter().map(|member| {
        let (node, record) = (member.node, saved.revoked_nodes.get(&member.node));
        let limit = record.map(|record| match record.issued_before {
            issued_before if record.covers_certificates() => issued_before.min(record.revoked_at),
            _ => record.revoked_at,
        });
        // A certificate that was issued after the cluster's creation is new in any case.
        let issued_since = limit.map(|limit| limit.min(implied.revoked_at));
        RevocationRequest::RevokeOlder { node, issued_since }
    });
    let records = saved.revoked_nodes.iter();
    let revoked = records.filter(|(node, record)| record.covers_certificates() && cluster.member(**node).is_none());
    let others = revoked.map(|(&node, record)| RevocationRequest::Revoke {
        node,
        issued_before: Some(record.issued_before),
        force: false,
    });

    let mut client = admin.nodes().client();
    for request in members.chain(others) {
        let sent = client.send(&calls::change_revocation(&request));
        sent.context("nothing is restored until the old certificates are revoked; the command is safe to repeat")?;
    }
    Ok(())
}
