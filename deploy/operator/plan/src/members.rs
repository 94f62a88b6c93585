//! The number of pods, the members, and the quorum system.
//!
//! A new pod joins by itself. The operator makes it a voter where that needs another system, and takes members out before their pods.

use quorum::{Configuration, Incarnation, Member, NodeId, Proposal, Role, SystemSpec};

use crate::round::Round;
use crate::synod::lacks;
use crate::{Note, Reason, Spec, Step};

pub(crate) fn plan(round: &mut Round<'_>) {
    scale_to_members(round);
    if let Err(note) = change(round) {
        round.plan.notes.push(note);
    }
}

/// Gives every wanted member its pod, and stops the last pod when it is neither wanted nor counted on.
fn scale_to_members(round: &mut Round<'_>) {
    let (seen, synod) = (round.seen, round.synod);
    let nodes = round.spec.nodes(&seen.region).unwrap_or(seen.replicas);
    if seen.replicas < nodes && synod.member(&seen.member(seen.replicas)).is_some() {
        round.plan.steps.push(Step::Scale(seen.replicas + 1));
        round
            .plan
            .note(Reason::Growing, format!("synod-{} starts", seen.replicas));
    } else if seen.replicas > nodes {
        let last = seen.member(seen.replicas - 1);
        let has_it = |configuration: &Configuration| configuration.members().iter().any(|member| member.name == last);
        match synod.logs().find(|log| log.configurations().any(has_it)) {
            Some(log) => round
                .plan
                .note(Reason::Reconfiguring, format!("{last} has yet to leave {}", log.name)),
            None => {
                round.plan.steps.push(Step::Scale(seen.replicas - 1));
                round
                    .plan
                    .note(Reason::Reconfiguring, format!("{last} has left, and stops"));
            }
        }
    }
}

/// The error says why nothing more happens now.
fn change(round: &mut Round<'_>) -> Result<(), Note> {
    let (synod, now) = (round.synod, &round.synod.default.newest);
    let goal = goal(round.spec, now).map_err(|message| Note::new(Reason::NeedsDecision, message))?;
    if goal.is_same(now) {
        if synod.default.earlier.is_empty() {
            return Ok(());
        }
        return Err(Note::new(Reason::Reconfiguring, "the earlier members are still needed"));
    }
    all_agree(round)?;
    let mut missing = goal
        .members()
        .iter()
        .filter(|member| now.member(member.node).is_none())
        .peekable();
    if let Some(first) = missing.peek().copied() {
        let next = round.seen.member(round.seen.replicas);
        if missing.any(|member| member.name == next) {
            add_pod(round)?;
        }
        let message = format!(
            "{} has not joined yet; its pod needs a certificate for that",
            first.name
        );
        return Err(Note::new(Reason::Growing, message));
    }
    if !synod.takes_changes {
        return Err(Note::without_token());
    }
    let stays = |member: &Member| synod.default.present.contains(&member.node) && !synod.leaves.contains(&member.name);
    if let Some(member) = goal.new_voters(now).into_iter().find(|member| !stays(member)) {
        return Err(Note::new(
            Reason::Growing,
            format!("{} is to vote, and is away", member.name),
        ));
    }
    if let Some(lacking) = lacks(&goal, stays) {
        let message = format!("with the nodes that are away, the new members would have no {lacking}");
        return Err(Note::new(Reason::WaitsForLeave, message));
    }
    let message = format!("{} members get the system {}", goal.members().len(), goal.spec());
    round.plan.note(Reason::Reconfiguring, message);
    if round.take_lock(None) {
        round.plan.steps.push(Step::Reconfigure(goal));
    }
    Ok(())
}

fn add_pod(round: &mut Round<'_>) -> Result<(), Note> {
    let index = round.seen.replicas;
    if round.seen.claims.contains_key(&index) {
        let message = format!(
            "synod-{index} would start on the disk of a node that has left: kubectl delete pvc data-synod-{index}"
        );
        return Err(Note::new(Reason::NeedsDecision, message));
    }
    round.plan.steps.push(Step::Scale(index + 1));
    Ok(())
}

/// Operators with different resources would undo each other's changes, and a slip in one region could remove all others. So every
/// region that is listed, or that answers, must ask for the same.
fn all_agree(round: &Round<'_>) -> Result<(), Note> {
    let listed = round.spec.regions.iter().map(|region| &region.name);
    let of_pods = round
        .synod
        .default
        .newest
        .members()
        .iter()
        .filter(|member| pod_of(member).is_some());
    let heard = of_pods
        .map(|member| &member.region)
        .filter(|region| round.synod.hears(region));
    let shape = round.spec.shape();
    for region in listed.chain(heard) {
        let message = match round.next.regions.get(region) {
            Some(entry) if entry.shape == shape => continue,
            Some(_) => format!("the resource in {region} has other regions or quorums: apply the same one everywhere"),
            None => format!("no operator in {region} has this resource yet"),
        };
        return Err(Note::new(Reason::WaitsForRegion, message));
    }
    Ok(())
}

/// The configuration that the resource asks for, with stand-ins for the nodes that have not joined yet. Members that are no pods stay.
fn goal(spec: &Spec, now: &Configuration) -> Result<Configuration, String> {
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
            return Err(format!(
                "the cluster has no member in {region}: correct the name, or add {region}-0 with synod member add"
            ));
        }
        for name in (0..region.nodes).map(|index| format!("{}-{index}", region.name)) {
            if !members.iter().any(|member| member.name == name) {
                number += 1;
                members.push(stand_in(NodeId(number), name, &region.name));
            }
        }
    }
    let misfit = |reason: String| {
        format!(
            "{reason}. Name a quorums.system that fits these {} members",
            members.len()
        )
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

/// The number of the pod in which a member runs.
fn pod_of(member: &Member) -> Option<u32> {
    member
        .name
        .strip_prefix(&member.region)?
        .strip_prefix('-')?
        .parse()
        .ok()
}

fn stand_in(node: NodeId, name: String, region: &str) -> Member {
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
