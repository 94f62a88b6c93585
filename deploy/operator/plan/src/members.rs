//! Plans changes of the replica count, the membership and the quorum system.
//!
//! A new pod joins by itself. The operator promotes it to voter if that needs another quorum system, and removes
//! members before it removes their pods.

use quorum::{Configuration, Incarnation, Member, NodeId, Proposal, Role, SystemSpec};

use crate::cluster::missing_quorum;
use crate::planner::Planner;
use crate::{Reason, Spec, StatusNote, Step};

pub(crate) fn plan(planner: &mut Planner<'_>) {
    scale_to_members(planner);
    if let Err(note) = change(planner) {
        planner.plan.notes.push(note);
    }
}

/// Scales up until every desired member has a pod, and scales down once the last pod is neither desired nor a member of
/// any keyspace.
fn scale_to_members(planner: &mut Planner<'_>) {
    let (seen, synod) = (planner.seen, planner.synod);
    let nodes = planner.spec.nodes(&seen.region).unwrap_or(seen.replicas);
    if seen.replicas < nodes && synod.member(&seen.member(seen.replicas)).is_some() {
        planner.plan.steps.push(Step::Scale(seen.replicas + 1));
        planner
            .plan
            .note(Reason::Growing, format!("starting synod-{}", seen.replicas));
    } else if seen.replicas > nodes {
        let last = seen.member(seen.replicas - 1);
        let has_it = |configuration: &Configuration| configuration.members().iter().any(|member| member.name == last);
        match synod.keyspaces().find(|log| log.configurations().any(has_it)) {
            Some(log) => planner.plan.note(
                Reason::Reconfiguring,
                format!("waiting for {last} to be removed from {}", log.name),
            ),
            None => {
                planner.plan.steps.push(Step::Scale(seen.replicas - 1));
                planner.plan.note(
                    Reason::Reconfiguring,
                    format!("stopping {last}, which is no longer a member"),
                );
            }
        }
    }
}

/// Plans the next membership change. An error explains why there is no further progress now.
fn change(planner: &mut Planner<'_>) -> Result<(), StatusNote> {
    let (synod, now) = (planner.synod, &planner.synod.default.newest);
    let goal = goal(planner.spec, now)?;
    if goal.is_same(now) {
        if synod.default.earlier.is_empty() {
            return Ok(());
        }
        return Err(StatusNote::new(
            Reason::Reconfiguring,
            "waiting for the previous configuration to retire",
        ));
    }
    check_regions_agree(planner)?;
    let mut missing = goal
        .members()
        .iter()
        .filter(|member| now.member(member.node).is_none())
        .peekable();
    if let Some(first) = missing.peek().copied() {
        let next = planner.seen.member(planner.seen.replicas);
        if missing.any(|member| member.name == next) {
            add_pod(planner)?;
        }
        let message = format!(
            "{} has not joined yet; check that its pod has a certificate",
            first.name
        );
        return Err(StatusNote::new(Reason::Growing, message));
    }
    if !synod.has_admin_token {
        return Err(StatusNote::without_token());
    }
    let stays = |member: &Member| synod.default.present.contains(&member.node) && !synod.permits.contains(&member.name);
    if let Some(member) = goal.new_voters(now).into_iter().find(|member| !stays(member)) {
        return Err(StatusNote::new(
            Reason::Growing,
            format!("the new voter {} is unavailable", member.name),
        ));
    }
    if let Some(lacking) = missing_quorum(&goal, stays) {
        let message = format!("without the unavailable nodes, the new configuration would have no {lacking}");
        return Err(StatusNote::new(Reason::WaitsForLeave, message));
    }
    let message = format!(
        "reconfiguring to {} members with the quorum system {}",
        goal.members().len(),
        goal.spec()
    );
    planner.plan.note(Reason::Reconfiguring, message);
    if planner.take_lock(None) {
        planner.plan.steps.push(Step::Reconfigure(goal));
    }
    Ok(())
}

fn add_pod(planner: &mut Planner<'_>) -> Result<(), StatusNote> {
    let index = planner.seen.replicas;
    if planner.seen.claims.contains_key(&index) {
        let message =
            format!("synod-{index} would start on the disk of a removed node: kubectl delete pvc data-synod-{index}");
        return Err(StatusNote::new(Reason::NeedsDecision, message));
    }
    planner.plan.steps.push(Step::Scale(index + 1));
    Ok(())
}

/// Checks that every region that is listed or reachable requests the same membership. Otherwise operators would undo
/// each other's changes, and a mistake in one region could remove all others.
fn check_regions_agree(planner: &Planner<'_>) -> Result<(), StatusNote> {
    let listed = planner.spec.regions.iter().map(|region| &region.name);
    let of_pods = planner
        .synod
        .default
        .newest
        .members()
        .iter()
        .filter(|member| pod_of(member).is_some());
    let heard = of_pods
        .map(|member| &member.region)
        .filter(|region| planner.synod.reaches_region(region));
    let shape = planner.spec.shape();
    for region in listed.chain(heard) {
        let message = match planner.next.regions.get(region) {
            Some(entry) if entry.shape == shape => continue,
            Some(_) => format!("the resource in {region} has other regions or quorums: apply the same one everywhere"),
            None => format!("no operator in {region} has this resource yet"),
        };
        return Err(StatusNote::new(Reason::WaitsForRegion, message));
    }
    Ok(())
}

/// Returns the configuration that the resource requests, with placeholders for nodes that have not joined yet. Members
/// that are not pods are kept.
fn goal(spec: &Spec, now: &Configuration) -> Result<Configuration, StatusNote> {
    let mut members: Vec<Member> = now.members().to_vec();
    members.retain(|member| pod_of(member).is_none_or(|index| index < spec.nodes(&member.region).unwrap_or(0)));
    for member in &mut members {
        if pod_of(member).is_some() && member.role == Role::Learner {
            member.role = Role::Voter;
        }
    }
    let mut number = now.members().iter().map(|member| member.node.0).max().unwrap_or(0);
    for region in &spec.regions {
        if !now.members().iter().any(|member| member.region == region.name) {
            let region = &region.name;
            return Err(StatusNote::needs_decision(format!(
                "the cluster has no member in {region}: correct the name, or add {region}-0 with synod member add"
            )));
        }
        for name in (0..region.nodes).map(|index| format!("{}-{index}", region.name)) {
            if !members.iter().any(|member| member.name == name) {
                number += 1;
                members.push(placeholder(NodeId(number), name, &region.name));
            }
        }
    }
    let misfit = |reason: String| {
        StatusNote::needs_decision(format!(
            "{reason}. Choose a quorums.system that fits these {} members",
            members.len()
        ))
    };
    let system = match &spec.quorums.system {
        Some(text) => SystemSpec::read(text, &members).map_err(|fault| misfit(fault.to_string()))?,
        None => now.spec().clone(),
    };
    let proposal = Proposal {
        system,
        members: members.clone(),
        ..now.proposal().clone()
    };
    now.followed_by(proposal).map_err(|faults| misfit(faults.to_string()))
}

/// Returns the ordinal of the pod in which a member runs.
fn pod_of(member: &Member) -> Option<u32> {
    member
        .name
        .strip_prefix(&member.region)?
        .strip_prefix('-')?
        .parse()
        .ok()
}

fn placeholder(node: NodeId, name: String, region: &str) -> Member {
    Member {
        node,
        incarnation: Incarnation(1),
        address: format!("{name}:7400"),
        name,
        region: region.to_owned(),
        zone: region.to_owned(),
        client_url: String::new(),
        role: Role::Voter,
    }
}
