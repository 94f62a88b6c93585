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

/// Decides about a token while slot 9 is known to be chosen: with a quorum, and without one.
fn token_decisions(reports: &[(u64, bool)]) -> [TokenDecision; 2] {
    let reports = Vec::from_iter(reports.iter().map(|&(applied, exists)| TokenReport { applied, exists }));
    [true, false].map(|has_quorum| decide_token(&reports, 9, has_quorum))
}

#[test]
fn the_newest_state_decides_about_a_token_and_may_be_outdated_only_without_a_quorum() {
    use TokenDecision::{Revoked, Unconfirmed, Valid};

    assert_eq!(token_decisions(&[(5, true), (9, false)]), [Revoked; 2]);
    assert_eq!(token_decisions(&[(5, true), (2, false), (9, true)]), [Valid; 2]);
    assert_eq!(token_decisions(&[(9, true), (9, false)]), [Valid; 2]);
    assert_eq!(token_decisions(&[(5, true)]), [Unconfirmed, Valid]);
    assert_eq!(token_decisions(&[(5, true), (7, false)]), [Unconfirmed, Revoked]);
    assert_eq!(token_decisions(&[]), [Unconfirmed; 2]);
}

fn is_revoked(accepting: usize, rejecting: usize, has_leader: bool) -> bool {
    PeerResponses {
        accepting,
        rejecting,
        has_leader,
    }
    .indicate_revocation()
}

#[test]
fn a_node_is_revoked_only_if_it_has_no_leader_and_most_responding_peers_say_so() {
    assert!(is_revoked(0, 1, false));
    assert!(is_revoked(1, 3, false), "two nodes were revoked together");
    assert!(!is_revoked(0, 0, false), "a partition");
    assert!(!is_revoked(1, 1, false), "one outdated peer during an election");
    assert!(!is_revoked(1, 2, true));
}

#[test]
fn the_mutants_keep_access_that_was_revoked() {
    use crate::mutant::{ControlMutant, set};

    set(Some(ControlMutant::OutdatedTokenAccepted));
    assert_eq!(token_decisions(&[(5, true), (9, false)]), [TokenDecision::Valid; 2]);
    set(Some(ControlMutant::RevokedNodeServes));
    assert!(!is_revoked(0, 1, false));
    set(None);
}
