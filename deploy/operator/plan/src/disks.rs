//! Expands volumes, and reports lost ones.

use crate::{ClaimState, Plan, Reason, Spec, Step, WorkloadState};

/// Each claim is expanded separately, including those of new pods, because a StatefulSet's `volumeClaimTemplates` are
/// immutable. A node on a new, empty disk gets its new incarnation from the cluster, without the operator.
pub(crate) fn plan(spec: &Spec, seen: &WorkloadState, plan: &mut Plan) {
    for (&index, claim) in seen.claims.range(..seen.replicas) {
        let remedy = format!("kubectl delete --wait=false pvc/data-synod-{index} pod/synod-{index}");
        match (*claim, spec.storage) {
            (ClaimState::Unusable, _) => {
                let message = format!(
                    "synod-{index} cannot be scheduled or cannot mount its volume; kubectl describe pod shows why. \
                     If its disk is permanently lost, replace it with an empty one: {remedy}"
                );
                plan.note(Reason::NeedsDecision, message);
            }
            (ClaimState::Lost, _) => {
                let message = format!("the volume of synod-{index} is lost. To replace it with an empty one: {remedy}");
                plan.note(Reason::NeedsDecision, message);
            }
            (ClaimState::Bound { requested, capacity }, Some(size)) if capacity < size => {
                if requested < size {
                    plan.steps.push(Step::ExpandVolume(index, size));
                }
                plan.note(Reason::Enlarging, format!("expanding data-synod-{index} to {size}"));
            }
            _ => {}
        }
    }
}
