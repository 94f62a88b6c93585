//! Executes the decisions of [`control::join`]: nodes with empty disks join, and new members promote themselves.

use control::assessment::{Assessment, Change};
use control::join::{JoinRequest, PromotionPlan, admit, is_promoted, promote, target_role};
use control::permits::may_hold;
use control::view::ClusterView;
use paxos::RiskWaivers;

use super::operations::{Actor, Decision, Operation};
use super::polling::select;
use super::{DEFAULT_LOG, MultiLogCluster};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, assessment};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::control_requests::LogRequest;

/// The mean number of rounds between two attempts of a node.
const RETRY_INTERVAL_ROUNDS: u64 = 8;
/// The region that no initial member is in, and the share of the joining nodes that are there, per mille.
const NEW_REGION: &str = "new";
const NEW_REGION_PER_MILLE: u32 = 500;

impl MultiLogCluster {
    pub(super) fn run_self_join(&mut self, host: NodeIndex) -> CheckResult {
        let default = &self.logs[DEFAULT_LOG];
        if self.machines[host.index()].is_promotion_due
            && (default.known_configuration(host)).is_some_and(|own| is_promoted(own.members(), default.id(host)))
        {
            self.machines[host.index()].is_promotion_due = false;
        }

        let machine = &self.machines[host.index()];
        if machine.is_off() || machine.is_join_rejected || self.random.below(RETRY_INTERVAL_ROUNDS) > 0 {
            Ok(())
        } else if self.logs[DEFAULT_LOG].is_lost(host) && self.admission_of(host).is_none() {
            self.begin_operation(Actor::Node(host), self.all_hosts(), Operation::Join(host))
        } else if machine.is_promotion_due {
            self.begin_operation(Actor::Node(host), host.set(), Operation::Promote(host))
        } else {
            Ok(())
        }
    }

    pub(super) fn decide_join(&mut self, view: &ClusterView, host: NodeIndex, joiner: NodeIndex) -> Decision {
        let default = &self.logs[DEFAULT_LOG];
        if !default.is_lost(joiner) {
            // The node has got its identity from the administrator, and has closed the connection.
            return Ok(None);
        }
        let mut member = self.plan.configuration.members()[joiner.index()].clone();
        if self.random.chance(NEW_REGION_PER_MILLE) {
            // Only a node that is no member gets the labels that it asks for.
            NEW_REGION.clone_into(&mut member.region);
        }
        let request = JoinRequest {
            member,
            is_connected: false,
        };
        let polled = select(view, |row| may_hold(row, joiner.node()));
        let admission = match admit(&polled, &request, &self.machines[host.index()].process.history) {
            Ok(admission) => admission,
            Err(error) => {
                if let Some(refusal) = error.refusal() {
                    let is_affected = |log: &_| assessment::has_replica(log, joiner.node());
                    default.filter(assessment::on_refused(view, refusal, is_affected))?;
                }
                self.machines[joiner.index()].is_join_rejected = !error.is_retryable();
                self.log_control(|| format!("findings: {error}"));
                return Ok(None);
            }
        };
        let member = admission.next.member(joiner.node()).expect("the node is admitted");
        let plan = PromotionPlan::after_admission(&self.plan.configuration, member, admission.is_new);
        self.machines[joiner.index()].is_promotion_due = plan == PromotionPlan::Due;
        self.tally.coverage.hit(CoveragePoint::SelfJoined);
        Ok(Some((
            DEFAULT_LOG,
            LogRequest::Reconfigure(admission.next, RiskWaivers::NONE),
        )))
    }

    pub(super) fn decide_promotion(&mut self, view: &ClusterView, learner: NodeIndex) -> Decision {
        let role = target_role(&self.plan.configuration, learner.node());
        let Ok(decision) = promote(view, self.logs[DEFAULT_LOG].id(learner), role) else {
            return Ok(None);
        };
        let Some(next) = decision else {
            self.machines[learner.index()].is_promotion_due = false;
            return Ok(None);
        };

        // Nobody reads the warnings of a promotion.
        let change = Change::Promote {
            node: learner.node(),
            next: next.clone(),
        };
        self.check_down_voters(view, DEFAULT_LOG, &change, &Assessment::default())?;
        self.tally.coverage.hit(CoveragePoint::SelfPromoted);
        self.announce_goal(DEFAULT_LOG, view.default.goal.as_ref().map(|goal| goal.survive));
        Ok(Some((DEFAULT_LOG, LogRequest::Reconfigure(next, RiskWaivers::NONE))))
    }
}
