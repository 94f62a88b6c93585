//! U16: decides what a request on the admin port may do if it is signed with a node's key.

use quorum::{Member, NodeId};
use storage::machine::{AccessRecords, AdminRole};

use crate::mutant::{ControlMutant, mutated};

/// The reason why the key of another node is not accepted.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeKeyError {
    /// The node was removed, or has never joined.
    #[error("node {0} is not a member, so its certificate gives no access: use the admin token")]
    NotMember(NodeId),
    /// The certificate is revoked, or belongs to an earlier membership.
    #[error("this certificate of node {0} is revoked, or from before a removal of that node: use the admin token")]
    Outdated(NodeId),
    /// The node may have been removed without this node's knowledge.
    #[error("this node cannot confirm that node {0} is still a member: use that node's admin port, or the admin token")]
    Unconfirmed(NodeId),
}

/// The members and records of `default`, read after a read barrier that began when the request had arrived.
#[derive(Copy, Clone, Debug)]
pub struct ConfirmedMembers<'s> {
    /// The members of the newest configuration.
    pub members: &'s [Member],
    /// The revocations and removals.
    pub records: &'s AccessRecords,
}

/// Returns the role of a node's own key at that node. It needs no state, so it also works before a bootstrap and in an
/// outage. A node that knows of its removal or revocation can still be drained, but gives no data.
#[must_use]
pub fn authorize_own_key(is_excluded: bool) -> AdminRole {
    if is_excluded && !mutated(ControlMutant::RemovedKeyAdministers) {
        AdminRole::Maintainer
    } else {
        AdminRole::Admin
    }
}

/// Returns the role of the key of another `node`, whose certificate is valid from the Unix time `issued_at`.
///
/// # Errors
/// Fails unless the node is confirmed to be a member with that certificate.
pub fn authorize_peer_key(
    node: NodeId,
    issued_at: i64,
    confirmed: Option<ConfirmedMembers<'_>>,
) -> Result<AdminRole, NodeKeyError> {
    if mutated(ControlMutant::RemovedKeyAdministers) {
        return Ok(AdminRole::Admin);
    }

    let ConfirmedMembers { members, records } = confirmed.ok_or(NodeKeyError::Unconfirmed(node))?;
    if members.iter().all(|member| member.node != node) {
        return Err(NodeKeyError::NotMember(node));
    }

    // The number of a removed node may belong to another machine now.
    let valid_from = match records.revoked_nodes.get(&node) {
        Some(record) if record.covers_certificates() => record.issued_before,
        Some(removal) => removal.revoked_at,
        None => i64::MIN,
    };
    if issued_at < valid_from {
        return Err(NodeKeyError::Outdated(node));
    }
    Ok(AdminRole::Admin)
}

#[cfg(test)]
mod tests {
    use storage::machine::NodeRevocation;

    use super::*;
    use crate::permits::testing::member;

    const NODE: NodeId = NodeId(4);

    fn authorize(members: &[Member], record: Option<(i64, i64)>, issued_at: i64) -> Result<AdminRole, NodeKeyError> {
        let mut records = AccessRecords::default();
        if let Some((revoked_at, issued_before)) = record {
            let revocation = NodeRevocation {
                revoked_at,
                issued_before,
            };
            records.revoked_nodes.insert(NODE, revocation);
        }
        let records = &records;
        authorize_peer_key(NODE, issued_at, Some(ConfirmedMembers { members, records }))
    }

    #[test]
    fn only_the_current_certificate_of_a_confirmed_member_administers_other_nodes() {
        let members = [member(4, 'a')];
        assert_eq!(authorize(&members, None, 0), Ok(AdminRole::Admin));
        assert_eq!(authorize(&[], None, 0), Err(NodeKeyError::NotMember(NODE)));
        assert_eq!(authorize_peer_key(NODE, 0, None), Err(NodeKeyError::Unconfirmed(NODE)));
        for record in [(50, NodeRevocation::NO_CERTIFICATES), (100, 50)] {
            assert_eq!(authorize(&members, Some(record), 49), Err(NodeKeyError::Outdated(NODE)));
            assert_eq!(authorize(&members, Some(record), 50), Ok(AdminRole::Admin));
        }
    }

    #[test]
    fn a_removed_node_can_be_drained_but_gives_no_data() {
        assert_eq!(authorize_own_key(false), AdminRole::Admin);
        assert_eq!(authorize_own_key(true), AdminRole::Maintainer);
    }

    #[test]
    fn the_mutant_lets_a_removed_node_administer() {
        crate::mutant::set(Some(ControlMutant::RemovedKeyAdministers));
        assert_eq!(authorize(&[], None, 0), Ok(AdminRole::Admin));
        assert_eq!(authorize_own_key(true), AdminRole::Admin);
        crate::mutant::set(None);
    }
}
