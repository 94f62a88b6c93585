//! U12: keeps a removed node from joining again by itself, and from being a client.
//!
//! A log keeps no retired configurations, so each removal is recorded beside the revocations, before it is proposed.
//! The record revokes no certificate: the node must still vote until its keyspaces have followed, and connect to learn
//! of its removal. It has no effect on a member either, so it is harmless if the removal then fails.

use std::collections::BTreeMap;

use quorum::{Member, NodeId};
use storage::machine::{AccessCommand, AccessRecords, NodeRevocation};

use crate::mutant::{ControlMutant, mutated};

/// How many seconds before its issue a certificate of `synod certs` becomes valid.
pub(super) const BACKDATING_SECONDS: i64 = 3600;

/// The number of removals that are remembered. The rest of the records' capacity is left for revocations.
const MAX_REMOVALS: usize = AccessRecords::MAX_REVOKED_NODES / 2;

/// The reason why a former member is not admitted. The messages are for the log of that node.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejoinError {
    /// The node was removed.
    #[error(
        "node {0} was removed from the cluster, or left out of its restore. To let it join again: \
         synod member allow {0}"
    )]
    Removed(NodeId),
    /// Certificates of the node are also revoked, and must stay so.
    #[error(
        "node {0} is not a member, and its older certificates are revoked. To let it join with this one: synod member \
         allow {0} --issued-since FILE"
    )]
    PartlyRevoked(NodeId),
}

/// Returns the commands that record the removal of `node` at the Unix time `now`. `in_use` is the time from which the
/// node's certificate is valid, if the node is connected.
#[must_use]
pub fn record_removal(records: &AccessRecords, node: NodeId, now: i64, in_use: Option<i64>) -> Vec<AccessCommand> {
    let present = records.revoked_nodes.get(&node);
    let mut commands = Vec::new();

    let removals = || (records.revoked_nodes.iter()).filter(|(_, record)| !record.covers_certificates());
    if present.is_none() && removals().count() >= MAX_REMOVALS {
        let oldest = removals().min_by_key(|(_, record)| record.revoked_at);
        commands.extend(oldest.map(|(node, _)| AccessCommand::AllowNode { node: *node }));
    }

    // A backdated certificate from after the removal can be told from the old one only if that is known.
    let limit = in_use.map_or(now, |in_use| (in_use + 1).max(now - BACKDATING_SECONDS));
    let revocation = NodeRevocation {
        revoked_at: present.map_or(limit, |present| present.revoked_at.max(limit)),
        issued_before: present.map_or(NodeRevocation::NO_CERTIFICATES, |present| present.issued_before),
    };
    commands.push(AccessCommand::RevokeNode { node, revocation });
    commands
}

/// Checks that `node` may ask for admission with a certificate that is valid from the Unix time `issued_at`.
///
/// # Errors
/// Fails if the node is not one of the `members`, and its certificate is from before its removal.
pub fn check_rejoin(
    records: &AccessRecords,
    members: &[Member],
    node: NodeId,
    issued_at: i64,
) -> Result<(), RejoinError> {
    let Some(record) = records.revoked_nodes.get(&node) else {
        return Ok(());
    };

    let is_member = members.iter().any(|member| member.node == node);
    if is_member || issued_at >= record.revoked_at || mutated(ControlMutant::RemovedNodeRejoins) {
        Ok(())
    } else if record.covers_certificates() {
        Err(RejoinError::PartlyRevoked(node))
    } else {
        Err(RejoinError::Removed(node))
    }
}

