//! Upgrades region by region, and restarts of one node at a time.

use crate::round::Round;
use crate::{Ledger, Log, Plan, Reason, Seen, Spec, State, Step};

/// A node that does not run is missed by no quorum. So its pod needs neither lock nor leave, and a mended StatefulSet reaches it even
/// while the cluster cannot decide.
pub(crate) fn renew_dead(seen: &Seen, plan: &mut Plan) {
    for (&index, pod) in &seen.pods {
        if pod.outdated && pod.state == State::Dead {
            plan.steps.push(Step::Renew(index));
        }
    }
}

/// Sets another image when the regions before this one run it; whether it does.
pub(crate) fn set_image(spec: &Spec, seen: &Seen, ledger: Option<&Ledger>, plan: &mut Plan) -> bool {
    let Some(image) = spec.image.as_ref().filter(|image| **image != seen.image) else {
        return false;
    };
    // An image with which the pods have not all been ready may be broken. Then it holds up the regions that would come first, or has
    // cost the quorum.
    if seen.runs() == Some(&seen.image) {
        let Some(ledger) = ledger.filter(|_| spec.nodes(&seen.region).is_some()) else {
            return false;
        };
        let runs = |region: &str| ledger.regions.get(region).and_then(|entry| entry.runs.as_ref());
        let mut before = spec.regions.iter().take_while(|region| region.name != seen.region);
        if let Some(first) = before.find(|region| runs(&region.name) != Some(image)) {
            plan.note(Reason::WaitsForRegion, format!("{} is upgraded first", first.name));
            return false;
        }
    }
    plan.steps.push(Step::SetImage(image.clone()));
    plan.note(Reason::Upgrading, format!("the pods get {image}"));
    true
}

/// No further pod restarts in a round in which the StatefulSet `gets_image`.
pub(crate) fn plan(round: &mut Round<'_>, gets_image: bool) {
    if let Some(index) = restarting(round) {
        round.take_lock(Some(index));
        round.plan.note(Reason::Upgrading, format!("synod-{index} restarts"));
    } else if let Some(index) = next(round).filter(|_| !gets_image) {
        restart(round, index);
    }
}

/// The pod that was deleted under this operator's lock, until it is ready and answers.
fn restarting(round: &Round<'_>) -> Option<u32> {
    let index = round.own_lock()?.pod.filter(|index| *index < round.seen.replicas)?;
    let Some(pod) = round.seen.pods.get(&index) else {
        return Some(index);
    };
    let member = round.synod.member(&round.seen.member(index));
    let is_missed = member.is_some_and(|member| !round.synod.default.present.contains(&member.node));
    let is_under_way = match pod.state {
        State::Stopping | State::Dead => true,
        State::Unready => !pod.outdated,
        State::Ready => !pod.outdated && is_missed,
    };
    is_under_way.then_some(index)
}

/// The outdated pod whose restart costs least: one that is not ready, then learners and followers, the leader last.
fn next(round: &Round<'_>) -> Option<u32> {
    let (seen, synod) = (round.seen, round.synod);
    let pods = seen.pods.range(..seen.replicas);
    let running = pods.filter(|(_, pod)| pod.outdated && matches!(pod.state, State::Ready | State::Unready));
    let next = running.min_by_key(|(index, pod)| {
        let member = synod.member(&seen.member(**index));
        let leads = |log: &&Log| member.is_some_and(|member| log.leader == Some(member.node));
        let votes = member.is_some_and(|member| member.role.votes());
        (pod.state == State::Ready, votes, synod.logs().filter(leads).count())
    });
    next.map(|(index, _)| *index)
}

fn restart(round: &mut Round<'_>, index: u32) {
    let (seen, synod) = (round.seen, round.synod);
    if seen.pods[&index].state == State::Ready {
        // The clients of this region keep their near nodes, whatever the quorums could spare.
        if let Some(other) = seen.unready().next() {
            return round
                .plan
                .note(Reason::WaitsForPod, format!("synod-{other} is not ready"));
        }
        if let Some(lost) = round.spec.regions.iter().find(|region| !synod.hears(&region.name)) {
            let message = format!("no node restarts while {} does not answer", lost.name);
            return round.plan.note(Reason::WaitsForRegion, message);
        }
    }
    if let Err(reason) = synod.spares(&seen.member(index), None) {
        return round.plan.note(Reason::WaitsForLeave, reason);
    }
    if round.take_lock(Some(index)) {
        round.plan.steps.push(Step::Restart(index));
    }
    round.plan.note(Reason::Upgrading, format!("synod-{index} is next"));
}
