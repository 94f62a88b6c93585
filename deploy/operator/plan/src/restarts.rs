//! Plans rolling upgrades: region by region, and one node at a time.

use crate::planner::Planner;
use crate::{KeyspaceState, Plan, PodState, Reason, SharedState, Spec, Step, WorkloadState};

/// Deletes outdated pods that are not running. No quorum depends on them, so they need neither the lock nor a
/// maintenance permit, and a corrected StatefulSet reaches them even while the cluster has no quorum.
pub(crate) fn delete_dead_pods(seen: &WorkloadState, plan: &mut Plan) {
    for (&index, pod) in &seen.pods {
        if pod.outdated && pod.state == PodState::Dead {
            plan.steps.push(Step::DeleteDeadPod(index));
        }
    }
}

/// Sets the new image once all earlier regions run it. Returns whether the image is set in this plan.
pub(crate) fn set_image(
    spec: &Spec,
    seen: &WorkloadState,
    shared_state: Option<&SharedState>,
    plan: &mut Plan,
) -> bool {
    let Some(image) = spec.image.as_ref().filter(|image| **image != seen.image) else {
        return false;
    };
    // A region whose pods have never all been ready with the current image does not wait. That image may be broken, and
    // then it blocks the earlier regions or has cost the quorum.
    if seen.ready_image() == Some(&seen.image) {
        let Some(shared_state) = shared_state.filter(|_| spec.nodes(&seen.region).is_some()) else {
            return false;
        };
        let ready_image = |region: &str| {
            shared_state
                .regions
                .get(region)
                .and_then(|entry| entry.ready_image.as_ref())
        };
        let mut before = spec.regions.iter().take_while(|region| region.name != seen.region);
        if let Some(first) = before.find(|region| ready_image(&region.name) != Some(image)) {
            plan.note(
                Reason::WaitsForRegion,
                format!("waiting for the upgrade of {}", first.name),
            );
            return false;
        }
    }
    plan.steps.push(Step::SetImage(image.clone()));
    plan.note(Reason::Upgrading, format!("setting the image to {image}"));
    true
}

/// Plans the next restart. None starts while the image is being set (`gets_image`).
pub(crate) fn plan(planner: &mut Planner<'_>, gets_image: bool) {
    if let Some(index) = restarting(planner) {
        planner.take_lock(Some(index));
        planner
            .plan
            .note(Reason::Upgrading, format!("restarting synod-{index}"));
    } else if let Some(index) = next(planner).filter(|_| !gets_image) {
        restart(planner, index);
    }
}

/// Returns the pod that was deleted under this operator's lock, until it is ready and its node is connected.
fn restarting(planner: &Planner<'_>) -> Option<u32> {
    let index = planner.own_lock()?.pod.filter(|index| *index < planner.seen.replicas)?;
    let Some(pod) = planner.seen.pods.get(&index) else {
        return Some(index);
    };
    let member = planner.synod.member(&planner.seen.member(index));
    let is_missed = member.is_some_and(|member| !planner.synod.default.present.contains(&member.node));
    let is_under_way = match pod.state {
        PodState::Stopping | PodState::Dead => true,
        PodState::Unready => !pod.outdated,
        PodState::Ready => !pod.outdated && is_missed,
    };
    is_under_way.then_some(index)
}

/// Returns the outdated pod whose restart is least disruptive: unready pods first, then learners and followers, and
/// leaders last.
fn next(planner: &Planner<'_>) -> Option<u32> {
    let (seen, synod) = (planner.seen, planner.synod);
    let pods = seen.pods.range(..seen.replicas);
    let running = pods.filter(|(_, pod)| pod.outdated && matches!(pod.state, PodState::Ready | PodState::Unready));
    let next = running.min_by_key(|(index, pod)| {
        let member = synod.member(&seen.member(**index));
        let leads = |log: &&KeyspaceState| member.is_some_and(|member| log.leader == Some(member.node));
        let votes = member.is_some_and(|member| member.role.votes());
        (
            pod.state == PodState::Ready,
            votes,
            synod.keyspaces().filter(leads).count(),
        )
    });
    next.map(|(index, _)| *index)
}

fn restart(planner: &mut Planner<'_>, index: u32) {
    let (seen, synod) = (planner.seen, planner.synod);
    if seen.pods[&index].state == PodState::Ready {
        // Keep local nodes for this region's clients, even if the quorums could tolerate more.
        if let Some(other) = seen.unready().next() {
            return planner
                .plan
                .note(Reason::WaitsForPod, format!("synod-{other} is not ready"));
        }
        if let Some(lost) = planner
            .spec
            .regions
            .iter()
            .find(|region| !synod.reaches_region(&region.name))
        {
            let message = format!("restarts are paused while {} is unreachable", lost.name);
            return planner.plan.note(Reason::WaitsForRegion, message);
        }
    }
    if let Err(reason) = synod.check_may_stop(&seen.member(index), None) {
        return planner.plan.note(Reason::WaitsForLeave, reason.to_string());
    }
    if planner.take_lock(Some(index)) {
        planner.plan.steps.push(Step::Restart(index));
    }
    planner
        .plan
        .note(Reason::Upgrading, format!("synod-{index} restarts next"));
}
