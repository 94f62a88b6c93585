//! Rejects the configuration changes that the member sync would undo, or that conflict with a placement.

use std::sync::Arc;

use engine::current_state::StateHandle;
use engine::requests::{ChangeFilter, RequestError};
use quorum::{Configuration, Member, NodeId};
use status::SystemChooser;
use storage::machine::Keyspace;

use crate::group::GroupHandles;

/// Returns the filter for the log of the keyspace with this number. `state` is the state of that log.
pub(super) fn for_keyspace(number: u64, state: Arc<StateHandle>, default: &GroupHandles) -> ChangeFilter {
    let (catalogue, default) = (default.current_state.clone(), default.requests.clone());
    ChangeFilter::with_current_state(move |status, newest, next| {
        let known = catalogue.keyspaces().unwrap_or_default();
        let row = known.catalogue.values().find(|row| row.number == number);
        let (adopted, listed) = (state.placement(), row.and_then(|row| row.placement.as_deref()));
        let rules = adopted.iter().map(|adopted| (adopted.version, &adopted.rule));
        let rules = rules.chain(listed.map(|listed| (listed.version, &listed.rule)));
        // S6: the catalogue may be ahead of the keyspace's own log, or behind it.
        if let Some((_, rule)) = rules.max_by_key(|(version, _)| *version)
            && let Some(node) = rule.outsider(newest, next)
        {
            return Some(RequestError::OutsidePlacement(node));
        }
        let cluster = default.status().active_configurations().pop()?;
        undone_member(row?, newest, next, &cluster, &SystemChooser::of(status)).map(RequestError::FollowsCluster)
    })
}

/// Returns the filter for the log of `default`, whose state is `catalogue`. A placed keyspace must keep a node that
/// may lead, both in its regions and among the members that it has until its move ends.
pub(super) fn for_cluster(catalogue: Arc<StateHandle>) -> ChangeFilter {
    ChangeFilter::local(move |_, newest, next| {
        let Some(known) = catalogue.keyspaces() else {
            return Some(RequestError::StateIncomplete);
        };
        let served = known.catalogue.values().filter(|row| row.deleted.is_none());
        let mut placed = served.filter(|row| row.placement.is_some());
        let needed = placed.find_map(|row| {
            let present = row.newest()?;
            let is_member = |member: &Member| present.member(member.node).is_some_and(|own| own.role.leads());
            let is_allowed = |member: &Member| member.role.leads() && row.allows(&member.region);
            last_to_leave(newest, next, is_allowed).or_else(|| last_to_leave(newest, next, is_member))
        });
        needed.map(RequestError::NeededByPlacement)
    })
}

/// Returns a member of `newest` that `is_wanted`, if `next` has no such member.
fn last_to_leave(newest: &Configuration, next: &Configuration, is_wanted: impl Fn(&Member) -> bool) -> Option<NodeId> {
    let wanted = newest.members().iter().find(|member| is_wanted(member))?;
    (!next.members().iter().any(is_wanted)).then_some(wanted.node)
}

/// Checks whether the member sync would undo a manual change from `newest` to `next`. Returns a member that the change
/// alters and that the sync would then restore to its entry in `newest`.
fn undone_member(
    row: &Keyspace,
    newest: &Configuration,
    next: &Configuration,
    cluster: &Configuration,
    chooser: &SystemChooser,
) -> Option<NodeId> {
    let followed = row.target_configuration_with(next, cluster, |members| chooser.system_for(next, members));
    let followed = followed.ok()?;
    // Incarnations are not compared, because the catalogue learns of a new incarnation only after the change.
    let entry = |configuration: &Configuration, node| {
        let member = configuration.member(node)?.clone();
        Some((member.role, member.name, member.region, member.zone, member.address))
    };
    let mut nodes = newest.members().iter().chain(next.members()).map(|member| member.node);
    nodes.find(|node| entry(newest, *node) == entry(&followed, *node) && entry(next, *node) != entry(&followed, *node))
}
