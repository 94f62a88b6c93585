//! Disks that are too small, or lost.

use crate::{Claim, Plan, Reason, Seen, Spec, Step};

/// Claims are enlarged one by one, also those of new pods: a StatefulSet's pattern for them cannot change. A node on a new, empty disk
/// gets its new identity from the cluster, without the operator.
pub(crate) fn plan(spec: &Spec, seen: &Seen, plan: &mut Plan) {
    for (&index, claim) in seen.claims.range(..seen.replicas) {
        let remedy = format!("kubectl delete --wait=false pvc/data-synod-{index} pod/synod-{index}");
        match (*claim, spec.storage) {
            (Claim::Unusable, _) => {
                let message = format!(
                    "synod-{index} does not get a machine or its volume; kubectl describe pod shows why. \
                     Only if its disk is lost, go on with an empty one: {remedy}"
                );
                plan.note(Reason::NeedsDecision, message);
            }
            (Claim::Lost, _) => {
                let message = format!("the volume of synod-{index} is lost. To go on with an empty one: {remedy}");
                plan.note(Reason::NeedsDecision, message);
            }
            (Claim::Bound { requested, capacity }, Some(size)) if capacity < size => {
                if requested < size {
                    plan.steps.push(Step::Enlarge(index, size));
                }
                plan.note(Reason::Enlarging, format!("data-synod-{index} grows to {size}"));
            }
            _ => {}
        }
    }
}
