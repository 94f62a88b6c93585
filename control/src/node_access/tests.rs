use quorum::{Incarnation, NodeId};

use super::CallDecision::{CatchUp, Reject, Serve};
use super::MembershipCheck::{Confirmed, NotTried, Unavailable};
use super::*;
use crate::permits::testing::{cluster, delete_orders, with_orders};
use crate::view::ClusterView;

const MEMBER: NodeId = NodeId(1);
const LEAVING: NodeId = NodeId(4);
const UNKNOWN: NodeId = NodeId(9);

const REVOKE: Revocation = Revocation {
    node: LEAVING,
    issued_before: ALL_CERTIFICATES,
    in_use: Some(100),
    force: false,
};

fn decisions(caller: NodeId, kind: CallKind) -> [CallDecision; 3] {
    let known = KnownMembers {
        cluster: [(MEMBER, Incarnation(5))].into(),
        listed: [LEAVING].into(),
    };
    [NotTried, Confirmed, Unavailable].map(|check| authorize_call(caller, kind, &known, check))
}

/// Returns a cluster from which node 4, in region `b`, was removed before `orders` in `regions` has followed.
fn after_removal(regions: &str) -> ClusterView {
    let mut view = with_orders(cluster("majority", "aaab"), "majority", regions);
    view.default = cluster("majority", "aaa").default;
    view
}

#[test]
fn only_the_current_incarnation_of_a_member_forwards_changes() {
    for (caller, incarnation, expected) in [
        (MEMBER, Some(5), Serve),
        (MEMBER, None, Serve),
        (MEMBER, Some(4), Reject),
        (LEAVING, Some(5), Reject),
        (UNKNOWN, None, Reject),
    ] {
        let kind = CallKind::Change(incarnation.map(Incarnation));
        assert_eq!(
            decisions(caller, kind),
            [CatchUp, expected, expected],
            "{caller} {kind:?}"
        );
    }
}

#[test]
fn statuses_are_withheld_only_from_nodes_that_are_certainly_in_no_log() {
    assert_eq!(decisions(MEMBER, CallKind::Status), [Serve; 3]);
    assert_eq!(decisions(LEAVING, CallKind::Status), [Serve; 3]);
    assert_eq!(decisions(UNKNOWN, CallKind::Status), [CatchUp, Reject, Serve]);
    assert_eq!(decisions(UNKNOWN, CallKind::OwnMembership), [Serve; 3]);
}

#[test]
fn not_even_force_revokes_all_certificates_of_a_node_that_default_lists() {
    let (mut view, forced) = (cluster("majority", "aaab"), Revocation { force: true, ..REVOKE });
    assert_eq!(check_revocation(&view, &forced), Err(RevocationError::Member(LEAVING)));
    let smaller = cluster("majority", "aaa").default.configurations[0].proposal().clone();
    let next = view.default.configurations[0].followed_by(smaller).expect("valid");
    view.default.configurations.push(next);
    assert_eq!(
        check_revocation(&view, &forced),
        Err(RevocationError::RemovalPending(LEAVING))
    );
}

#[test]
fn a_member_must_use_its_new_certificate_before_the_earlier_ones_are_revoked() {
    let view = cluster("majority", "aaab");
    let check = |in_use, force| {
        check_revocation(
            &view,
            &Revocation {
                issued_before: 100,
                in_use,
                force,
                ..REVOKE
            },
        )
    };
    assert_eq!(check(Some(100), false), Ok(()));
    for in_use in [Some(99), None] {
        assert_eq!(check(in_use, false), Err(RevocationError::NotRenewed(LEAVING)));
        assert_eq!(check(in_use, true), Ok(()));
    }
}

#[test]
fn a_removed_node_is_not_revoked_while_a_keyspace_needs_it() {
    let needed = Err(RevocationError::Needed(LEAVING, vec!["orders".to_owned()]));
    for (regions, running, deleted) in [
        ("a", &Ok(()), &Ok(())),
        ("ab", &needed, &Ok(())),
        ("b", &needed, &needed),
    ] {
        let mut view = after_removal(regions);
        assert_eq!(&check_revocation(&view, &REVOKE), running, "{regions}");
        assert_eq!(check_revocation(&view, &Revocation { force: true, ..REVOKE }), Ok(()));
        delete_orders(&mut view);
        assert_eq!(&check_revocation(&view, &REVOKE), deleted, "{regions}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn each_mutant_allows_what_its_rule_forbids() {
    use crate::mutant::{ControlMutant, set};

    for (mutant, expected) in [
        (Some(ControlMutant::RemovedNodeForwards), (true, false)),
        (Some(ControlMutant::NeededNodeRevoked), (false, true)),
        (None, (false, false)),
    ] {
        set(mutant);
        let forwards = decisions(LEAVING, CallKind::Change(None)).contains(&Serve);
        assert_eq!(
            (forwards, check_revocation(&after_removal("b"), &REVOKE).is_ok()),
            expected
        );
    }
}