/// Returns, for each node with a record, the earliest `notBefore` with which its certificate is a valid client's.
/// The client port usually trusts the cluster's CA, so a removed node would otherwise keep its access to the data.
#[must_use]
pub fn find_client_limits(records: &AccessRecords, members: &[Member]) -> BTreeMap<NodeId, i64> {
    let limit = |node: NodeId, record: &NodeRevocation| {
        if members.iter().any(|member| member.node == node) {
            record.issued_before
        } else {
            record.issued_before.max(record.revoked_at)
        }
    };
    let records = records.revoked_nodes.iter();
    records.map(|(node, record)| (*node, limit(*node, record))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permits::testing::member;

    const NODE: NodeId = NodeId(4);

    fn remove(records: &mut AccessRecords, node: NodeId, now: i64) {
        let commands = record_removal(records, node, now, None);
        apply(records, commands);
    }

    fn apply(records: &mut AccessRecords, commands: Vec<AccessCommand>) {
        for command in commands {
            match command {
                AccessCommand::RevokeNode { node, revocation } => records.revoked_nodes.insert(node, revocation),
                AccessCommand::AllowNode { node } => records.revoked_nodes.remove(&node),
                other => panic!("{other:?}"),
            };
        }
    }

    #[test]
    fn a_removed_node_joins_only_as_a_member_or_with_a_later_certificate() {
        let mut records = AccessRecords::default();
        assert_eq!(check_rejoin(&records, &[], NODE, 99), Ok(()));
        remove(&mut records, NODE, 100);
        assert_eq!(check_rejoin(&records, &[], NODE, 99), Err(RejoinError::Removed(NODE)));
        assert_eq!(check_rejoin(&records, &[], NODE, 100), Ok(()));
        assert_eq!(check_rejoin(&records, &[member(4, 'a')], NODE, 99), Ok(()));
        assert_eq!(check_rejoin(&records, &[], NodeId(5), 99), Ok(()));
    }

    #[test]
    fn a_backdated_certificate_is_new_only_if_it_is_later_than_the_one_in_use() {
        let now = 10_000;
        for (in_use, first_admitted) in [(0, now - BACKDATING_SECONDS), (9_000, 9_001), (now + 5, now + 6)] {
            let mut records = AccessRecords::default();
            let commands = record_removal(&records, NODE, now, Some(in_use));
            apply(&mut records, commands);
            let is_admitted = |issued_at| check_rejoin(&records, &[], NODE, issued_at).is_ok();
            assert_eq!([first_admitted - 1, first_admitted].map(is_admitted), [false, true]);
        }
    }

    #[test]
    fn a_record_rejects_a_client_only_while_its_node_is_not_a_member() {
        let mut records = AccessRecords::default();
        remove(&mut records, NODE, 100);
        assert_eq!(find_client_limits(&records, &[])[&NODE], 100);
        assert_eq!(find_client_limits(&records, &[member(4, 'a')])[&NODE], 0);
    }

    #[test]
    fn the_mutant_admits_a_removed_node() {
        let mut records = AccessRecords::default();
        remove(&mut records, NODE, 100);
        crate::mutant::set(Some(ControlMutant::RemovedNodeRejoins));
        assert_eq!(check_rejoin(&records, &[], NODE, 99), Ok(()));
        crate::mutant::set(None);
    }

    #[test]
    fn a_removal_keeps_an_earlier_revocation() {
        let mut records = AccessRecords::default();
        let revocation = NodeRevocation {
            revoked_at: 60,
            issued_before: 50,
        };
        records.revoked_nodes.insert(NODE, revocation);
        remove(&mut records, NODE, 100);
        assert_eq!(records.revoked_nodes[&NODE].issued_before, 50);
        assert_eq!(
            check_rejoin(&records, &[], NODE, 70),
            Err(RejoinError::PartlyRevoked(NODE))
        );
    }

    #[test]
    fn removals_displace_the_oldest_removal_and_never_a_revocation() {
        let mut records = AccessRecords::default();
        let revocation = NodeRevocation {
            revoked_at: 0,
            issued_before: 1,
        };
        records.revoked_nodes.insert(NodeId(1), revocation);
        for node in (2_u64..).take(MAX_REMOVALS + 1) {
            remove(&mut records, NodeId(node), node.cast_signed());
        }
        assert_eq!(records.revoked_nodes.len(), MAX_REMOVALS + 1);
        assert!(records.revoked_nodes.keys().take(2).eq(&[NodeId(1), NodeId(3)]));
    }
}
